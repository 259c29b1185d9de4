#include "common/series/series_readings.h"

#include <algorithm>

namespace dunlin::query {

namespace {

SeriesRequest with_series_apart(SeriesRequest request) {
  request.apart = true;
  return request;
}

}  // namespace

SeriesReadings::SeriesReadings(SamplesContext& context, SeriesRequest request,
                               const ChosenFields& fields, Order order, std::size_t bytes_max)
    : scan_(context, with_series_apart(std::move(request)), fields, SeriesScan::Wanted::buckets),
      bytes_max_(bytes_max),
      newest_first_(order == Order::newest_first),
      loose_(fields.columns, newest_first_),
      window_(fields.columns, newest_first_) {}

// Returns a negative number if the label `a` comes first, and 0 for equal labels.
int SeriesReadings::compare(const std::string& a, const std::string& b) const {
  return scan_.request_.reversed ? b.compare(a) : a.compare(b);
}

ReadingBuffer::Keys SeriesReadings::keys_of(UtcMicros time_min, UtcMicros time_max) const {
  if (newest_first_) return {~time_max, ~time_min};
  return {time_min, time_max};
}

// Ranks the series that the scan has found so far.
void SeriesReadings::rank_series() {
  if (ranked_.size() == scan_.groups_.size()) return;
  while (ranked_.size() < scan_.groups_.size()) ranked_.push_back(&scan_.groups_[ranked_.size()]);
  std::ranges::sort(ranked_, [this](const Group* a, const Group* b) {
    if (const int order = compare(a->values.label, b->values.label); order != 0) return order < 0;
    return std::tie(a->values.tags, a->values.log->node) <
           std::tie(b->values.tags, b->values.log->node);
  });
  for (std::uint32_t i = 0, group = 0; i < ranked_.size(); ++i) {
    if (ranked_[i]->values.label != ranked_[group]->values.label) group = i;
    ranked_[i]->rank = {group, i};
  }
}

// If a buffer has more than `bytes`, drops its later readings and returns the last one that stays.
Result<std::optional<ReadingBuffer::Reading>> SeriesReadings::trim(ReadingBuffer& buffer,
                                                                   std::size_t bytes) {
  constexpr std::size_t kEqualTimesBytesMax = 32 << 20;
  // Trimming frees little if most readings have the same time, so wait until the buffer has grown.
  if (buffer.bytes() <= std::max(bytes, buffer.trimmed_bytes() / 2 * 3)) return {std::nullopt};
  rank_series();
  const ReadingBuffer::Reading last = buffer.trim();
  if (buffer.bytes() > kEqualTimesBytesMax)
    return {Errc::too_large, "too many readings have the same time; select fewer series or fields"};
  return {last};
}

Result<void> SeriesReadings::add_loose(Group& series, const SeriesScan::Run& run) {
  ReadingBuffer::Keys keys = keys_of(scan_.request_.time_min, scan_.request_.time_max);
  const int after = loose_from_ ? compare(series.values.label, *loose_from_->label) : 1;
  const int before = loose_to_ ? compare(*loose_to_->label, series.values.label) : 1;
  if (after < 0 || before < 0) return {};
  if (after == 0) keys.low = loose_from_->key;
  if (before == 0) keys.high = loose_to_->key;
  loose_.add(run.part, run.begin, run.end, keys, series.rank);
  DUNLIN_ASSIGN(const auto last, trim(loose_, 2 * bytes_max_));
  if (!last) return {};
  loose_to_ = {&ranked_[last->rank->series]->values.label, last->key};
  // A group that fills the buffer alone is read in spans of time, which spare most segments.
  const auto first = std::ranges::min(loose_.readings(), {}, [](const auto& reading) {
    return std::pair(reading.rank->group, reading.key);
  });
  if (first.rank->group != last->rank->group ||
      __builtin_sub_overflow(last->key, first.key, &loose_span_))
    loose_span_ = 0;
  return {};
}

// Loads the loose readings from the current place on.
Result<void> SeriesReadings::reload_loose() {
  const std::string& label = ranked_[begin_]->values.label;
  ScanFilter filter = scan_.filter();
  std::int64_t high = 0;
  const bool has_span = loose_span_ > 0 && *loose_to_->label == label &&
                        !__builtin_add_overflow(keys_.low, loose_span_, &high) &&
                        high < keys_of(filter.time_min, filter.time_max).high;
  loose_from_ = {&label, keys_.low};
  loose_to_.reset();
  if (has_span) loose_to_ = {&label, high};
  if (has_span || end_ == ranked_.size()) {
    const ReadingBuffer::Keys times =
        keys_of(keys_.low, has_span ? high : keys_of(filter.time_min, filter.time_max).high);
    filter.time_min = times.low;
    filter.time_max = times.high;
  }
  if (__builtin_mul_overflow(loose_span_, 2, &loose_span_)) loose_span_ = 0;
  loose_.clear();
  scan_.divert_ = std::bind_front(&SeriesReadings::add_loose, this);
  // The first scan stays as it is, because the series point into its index.
  SegmentScan again(*scan_.context_.db, scan_.context_.segments_decoded);
  DUNLIN_TRY(again.start(*scan_.context_.catalog, std::move(filter)));
  DUNLIN_TRY(scan_.read_unsorted(again));
  loose_.sort();
  return {};
}

Result<const std::string*> SeriesReadings::next_group() {
  if (!std::exchange(started_, true)) {
    scan_.divert_ = std::bind_front(&SeriesReadings::add_loose, this);
    DUNLIN_TRY(scan_.start());
    rank_series();
    loose_.sort();
  }
  begin_ = end_;
  group_done_ = begin_ == ranked_.size();
  if (group_done_) return nullptr;
  while (end_ < ranked_.size() && ranked_[end_]->rank.group == begin_) ++end_;
  keys_ = keys_of(scan_.request_.time_min, scan_.request_.time_max);
  // Begin with a small window, because many callers want only the first readings.
  window_bytes_ = bytes_max_ / 8;
  blocks_found_ = any_order_ = false;
  return &ranked_[begin_]->values.label;
}

Result<void> SeriesReadings::find_blocks() {
  ids_.clear();
  by_id_.clear();
  blocks_.clear();
  chunks_.clear();
  for (std::size_t i = begin_; i < end_; ++i) {
    for (const SeriesScan::Indexed& series : ranked_[i]->indexed) {
      ids_[series.log].push_back(series.id);
      by_id_[series.id] = ranked_[i];
    }
  }
  std::erase_if(scan_.blocks_, [this](const auto& each) { return !ids_.contains(each.first); });
  for (auto& [log, ids] : ids_) {
    std::ranges::sort(ids);
    if (!scan_.blocks_.contains(log)) {
      DUNLIN_ASSIGN(scan_.blocks_[log], scan_.scan_.index().blocks(*log));
    }
    for (const ChunkIndex::Block& block : scan_.blocks_[log]) blocks_.push_back({block, &ids});
  }
  std::ranges::sort(blocks_, std::greater<>(), [this](const Unopened& each) {
    return std::pair(keys_of(each.block.time_min, each.block.time_max).low, each.block.id);
  });
  return {};
}

Result<void> SeriesReadings::open_block() {
  const Unopened next = blocks_.back();
  blocks_.pop_back();
  DUNLIN_ASSIGN(auto chunks, scan_.scan_.index().chunks(next.block, *next.series, false));
  for (ChunkIndex::Chunk& chunk : chunks)
    chunks_.emplace(keys_of(chunk.time_min, chunk.time_max).low, std::move(chunk));
  return {};
}

// Adds the packed readings within `keys_` to the window, and lowers `keys_.high` to what fits.
Result<void> SeriesReadings::read_chunks() {
  const auto highest = [this](const ChunkIndex::Chunk& chunk) {
    return keys_of(chunk.time_min, chunk.time_max).high;
  };
  std::erase_if(chunks_, [&](const auto& each) { return highest(each.second) < keys_.low; });
  scan_.divert_ = [this](Group& series, const SeriesScan::Run& run) -> Result<void> {
    window_.add(run.part, run.begin, run.end, keys_, series.rank);
    DUNLIN_ASSIGN(const auto last, trim(window_, window_bytes_));
    if (last) keys_.high = last->key;
    return {};
  };
  std::optional<std::int64_t> covered;  // the highest key of the chunks that were read
  for (auto read = chunks_.end();;) {
    DUNLIN_TRY(scan_.check_time());
    const auto chunk = read == chunks_.end() ? chunks_.begin() : std::next(read);
    if (chunk == chunks_.end() && blocks_.empty()) return {};
    std::int64_t low = ScanFilter::kHighest;
    if (!blocks_.empty())
      low = keys_of(blocks_.back().block.time_min, blocks_.back().block.time_max).low;
    const bool is_chunk = chunk != chunks_.end() && (blocks_.empty() || chunk->first < low);
    if (is_chunk) low = chunk->first;
    // End the window where no chunk is cut, so that none is decoded twice.
    if (covered && low > *covered) keys_.high = std::min(keys_.high, low - 1);
    if (low > keys_.high) return {};
    if (!is_chunk) {
      DUNLIN_TRY(open_block());
      continue;
    }
    read = chunk;
    if (highest(chunk->second) < keys_.low) continue;
    covered = std::max(covered.value_or(ScanFilter::kLowest), highest(chunk->second));
    DUNLIN_TRY(scan_.add_chunk(*by_id_.at(chunk->second.series), chunk->second));
  }
}

// Makes a whole chunk the window. Returns false if none is left.
Result<bool> SeriesReadings::read_any_chunk() {
  while (chunks_.empty() && !blocks_.empty()) DUNLIN_TRY(open_block());
  if (chunks_.empty()) return false;
  const ChunkIndex::Chunk chunk = std::move(chunks_.extract(chunks_.begin()).mapped());
  scan_.divert_ = [this](Group& series, const SeriesScan::Run& run) -> Result<void> {
    window_.add(run.part, run.begin, run.end, keys_, series.rank);
    return {};
  };
  window_.clear();
  DUNLIN_TRY(scan_.check_time());
  DUNLIN_TRY(scan_.add_chunk(*by_id_.at(chunk.series), chunk));
  window_.sort();
  return true;
}

Result<const ReadingBuffer*> SeriesReadings::next_readings() {
  if (group_done_) return nullptr;
  if (!std::exchange(blocks_found_, true)) DUNLIN_TRY(find_blocks());
  DUNLIN_ASSIGN(const bool has_chunk, any_order_ ? read_any_chunk() : false);
  if (has_chunk) return &window_;
  const std::string& label = ranked_[begin_]->values.label;
  if (loose_to_) {
    const int order = compare(*loose_to_->label, label);
    if (order < 0 || (order == 0 && loose_to_->key < keys_.low)) DUNLIN_TRY(reload_loose());
  }
  const std::int64_t end = keys_of(scan_.request_.time_min, scan_.request_.time_max).high;
  keys_.high = loose_to_ && *loose_to_->label == label ? loose_to_->key : end;
  window_.clear();
  DUNLIN_TRY(read_chunks());
  const auto place = [](const ReadingBuffer::Reading& reading) {
    return std::pair<std::size_t, std::int64_t>(reading.rank->group, reading.key);
  };
  const std::vector<ReadingBuffer::Reading>& loose = loose_.readings();
  window_.sort(&loose_,
               {std::ranges::lower_bound(loose, std::pair(begin_, keys_.low), {}, place),
                std::ranges::upper_bound(loose, std::pair(begin_, keys_.high), {}, place)});
  group_done_ = keys_.high >= end;
  if (!group_done_) keys_.low = keys_.high + 1;
  window_bytes_ = std::min(2 * window_bytes_, bytes_max_);
  return &window_;
}

}  // namespace dunlin::query
