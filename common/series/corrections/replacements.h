#pragma once

#include <functional>
#include <map>
#include <string>

#include "common/storage/sqlite.h"

namespace dunlin::series {

// Says which board continues which, from the table fleet_replacements. Node ids are 32 hex digits.
struct Replacements {
  // Maps each replaced node to the node at the end of its chain of replacements.
  std::map<std::string, std::string> successors;
  // Maps the node at the end of each chain to the name under which people know the device.
  std::map<std::string, std::string> names;
  bool operator==(const Replacements&) const = default;

  // Reads the table in the schema `schema`. A database without the table has no replacements. If
  // rows form a cycle, the newest one counts: its new node is back in service.
  static Result<Replacements> read(storage::Connection& db, const std::string& schema);
  // Reads the table from the file tables.db, if there is one beside the log at `log_path`.
  static Result<Replacements> beside(const std::string& log_path);

  // Forgets all other nodes.
  void keep_only(const std::function<bool(const std::string& node)>& is_kept);

  // Returns the node that stands for `node` now, which is `node` itself unless it was replaced.
  const std::string& present(const std::string& node) const;
  // Returns the name to show for a node whose own name is `own`. A replaced node gets a suffix.
  std::string name_of(const std::string& node, const std::string& own) const;
};

// Registers the SQL functions present_node(node) and present_name(node, own_name), which return
// what the tables of readings show for a node. `replacements` must outlive the connection.
Result<void> register_replacements(storage::Connection& db, Replacements& replacements);

}  // namespace dunlin::series
