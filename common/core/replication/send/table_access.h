#pragma once

#include <optional>
#include <set>
#include <string_view>

#include "common/core/replication/peers/peers.h"

namespace dunlin::replication {

// A gateway announces with this capability that the fleet has customers.
inline constexpr std::string_view kHasCustomers = "customers";
// An agent announces with this capability that it keeps the shared tables.
inline constexpr std::string_view kKeepsTables = "tables";

// The owner's decision about which devices get the shared tables.
struct TableGrants {
  bool has_customers = false;  // without customers, no device needs a grant
  bool to_all = false;
  std::set<NodeId> devices = {};
  bool operator==(const TableGrants&) const = default;
};

// Decides to which nodes a gateway gives the table changes of other nodes
// (docs/internals/tables.md, "Grants"). Gateways, mirrors and the operator's agent need no grant.
class TableAccess {
 public:
  // With `waits`, no device gets tables before the first set(). `peers` and `members` must outlive
  // the object.
  TableAccess(const Peers& peers, const Members& members, bool waits)
      : peers_(peers), members_(members) {
    if (!waits) grants_.emplace();
  }

  void set(TableGrants grants) { grants_ = std::move(grants); }
  bool waits() const { return !grants_; }
  bool allows(const NodeId& node) const;
  // Returns whether another online gateway says that the fleet has customers.
  bool hears_of_customers() const;
  // Returns the agents, online or not, that want the tables and lack a grant.
  std::set<NodeId> refused() const;

 private:
  const Peers& peers_;
  const Members& members_;
  std::optional<TableGrants> grants_;
};

}  // namespace dunlin::replication
