#include "gateway/history/merges.h"

namespace dunlin::gateway::history {

namespace {

using Chunks = std::span<const ChunkInfo* const>;

// Merges neighbours of similar sizes, so that a reading is rewritten only a few times.
void merge_similar(Chunks run, bool eagerly, std::vector<Merge>& out) {
  if (run.size() < (eagerly ? 2U : 8U)) return;
  const auto largest = std::ranges::max_element(run, {}, &ChunkInfo::readings);
  std::uint64_t total = 0;
  for (const ChunkInfo* const each : run) total += each->readings;
  if ((*largest)->readings <= (eagerly ? total - total / 16 : total / 4)) {
    out.emplace_back(run.begin(), run.end());
    return;
  }
  merge_similar({run.begin(), largest}, eagerly, out);
  merge_similar({largest + 1, run.end()}, eagerly, out);
}

// `all` are of one log, schema and state, and sorted by their first times.
void merge_alike(const Job& job, const SeriesInfo& series, Chunks all, bool eagerly,
                 std::vector<Merge>& out) {
  constexpr std::uint64_t kCellsMax = 1 << 19;
  const Catalog::Shape* const shape =
      job.catalog.definition(all[0]->log.node, all[0]->log.epoch, all[0]->definition);
  if (shape == nullptr) return;
  const std::uint64_t width = shape->as_written().size() + 3;
  const auto is_short = [&](std::size_t i) {
    return all[i]->readings < kChunkRowsMax / 2 && all[i]->bytes < kChunkBytesMax * 3 / 8 &&
           all[i]->readings * width < kCellsMax / 16;
  };
  for (std::size_t begin = 0, end = 1; begin < all.size(); begin = end++) {
    bool overlaps = false;
    UtcMicros last = all[begin]->times.last;
    for (std::uint64_t cells = 0; end < all.size() && cells < kCellsMax; ++end) {
      const bool within = all[end]->times.first < last && !series.key.is_mixed();
      if (!within && !(is_short(end - 1) && is_short(end) && !overlaps &&
                       window_of(all[end]->times.first) == window_of(last)))
        break;
      if (within && !overlaps && end - begin > 1) {  // the overlap gets a run of its own
        end -= 1;
        break;
      }
      overlaps = overlaps || within;
      last = std::max(last, all[end]->times.last);
      cells += all[end]->readings * width + all[end]->bytes;
    }
    const Chunks run = all.subspan(begin, end - begin);
    if (overlaps) out.emplace_back(run.begin(), run.end());
    if (!overlaps) merge_similar(run, eagerly, out);
  }
}

}  // namespace

Result<std::vector<ChunkInfo>> chunks_around(Job& job, const SeriesInfo& series, TimeSpan times) {
  constexpr std::int64_t kAround = 32, kChunksMax = 10'000;
  History::Page before{series.id, 0, {kAllTimes.first, times.first}, true, kAround};
  DUNLIN_ASSIGN(std::vector<ChunkInfo> chunks, job.history.next(before));
  History::Page rest{series.id, series.span_max, kAllTimes, false, kAround};
  rest.after = {times.first, kAllTimes.last};
  for (bool more = series.time_max > times.first; more && std::ssize(chunks) < kChunksMax;) {
    more = rest.after && rest.after->first <= times.last;
    DUNLIN_ASSIGN(const std::vector<ChunkInfo> found, job.history.next(rest));
    chunks.insert(chunks.end(), found.begin(), found.end());
    more = more && std::ssize(found) == kAround;
  }
  return chunks;
}

std::vector<Merge> due_merges(const Job& job, const SeriesInfo& series,
                              std::span<const ChunkInfo> chunks, bool eagerly) {
  const auto kind = [](const ChunkInfo* each) {
    return std::tie(each->log, each->definition, each->boot, each->senders, each->state,
                    each->shown_tags);
  };
  std::vector<const ChunkInfo*> raw;
  for (const ChunkInfo& each : chunks) {
    if (each.has_readings()) raw.push_back(&each);
  }
  std::ranges::sort(raw, {}, [&](const ChunkInfo* each) {
    return std::tuple(kind(each), each->times.first, each->times.last, each->id);
  });
  std::vector<Merge> merges;
  for (auto begin = raw.begin(), end = begin; begin != raw.end(); begin = end) {
    while (end != raw.end() && kind(*end) == kind(*begin)) ++end;
    merge_alike(job, series, {begin, end}, eagerly, merges);
  }
  return merges;
}

}  // namespace dunlin::gateway::history
