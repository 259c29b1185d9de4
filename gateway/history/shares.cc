#include "gateway/history/shares.h"

#include "common/core/codec/entry_codec.h"
#include "common/storage/row_values.h"

namespace dunlin::gateway::history {

namespace {

// Bounds the memory for a node that invents tokens.
constexpr std::size_t kCountedWritersMax = 50'000;

struct Holding {
  std::uint64_t bytes = 0;
  std::uint64_t recent = 0;  // those that have arrived within a day
};

}  // namespace

Result<Writer> WriterLookup::of(const LogId& log, std::uint64_t definition) {
  if (last_ == std::pair(log, definition)) return writer_;
  DUNLIN_ASSIGN(
      storage::Statement select,
      db_.cached("SELECT definition FROM streams WHERE node = ?1 AND epoch = ?2 AND id = ?3"));
  DUNLIN_ASSIGN(const bool found, select.with(log.node.bytes, log.epoch.value, definition).step());
  writer_ = {log.node, std::string(found ? split_define(select.blob(0)).token : "")};
  select.reset();
  last_ = std::pair(log, definition);
  return writer_;
}

Result<std::optional<HeavyWriter>> find_heavy_writer(Job& job) {
  std::map<LogId, IntervalSet> recent;
  const auto note = [&recent](const storage::EntryRange& range) {
    recent[range.log].insert(range.entries);
    return Result<void>();
  };
  DUNLIN_TRY(job.history.for_each<storage::EntryRange>(
      note, "SELECT record FROM history_ranges WHERE arrived > ?1",
      (job.now.running - std::chrono::hours(24)).count()));
  WriterLookup writers(job.db);
  std::map<Writer, Holding> of_writers, of_nodes;
  Holding all;
  const auto count = [&](const ChunkInfo& chunk) -> Result<void> {
    DUNLIN_ASSIGN(Writer writer, writers.of(chunk.log, chunk.definition));
    if (of_writers.size() >= kCountedWritersMax && !of_writers.contains(writer)) writer.token = "";
    const bool is_recent = recent[chunk.log].contains(chunk.entries.first);
    for (Holding* const each : {&all, &of_writers[writer], &of_nodes[Writer{writer.node}]}) {
      each->bytes += room_of(chunk);
      each->recent += is_recent ? room_of(chunk) : 0;
    }
    return {};
  };
  DUNLIN_TRY(job.history.for_each<ChunkInfo>(count, "SELECT record FROM history_index"));
  std::optional<HeavyWriter> heaviest;
  for (const bool whole_node : {false, true}) {
    for (const auto& [writer, own] : whole_node ? of_nodes : of_writers) {
      if (own.bytes == all.bytes) continue;
      // A backlog is no burst, because its device has stored as much before.
      const bool bursts = own.recent > std::max({all.bytes / 64, own.bytes / 2, all.recent / 2});
      const HeavyWriter found{writer, whole_node, bursts ? own.recent : 0,
                              bursts && own.recent > all.bytes / 8,
                              own.bytes > all.bytes / 16 * 15};
      if (bursts) return std::optional(found);
      if (!heaviest && found.dominates) heaviest = found;
    }
  }
  return heaviest;
}

// A series belongs to the writer of its oldest chunk.
Result<void> SeriesRoom::count_by_token() {
  counted_ = true;
  for (auto left = std::span(job_.catalog.logs()); !left.empty(); ++nodes_)
    left = left.subspan(job_.catalog.logs_of(left.front().log.node).size());
  // The definitions of tokens have over five items. A node without any needs no look at its chunks.
  DUNLIN_ASSIGN(storage::Statement select, job_.db.cached(R"sql(
SELECT stream, CASE WHEN EXISTS(
    SELECT 1 FROM streams WHERE node = ?1 AND substr(definition, 1, 1) > x'85')
  THEN (SELECT i.record FROM history_index i WHERE i.series = s.id LIMIT 1) END
FROM history_series s WHERE node = ?1 AND content = 2 AND NOT mixed)sql"));
  select.with(log_.node.bytes);
  DUNLIN_FOR_EACH_ROW(select) {
    Writer writer;
    if (!select.blob(1).empty() && of_token_.size() < kCountedWritersMax) {
      DUNLIN_ASSIGN(const ChunkInfo chunk, storage::decode_record<ChunkInfo>(select.blob(1)));
      DUNLIN_ASSIGN(writer, writers_.of(chunk.log, chunk.definition));
    }
    Counts& own = of_token_[writer.token];
    own.all += 1;
    own.by_stream[std::string(select.text(0))] += 1;
    of_node_.all += 1;
  }
  return {};
}

Result<bool> SeriesRoom::take(const std::string& stream, std::uint64_t definition) {
  const std::uint64_t all_max = job_.options.all_series, stream_max = job_.options.stream_series;
  if (!of_gateway_) {
    // The greatest id spares most gateways the count.
    DUNLIN_ASSIGN(std::int64_t count,
                  job_.db.query_integer("SELECT ifnull(max(id), 0) FROM history_series"));
    if (storage::loaded(count) >= all_max) {
      DUNLIN_ASSIGN(count,
                    job_.db.query_integer("SELECT count(*) FROM history_series WHERE content = 2"));
    }
    of_gateway_ = storage::loaded(count);
  }
  if (!of_node_.by_stream.contains(stream)) {
    DUNLIN_ASSIGN(storage::Statement count,
                  job_.db.cached("SELECT count(*) FROM history_series WHERE node = ?1"
                                 " AND stream = ?2 AND content = 2 AND NOT mixed"));
    DUNLIN_TRY(count.with(log_.node.bytes, stream).step());
    of_node_.by_stream[stream] = storage::loaded(count.integer(0));
  }
  DUNLIN_ASSIGN(const Writer writer, writers_.of(log_, definition));
  Counts& own = of_token_[writer.token];
  if (const bool full = *of_gateway_ >= all_max; full || of_node_.by_stream[stream] >= stream_max) {
    if (!counted_) DUNLIN_TRY(count_by_token());
    const bool beyond_share = full && own.all * nodes_ * of_token_.size() >= all_max;
    if (own.by_stream[stream] >= stream_max / (beyond_share ? 100 : 1) || own.all >= 2 * all_max ||
        of_node_.all >= 3 * all_max)
      return false;
  }
  for (Counts* const each : {&own, &of_node_}) {
    each->all += 1;
    each->by_stream[stream] += 1;
  }
  *of_gateway_ += 1;
  return true;
}

}  // namespace dunlin::gateway::history
