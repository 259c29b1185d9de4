#include "gateway/labels/fleet_labels.h"

#include <algorithm>
#include <filesystem>

#include "common/base/data_files.h"
#include "common/series/corrections/replacements.h"
#include "common/storage/sqlite.h"

namespace dunlin::gateway {

FleetLabels FleetLabels::of(const std::vector<series::Label>& rows,
                            const std::map<std::string, std::string>& successors) {
  FleetLabels out{{}, successors};
  for (const auto& [node, labels] : series::labels_by_node(rows, successors)) {
    UtcMicros last_removal = 0;
    for (const auto& [name, label] : labels) {
      if (!label.attached) last_removal = std::max(last_removal, label.time);
    }
    for (const auto& [name, label] : labels) {
      if (label.attached) out.by_node[node].push_back({name, std::min(label.time, last_removal)});
    }
  }
  return out;
}

Result<FleetLabels> FleetLabels::beside(const std::string& log_path) {
  const std::string path = std::filesystem::path(log_path).replace_filename(kTablesFile);
  DUNLIN_ASSIGN(storage::Connection db, storage::Connection::open(path, SQLITE_OPEN_READONLY));
  DUNLIN_TRY(db.execute("BEGIN"));
  DUNLIN_ASSIGN(const std::int64_t building,
                db.query_integer("SELECT count(*) FROM dunlin_building"));
  if (building > 0) return {Errc::backpressure, "the gateway is building its tables"};
  DUNLIN_ASSIGN(const std::int64_t exists,
                db.query_integer("SELECT count(*) FROM sqlite_schema WHERE name = 'fleet_labels'"));
  if (exists == 0) return FleetLabels();
  DUNLIN_ASSIGN(const series::Replacements replaced, series::Replacements::read(db, "main"));
  DUNLIN_ASSIGN(const std::vector<series::Label> rows, series::read_labels(db, "main"));
  return of(rows, replaced.successors);
}

}  // namespace dunlin::gateway
