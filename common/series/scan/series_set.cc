#include "common/series/scan/series_set.h"

#include "common/base/text/text.h"
#include "common/core/log/points.h"
#include "common/series/rollups/rollup_codec.h"
#include "common/series/scan/newest.h"
#include "common/series/scan/scan_cache.h"
#include "common/storage/row_values.h"

namespace dunlin::series {

namespace {

bool selects(const std::vector<std::string>& wanted, const std::string& name) {
  return wanted.empty() || std::ranges::count(wanted, name) > 0;
}

Selector with_present_names(Selector selector, const Catalog& catalog) {
  for (std::string& name : selector.names) name = std::string(catalog.present_name(name));
  return selector;
}

// Returns whether one pass over a log is likely to be faster than one for each stream. Without
// history all segments are in the head, so that pass is long.
bool has_many_streams(const Catalog& catalog, const Catalog::Log& log) {
  return log.definitions->size() > (catalog.has_history() ? 32U : 256U);
}

std::optional<std::size_t> nanos_column(const Catalog::Stream& stream) {
  const auto found = std::ranges::find(stream.columns, kNanosField, &Catalog::Column::name);
  if (found == stream.columns.end()) return std::nullopt;
  return static_cast<std::size_t>(found - stream.columns.begin());
}

// Returns the earliest and the latest UTC of some readings, or all times if one of them overflows.
TimeSpan times_of(const SegmentRows::Part& part, std::size_t begin, std::size_t end) {
  TimeSpan found;
  for (const std::int64_t time : std::span(part.columns->times).subspan(begin, end - begin))
    found = {std::min(found.first, time), std::max(found.last, time)};
  if (__builtin_add_overflow(found.first, *part.started, &found.first) ||
      __builtin_add_overflow(found.last, *part.started, &found.last))
    return {ScanFilter::kLowest, ScanFilter::kHighest};
  return found;
}

// Covers the expired times that count in a range.
TimeSpan counting_in(TimeSpan range) {
  return range.empty() ? range : TimeSpan{saturating_add(range.first, -1), whole_hours(range).last};
}

// Marks the rollups of the hours in which a field has only states.
void mark_states(std::span<Rollup> rollups) {
  std::set<UtcMicros> others;
  for (const Rollup& each : rollups) {
    if (!each.steady || !is_state(each.first)) others.insert(others.end(), each.time());
  }
  for (Rollup& each : rollups) each.state = !others.contains(each.time());
}

// Removes the words that mean no value from the rollups that begin at an index.
void drop_missing_words(std::vector<Rollup>& rollups, std::size_t first) {
  const auto is_no_value = [](const Datum& value) {
    return value.kind == Datum::Kind::text && is_missing(value.text());
  };
  const auto dropped = std::ranges::remove_if(rollups.begin() + static_cast<std::ptrdiff_t>(first),
                                              rollups.end(), is_no_value, &Rollup::last);
  rollups.erase(dropped.begin(), dropped.end());
  for (Rollup& each : std::span(rollups).subspan(first)) {
    if (!is_no_value(each.first)) continue;
    each.first = each.last;
    each.times.first = each.times.last;
  }
}

}  // namespace

void ChosenFields::show_all_as_stored() {
  for (std::size_t i = 0; i < columns.size(); ++i) stored.insert(i);
}

Result<ChosenFields> choose_fields(const Catalog& catalog, const std::string& stream,
                                   const std::vector<std::string>& names) {
  const auto found = catalog.streams().find(stream);
  if (found == catalog.streams().end())
    return Error{Errc::invalid_argument, "there is no stream '" + stream + "'", kNoSuchStream};
  return choose_fields(found->second, names);
}

Result<ChosenFields> choose_fields(const Catalog::Stream& stream,
                                   const std::vector<std::string>& names) {
  const std::vector<Catalog::Column>& columns = stream.columns;
  ChosenFields chosen{&stream, {}};
  for (std::size_t i = 0; i < columns.size() && names.empty(); ++i) {
    if (columns[i].is_field && columns[i].name != kNanosField) chosen.columns.push_back(i);
  }
  for (const std::string& name : names) {
    const auto column = std::ranges::find(columns, name, &Catalog::Column::name);
    if (column == columns.end() || !column->is_field) {
      return Error{Errc::invalid_argument,
                   "the stream '" + stream.name + "' has no field '" + name + "'" +
                       (column == columns.end() ? "" : ", but a tag of that name"),
                   kNoSuchStream};
    }
    chosen.columns.push_back(static_cast<std::size_t>(column - columns.begin()));
  }
  return chosen;
}

SeriesSet::SeriesSet(Snapshot& context, Selector selector, ChosenFields fields, Options options)
    : context_(context),
      selector_(with_present_names(std::move(selector), *context.catalog)),
      fields_(std::move(fields)),
      options_(options),
      nanos_(nanos_column(*fields_.stream)),
      cuts_nanos_(nanos_ && (selector_.nanos_min > 0 || selector_.nanos_max < 999)),
      as_written_(options.latest),
      scan_(context) {}

ScanFilter SeriesSet::filter(TimeSpan times) const {
  ScanFilter filter;
  filter.wanted.stream = fields_.stream->name;
  filter.wanted.table = fields_.table;
  filter.wanted.columns.resize(fields_.stream->columns.size() + 1);
  for (const std::size_t column : fields_.columns) filter.wanted.columns[column] = true;
  if (nanos_ && (options_.provenance || cuts_nanos_)) filter.wanted.columns[*nanos_] = true;
  filter.wanted.tags = true;
  filter.wanted.entries = options_.provenance || !hidden_.empty();
  filter.logs = [this](const Catalog::Log& log) {
    return selects(selector_.nodes, log.node) && selects(selector_.names, log.name);
  };
  filter.devices = selector_.nodes.empty() ? selector_.names : selector_.nodes;
  filter.tags = selector_.where;
  filter.timed = true;
  filter.time_min = times.first;
  filter.time_max = times.last;
  filter.only_unindexed = true;
  filter.as_written = as_written_;
  filter.rollups = options_.expired;
  return filter;
}

int SeriesSet::field_in(const Catalog::Shape& shape, std::size_t chosen) const {
  const int field =
      (fields_.table ? shape.in_table : shape.in_stream).field_at(fields_.columns[chosen]);
  if (field < 0 || shape.fields[static_cast<std::size_t>(field)].type == FieldType::tag) return -1;
  return field;
}

bool SeriesSet::is_numeric(const Catalog::Shape& shape, std::size_t chosen) const {
  const int field = field_in(shape, chosen);
  return field >= 0 && shape.traits[static_cast<std::size_t>(field)].numeric &&
         !fields_.stored.contains(chosen);
}

bool SeriesSet::keeps_word(std::size_t chosen, std::string_view word) const {
  return fields_.shows_words && !is_missing(word) && fields_.shows_words(chosen);
}

// ---- series ----

Result<void> SeriesSet::open(SegmentScan::Enough enough) {
  constexpr std::size_t kNewestBytesMax = 64 << 20;
  DUNLIN_TRY(scan_.start(filter(options_.reach), std::move(enough)));
  for (ChunkIndex::Log& log : index().logs()) {
    if (read_together_ && has_many_streams(*context_.catalog, *log.log)) log.has_head = false;
  }
  of_chunks_ = index().filter().wanted;
  of_chunks_.tags = false;
  std::size_t newest_bytes = 0;
  return index().for_each_series(
      [&](const StoredSeries& found, std::string_view tags, ByteView newest) -> Result<void> {
        if (options_.with_values && has_newest(newest)) {
          remember(*found.log, tags, nullptr);
          return options_.with_values({found.log->node, found.log->name, tags});
        }
        DUNLIN_ASSIGN(Series* const series, find(*found.log, tags));
        if (series == nullptr) return {};
        Series::Indexed& indexed = series->indexed.emplace_back(Series::Indexed{found});
        if ((newest_bytes += newest.size()) <= kNewestBytesMax)
          indexed.newest.assign(newest.begin(), newest.end());
        return {};
      });
}

Result<Series*> SeriesSet::find(const Catalog::Log& log, std::string_view tags) {
  DUNLIN_ASSIGN(Series* const series, find_or_add(log, tags));
  if (series == nullptr || options_.latest) remember(log, tags, series);
  return series;
}

void SeriesSet::remember(const Catalog::Log& log, std::string_view tags, Series* series) {
  constexpr std::size_t kFoundMax = 50'000;
  if (context_.cache && context_.cache->has_head && found_.size() < kFoundMax)
    found_[name_.assign(log.node).append(tags)] = series;
}

std::optional<Series*> SeriesSet::found_before(const Catalog::Log& log, std::string_view tags) {
  if (found_.empty()) return std::nullopt;
  const auto found = found_.find(name_.assign(log.node).append(tags));
  return found == found_.end() ? std::nullopt : std::optional(found->second);
}

Result<Series*> SeriesSet::find_or_add(const Catalog::Log& log, std::string_view tags) {
  constexpr std::size_t kSeriesMax = 500'000;
  if (stopped_) return nullptr;
  std::optional<std::string> label(std::in_place);
  if (selector_.label) {
    DUNLIN_ASSIGN(label, selector_.label({log.node, log.name, tags}));
    if (!label) return nullptr;
  }
  const bool joined = options_.joined && selector_.label;
  auto& of_node = by_node_[joined ? std::string_view() : std::string_view(log.node)];
  if (const auto known = of_node.find(joined ? *label : tags); known != of_node.end())
    return known->second;
  if (closed_) return nullptr;
  if (context_.series_max > 0 && series_.size() == context_.series_max) {
    context_.cut = true;
    return nullptr;
  }
  if (series_.size() == kSeriesMax)
    return {Errc::too_large, "the result has too many series; select some by their tags or time"};
  Series& series =
      series_.emplace_back(Series{&log, std::string(joined ? "" : tags), *std::move(label),
                                  static_cast<std::uint32_t>(series_.size())});
  of_node.emplace(joined ? series.label : series.tags, &series);
  return &series;
}

bool SeriesSet::has_all_series() {
  if (closed_) return true;
  return std::ranges::none_of(fields_.stream->columns, &Catalog::Column::is_tag) &&
         std::ranges::all_of(index().logs(), [this](const ChunkIndex::Log& log) {
           return by_node_.contains(log.log->node);
         });
}

int SeriesSet::compare(const Series& a, const Series& b) const {
  if (selector_.label)
    return selector_.reversed ? b.label.compare(a.label) : a.label.compare(b.label);
  const int by_node = a.log == b.log ? 0 : a.log->node.compare(b.log->node);
  return by_node != 0 ? by_node : a.tags.compare(b.tags);
}

const std::vector<Series*>& SeriesSet::ranked() {
  if (ranked_.size() == series_.size()) return ranked_;
  while (ranked_.size() < series_.size()) ranked_.push_back(&series_[ranked_.size()]);
  std::ranges::sort(ranked_, [this](const Series* a, const Series* b) {
    if (const int order = compare(*a, *b); order != 0) return order < 0;
    return std::tie(a->tags, a->log->node) < std::tie(b->tags, b->log->node);
  });
  for (std::uint32_t i = 0, group = 0; i < ranked_.size(); ++i) {
    if (compare(*ranked_[i], *ranked_[group]) != 0) group = i;
    ranked_[i]->rank = i;
    ranked_[i]->group = group;
  }
  return ranked_;
}

// Returns the series of a decoded reading, or null if it does not match.
Result<Series*> SeriesSet::series_of(const Run& run, std::size_t row) {
  constexpr std::size_t kRememberedMax = 100'000;
  const SegmentRows::Columns& columns = *run.part.columns;
  const void* const key[] = {&run.log, columns.shape};
  cells_.assign(reinterpret_cast<const char*>(key), sizeof key);
  for (const std::size_t field : tag_places_) {
    if (field < columns.fields.size()) cells_ += columns.fields[field].tag_value(row);
    cells_ += '\xff';  // never occurs in UTF-8
  }
  if (const auto known = by_cells_.find(cells_); known != by_cells_.end()) return known->second;
  Series* series = nullptr;
  if (const Tags tags = columns.tags(row); matches(tags, selector_.where)) {
    DUNLIN_ASSIGN(series, find(run.log, tags_json(tags)));
  }
  if (by_cells_.size() < kRememberedMax && !context_.cut) by_cells_.emplace(cells_, series);
  return series;
}

// ---- readings ----

Result<void> SeriesSet::read_head(TimeSpan times, const HeadReader& reader) {
  if (times.empty()) return {};
  // The first scan cannot start again, because the series point into its index.
  std::optional<SegmentScan> further;
  if (times != options_.reach || std::exchange(scan_used_, true)) {
    further.emplace(context_);
    DUNLIN_TRY(further->start(filter(times)));
  }
  SegmentScan& scan = further ? *further : scan_;
  scan.skip_series([this](const Catalog::Log& log, std::string_view tags) {
    return found_before(log, tags) == std::optional<Series*>(nullptr);
  });
  for (std::int64_t source = 0; !stopped_;) {
    DUNLIN_ASSIGN(const bool found, scan.next());
    if (!found) break;
    if (std::exchange(source, scan.source()) != scan.source()) DUNLIN_TRY(context_.check_time());
    const SegmentRows::Part part = scan.part();
    DUNLIN_TRY(add_mixed({scan.log(), part, part.begin, scan.take_adjacent()}, times, reader));
  }
  return {};
}

Result<void> SeriesSet::read_together(std::span<const std::pair<SeriesSet*, HeadReader>> sets) {
  if (sets.size() < 2) return {};
  std::unordered_map<const Catalog::Stream*, const std::pair<SeriesSet*, HeadReader>*> by_stream;
  for (const auto& each : sets) {
    by_stream[each.first->fields_.stream] = &each;
    each.first->read_together_ = true;
  }
  const SeriesSet& first = *sets.front().first;
  Snapshot& context = first.context_;
  ScanFilter all = first.filter(first.options_.reach);
  all.wanted.stream.reset();
  all.wanted.columns.clear();
  all.logs = [&context, selected = all.logs](const Catalog::Log& log) {
    return has_many_streams(*context.catalog, log) && selected(log);
  };
  SegmentScan scan(context);
  DUNLIN_TRY(scan.start(std::move(all)));
  for (std::int64_t source = 0;;) {
    DUNLIN_ASSIGN(const bool found, scan.next());
    if (!found) return {};
    if (std::exchange(source, scan.source()) != scan.source()) DUNLIN_TRY(context.check_time());
    const SegmentRows::Part part = scan.part();
    const auto owner = by_stream.find(part.columns->shape->stream);
    if (owner == by_stream.end()) continue;
    const Run run{scan.log(), part, part.begin, scan.take_adjacent()};
    DUNLIN_TRY(owner->second->first->add_mixed(run, first.options_.reach, owner->second->second));
  }
}

void SeriesSet::merge_points() {
  as_written_ = false;
  index().merge_points();
}

void SeriesSet::use_schema(const Catalog::Shape& shape) {
  if (std::exchange(shape_, &shape) == &shape) return;
  tag_places_.clear();
  field_places_.assign(width(), ~std::size_t{0});
  numeric_.assign(width(), false);
  for (std::size_t i = 0; i < shape.fields.size(); ++i) {
    if (shape.fields[i].type == FieldType::tag) tag_places_.push_back(i);
  }
  const Catalog::Placement& places = fields_.table ? shape.in_table : shape.in_stream;
  for (std::size_t i = 0; i < width(); ++i) {
    if (places.field_at(fields_.columns[i]) < 0) continue;
    field_places_[i] = static_cast<std::size_t>(field_in(shape, i));
    numeric_[i] = is_numeric(shape, i);
  }
  has_several_units_ = std::ranges::any_of(shape.traits, &Catalog::Shape::Traits::several_units);
}

// Adds readings of any series.
Result<void> SeriesSet::add_mixed(const Run& run, TimeSpan times, const HeadReader& reader) {
  const SegmentRows::Columns& columns = *run.part.columns;
  const TimeSpan found = times_of(run.part, run.begin, run.end);
  if (!found.overlaps(times)) return {};
  head_times_ = {std::min(head_times_.first, found.first), std::max(head_times_.last, found.last)};
  use_schema(*columns.shape);
  const bool one_series = std::ranges::all_of(tag_places_, [&columns](std::size_t field) {
    return field >= columns.fields.size() || (columns.fields[field].cells().only &&
                                              columns.fields[field].cells().dictionary.size() <= 1);
  });
  const std::size_t known = reader.out.size();
  for (std::size_t begin = run.begin, end = 0; begin < run.end; begin = end) {
    end = one_series ? run.end : begin + 1;
    if (!one_series && !times.contains(run.part.time(begin).value_or(ScanFilter::kLowest)))
      continue;
    DUNLIN_ASSIGN(Series* const series, series_of(run, begin));
    if (series == nullptr) continue;
    add(*series, {run.log, run.part, begin, end, found},
        reader.times ? times.intersection(reader.times(*series)) : times,
        options_.provenance || !one_series, reader.out);
  }
  return reader.out.size() > known ? reader.appended() : Result<void>();
}

// Returns whether the range begins or ends within a microsecond of these times.
inline bool SeriesSet::is_cut(TimeSpan times) const {
  return cuts_nanos_ && ((selector_.nanos_min > 0 && times.contains(selector_.time_min)) ||
                         (selector_.nanos_max < 999 && times.contains(selector_.time_max)));
}

inline bool SeriesSet::is_wanted(const Run& run, std::size_t row, TimeSpan times,
                                 const IntervalSet* hidden) const {
  const SegmentRows::Columns& columns = *run.part.columns;
  const std::optional<UtcMicros> time = run.part.time(row);
  if (!time || !times.contains(*time)) return false;
  if (hidden != nullptr && hidden->contains(run.part.seq_at(row))) return false;
  if (cuts_nanos_ && ((*time == selector_.time_min && columns.nanos(row) < selector_.nanos_min) ||
                      (*time == selector_.time_max && columns.nanos(row) > selector_.nanos_max)))
    return false;
  if (!options_.provenance || options_.empty_readings) return true;
  for (const std::size_t field : field_places_) {
    if (field < columns.fields.size() && columns.fields[field].tag(row) != CellTag::missing)
      return true;
  }
  return false;
}

// Adds the wanted readings of a run of one series.
void SeriesSet::add(Series& series, const Run& run, TimeSpan times, bool provenance, Batch& out) {
  if (times.empty()) return;
  const auto found = hidden_.find(&run.log);
  const IntervalSet* const hidden = found == hidden_.end() ? nullptr : &found->second;
  const auto is_dense = [&fields = run.part.columns->fields](std::size_t field) {
    return field < fields.size() &&
           fields[field].cells().only.value_or(CellTag::missing) != CellTag::missing;
  };
  if (hidden == nullptr && *run.part.started == 0 && times.contains(run.times) &&
      !is_cut(run.times) && (!options_.provenance || std::ranges::any_of(field_places_, is_dense)))
    return append(series, run, provenance, out);
  for (std::size_t begin = run.begin, end = begin; begin < run.end; begin = ++end) {
    while (end < run.end && is_wanted(run, end, times, hidden)) ++end;
    if (end > begin) append(series, {run.log, run.part, begin, end}, provenance, out);
  }
}

void SeriesSet::append(Series& series, const Run& run, bool provenance, Batch& out) {
  const SegmentRows::Columns& columns = *run.part.columns;
  const std::size_t known = out.size();
  out.series = series.id;
  out.times.insert(out.times.end(), columns.times.data() + run.begin,
                   columns.times.data() + run.end);
  for (std::size_t i = known; *run.part.started != 0 && i < out.size(); ++i)
    out.times[i] += *run.part.started;
  if (provenance) {
    out.from.insert(out.from.end(), run.end - run.begin, {&run.log, run.part.seq, series.id});
    Provenance* const from = out.from.data() + out.from.size() - (run.end - run.begin);
    for (std::size_t row = run.begin; !columns.entries.empty() && row < run.end; ++row)
      from[row - run.begin].seq = run.part.seq_at(row);
    for (std::size_t row = run.begin; columns.shape->nanos_field >= 0 && row < run.end; ++row) {
      from[row - run.begin].nanos =
          static_cast<std::uint16_t>(std::clamp<std::int64_t>(columns.nanos(row), 0, 999));
    }
  }
  for (std::size_t i = 0; i < field_places_.size(); ++i) {
    const std::size_t field = field_places_[i];
    if (field >= columns.fields.size()) {
      out.fields[i].append_missing(run.end - run.begin);
      continue;
    }
    const ValueColumn::Appended found = out.fields[i].append(
        columns.fields[field], shape_->fields[field], numeric_[i] != 0, run.begin, run.end,
        [this, i](std::string_view word) { return keeps_word(i, word); });
    series.with_values |= std::uint64_t{found.values} << i % 64;
    series.with_words |= std::uint64_t{found.words} << i % 64;
    for (std::size_t row = run.begin; found.words && options_.plain_rows && row < run.end; ++row) {
      const FieldColumn& cells = columns.fields[field];
      if (cells.tag(row) == CellTag::text && !out.fields[i].has(known + row - run.begin) &&
          context_.read_set.add_hidden_word(shape_->fields[field].name, cells.text(row)))
        break;
    }
    // Of the candidates for a latest value or a neighbour, only the winner's unit matters.
    if (has_several_units_ && found.values && !options_.latest &&
        selector_.range().contains(out.times[known]))
      note_unit(*shape_, i);
  }
}

Result<void> SeriesSet::read_chunk(const SeriesChunk& source, TimeSpan times, Batch& out) {
  DUNLIN_TRY(context_.check_time());
  const auto kept = kept_.find({source.series, source.chunk.info.id});
  if (kept == kept_.end()) DUNLIN_TRY(index().decode(source.chunk, of_chunks_, rows_));
  for (const SegmentRows::Part& part : (kept == kept_.end() ? rows_ : *kept->second).parts()) {
    if (!part.started) continue;
    use_schema(*part.columns->shape);
    Run run{*source.chunk.log, part, part.begin, part.end, source.times()};
    // The readings come by time, so those within `times` follow each other.
    if (*part.started == 0 && !times.contains(run.times)) {
      const UtcMicros* const all = part.columns->times.data();
      run.begin = static_cast<std::size_t>(
          std::lower_bound(all + run.begin, all + run.end, times.first) - all);
      run.end = static_cast<std::size_t>(
          std::upper_bound(all + run.begin, all + run.end, times.last) - all);
      if (run.begin == run.end) continue;
      run.times = {all[run.begin], all[run.end - 1]};
    }
    add(*source.series, run, times, options_.provenance, out);
  }
  return {};
}

Result<void> SeriesSet::keep_decoded(const SeriesChunk& source) {
  constexpr std::size_t kKeptBytesMax = 4 << 20;
  const std::pair key(static_cast<const Series*>(source.series), source.chunk.info.id);
  if (kept_bytes_ > kKeptBytesMax || kept_.contains(key)) return {};
  if (spare_.empty()) spare_.push_back(std::make_unique<SegmentRows>());
  DUNLIN_TRY(index().decode(source.chunk, of_chunks_, *spare_.back()));
  kept_bytes_ += spare_.back()->bytes();
  kept_[key] = std::move(spare_.back());
  spare_.pop_back();
  return {};
}

void SeriesSet::release_decoded(const Series& series) {
  auto each = kept_.lower_bound({&series, INT64_MIN});
  for (; each != kept_.end() && each->first.first == &series; each = kept_.erase(each)) {
    kept_bytes_ -= each->second->bytes();
    spare_.push_back(std::move(each->second));
  }
}

// ---- rollups ----

Result<bool> SeriesSet::read_rollups(const SeriesChunk& source, bool ordered,
                                     std::vector<Rollup>& out) {
  const Chunk& chunk = source.chunk;
  if (source.has_readings()) {
    const auto hidden = hidden_.find(chunk.log);
    if (!source.rollups || is_cut(source.times()) || (ordered && !fields_.stored.empty()) ||
        (hidden != hidden_.end() && hidden->second.intersects(chunk.info.entries)))
      return false;
  }
  DUNLIN_ASSIGN(const Bytes hours, index().hours(chunk));
  if (hours.empty()) return !source.has_readings();
  const std::size_t known = out.size();
  for (std::size_t i = 0; i < width(); ++i) {
    const Result<bool> added = add_rollups(source, hours, i, ordered, out);
    if (added.ok() && *added) continue;
    out.resize(known);
    if (source.has_readings()) return false;
    context_.read_set.add_gap({.times = chunk.times(), .reason = storage::Gap::Reason::damaged},
                              chunk.shape->stream->name, chunk.log->name);
    break;
  }
  return true;
}

// Appends the rollups of one field. Returns false if only its readings can tell.
Result<bool> SeriesSet::add_rollups(const SeriesChunk& source, ByteView hours, std::size_t chosen,
                                    bool ordered, std::vector<Rollup>& out) {
  const Chunk& chunk = source.chunk;
  const int place = field_in(*chunk.shape, chosen);
  if (place < 0) return true;
  const auto field = static_cast<std::size_t>(place);
  const bool numeric = is_numeric(*chunk.shape, chosen);
  const std::uint64_t bit = std::uint64_t{1} << chosen % 64;
  const std::size_t known = out.size();
  const Rollup blank{.field = chosen,
                     .from = {chunk.log, chunk.info.entries.first, source.series->id},
                     .expired = !chunk.has_readings()};
  const bool states = blank.expired && options_.states;
  WantedRollups wanted{!ordered && !states ? Detail::totals
                       : blank.expired     ? Detail::moments
                                           : Detail::order};
  // Other values of the series may lie between the rollups of deleted readings.
  if (wanted.detail == Detail::order && options_.join) wanted.join = &options_.join;
  wanted.held = options_.holds;
  DUNLIN_ASSIGN(const bool enough, read_field(hours, field, wanted, blank, out));
  const auto ends_with_words = [&] {
    return out.size() > known && out.back().totals.count > out.back().totals.numbers;
  };
  const bool needs_words = wanted.detail == Detail::order && !numeric && !options_.counts_words;
  if (!enough || (needs_words && ends_with_words())) return false;
  if (numeric && ends_with_words() && fields_.shows_words && fields_.shows_words(chosen)) {
    if (!blank.expired) return false;  // only the rollups of deleted readings have their words
    drop_missing_words(out, known);
  } else {
    for (; numeric && ends_with_words(); out.pop_back()) source.series->with_words |= bit;
  }
  if (out.size() == known) return true;
  // A rollup does not know how a text has spelt its number.
  const bool texts = !numeric && (chunk.shape->fields[field].type == FieldType::text ||
                                  fields_.stored.contains(chosen));
  for (Rollup& each : std::span(out).subspan(known)) {
    each.times = each.times.intersection(chunk.times());
    if (each.times.empty()) return false;
    if (!texts || each.first.kind == Datum::Kind::text || each.last.kind == Datum::Kind::text)
      continue;
    each.first = each.last = {};
    each.single = each.steady = false;
  }
  if (states) mark_states(std::span(out).subspan(known));
  source.series->with_values |= bit;
  if (!options_.latest &&
      selector_.range().overlaps({out[known].times.first, out.back().times.last}))
    note_unit(*chunk.shape, chosen);
  return true;
}

// ---- warnings ----

Result<std::vector<ChunkIndex::FoundGap>> SeriesSet::gaps(TimeSpan times) {
  DUNLIN_ASSIGN(std::vector<ChunkIndex::FoundGap> all, index().gaps(times));
  if (!selector_.label) return all;
  std::erase_if(all, [this](const ChunkIndex::FoundGap& found) {
    return !found.tags.empty() && std::ranges::all_of(found.tags, [&](const std::string& tags) {
      const auto label = selector_.label({found.log->node, found.log->name, tags});
      return label.ok() && !*label;
    });
  });
  return all;
}

void SeriesSet::note_unit(const Catalog::Shape& shape, std::size_t chosen) {
  if (const int field = field_in(shape, chosen); field >= 0)
    context_.note_unit(shape, static_cast<std::size_t>(field));
}

void SeriesSet::note_words(const Series& series) {
  const std::uint64_t only_words = series.with_words & ~series.with_values;
  for (std::size_t i = 0; i < width() && only_words != 0; ++i) {
    if ((only_words >> i % 64 & 1) == 0) continue;
    context_.read_set.warn(
        Warning::Code::incomplete,
        "The answer leaves out series that have only words in a field of numbers:",
        fields_.column(i).name,
        {"stored", "The argument 'stored' of SQL, or ::string in InfluxQL, shows the words."});
  }
}

// ---- chunks ----

SeriesChunks::SeriesChunks(SeriesSet& set, std::span<Series* const> series, Options options)
    : set_(set),
      options_(std::move(options)),
      expired_(set.index().may_find_rollups()),
      queue_(set.index(), {expired_ ? counting_in(options_.times) : options_.times,
                           options_.newest_first, options_.interleaved}) {
  for (const Series* const each : series) {
    for (const Series::Indexed& indexed : each->indexed) {
      if (indexed.needed_from < ScanFilter::kHighest)
        queue_.add(indexed.stored, each->id, indexed.needed_from);
    }
  }
}

Result<bool> SeriesChunks::pop(std::vector<SeriesChunk>& out) {
  out.clear();
  while (!queue_.empty() && options_.needs &&
         !options_.needs(set_.series()[queue_.owner()], queue_.times()))
    queue_.skip();
  if (queue_.empty()) return false;
  DUNLIN_TRY(set_.context().check_time());
  Series& series = set_.series()[queue_.owner()];
  DUNLIN_TRY(queue_.pop(chunks_));
  for (Chunk& chunk : chunks_) {
    if (!chunk.has_readings() || chunk.times().overlaps(options_.times))
      out.push_back({&series, std::move(chunk), options_.rollups});
  }
  return true;
}

}  // namespace dunlin::series
