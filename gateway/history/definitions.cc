#include "gateway/history/definitions.h"

#include "common/core/codec/entry_codec.h"
#include "common/core/log/stream_quota.h"
#include "common/series/chunk_index.h"
#include "common/storage/row_values.h"
#include "common/storage/unused_definitions.h"

namespace dunlin::gateway::history {

namespace {

// Definitions of fewer bytes do no harm, so they get no special treatment.
constexpr std::uint64_t kFewDefinitionBytes = 256 << 10;

// Returns about how much a row of `streams` takes. SQLite moves most of a long one to whole pages.
std::uint64_t room_of_definition(std::uint64_t bytes, std::uint64_t page) {
  bytes += 40;
  if (bytes < page / 4 - 24) return bytes + bytes / 8;
  return std::max(bytes, page / 7 + (bytes + page * 3 / 4 + 24) / page * page);
}

}  // namespace

Result<void> mark_purged_definitions(Job& job, const NodeId& node) {
  DUNLIN_ASSIGN(const storage::DefinitionIds unused, storage::unused_definitions(job.db, node));
  std::set<const Catalog::Shape*> used, purged;
  for (const Catalog::Log& log : job.catalog.logs_of(node)) {
    for (const auto& [id, shape] : *log.definitions) {
      if (std::ranges::any_of(shape->stream->corrections, &query::Correction::purged))
        (storage::has_definition(unused, log.log.epoch, id) ? purged : used).insert(shape);
    }
  }
  if (purged.empty()) return {};
  // An answer names a gap only if its stream has a definition.
  DUNLIN_ASSIGN(const std::vector<Gap> gaps, job.history.gaps_of_author(node));
  std::set<std::string> needed;
  for (const Gap& gap : gaps) {
    if (gap.log && gap.series.stream.empty()) return {};  // readings of any stream may yet come
    if (!query::is_dropped(gap, job.catalog.corrections())) needed.insert(gap.series.stream);
  }
  for (const Catalog::Shape* const shape : used) needed.erase(shape->written);
  std::erase_if(purged, [&](const Catalog::Shape* shape) {
    return used.contains(shape) || needed.contains(shape->written);
  });
  std::uint64_t cost = 0;
  for (const Catalog::Shape* const shape : purged)
    cost += definition_cost(StreamSchema{shape->written, shape->as_written()});
  // Even small definitions may take many of a stream's columns.
  const auto is_wide = [](const auto* shape) { return shape->stream->columns.size() > kFieldsMax; };
  if (cost <= kFewDefinitionBytes && std::ranges::none_of(purged, is_wide)) return {};
  storage::DefinitionIds ids;
  for (const Catalog::Log& log : job.catalog.logs_of(node)) {
    for (const auto& [id, shape] : *log.definitions) {
      if (purged.contains(shape)) ids[log.log.epoch].insert(Interval{id, id});
    }
  }
  job.write([node, ids](History& to) { return storage::mark_purged(to.db(), node, ids); });
  return {};
}

Result<ExemptDefinitions> find_exempt_definitions(storage::Connection& db, const Catalog& catalog,
                                                  std::uint64_t bytes_max) {
  // Bounds the memory for a node that invents tokens.
  constexpr std::size_t kWritersMax = 50'000;
  DUNLIN_ASSIGN(const std::int64_t page, db.query_integer("PRAGMA page_size"));
  // The log and its second copy have each definition again, but compressed.
  DUNLIN_ASSIGN(storage::Statement select, db.prepare(R"sql(
WITH epochs AS MATERIALIZED (
  SELECT node, epoch, 2.1 * min(1.0, bytes / (SELECT 1 + total(length(definition)) FROM streams s
                                              WHERE s.node = l.node AND s.epoch = l.epoch)) AS ratio
  FROM logs l WHERE track = 0)
SELECT node, epoch, 0, id, definition, length(name), CAST(ratio * length(definition) AS INTEGER)
FROM epochs CROSS JOIN streams USING(node, epoch))sql"));
  std::uint64_t left_out = 0;
  std::map<Writer, std::uint64_t> of_writers;
  DUNLIN_FOR_EACH_ROW(select) {
    DUNLIN_ASSIGN(const LogId log, storage::read_log_id(select, 0));
    const auto number = [&select](int column) { return storage::loaded(select.integer(column)); };
    Writer writer{log.node, std::string(split_define(select.blob(4)).token)};
    if (of_writers.size() >= kWritersMax && !of_writers.contains(writer)) writer.token.clear();
    (catalog.definition(log.node, log.epoch, number(3)) != nullptr ? of_writers[writer]
                                                                   : left_out) +=
        room_of_definition(select.blob(4).size() + number(5), storage::loaded(page)) + number(6);
  }
  const std::uint64_t share = std::max(bytes_max / 16, kFewDefinitionBytes);
  ExemptDefinitions out{left_out > kFewDefinitionBytes / 4 ? left_out : 0};
  std::uint64_t largest = 0;
  const auto exempt = [&](const Writer& writer, std::uint64_t bytes) {
    out.bytes += bytes;
    if (bytes > largest) out.writer = writer;
    largest = std::max(largest, bytes);
  };
  std::map<NodeId, std::uint64_t> of_nodes;
  for (const auto& [writer, bytes] : of_writers) {
    if (bytes > share) {
      exempt(writer, bytes);
    } else {
      of_nodes[writer.node] += bytes;
    }
  }
  for (const auto& [node, bytes] : of_nodes) {
    if (bytes > 2 * share) exempt(Writer{node}, bytes);
  }
  return out;
}

}  // namespace dunlin::gateway::history
