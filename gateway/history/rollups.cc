// PLACEHOLDER: one record for each chunk, without corrections or merges.
#include "common/series/rollup_codec.h"
#include "gateway/history/job.h"

namespace dunlin::gateway::history {

Result<std::vector<ChunkRecord>> roll_up(Job&, const std::deque<ResolvedChunk>& chunks) {
  std::vector<ChunkRecord> all;
  for (const ResolvedChunk& each : chunks) {
    if (each.rows.parts().empty()) continue;
    ChunkRecord& out = all.emplace_back(each.record);
    out.rollup = true;
    out.body = query::encode_hours(each.rows);
    out.times = {};
    out.entries = {kSeqMax, 0};
    out.readings = 0;
    for (const query::SegmentRows::Part& part : each.rows.parts()) {
      for (std::size_t row = part.begin; row < part.end; ++row) {
        out.times.extend({part.time(row).value_or(0), part.time(row).value_or(0)});
        out.entries = {std::min(out.entries.first, part.seq_at(row)),
                       std::max(out.entries.last, part.seq_at(row))};
        out.readings += 1;
      }
    }
  }
  return all;
}

Result<void> merge_rollups(Job&, const SeriesInfo&, std::span<const ChunkInfo>) {
  return {};
}

Result<void> resolve_rollups(Job& job, const SeriesInfo&, const query::Chunk& chunk) {
  ChunkInfo info = chunk.info;
  info.stamp = query::stamp_of(chunk);
  info.fields = ~std::uint64_t{0};
  job.write([info](History& to) { return to.update(info); });
  return {};
}

Result<std::pair<ChunkRecord, TimeSpan>> trim_rollups(ChunkRecord record, UtcMicros time) {
  TimeSpan gone;
  const auto keep = [&](std::size_t, UtcMicros hour, const query::Totals&) {
    const bool stays = hour + query::kHourMicros - 1 > time;
    if (!stays) gone.extend(record.times.intersection({hour, hour + query::kHourMicros - 1}));
    return stays;
  };
  DUNLIN_ASSIGN(record.body, query::filter_hours(record.body, keep));
  if (!gone.empty()) record.times.first = gone.last + 1;
  return std::pair(std::move(record), gone);
}

}  // namespace dunlin::gateway::history
