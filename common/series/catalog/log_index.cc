#include "common/series/catalog/log_index.h"

#include <algorithm>
#include <unordered_map>
#include <unordered_set>

namespace dunlin::series {

namespace {

void link_logs(const RevokedNodes& revoked, const Declarations& declarations,
               Catalog::Data& catalog) {
  static const Boots kNoBoots;
  const auto has_steps = [](const auto& definition) { return !definition.second->steps.empty(); };
  for (Catalog::Log& log : catalog.logs) {
    const Catalog::Origin origin{log.log.node, log.log.epoch};
    log.over_quota = declarations.nodes_cut_off.contains(origin.node);
    log.purged = declarations.epochs_with_purged.contains(origin);
    // If we have left out definitions on purpose, the log stays even without any.
    const bool left_out = log.over_quota || log.purged || revoked.has(origin.node);
    if (!left_out && !catalog.definitions.contains(origin)) continue;

    log.definitions = &catalog.definitions[origin];
    const auto boots = catalog.boots.find(origin);
    log.boots = boots != catalog.boots.end() ? &boots->second : &kNoBoots;
    log.corrected = std::ranges::any_of(*log.definitions, has_steps);
  }
  std::erase_if(catalog.logs, [](const Catalog::Log& log) { return log.definitions == nullptr; });
}

void index_by_device(Catalog::Data& catalog) {
  for (std::size_t i = 0; i < catalog.logs.size(); ++i) {
    const Catalog::Log& log = catalog.logs[i];
    if (!log.boots->estimated.empty()) catalog.with_estimates.push_back(i);
    catalog.by_node.push_back(&log);
  }
  catalog.by_name = catalog.by_node;
  std::ranges::stable_sort(catalog.by_node, {}, &Catalog::Log::node);
  std::ranges::stable_sort(catalog.by_name, {}, &Catalog::Log::name);
}

// The indexes come in ascending order, so each extends the last range or begins a new one.
void add_log(std::size_t index, Catalog::Stream& stream) {
  const bool extends = !stream.logs.empty() && stream.logs.back().second >= index;
  if (extends) {
    stream.logs.back().second = index + 1;
  } else {
    stream.logs.emplace_back(index, index + 1);
  }
}

// Fills Stream::shapes and Stream::logs of all streams and tables.
void index_by_stream(Catalog::Data& catalog) {
  // A Shape has only const pointers to its stream and its table.
  std::unordered_map<const Catalog::Stream*, Catalog::Stream*> writable;
  for (auto& [name, stream] : catalog.streams) writable[&stream] = &stream;
  for (auto& [name, table] : catalog.tables) writable[&table] = &table;

  std::unordered_set<const Catalog::Shape*> listed;
  for (std::size_t i = 0; i < catalog.logs.size(); ++i) {
    for (const auto& [id, shape] : *catalog.logs[i].definitions) {
      const bool is_new = listed.insert(shape).second;
      for (Catalog::Stream* const stream : {writable[shape->stream], writable[shape->table]}) {
        if (is_new) stream->shapes.push_back(shape);
        add_log(i, *stream);
      }
    }
  }
}

}  // namespace

void index_logs(const RevokedNodes& revoked, const Declarations& declarations,
                Catalog::Data& catalog) {
  link_logs(revoked, declarations, catalog);
  index_by_device(catalog);
  index_by_stream(catalog);
}

}  // namespace dunlin::series
