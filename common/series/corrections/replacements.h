#pragma once

#include <map>
#include <string>
#include <vector>

#include "common/base/time/time.h"
#include "common/storage/sqlite.h"

namespace dunlin::series {

// One of the names that a device has had, and since when.
struct DeviceName {
  std::string name;
  UtcMicros since = 0;
  bool operator==(const DeviceName&) const = default;
};

// Says which board continues which, and what people call each device, from the tables
// fleet_replacements and fleet_names (docs/internals/management.md). Node ids are 32 hex digits.
struct Replacements {
  // Maps each replaced node to the node at the end of its chain of replacements.
  std::map<std::string, std::string> successors;
  // Maps the node at the end of each chain to the name under which people know the device.
  std::map<std::string, std::string> names;
  // Maps each such node that was renamed to all its names, the oldest first.
  std::map<std::string, std::vector<DeviceName>> renamed;
  // Maps each of those names to its node. The first device to get a name keeps it for ever.
  std::map<std::string, std::string> owners;
  bool operator==(const Replacements&) const = default;

  // Reads the tables in the schema `schema`. A database without them has no replacements. If rows
  // form a cycle, the newest one counts: its new node is back in service.
  static Result<Replacements> read(storage::Connection& db, const std::string& schema);
  // Reads the tables from the file tables.db, if there is one beside the log at `log_path`.
  static Result<Replacements> beside(const std::string& log_path);

  // Returns the node that stands for `node` now, which is `node` itself unless it was replaced.
  const std::string& present(const std::string& node) const;
  // Returns the name to show for a node whose own name is `own`. A replaced node gets a suffix,
  // and so does a node whose name belongs to a renamed device.
  std::string name_of(const std::string& node, const std::string& own) const;
  // Returns the present name of the device that has had `name`. Any other name stays as it is.
  std::string present_name(const std::string& name) const;
  // Returns the other names that the device with this present name has had.
  std::vector<std::string> former_names(const std::string& name) const;
  // Returns the renames alone, for readers that keep a replaced board and its successor apart.
  Replacements with_boards_apart() const;
};

// Registers the SQL functions present_node(node) and present_name(node, own_name), which return
// what the tables of readings show for a node. `replacements` must outlive the connection.
Result<void> register_replacements(storage::Connection& db, Replacements& replacements);

}  // namespace dunlin::series
