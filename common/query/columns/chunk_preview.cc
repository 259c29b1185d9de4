#include "common/query/columns/chunk_preview.h"

#include "common/core/codec/checksum.h"
#include "common/core/codec/wrapping.h"
#include "common/query/series_names.h"
#include "common/query/sql/shown_words.h"

namespace dunlin::query {

namespace {

const ExactHours::Hour* hour_among(const ExactHours& field, UtcMicros start) {
  const std::vector<ExactHours::Hour>& hours = field.hours;
  const auto found = std::ranges::lower_bound(hours, start, {}, &ExactHours::Hour::start);
  return found != hours.end() && found->start == start ? &*found : nullptr;
}

// Says which numbers between a minimum and a maximum fulfil a condition.
ChunkPreview::Match match_numbers(const auto& numbers, const FieldCondition& condition) {
  using enum ChunkPreview::Match;
  using Op = FieldCondition::Op;
  const bool least = fulfils(numbers.min, condition), greatest = fulfils(numbers.max, condition);
  const bool around = (condition.op == Op::equal || condition.op == Op::unequal) &&
                      fulfils(numbers.min, {0, Op::less, condition.number}) &&
                      fulfils(numbers.max, {0, Op::greater, condition.number});
  if (least != greatest || around) return some;
  return least ? all : none;
}

ChunkPreview::Match match_nulls(const FieldCondition& condition) {
  using enum ChunkPreview::Match;
  return condition.op == FieldCondition::Op::is_null ? all : none;
}

Result<ChunkPreview::Match> match_each(std::span<const FieldCondition> conditions,
                                       const auto& match_one) {
  ChunkPreview::Match all = ChunkPreview::Match::all;
  for (std::size_t i = 0; i < conditions.size() && all != ChunkPreview::Match::none; ++i) {
    DUNLIN_ASSIGN(const ChunkPreview::Match one, match_one(conditions[i]));
    all = std::min(all, one);
  }
  return all;
}

std::optional<ChunkTotals> sum_of_hours(const ExactHours& field) {
  if (field.hours.empty()) return ChunkTotals();
  if (!std::in_range<std::uint32_t>(field.count)) return std::nullopt;
  ChunkTotals all{field.hours[0].min, field.hours[0].max, 0,
                  static_cast<std::uint32_t>(field.count), field.integers};
  for (const ExactHours::Hour& hour : field.hours) {
    all.min = std::min(all.min, hour.min);
    all.max = std::max(all.max, hour.max);
    all.sum += hour.sum;
    if (all.integers && std::abs(all.sum) >= 0x1p53) return std::nullopt;
  }
  return all;
}

// The record of a chunk never changes, and a file never uses its id again. So the totals of a chunk
// without a patch depend only on that id, and on how the catalog and the statement see the field.
// A patch has no such key: a further write of a point changes it under the same id and stamp.
std::optional<TotalsCache::Key> key_of_totals(const Chunk& chunk, std::size_t field,
                                              series::WantedHours wanted) {
  const storage::ChunkInfo& info = chunk.info;
  if (info.has_patch) return std::nullopt;
  const Field& declared = chunk.shape->fields[field];
  const std::uint64_t parts[] = {
      to_unsigned(info.id), info.stamp, field, static_cast<std::uint64_t>(declared.type),
      declared.decimals, chunk.shape->traits[field].numeric, wanted.hides_words,
      // These tell chunks apart even if somebody has copied another file over this one.
      to_unsigned(info.series), to_unsigned(info.times.first), to_unsigned(info.times.last),
      info.entries.first, info.entries.last, info.readings, info.bytes};
  const ByteView bytes(reinterpret_cast<const std::uint8_t*>(parts), sizeof parts);
  return TotalsCache::Key{info.id, xxh64(bytes, xxh64(info.log.node.bytes))};
}

}  // namespace

bool ChunkPreview::suits(const Chunk& chunk) {
  return chunk.resolved && chunk.info.has_hours &&
         chunk.info.state == storage::ChunkInfo::State::visible;
}

const Field* ChunkPreview::declared(std::size_t column) const {
  const int field = chunk_.shape->in_table.field_at(column);
  return field < 0 ? nullptr : &chunk_.shape->fields[static_cast<std::size_t>(field)];
}

std::optional<ValueView> ChunkPreview::constant(ScanColumn column) const {
  if (column.kind == ScanColumn::Kind::time) return std::nullopt;
  if (column.kind == ScanColumn::Kind::device) return std::string_view(chunk_.log->name);
  if (column.kind == ScanColumn::Kind::node) return std::string_view(chunk_.log->node);
  const Field* const field = declared(column.index);
  if (field == nullptr) return ValueView();
  // The cells of a column that is also a field of numbers may cause a warning.
  if (field->type != FieldType::tag || tags_ == nullptr ||
      choice_.table->columns[column.index].has_numbers)
    return std::nullopt;
  const std::string_view text = tag_value(*tags_, field->name);
  return text.empty() ? ValueView() : text;
}

Result<ByteView> ChunkPreview::rollups() {
  if (rollups_) return ByteView(*rollups_);
  DUNLIN_ASSIGN(Bytes bytes, index_.hours(chunk_));
  return ByteView(rollups_.emplace(std::move(bytes)));
}

// Returns nothing if the cells of a field may cause a warning.
// NOLINTNEXTLINE(bugprone-easily-swappable-parameters)
std::optional<series::WantedHours> ChunkPreview::wanted_hours(std::size_t column,
                                                              std::size_t field) const {
  const Catalog::Column& shown = choice_.table->columns[column];
  const Catalog::Shape::Traits traits = chunk_.shape->traits[field];
  if (shown.is_tag || traits.several_units) return std::nullopt;
  return series::WantedHours{
      .timed = timed_,
      .hides_words = traits.numeric && !index_.snapshot().words->shows(shown.declared)};
}

Result<std::optional<ExactHours>> ChunkPreview::read_hours(std::size_t column) {
  std::optional<ExactHours> out(std::in_place);
  const int place = chunk_.shape->in_table.field_at(column);
  if (place < 0) return out;
  const auto field = static_cast<std::size_t>(place);
  const std::optional<series::WantedHours> wanted = wanted_hours(column, field);
  if (!wanted) return {std::nullopt};
  DUNLIN_ASSIGN(const ByteView bytes, rollups());
  if (bytes.empty() || !read_exact_hours(bytes, *chunk_.shape, field, *wanted, *out)) out.reset();
  return out;
}

Result<const ExactHours*> ChunkPreview::hours(std::size_t column) {
  auto known = hours_.find(column);
  if (known == hours_.end()) {
    DUNLIN_ASSIGN(auto found, read_hours(column));
    known = hours_.emplace(column, std::move(found)).first;
  }
  const std::optional<ExactHours>& result = known->second;
  return result ? &*result : nullptr;
}

Result<std::optional<ChunkTotals>> ChunkPreview::totals(std::size_t column) {
  const int place = chunk_.shape->in_table.field_at(column);
  if (place < 0) return std::optional(ChunkTotals());
  const auto field = static_cast<std::size_t>(place);
  const std::optional<series::WantedHours> wanted = wanted_hours(column, field);
  if (!wanted) return {std::nullopt};
  const std::optional<TotalsCache::Key> key =
      cache_ != nullptr ? key_of_totals(chunk_, field, *wanted) : std::nullopt;
  std::optional<ChunkTotals> found = key ? cache_->find(*key) : std::nullopt;
  if (found) return found;
  DUNLIN_ASSIGN(const ExactHours* const all, hours(column));
  if (all != nullptr) found = sum_of_hours(*all);
  if (key && found) cache_->add(*key, *found);
  return found;
}

bool ChunkPreview::is_complete(std::int64_t count) const {
  return std::cmp_equal(count, chunk_.info.readings);
}

Result<const ExactHours*> ChunkPreview::row_hours() {
  // Beyond some fields, decoding the readings is cheaper than the search.
  constexpr std::size_t kTriesMax = 4;
  if (row_hours_) return *row_hours_;
  for (const auto& [column, known] : std::as_const(hours_)) {
    if (known && is_complete(known->count)) return row_hours_.emplace(&*known);
  }
  const std::vector<Catalog::Column>& columns = choice_.table->columns;
  for (std::size_t i = 0, tries = 0; i < columns.size() && tries < kTriesMax; ++i) {
    if (columns[i].is_tag || declared(i) == nullptr || hours_.contains(i)) continue;
    tries += 1;
    DUNLIN_ASSIGN(const ExactHours* const found, hours(i));
    if (found != nullptr && is_complete(found->count)) return row_hours_.emplace(found);
  }
  return row_hours_.emplace(nullptr);
}

Result<ChunkPreview::Match> ChunkPreview::match(const FieldCondition& condition) {
  DUNLIN_ASSIGN(const std::optional<ChunkTotals> numbers, totals(condition.column));
  if (!numbers) return Match::some;
  const Match of_nulls = match_nulls(condition);
  if (numbers->count == 0) return of_nulls;
  const Match of_numbers = match_numbers(*numbers, condition);
  return of_numbers == of_nulls || is_complete(numbers->count) ? of_numbers : Match::some;
}

Result<ChunkPreview::Match> ChunkPreview::match(std::span<const FieldCondition> conditions) {
  return match_each(conditions, [this](const FieldCondition& each) { return match(each); });
}

Result<ChunkPreview::Match> ChunkPreview::match(UtcMicros hour, const FieldCondition& condition) {
  DUNLIN_ASSIGN(const ExactHours* const all, hours(condition.column));
  if (all == nullptr) return Match::some;
  const Match of_nulls = match_nulls(condition);
  const ExactHours::Hour* const found = hour_among(*all, hour);
  if (found == nullptr) return of_nulls;
  const Match of_numbers = match_numbers(*found, condition);
  if (of_numbers == of_nulls || of_numbers == Match::some) return of_numbers;
  DUNLIN_ASSIGN(const ExactHours* const rows, row_hours());
  const ExactHours::Hour* const counted = rows == nullptr ? nullptr : hour_among(*rows, hour);
  const bool has_no_nulls = counted != nullptr && counted->count == found->count;
  return has_no_nulls ? of_numbers : Match::some;
}

Result<ChunkPreview::Match> ChunkPreview::match(UtcMicros hour,
                                                std::span<const FieldCondition> conditions) {
  return match_each(conditions, [&](const FieldCondition& each) { return match(hour, each); });
}

Result<ChunkPreview::Match> ChunkPreview::match(UtcMicros hour) {
  const TimeSpan times = chunk_.info.times.intersection({hour, hour + kHourMicros - 1});
  const TimeSpan chosen = times.intersection(choice_.times.value_or(kAllTimes));
  if (chosen.empty()) return Match::none;
  DUNLIN_ASSIGN(const Match of_fields, match(hour, choice_.fields));
  return std::min(of_fields, chosen == times ? Match::all : Match::some);
}

Result<bool> ChunkPreview::may_match() {
  const TimeSpan chosen = chunk_.info.times.intersection(choice_.times.value_or(kAllTimes));
  if (taken_ || chosen.empty()) return false;
  DUNLIN_ASSIGN(const Match of_whole, match(choice_.fields));
  if (of_whole != Match::some) return of_whole == Match::all;
  // A row can match only in an hour in which each compared field has a number.
  const ExactHours* candidates = nullptr;
  for (const FieldCondition& each : choice_.fields) {
    if (candidates != nullptr || each.op == FieldCondition::Op::is_null) continue;
    DUNLIN_ASSIGN(candidates, hours(each.column));
  }
  if (candidates == nullptr) {
    DUNLIN_ASSIGN(candidates, row_hours());
  }
  if (candidates == nullptr) return true;
  for (const ExactHours::Hour& each : candidates->hours) {
    DUNLIN_ASSIGN(const Match found, match(each.start));
    if (found != Match::none) return true;
  }
  return false;
}

}  // namespace dunlin::query
