#include "common/series/device_labels.h"

#include <algorithm>
#include <filesystem>

#include "common/base/data_files.h"
#include "common/base/text/text.h"

namespace dunlin::series {

Result<std::vector<Label>> read_labels(storage::Connection& db, const std::string& schema) {
  std::vector<Label> labels;
  DUNLIN_ASSIGN(storage::Statement select,
                db.prepare("SELECT node, label, attached IS NOT 0, time FROM " + schema +
                           ".fleet_labels ORDER BY time, node"));
  DUNLIN_FOR_EACH_ROW(select) {
    labels.push_back({std::string(select.text(0)), std::string(select.text(1)),
                      select.integer(2) != 0,
                      std::clamp<UtcMicros>(select.integer(3), 0, kLatestUtc)});
  }
  return labels;
}

std::map<std::string, Labels> labels_by_node(const std::vector<Label>& rows,
                                             const std::map<std::string, std::string>& successors) {
  std::map<std::string, Labels> all;
  for (const Label& row : rows)
    all[successors.contains(row.node) ? successors.at(row.node) : row.node][row.name] = row;
  return all;
}

DeviceScope DeviceScope::beside(const std::string& log_path, const std::set<std::string>& labels) {
  if (labels.empty()) return {};
  const Result<DeviceLabels> all = DeviceLabels::beside(log_path);
  return (all.ok() ? all->only(labels) : DeviceLabels()).scope();
}

Result<DeviceLabels> DeviceLabels::read(storage::Connection& db, const std::string& schema,
                                        const Replacements& replaced) {
  DeviceLabels out{{}, replaced.successors};
  DUNLIN_ASSIGN(
      const std::int64_t tables,
      db.query_integer("SELECT count(*) FROM " + schema +
                       ".sqlite_schema WHERE name IN ('fleet_labels', 'dunlin_building')"));
  if (tables < 2) return out;
  DUNLIN_ASSIGN(const std::int64_t building,
                db.query_integer("SELECT count(*) FROM " + schema + ".dunlin_building"));
  if (building > 0) return out;
  DUNLIN_ASSIGN(const std::vector<Label> rows, read_labels(db, schema));
  for (const auto& [node, labels] : labels_by_node(rows, replaced.successors)) {
    for (const auto& [name, label] : labels) {
      if (label.attached) out.by_node[node].insert(name);
    }
  }
  return out;
}

Result<DeviceLabels> DeviceLabels::beside(const std::string& log_path) {
  const std::string path = std::filesystem::path(log_path).replace_filename(kTablesFile);
  if (!storage::database_exists(path)) return DeviceLabels();
  DUNLIN_ASSIGN(storage::Connection db, storage::Connection::open(path, SQLITE_OPEN_READONLY));
  DUNLIN_ASSIGN(const Replacements replaced, Replacements::read(db, "main"));
  return read(db, "main", replaced);
}

DeviceLabels DeviceLabels::only(const std::set<std::string>& labels) const {
  DeviceLabels kept{{}, successors};
  for (const auto& [node, own] : by_node) {
    for (const std::string& name : own) {
      if (labels.contains(name)) kept.by_node[node].insert(name);
    }
  }
  return kept;
}

DeviceScope DeviceLabels::scope() const {
  std::set<std::string> nodes;
  for (const auto& [node, own] : by_node) nodes.insert(node);
  for (const auto& [board, successor] : successors) {
    if (by_node.contains(successor)) nodes.insert(board);
  }
  return DeviceScope(std::move(nodes));
}

std::string DeviceLabels::list_of(const std::string& node) const {
  const auto found = by_node.find(node);
  return found == by_node.end() ? "" : joined(found->second, ",");
}

}  // namespace dunlin::series
