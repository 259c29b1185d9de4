#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "common/series/corrections/replacements.h"

namespace dunlin::series {

// A row of fleet_labels.
struct Label {
  std::string node, name;
  bool attached = false;  // false after the operator has removed the label
  UtcMicros time = 0;
};
using Labels = std::map<std::string, Label>;  // those of one device, by name

// Reads the table fleet_labels in the schema `schema`, the oldest row first.
Result<std::vector<Label>> read_labels(storage::Connection& db, const std::string& schema);
// Returns the labels of each device, by its id. `rows` has the oldest first. The labels of a
// replaced board go to its successor (Replacements::successors).
std::map<std::string, Labels> labels_by_node(const std::vector<Label>& rows,
                                             const std::map<std::string, std::string>& successors);

// The devices that a client may see: all, or those that have one of some labels. Node ids are 32
// hex digits.
class DeviceScope {
 public:
  DeviceScope() = default;  // has all devices
  explicit DeviceScope(std::set<std::string> nodes) : nodes_(std::move(nodes)) {}
  // Reads the scope of a client from the file tables.db beside the log at `log_path`. A client
  // without `labels` sees all devices. Any other sees none if the file cannot be read.
  static DeviceScope beside(const std::string& log_path, const std::set<std::string>& labels);

  bool is_limited() const { return nodes_.has_value(); }
  bool has(const std::string& node) const { return !nodes_ || nodes_->contains(node); }
  bool operator==(const DeviceScope&) const = default;

 private:
  std::optional<std::set<std::string>> nodes_;
};

// The labels that devices have now.
struct DeviceLabels {
  std::map<std::string, std::set<std::string>> by_node;  // only devices in service with a label
  std::map<std::string, std::string> successors;         // as in Replacements

  // Reads the table in the schema `schema`. There are no labels while the node builds its tables,
  // because it may not have reached the removal of one yet. Errors are those of SQLite.
  static Result<DeviceLabels> read(storage::Connection& db, const std::string& schema,
                                   const Replacements& replaced);
  // Reads the table from the file tables.db, if there is one beside the log at `log_path`.
  static Result<DeviceLabels> beside(const std::string& log_path);

  // Returns only these labels, and only the devices that have one of them.
  DeviceLabels only(const std::set<std::string>& labels) const;
  // Returns the listed devices, with the boards that they have replaced.
  DeviceScope scope() const;
  // Returns a device's labels in the order of their bytes, separated by commas.
  std::string list_of(const std::string& node) const;
};

}  // namespace dunlin::series
