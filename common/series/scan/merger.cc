#include "common/series/scan/merger.h"

namespace dunlin::series {

Result<bool> add_accepted_rollups(SeriesSet& set, const SeriesChunk& source, bool ordered,
                                  const AcceptRollup& accepts, std::vector<Rollup>& out) {
  const std::ptrdiff_t known = std::ssize(out);
  DUNLIN_ASSIGN(const bool found, set.read_rollups(source, ordered, out));
  if (!found) return false;
  const bool used =
      !source.has_readings() || std::all_of(out.begin() + known, out.end(), std::cref(accepts));
  const TimeSpan range = set.selector().range();
  // The hour that the start of the range cuts is left out, which also needs the warning.
  const auto is_undivided = [range](const Rollup& rollup) {
    return rollup.expired && !rollup.state && rollup.time() <= range.last &&
           std::max(rollup.time(), rollup.times.last) >= range.first;
  };
  if (set.divides_hours() && std::any_of(out.begin() + known, out.end(), is_undivided))
    warn_of_hourly(set.context().read_set, source.chunk.shape->stream->name);
  const auto is_unused = [used, range](const Rollup& rollup) {
    return !used || !(rollup.expired && !rollup.state ? range.contains(rollup.time())
                                                      : range.overlaps(rollup.times));
  };
  out.erase(std::remove_if(out.begin() + known, out.end(), is_unused), out.end());
  return used;
}

Merger::Merger(SeriesSet& set, TimeSpan range, Options options)
    : set_(set), options_(std::move(options)), all_keys_(flip(range)), head_(set.new_batch()) {}

// Returns the rows of a batch by series or group, and by key. Equal times sort by series, and then
// in the order in which they were written.
std::vector<std::uint32_t> Merger::sorted_rows(const Batch& batch) {
  struct Item {
    std::int64_t key;
    std::uint32_t unit, row;
  };
  const std::deque<Series>& series = set_.series();
  std::vector<Item> items;
  items.reserve(batch.size());
  for (std::uint32_t row = 0; row < batch.size(); ++row)
    items.push_back({key_of(batch.times[row]), unit_of(series[batch.from[row].series]), row});
  const auto before = [&](const Item& a, const Item& b) {
    if (a.unit != b.unit) return a.unit < b.unit;
    if (a.key != b.key) return a.key < b.key;
    const Provenance &x = batch.from[a.row], &y = batch.from[b.row];
    if (x.nanos != y.nanos) return (x.nanos < y.nanos) != options_.newest_first;
    if (x.series != y.series) return series[x.series].rank < series[y.series].rank;
    return std::pair(x.order(0), a.row) < std::pair(y.order(0), b.row);
  };
  if (options_.newest_first) std::ranges::reverse(items);
  // A merge sort gains from the sorted runs that chunks are.
  if (!std::ranges::is_sorted(items, before)) std::ranges::stable_sort(items, before);
  std::vector<std::uint32_t> rows(items.size());
  std::ranges::transform(items, rows.begin(), &Item::row);
  return rows;
}

// If a batch has more than `bytes`, drops about its later half, and returns the last place that
// stays. `trimmed` keeps the size that the last call has left.
Result<std::optional<Merger::Place>> Merger::trim(Batch& batch, std::size_t bytes,
                                                  std::size_t& trimmed) {
  constexpr std::size_t kEqualTimesBytesMax = 32 << 20;
  // Trimming frees little if most readings have the same time, so wait until the batch has grown.
  if (batch.bytes() <= std::max(bytes, trimmed / 2 * 3)) return {std::nullopt};
  if (!options_.by_series) set_.ranked();
  const auto series = [&](std::uint32_t row) { return &set_.series()[batch.from[row].series]; };
  const auto place = [&](std::uint32_t row) {
    return std::pair(options_.by_series ? 0 : series(row)->group, key_of(batch.times[row]));
  };
  // A sample finds the middle well enough. Its step is a prime, so that it meets all series.
  std::vector<std::uint32_t> rows;
  for (std::uint32_t row = 0; row < batch.size(); row += batch.size() < 4096 ? 1U : 37U)
    rows.push_back(row);
  const auto middle = rows.begin() + (std::ssize(rows) - 1) / 2;
  std::ranges::nth_element(rows, middle, {}, place);
  const auto last = place(*middle), first = place(std::ranges::min(rows, {}, place));
  const Place end{series(*middle), last.second};
  // A group that fills the head alone is read in spans of time, which spare most segments.
  if (&batch == &head_ &&
      (first.first != last.first || __builtin_sub_overflow(last.second, first.second, &head_span_)))
    head_span_ = 0;
  rows.clear();
  for (std::uint32_t row = 0; row < batch.size(); ++row) {
    if (place(row) <= last) rows.push_back(row);
  }
  batch.keep(rows);
  trimmed = batch.bytes();
  if (trimmed > kEqualTimesBytesMax)
    return {Errc::too_large, "too many readings have the same time; select fewer series or fields"};
  return std::optional(end);
}

// ---- the head ----

Result<void> Merger::start() {
  return load_head(all_keys_);
}

// Loads the readings between the two places from the segments that have some of these keys.
Result<void> Merger::load_head(TimeSpan keys) {
  std::size_t trimmed = 0;
  const auto appended = [&]() -> Result<void> {
    DUNLIN_ASSIGN(const auto end, trim(head_, 2 * options_.bytes_max, trimmed));
    if (end) head_to_ = end;
    return {};
  };
  const auto times = [this](const Series& series) {
    const int after = head_from_ ? compare(series, *head_from_->series) : 1;
    const int before = head_to_ ? compare(*head_to_->series, series) : 1;
    if (after < 0 || before < 0) return TimeSpan();
    return flip({after == 0 ? head_from_->key : all_keys_.first,
                 before == 0 ? head_to_->key : all_keys_.last});
  };
  head_.clear();
  DUNLIN_TRY(set_.read_head(flip(keys), {head_, appended, times}));
  if (options_.by_series && head_to_ && head_to_->key == all_keys_.last) head_to_.reset();
  set_.ranked();
  head_order_ = sorted_rows(head_);
  return {};
}

Result<void> Merger::reload_head(const Series& series, std::int64_t from) {
  TimeSpan keys{from, all_keys_.last};
  std::int64_t end = 0;
  const bool has_span = head_span_ > 0 && compare(*head_to_->series, series) == 0 &&
                        !__builtin_add_overflow(from, head_span_, &end) &&
                        end < std::min(keys.last, flip(set_.head_times()).last);
  head_from_ = {&series, from};
  head_to_.reset();
  if (has_span) {
    keys.last = end;
    head_to_ = {&series, end};
  } else if (compare(series, *set_.ranked().back()) != 0) {
    keys = all_keys_;  // later groups need them
  }
  DUNLIN_TRY(load_head(keys));
  if (head_.bytes() < options_.bytes_max && __builtin_mul_overflow(head_span_, 2, &head_span_))
    head_span_ = 0;
  return {};
}

TimeSpan Merger::window() const {
  return {head_from_ ? head_from_->key : all_keys_.first,
          head_to_ ? head_to_->key : all_keys_.last};
}

Result<void> Merger::next_window() {
  return reload_head(*head_to_->series, head_to_->key + 1);
}

std::span<const std::uint32_t> Merger::head_rows(TimeSpan keys) const {
  const auto place = [this](std::uint32_t row) {
    return std::pair(unit_of(set_.series()[head_.from[row].series]), key_of(head_.times[row]));
  };
  const std::uint32_t unit = unit_of(*first_);
  return {std::ranges::lower_bound(head_order_, std::pair(unit, keys.first), {}, place),
          std::ranges::upper_bound(head_order_, std::pair(unit, keys.last), {}, place)};
}

// ---- chunks ----

void Merger::begin(const Series& first, std::vector<SeriesChunk> chunks, SeriesChunks* queue) {
  first_ = &first;
  rest_ = options_.by_series ? window() : all_keys_;
  queue_ = queue;
  chunks_.clear();
  add_chunks(chunks);
  // Begin with a small batch, because many callers want only the first readings.
  batch_bytes_ = options_.by_series ? options_.bytes_max : options_.bytes_max / 8;
}

void Merger::add_chunks(std::vector<SeriesChunk>& chunks) {
  const auto order = [this](const SeriesChunk& each) {
    return std::pair(flip(each.times()).first, each.chunk.info.id);
  };
  if (!std::ranges::is_sorted(chunks, {}, order)) std::ranges::sort(chunks, {}, order);
  for (SeriesChunk& each : chunks) {
    const bool is_last = chunks_.empty() || order(chunks_.back()) <= order(each);
    const auto place =
        is_last ? chunks_.end() : std::ranges::upper_bound(chunks_, order(each), {}, order);
    chunks_.insert(place, std::move(each));
  }
}

// Lists chunks until the chunk at this place is known. Returns false if there is none, or if it
// begins after `up_to`; then `keys` ends before it.
Result<bool> Merger::has_chunk(std::size_t at, std::int64_t up_to, TimeSpan& keys) {
  while (true) {
    const std::optional<TimeSpan> unlisted = queue_ != nullptr ? queue_->peek() : std::nullopt;
    if (at == chunks_.size() && !unlisted) return false;
    const bool is_chunk = !unlisted || (at < chunks_.size() &&
                                        flip(chunks_[at].times()).first < flip(*unlisted).first);
    const std::int64_t low = flip(is_chunk ? chunks_[at].times() : *unlisted).first;
    if (low > up_to) keys.last = std::min(keys.last, low - 1);
    if (low > keys.last || is_chunk) return low <= keys.last;
    std::vector<SeriesChunk> found;
    DUNLIN_TRY(queue_->pop(found));
    add_chunks(found);
  }
}

// Adds the rollups of a chunk in place of its readings, if it can. While the readings exist, that
// needs a chunk that is wholly ahead, and among whose times the series has no other reading.
Result<bool> Merger::add_rollups(std::size_t at, TimeSpan keys, Batch& out) {
  const SeriesChunk& source = chunks_[at];
  const TimeSpan times = source.times().intersection(all_keys_);
  if (source.has_readings() &&
      (!options_.accepts || at > 0 || !keys.contains(times) || !head_rows(times).empty() ||
       (chunks_.size() > 1 && chunks_[1].times().first <= times.last)))
    return false;
  return add_accepted_rollups(set_, source, true, options_.accepts, out.rollups);
}

// Adds the readings of the next chunks that overlap each other, and ends `keys` where they fit. So
// a chunk is decoded only once, unless very many overlap.
Result<void> Merger::read_chunks(TimeSpan& keys, Batch& out) {
  std::int64_t covered = keys.last;
  std::size_t trimmed = 0, at = 0;
  for (;; ++at) {
    DUNLIN_ASSIGN(const bool found, has_chunk(at, covered, keys));
    if (!found) break;
    const std::int64_t high = flip(chunks_[at].times()).last;
    covered = std::max(at == 0 ? keys.first : covered, high);
    DUNLIN_ASSIGN(const bool rolled_up, add_rollups(at, keys, out));
    if (rolled_up) continue;
    DUNLIN_TRY(set_.read_chunk(chunks_[at], flip(keys), out));
    if (at == 0) continue;
    DUNLIN_ASSIGN(const auto end, trim(out, batch_bytes_, trimmed));
    if (end) keys.last = end->key;
  }
  const auto read = chunks_.begin() + static_cast<std::ptrdiff_t>(at);
  const auto is_done = [&](const SeriesChunk& each) {
    return flip(each.times()).last <= keys.last;
  };
  chunks_.erase(std::remove_if(chunks_.begin(), read, is_done), read);
  return {};
}

Result<bool> Merger::next(Batch& out) {
  if (rest_.empty()) return false;
  if (head_to_) {
    const int order = compare(*head_to_->series, *first_);
    if (order < 0 || (order == 0 && head_to_->key < rest_.first))
      DUNLIN_TRY(reload_head(*first_, rest_.first));
  }
  TimeSpan keys = rest_;
  if (head_to_ && compare(*head_to_->series, *first_) == 0) keys.last = head_to_->key;
  DUNLIN_TRY(read_chunks(keys, out));
  const bool only_head = out.size() == 0;
  out.append(head_, head_rows(keys));
  out.series = first_->id;
  const auto out_of_order = [this](UtcMicros a, UtcMicros b) { return key_of(a) >= key_of(b); };
  if (!only_head && std::ranges::adjacent_find(out.times, out_of_order) != out.times.end())
    out.keep(sorted_rows(out));
  // A rollup belongs to the batch in which it begins.
  std::erase_if(out.rollups, [&](const Rollup& rollup) {
    return !keys.contains(std::clamp(key_of(rollup.time()), all_keys_.first, all_keys_.last));
  });
  const auto is_behind = [this, &out](const Rollup& a, const Rollup& b) {
    const bool apart = options_.fields_apart && out.size() == 0 && !a.expired && !b.expired;
    return apart && a.field != b.field ? b.field < a.field : b.order() < a.order();
  };
  if (std::ranges::adjacent_find(out.rollups, is_behind) != out.rollups.end())
    std::ranges::stable_sort(out.rollups, {}, &Rollup::order);
  rest_ = keys.last < rest_.last ? TimeSpan{keys.last + 1, rest_.last} : TimeSpan();
  batch_bytes_ = std::min(2 * batch_bytes_, options_.bytes_max);
  return true;
}

}  // namespace dunlin::series
