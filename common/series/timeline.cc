#include "common/series/timeline.h"

#include <algorithm>
#include <cmath>

#include "common/series/stored_text.h"
#include "common/series/summary.h"

namespace dunlin::query {

namespace {

// The timeline ignores times beyond this one, so that no sum of a time and a duration overflows.
constexpr UtcMicros kTimelineEnd = (UtcMicros{1} << 59) - 1;

SeriesRequest request_for_series(const SeriesRequest& request, UtcMicros from, UtcMicros to) {
  return {.stream = request.stream,
          .nodes = request.nodes,
          .names = request.names,
          .where = request.where,
          .time_min = std::max(from, -kTimelineEnd),
          .time_max = std::min(to, kTimelineEnd),
          .ends = true};
}

// Sets the kind and the number of `out` from a cell. Returns the cell's text, if it has one.
std::string_view read_cell(const FieldColumn& column, std::size_t row, const Field& declared,
                           bool among_numbers, Observation& out) {
  using enum Observation::Kind;
  const CellTag tag = column.tag(row);
  if (tag == CellTag::integer && declared.type == FieldType::decimal) {
    out.kind = real;
    out.real = decimal_value(column.integer(row), declared.decimals);
    out.decimals = declared.decimals;
  } else if (tag == CellTag::text && declared.type == FieldType::text && !among_numbers) {
    out.kind = text;
    return column.text(row);
  } else if (tag == CellTag::text) {
    const std::optional<double> spelled = number_in_text(column.text(row));
    out.kind = spelled ? real : none;
    out.real = spelled.value_or(0);
    out.decimals = kNoDecimals;
  } else if (tag != CellTag::missing) {
    const Value value = value_of(column, row, declared);
    if (const auto* whole = std::get_if<std::int64_t>(&value)) {
      out.kind = integer;
      out.integer = *whole;
    } else if (const auto* number = std::get_if<double>(&value); number && std::isfinite(*number)) {
      out.kind = real;
      out.real = *number;
      out.decimals = kNoDecimals;
    }
  }
  return {};
}

void describe_stretches(const ChunkIndex::Chunk& chunk, std::size_t field,
                        std::vector<Stretch>& stretches) {
  const bool is_decimal = chunk.shape->fields[field].type == FieldType::decimal;
  for (Stretch& stretch : stretches) {
    stretch.log = chunk.log;
    stretch.seq = chunk.entries.first;
    stretch.released = chunk.released;
    stretch.integers = !is_decimal && stretch.decimals == 0;
  }
}

}  // namespace

Observation Observation::end_of(const Stretch& stretch, bool last) {
  Observation end;
  end.time = last ? stretch.last_time : stretch.first_time;
  end.log = stretch.log;
  end.seq = stretch.seq;
  end.decimals = stretch.decimals;
  end.kind = stretch.opaque ? Kind::unknown : Kind::real;
  end.real = last ? stretch.last : stretch.first;
  if (stretch.integers && !stretch.opaque && std::abs(end.real) < 0x1p53) {
    end.kind = Kind::integer;
    end.integer = static_cast<std::int64_t>(last ? stretch.last : stretch.first);
  }
  return end;
}

Value Observation::value() const {
  if (kind == Kind::text) return *text;
  if (kind == Kind::integer) return integer;
  return kind == Kind::real ? Value(real) : Value();
}

std::size_t Timeline::Indexed::series_of(const Chunk& chunk) const {
  return series[static_cast<std::size_t>(std::ranges::lower_bound(ids, chunk.series) -
                                         ids.begin())];
}

Timeline::Timeline(SamplesContext& context, const SeriesRequest& request,
                   const ChosenFields& fields, Options options, Consumer& consumer)
    : options_(options),
      low_(std::clamp(request.time_min, -kTimelineEnd, kTimelineEnd)),
      high_(std::clamp(request.time_max, -kTimelineEnd, kTimelineEnd - 1) + 1),
      fields_(fields.columns.size()),
      lanes_per_series_(options.joined ? 1 : fields_),
      consumer_(consumer),
      join_(consumer.join()),
      scan_(context,
            request_for_series(request, low_ - options.look_back, high_ + options.look_ahead),
            fields, SeriesScan::Wanted::buckets),
      loose_max_(context.catalog->has_blocks() ? 512 * 1024 : 32 * 1024),
      summary_(fields_) {
  scan_.for_timeline_ = true;
  scan_.note_touched(request.time_min, request.time_max);
}

Result<void> Timeline::run() {
  DUNLIN_TRY(scan_.start());
  DUNLIN_TRY(add_new_series());
  // Most series have a value shortly before the range, which spares us the older segments.
  const UtcMicros earliest = scan_.request_.time_min;
  const UtcMicros recent = std::max(earliest, low_ - kHourMicros);
  window_end_ = high_;
  DUNLIN_TRY(read_loose(recent, scan_.request_.time_max, true));
  if (earliest < recent && needs_earlier_segments())
    DUNLIN_TRY(read_loose(earliest, recent - 1, false));
  DUNLIN_TRY(find_indexed());
  for (auto& [log, indexed] : indexed_) {
    if (options_.look_back > 0) DUNLIN_TRY(find_neighbours(indexed, Side::before));
    if (options_.look_ahead > 0) DUNLIN_TRY(find_neighbours(indexed, Side::after));
  }
  DUNLIN_TRY(pass_neighbours(Side::before));
  DUNLIN_TRY(sweep());
  return pass_neighbours(Side::after);
}

// ---- values ----

Result<void> Timeline::add_new_series() {
  while (series_.size() < scan_.groups_.size()) {
    if (lanes_.size() > kSeriesLinesMax / 2)
      return {Errc::too_large, "the result has too many series; select some, or fewer fields"};
    SeriesScan::Group& found = scan_.groups_[series_.size()];
    found.rank.series = static_cast<std::uint32_t>(series_.size());
    series_.emplace_back();
    lanes_.resize(lanes_.size() + lanes_per_series_);
    DUNLIN_TRY(consumer_.add_series(found.values));
  }
  return {};
}

std::size_t Timeline::lane_of(std::size_t series, std::size_t field) const {
  return options_.joined ? series : series * fields_ + field;
}

// Appends the values within the range to `within`, unless that is null, and offers the others.
Result<void> Timeline::add_run(std::size_t series, const SeriesScan::Run& run,
                               std::vector<Observation>* within) {
  const SegmentRows::Columns& columns = *run.part.columns;
  const UtcMicros end = within == &loose_ ? window_end_ : high_;
  for (std::size_t i = 0; i < fields_; ++i) {
    const auto field = static_cast<std::size_t>(scan_.field_in(*columns.shape, i));
    if (field >= columns.fields.size()) continue;
    const bool among_numbers = scan_.fields_.stream->columns[scan_.fields_.columns[i]].has_numbers;
    for (std::size_t row = run.begin; row < run.end; ++row) {
      const std::optional<UtcMicros> time = run.part.time(row);
      if (!time || *time < scan_.request_.time_min || *time > scan_.request_.time_max) continue;
      const bool outside = *time < low_ || *time > high_;
      if (!outside && (within == nullptr || *time > end)) continue;
      Observation value;
      const std::string_view text =
          read_cell(columns.fields[field], row, columns.shape->fields[field], among_numbers, value);
      if (!value.exists()) continue;
      value.time = *time;
      value.log = &run.log;
      value.seq = run.part.seq_at(row);
      value.lane = static_cast<std::uint32_t>(lane_of(series, i));
      value.nanos = static_cast<std::uint16_t>(columns.nanos(row));
      if (outside) {
        offer(value, text);
        continue;
      }
      if (value.kind == Observation::Kind::text) {
        DUNLIN_ASSIGN(value.text, keep_text(options_.texts ? text : ""));
      }
      within->push_back(value);
    }
  }
  return {};
}

Result<const std::string*> Timeline::keep_text(std::string_view text) {
  constexpr std::size_t kTextBytesMax = 16 << 20;
  if (const auto known = texts_.find(text); known != texts_.end()) return &*known;
  text_bytes_ += text.size() + 80;
  if (text_bytes_ > kTextBytesMax)
    return {Errc::too_large, "the fields have too many different texts; select a shorter time"};
  return &*texts_.emplace(text).first;
}

// Keeps a value outside the range if it is the nearest so far.
void Timeline::offer(const Observation& value, std::string_view text) {
  const bool before = value.time < low_;
  std::unique_ptr<Neighbour>& known = before ? lanes_[value.lane].before : lanes_[value.lane].after;
  if (known == nullptr) {
    known = std::make_unique<Neighbour>();
  } else if ((std::pair(value.order(), source_) < std::pair(known->value.order(), known->source)) ==
             before) {
    return;
  }
  known->value = value;
  known->source = source_;
  if (value.kind != Observation::Kind::text) return;
  known->text = text;
  known->value.text = &known->text;
}

// ---- loose segments and unindexed chunks ----

// Reads the values between two times. With `keep`, those within the range become the window.
Result<void> Timeline::read_loose(UtcMicros from, UtcMicros to, bool keep) {
  ScanFilter filter = scan_.filter();
  filter.time_min = from;
  filter.time_max = to;
  trim_at_ = loose_max_;
  scan_.divert_ = [&](SeriesScan::Group& group, const SeriesScan::Run& run) -> Result<void> {
    DUNLIN_TRY(add_new_series());
    const std::ptrdiff_t known = std::ssize(loose_);
    DUNLIN_TRY(add_run(group.rank.series, run, keep ? &loose_ : nullptr));
    // An earlier window had these values.
    loose_.erase(std::remove_if(loose_.begin() + known, loose_.end(),
                                [from](const Observation& value) { return value.time < from; }),
                 loose_.end());
    return keep && loose_.size() > trim_at_ ? trim_loose() : Result<void>();
  };
  SegmentScan segments(*scan_.context_.db, scan_.context_.segments_decoded);
  DUNLIN_TRY(segments.start(*scan_.context_.catalog, std::move(filter)));
  const Result<void> read = scan_.read_unsorted(segments);
  scan_.divert_ = {};
  return read;
}

// Ends the window earlier, so that it has about half of its values.
Result<void> Timeline::trim_loose() {
  constexpr std::size_t kEqualTimesMax = 2'000'000;
  std::vector<UtcMicros> times;
  times.reserve(loose_.size());
  for (const Observation& value : loose_) times.push_back(value.time);
  const auto middle = times.begin() + std::ssize(times) / 2;
  std::ranges::nth_element(times, middle);
  window_end_ = *middle;
  std::erase_if(loose_, [this](const Observation& value) { return value.time > window_end_; });
  trim_at_ = std::max(loose_max_, loose_.size() / 2 * 3);
  if (loose_.size() <= kEqualTimesMax) return {};
  return {Errc::too_large, "too many readings have the same time; select fewer series or fields"};
}

bool Timeline::needs_earlier_segments() {
  if (std::ranges::any_of(lanes_, [](const Lane& lane) { return lane.before == nullptr; }))
    return true;
  if (!options_.silent_series) return false;
  // Only without tags can we tell that no other series exists.
  if (std::ranges::any_of(scan_.fields_.stream->columns, &Catalog::Column::is_tag)) return true;
  std::set<std::string_view> nodes;
  for (const ChunkIndex::Log& log : scan_.scan_.index().logs()) nodes.insert(log.log->node);
  return nodes.size() > series_.size();
}

// ---- the neighbours of the range in chunks ----

Result<void> Timeline::find_indexed() {
  std::map<const ChunkIndex::Log*, std::map<std::int64_t, std::size_t>> found;
  for (std::size_t series = 0; series < series_.size(); ++series) {
    for (const SeriesScan::Indexed& each : scan_.groups_[series].indexed)
      found[each.log][each.id] = series;
  }
  for (const auto& [log, by_id] : found) {
    Indexed& indexed = indexed_[log];
    for (const auto& [id, series] : by_id) {
      indexed.ids.push_back(id);
      indexed.series.push_back(series);
    }
    DUNLIN_ASSIGN(indexed.blocks, scan_.scan_.index().blocks(*log));
  }
  return {};
}

// Returns whether values between two times may be nearer to the range than a lane's neighbour.
bool Timeline::may_improve(std::size_t lane, Side side, UtcMicros time_min,
                           UtcMicros time_max) const {
  const Lane& known = lanes_[lane];
  if (side == Side::before)
    return time_min < low_ && (!known.before || known.before->value.time <= time_max);
  return time_max > high_ && (!known.after || known.after->value.time >= time_min);
}

Result<void> Timeline::find_neighbours(Indexed& log, Side side) {
  const auto distance = [side](const auto& each) {
    return side == Side::before ? ~each.time_max : each.time_min;
  };
  std::ranges::stable_sort(log.blocks, {}, distance);
  for (const ChunkIndex::Block& block : log.blocks) {
    if (side == Side::before ? block.time_min >= low_ : block.time_max <= high_) continue;
    std::vector<std::int64_t> wanted;
    for (std::size_t i = 0; i < log.ids.size(); ++i) {
      bool open = false;
      for (std::size_t field = 0; field < lanes_per_series_ && !open; ++field)
        open = may_improve(lane_of(log.series[i], field), side, block.time_min, block.time_max);
      if (open) wanted.push_back(log.ids[i]);
    }
    if (wanted.empty()) break;
    DUNLIN_TRY(scan_.check_time());
    DUNLIN_ASSIGN(std::vector<Chunk> chunks, scan_.scan_.index().chunks(block, wanted));
    std::ranges::stable_sort(chunks, {}, distance);
    for (const Chunk& chunk : chunks) DUNLIN_TRY(offer_chunk(log.series_of(chunk), chunk, side));
  }
  return {};
}

Result<void> Timeline::offer_chunk(std::size_t series, const Chunk& chunk, Side side) {
  source_ = chunk.id;
  for (std::size_t i = 0; i < fields_; ++i) {
    const std::size_t lane = lane_of(series, i);
    const int field = scan_.field_in(*chunk.shape, i);
    if (field < 0 || !may_improve(lane, side, chunk.time_min, chunk.time_max)) continue;
    if (chunk.part != 0) return decode(series, chunk, nullptr);
    DUNLIN_TRY(load_remains(chunk, static_cast<std::size_t>(field), summary_[i]));
    for (const Stretch& stretch : summary_[i]) {
      Observation value = Observation::end_of(stretch, side == Side::before);
      value.lane = static_cast<std::uint32_t>(lane);
      if (side == Side::before ? value.time < low_ : value.time > high_) offer(value, {});
    }
  }
  return {};
}

Result<void> Timeline::pass_neighbours(Side side) {
  for (std::size_t lane = 0; lane < lanes_.size(); ++lane) {
    const auto& known = side == Side::before ? lanes_[lane].before : lanes_[lane].after;
    if (known == nullptr || known->value.time < scan_.request_.time_min ||
        known->value.time > scan_.request_.time_max)
      continue;
    DUNLIN_TRY(consumer_.take(lane, std::span<const Observation>(&known->value, 1)));
  }
  return {};
}

// ---- the range ----

// Goes through the windows of loose values, and opens each block when its time has come.
Result<void> Timeline::sweep() {
  std::vector<std::pair<const ChunkIndex::Block*, const Indexed*>> blocks;
  for (const auto& [log, indexed] : indexed_) {
    for (const ChunkIndex::Block& block : indexed.blocks) {
      if (block.time_max >= low_ && block.time_min <= high_) blocks.emplace_back(&block, &indexed);
    }
  }
  std::ranges::sort(
      blocks, {}, [](const auto& each) { return std::pair(each.first->time_min, each.first->id); });
  auto next = blocks.begin();
  for (UtcMicros from = low_;;) {
    // The next window aims at the same number of values.
    const UtcMicros first =
        loose_.empty() ? from : std::ranges::min(loose_, {}, &Observation::time).time;
    const std::int64_t span = (window_end_ - first + 1) * (loose_.size() < loose_max_ / 2 ? 2 : 1);
    std::ranges::stable_sort(loose_, {}, &Observation::lane);
    enqueue(loose_);
    loose_.clear();
    const UtcMicros end = window_end_ == high_ ? ScanFilter::kHighest : window_end_ + 1;
    while (next != blocks.end() && next->first->time_min < end) {
      const auto [block, log] = *next++;
      const UtcMicros horizon = next == blocks.end() ? end : std::min(end, next->first->time_min);
      DUNLIN_TRY(scan_.check_time());
      DUNLIN_ASSIGN(std::vector<Chunk> chunks, scan_.scan_.index().chunks(*block, log->ids));
      std::vector<std::size_t> touched;
      for (Chunk& chunk : chunks) {
        if (chunk.time_max < low_ || chunk.time_min > high_) continue;
        const std::size_t series = log->series_of(chunk);
        std::vector<Chunk>& known = series_[series].chunks;
        const auto place = std::ranges::upper_bound(known, chunk.time_min, {}, &Chunk::time_min);
        known.insert(place, std::move(chunk));
        wake(series);
        if (touched.empty() || touched.back() != series) touched.push_back(series);
      }
      for (const std::size_t series : touched) DUNLIN_TRY(advance(series, horizon));
    }
    for (const std::size_t series : std::exchange(waiting_, {})) {
      series_[series].waiting = false;
      DUNLIN_TRY(advance(series, end));
    }
    if (window_end_ == high_) return {};
    from = window_end_ + 1;
    window_end_ = std::min(high_, window_end_ + span);
    DUNLIN_TRY(read_loose(from, window_end_, true));
  }
}

void Timeline::wake(std::size_t series) {
  if (!std::exchange(series_[series].waiting, true)) waiting_.push_back(series);
}

// Adds values to the queues of their lanes.
void Timeline::enqueue(std::span<Observation> values) {
  for (auto begin = values.begin(), end = begin; begin != values.end(); begin = end) {
    while (end != values.end() && end->lane == begin->lane) ++end;
    if (!std::is_sorted(begin, end, comes_before)) std::stable_sort(begin, end, comes_before);
    std::vector<Observation>& queue = lanes_[begin->lane].values;
    const auto added = queue.insert(queue.end(), begin, end);
    if (added != queue.begin() && comes_before(*added, added[-1]))
      std::inplace_merge(queue.begin(), added, queue.end(), comes_before);
    wake(begin->lane / lanes_per_series_);
  }
}

// Passes on what a series has before `horizon`, from which on further values may still turn up.
Result<void> Timeline::advance(std::size_t series, UtcMicros horizon) {
  std::vector<Chunk>& chunks = series_[series].chunks;
  auto chunk = chunks.begin();
  for (; chunk != chunks.end() && chunk->time_min < horizon; ++chunk) {
    DUNLIN_TRY(flush(series, chunk->time_min));
    bool alone = chunk + 1 == chunks.end() || chunk[1].time_min > chunk->time_max;
    for (std::size_t i = 0; i < lanes_per_series_ && alone; ++i) {
      const Lane& lane = lanes_[lane_of(series, i)];
      alone = (lane.values.empty() || lane.values.front().time > chunk->time_max) &&
              (lane.stretches.empty() || lane.stretches.front().first_time > chunk->time_max);
    }
    if (alone && chunk->time_max >= horizon) break;
    DUNLIN_TRY(read_chunk(series, *chunk, alone));
  }
  chunks.erase(chunks.begin(), chunk);
  if (chunks.empty()) return flush(series, horizon);
  wake(series);
  return flush(series, std::min(horizon, chunks.front().time_min));
}

// Passes on the queued values and stretches that begin before a time.
Result<void> Timeline::flush(std::size_t series, UtcMicros before) {
  for (std::size_t i = 0; i < lanes_per_series_; ++i) {
    const std::size_t number = lane_of(series, i);
    Lane& lane = lanes_[number];
    if (lane.values.empty() && lane.stretches.empty()) continue;
    auto value = lane.values.begin();
    auto stretch = lane.stretches.begin();
    while (true) {
      const bool has_stretch = stretch != lane.stretches.end() && stretch->first_time < before;
      const auto end =
          has_stretch
              ? std::lower_bound(value, lane.values.end(), Observation::end_of(*stretch, false),
                                 comes_before)
              : std::ranges::lower_bound(value, lane.values.end(), before, {}, &Observation::time);
      if (end != value)
        DUNLIN_TRY(consumer_.take(number, std::span<const Observation>(value, end)));
      value = end;
      if (!has_stretch) break;
      DUNLIN_TRY(consumer_.take(number, std::span<const Stretch>(&*stretch++, 1)));
    }
    lane.values.erase(lane.values.begin(), value);
    lane.stretches.erase(lane.stretches.begin(), stretch);
    if (lane.values.empty()) lane.values.shrink_to_fit();
    if (!lane.values.empty() || !lane.stretches.empty()) wake(series);
  }
  return {};
}

// `alone` says that no other value of the series lies within the times of the chunk.
Result<void> Timeline::read_chunk(std::size_t series, const Chunk& chunk, bool alone) {
  DUNLIN_ASSIGN(const bool passed, alone ? pass_summary(series, chunk) : false);
  if (passed) return {};
  if (chunk.part != 0) {
    decoded_.clear();
    DUNLIN_TRY(decode(series, chunk, &decoded_));
    enqueue(decoded_);
    return {};
  }
  for (std::size_t i = 0; i < fields_; ++i) {
    const int field = scan_.field_in(*chunk.shape, i);
    if (field < 0) continue;
    DUNLIN_TRY(load_remains(chunk, static_cast<std::size_t>(field), summary_[i]));
    std::vector<Stretch>& queue = lanes_[lane_of(series, i)].stretches;
    for (const Stretch& stretch : summary_[i]) {
      if (stretch.last_time < low_ || stretch.first_time > high_) continue;
      const auto order = [](const Stretch& each) {
        return Observation::end_of(each, false).order();
      };
      queue.insert(std::ranges::upper_bound(queue, order(stretch), {}, order), stretch);
    }
  }
  return {};
}

// Passes on the stretches of a chunk if they are as good as its readings, and says whether it did.
Result<bool> Timeline::pass_summary(std::size_t series, const Chunk& chunk) {
  if (chunk.hours.empty() || chunk.cut || lanes_per_series_ != fields_) return false;
  DUNLIN_ASSIGN(const bool stale, scan_.scan_.index().has_stale_hours(chunk));
  if (stale) return false;
  for (std::size_t i = 0; i < fields_; ++i) {
    std::vector<Stretch>& stretches = summary_[i];
    stretches.clear();
    const int place = scan_.field_in(*chunk.shape, i);
    if (place < 0) continue;
    const auto field = static_cast<std::size_t>(place);
    // Others may overlap the stretches of deleted readings, so these stay short.
    const JoinUntil none;
    if (!read_stretches(chunk.hours, field, chunk.released ? none : join_, stretches).ok() ||
        stretches.empty())
      return false;
    std::erase_if(stretches, [this](const Stretch& stretch) {
      return stretch.last_time < low_ || stretch.first_time > high_;
    });
    describe_stretches(chunk, field, stretches);
    for (const Stretch& stretch : stretches) {
      if (!consumer_.accepts(stretch)) return false;
    }
  }
  for (std::size_t i = 0; i < fields_; ++i)
    DUNLIN_TRY(consumer_.take(lane_of(series, i), std::span<const Stretch>(summary_[i])));
  return true;
}

Result<void> Timeline::decode(std::size_t series, const Chunk& chunk,
                              std::vector<Observation>* within) {
  source_ = chunk.id;
  DUNLIN_TRY(scan_.check_time());
  DUNLIN_TRY(scan_.scan_.index().decode(chunk, scan_.of_chunks_, scan_.rows_));
  scan_.context_.segments_decoded += 1;
  for (const SegmentRows::Part& part : scan_.rows_.parts())
    DUNLIN_TRY(add_run(series, {*chunk.log, part, part.begin, part.end}, within));
  return {};
}

// Returns all that is known about one field of a chunk whose readings are deleted.
Result<void> Timeline::load_remains(const Chunk& chunk, std::size_t field,
                                    std::vector<Stretch>& out) {
  out.clear();
  if (chunk.hours.empty()) return {};
  DUNLIN_ASSIGN(const ByteView hours, storage::short_checked(chunk.hours));
  DUNLIN_ASSIGN(const bool stale, scan_.scan_.index().has_stale_hours(chunk));
  if (!stale) DUNLIN_TRY(read_stretches(chunk.hours, field, {}, out));
  if (out.empty()) {
    const bool has_texts = chunk.shape->fields[field].type == FieldType::text;
    DUNLIN_TRY(read_hours(hours, field, [&](UtcMicros hour, const Totals& totals) -> Result<void> {
      if (is_open_end(hour) || (totals.numbers == 0 && !has_texts)) return {};
      out.push_back({.first_time = std::max(hour, chunk.time_min),
                     .last_time = std::min(hour + kHourMicros - 1, chunk.time_max),
                     .opaque = true});
      return {};
    }));
  }
  describe_stretches(chunk, field, out);
  return {};
}

}  // namespace dunlin::query
