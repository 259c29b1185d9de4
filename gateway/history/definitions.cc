#include "gateway/history/definitions.h"

#include "common/core/log/stream_quota.h"
#include "common/series/scan/chunk_index.h"
#include "common/storage/history/unused_definitions.h"

namespace dunlin::gateway::history {

namespace {

// Definitions of fewer bytes do no harm, so they get no special treatment.
constexpr std::uint64_t kFewDefinitionBytes = 256 << 10;

}  // namespace

Result<void> mark_purged_definitions(Job& job, const NodeId& node) {
  DUNLIN_ASSIGN(const storage::DefinitionIds unused, storage::unused_definitions(job.db, node));
  std::set<const Catalog::Shape*> used, purged;
  for (const Catalog::Log& log : job.catalog.logs_of(node)) {
    for (const auto& [id, shape] : *log.definitions) {
      if (std::ranges::any_of(shape->stream->corrections, &series::Correction::purged))
        (storage::has_definition(unused, log.log.epoch, id) ? purged : used).insert(shape);
    }
  }
  if (purged.empty()) return {};
  // An answer names a gap only if its stream has a definition.
  DUNLIN_ASSIGN(const std::vector<Gap> gaps, job.history.gaps_of_author(node));
  std::set<std::string> needed;
  for (const Gap& gap : gaps) {
    if (gap.log && gap.series.stream.empty()) return {};  // readings of any stream may yet come
    if (!series::is_dropped(gap, job.catalog.corrections())) needed.insert(gap.series.stream);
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

}  // namespace dunlin::gateway::history
