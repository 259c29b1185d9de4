#include "common/series/scan/nearest.h"

namespace dunlin::series {

NearestValues::NearestValues(SeriesSet& set, TimeSpan times, bool newest, std::size_t count,
                             bool rhythms)
    : set_(set),
      times_(times),
      newest_(newest),
      count_(count),
      rhythms_(rhythms),
      batch_(set.new_batch()) {}

const NearestValues::Found& NearestValues::found_of(const Series& series) const {
  static const Found kNothing{};
  return series.id < values_.size() ? values_[series.id] : kNothing;
}

// Returns where the values of a field begin.
std::optional<std::size_t> NearestValues::place_of(const Found& found, std::size_t field) const {
  if (found.fields.empty() && !found.values.empty()) return field * count_;
  const auto at = std::lower_bound(found.fields.begin(), found.fields.end(), field);
  if (at == found.fields.end() || *at != field) return std::nullopt;
  return static_cast<std::size_t>(at - found.fields.begin()) * count_;
}

std::span<const NearValue> NearestValues::of(const Series& series) {
  if (!found_of(series).fields.empty()) {
    Found& found = values_[series.id];
    std::vector<NearValue> all(set_.width() * count_);
    for (std::size_t i = 0; i < found.values.size(); ++i)
      all[found.fields[i / count_] * count_ + i % count_] = std::move(found.values[i]);
    held_ += all.size() - found.values.size();
    found = {{}, std::move(all)};
  }
  return found_of(series).values;
}

Rhythm NearestValues::rhythm(std::uint32_t series, std::size_t field) const {
  if (!rhythms_ || series >= values_.size()) return {};
  const std::optional<std::size_t> place = place_of(values_[series], field);
  return place ? values_[series].rhythms[*place / count_] : Rhythm();
}

// Returns null unless rhythms are searched and the field has had a value.
Rhythm* NearestValues::rhythm_of(const Series& series, std::size_t field) {
  const std::optional<std::size_t> place =
      rhythms_ ? place_of(found_of(series), field) : std::nullopt;
  return place ? &values_[series.id].rhythms[*place / count_] : nullptr;
}

void NearestValues::forget(const Series& series) {
  if (series.id < values_.size()) held_ -= std::exchange(values_[series.id], {}).values.size();
}

bool NearestValues::may_improve(const Series& series, TimeSpan times, const Catalog::Shape* shape,
                                std::uint64_t fields) const {
  const Found& known = found_of(series);
  for (std::size_t i = 0; i < set_.width(); ++i) {
    const int field = shape != nullptr ? set_.field_in(*shape, i) : 0;
    if (field < 0 || (fields >> field % 64 & 1) == 0) continue;
    const std::optional<std::size_t> place = place_of(known, i);
    if (!place) return true;
    if (rhythms_ && known.rhythms[*place / count_].may_change(times.last)) return true;
    const NearValue& farthest = known.values[*place + count_ - 1];
    if (!farthest.exists() ||
        (newest_ ? farthest.time <= times.last : farthest.time >= times.first))
      return true;
  }
  return false;
}

Result<void> NearestValues::offer(const Series& series, std::size_t field, NearValue value) {
  constexpr std::size_t kHeldMax = 1'000'000, kDenseMax = 32;
  if (series.id >= values_.size()) values_.resize(series.id + 1);
  Found& found = values_[series.id];
  if (!place_of(found, field)) {
    const bool dense = set_.width() <= kDenseMax;
    const std::size_t added = dense ? set_.width() * count_ : count_;
    held_ += added;
    if (held_ > kHeldMax)
      return {Errc::too_large, "the result has too many series; select some, or fewer fields"};
    const auto at = std::lower_bound(found.fields.begin(), found.fields.end(), field);
    const std::ptrdiff_t before = (at - found.fields.begin()) * static_cast<std::ptrdiff_t>(count_);
    found.values.insert(found.values.begin() + before, added, NearValue{});
    if (rhythms_) {
      found.rhythms.insert(found.rhythms.begin() + (at - found.fields.begin()), added / count_,
                           Rhythm());
    }
    if (!dense) found.fields.insert(at, static_cast<std::uint32_t>(field));
  }
  const std::span<NearValue> known =
      std::span(found.values).subspan(*place_of(found, field), count_);
  // Of two values with the same order, the one that is offered later was written later.
  const auto place = std::ranges::find_if(known, [&](const NearValue& other) {
    if (!other.exists()) return true;
    if (value.time != other.time) return (value.time > other.time) == newest_;
    return (std::pair(value.order(), value.chunk) >= std::pair(other.order(), other.chunk)) ==
           newest_;
  });
  if (place == known.end()) return {};
  std::move_backward(place, known.end() - 1, known.end());
  *place = std::move(value);
  return {};
}

// Offers the nearest readings of `batch_`, and empties it.
Result<void> NearestValues::offer_batch(std::int64_t chunk) {
  const auto is_nearer = [this](std::size_t a, std::size_t b) {
    if (batch_.times[a] != batch_.times[b]) return (batch_.times[a] > batch_.times[b]) == newest_;
    return (std::pair(batch_.order(a), a) > std::pair(batch_.order(b), b)) == newest_;
  };
  for (std::size_t begin = 0, end = 0; begin < batch_.size(); begin = end) {
    end = batch_.end_of_series(begin);
    const Series& series = set_.series()[batch_.series_at(begin)];
    for (std::size_t field = 0; field < set_.width(); ++field) {
      best_.clear();
      for (std::size_t i = 0; i < end - begin; ++i) {
        const std::size_t row = newest_ ? end - 1 - i : begin + i;
        if (!batch_.fields[field].has(row)) continue;
        // The readings of a chunk come in the order of time.
        if (best_.size() == count_ && chunk != 0 && batch_.times[row] != batch_.times[best_.back()])
          break;
        if (best_.size() == count_ && !is_nearer(row, best_.back())) continue;
        if (best_.size() == count_) best_.pop_back();
        best_.insert(std::ranges::upper_bound(best_, row, is_nearer), row);
      }
      if (newest_) std::ranges::reverse(best_);
      for (const std::size_t row : best_) {
        const Datum value = batch_.fields[field][row];
        DUNLIN_TRY(offer(series, field,
                         {{batch_.times[row], batch_.from[row], value.value()},
                          &set_.last_schema(),
                          chunk,
                          value.decimals}));
      }
      Rhythm* const rhythm = best_.empty() ? nullptr : rhythm_of(series, field);
      for (std::size_t row = end; rhythm != nullptr && row-- > begin;) {
        if (chunk != 0 && !rhythm->may_change(batch_.times[row])) break;
        if (batch_.fields[field].has(row)) rhythm->add(batch_.times[row]);
      }
    }
  }
  batch_.clear();
  return {};
}

// A chunk at the edge of a range serves both its neighbours and the range, so it stays decoded. Its
// nearest hour mostly has all that the search needs.
Result<void> NearestValues::offer_readings(const SeriesChunk& source) {
  TimeSpan rest = times_.intersection(source.times());
  if (!set_.seeks_latest() && !times_.contains(source.times())) {
    DUNLIN_TRY(set_.keep_decoded(source));
    const TimeSpan near =
        rest.intersection(newest_ ? TimeSpan{rest.last - kHourMicros, rest.last}
                                  : TimeSpan{rest.first, rest.first + kHourMicros});
    DUNLIN_TRY(set_.read_chunk(source, near, batch_));
    DUNLIN_TRY(offer_batch(source.chunk.info.id));
    rest = newest_ ? TimeSpan{rest.first, near.first - 1} : TimeSpan{near.last + 1, rest.last};
    if (rest.empty() || !may_improve(*source.series, rest, source.chunk.shape)) return {};
  }
  DUNLIN_TRY(set_.read_chunk(source, rest, batch_));
  return offer_batch(source.chunk.info.id);
}

// Offers the ends of the rollups of a chunk whose readings are deleted.
Result<void> NearestValues::offer_rollups(const SeriesChunk& source) {
  DUNLIN_TRY(set_.read_rollups(source, true, batch_.rollups));
  for (const Rollup& rollup : batch_.rollups) {
    UtcMicros time = newest_ ? rollup.times.last : rollup.times.first;
    const Datum value = newest_ ? rollup.last : rollup.first;
    if (rollup.state ? !times_.overlaps(rollup.times)
        : newest_    ? rollup.time() > times_.last || time < times_.first
                     : rollup.time() < times_.first || time > times_.last)
      continue;
    if (set_.seeks_latest() || rollup.state) time = std::clamp(time, times_.first, times_.last);
    DUNLIN_TRY(offer(*source.series, rollup.field,
                     {{time, rollup.from, value.value()},
                      source.chunk.shape,
                      source.chunk.info.id,
                      value.decimals,
                      rollup.single || rollup.state,
                      rollup.resets < 0,
                      !rollup.state}));
    if (Rhythm* const rhythm = rhythm_of(*source.series, rollup.field)) rhythm->add(rollup);
  }
  batch_.clear();
  return {};
}

SeriesSet::HeadReader NearestValues::head_reader() {
  return {batch_, [this] { return offer_batch(0); }};
}

Result<void> NearestValues::find_gaps() {
  if (times_.empty()) return {};
  DUNLIN_ASSIGN(const std::vector<ChunkIndex::FoundGap> all, set_.gaps(times_));
  for (const ChunkIndex::FoundGap& found : all) {
    // A gap without tags may hide series of which nothing else is known. No gap of an agent has
    // tags, so there it counts only for the series that are left.
    const bool hides = !set_.is_closed() && set_.context().catalog->has_history();
    if (found.tags.empty() && hides) set_.index().note(found);
    if (found.tags.empty() && !hides) gaps_[nullptr].push_back(found);
    for (const std::string& tags : found.tags) {
      DUNLIN_ASSIGN(const Series* const series, set_.find(*found.log, tags));
      if (series != nullptr) gaps_[series].push_back(found);
    }
  }
  return {};
}

void NearestValues::note_gaps(const Series& series) {
  TimeSpan nearest, between = times_;
  const std::span<const NearValue> known = found_of(series).values;
  for (std::size_t i = 0; i < known.size(); i += count_) {
    if (known[i].exists()) nearest.extend({known[i].time, known[i].time});
  }
  if (!nearest.empty()) newest_ ? between.first = nearest.first : between.last = nearest.last;
  for (const Series* const owner : {&series, static_cast<const Series*>(nullptr)}) {
    if (!gaps_.contains(owner)) continue;
    for (const ChunkIndex::FoundGap& found : gaps_[owner]) {
      if (found.gap.times.overlaps(between)) set_.index().note(found);
    }
  }
}

Result<void> NearestValues::search_head() {
  DUNLIN_TRY(find_gaps());
  // Most series have values near the range, which spares us the other segments.
  TimeSpan rest = times_;
  for (const std::int64_t length : {kHourMicros, 8 * kDayMicros, kAnyDistance}) {
    const auto is_open = [&](const Series& series) { return may_improve(series, rest); };
    if (rest.empty() || (set_.has_all_series() && std::ranges::none_of(set_.series(), is_open)))
      break;
    const TimeSpan part = rest.intersection(newest_ ? TimeSpan{rest.last - length, rest.last}
                                                    : TimeSpan{rest.first, rest.first + length});
    DUNLIN_TRY(set_.read_head(part, head_reader()));
    rest = newest_ ? TimeSpan{rest.first, part.first - 1} : TimeSpan{part.last + 1, rest.last};
  }
  return {};
}

Result<void> NearestValues::search_chunks(std::span<Series* const> series) {
  if (times_.empty()) return {};
  SeriesChunks queue(
      set_, series,
      {.times = times_,
       .newest_first = newest_,
       .rollups = true,
       .needs = [this](const Series& each, TimeSpan times) { return may_improve(each, times); }});
  for (std::vector<SeriesChunk> chunks;;) {
    DUNLIN_ASSIGN(const bool more, queue.pop(chunks));
    if (!more) break;
    for (const SeriesChunk& source : chunks) {
      if (!may_improve(*source.series, source.times(), source.chunk.shape,
                       source.chunk.resolved ? source.chunk.info.fields : ~std::uint64_t{0}))
        continue;
      if (!source.has_readings()) {
        DUNLIN_TRY(offer_rollups(source));
        continue;
      }
      DUNLIN_TRY(offer_readings(source));
    }
  }
  for (const Series* const each : series) note_gaps(*each);
  return {};
}

void NearestValues::add_rollups(const Series& series, std::vector<Rollup>& out) const {
  const auto& [fields, known, rhythms] = found_of(series);
  for (std::size_t n = 0; n < known.size(); ++n) {
    const std::size_t i = newest_ ? known.size() - 1 - n : n;
    const NearValue& near = known[i];
    if (!near.exists()) continue;
    const std::size_t field = fields.empty() ? i / count_ : fields[i / count_];
    if (i % count_ == 0) set_.note_unit(*near.shape, field);
    const Datum value = Datum::of(near.value, near.decimals);
    out.push_back({.field = field,
                   .times = {near.time, near.time},
                   .from = near.from,
                   .expired = near.expired,
                   .first = value,
                   .last = value,
                   .single = near.single,
                   .resets = near.irregular ? -1.0 : 0.0});
  }
}

}  // namespace dunlin::series
