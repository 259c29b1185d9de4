#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "dunlin/sql.h"

namespace dunlin {

// A notification about shared tables or peers; see Database::on_event().
struct Event {
  // The comment beside each kind says what Event::subject then contains. Do not renumber the kinds,
  // because their values are part of the local socket protocol.
  enum class Kind {
    peer_up,    // the id of a node that became reachable
    peer_down,  // the id of a node whose connection has ended
    // This node now has all table changes that a gateway, or another peer of its group, held when
    // the two connected. The subject is the id of that node.
    caught_up,
    change,    // a table whose rows changed; Database::changes() returns the rows
    conflict,  // a table in which two writes conflicted; the table `conflicts` has both values
    refused,   // the id of a node whose write this node rejected
    schema,    // the id of a node that added a table, a column or an index
    error,     // no subject: the disk or the broker failed, or events were dropped
    cut,       // the id of this peer, which has dropped the oldest readings at its size limit
  };
  Kind kind = Kind::error;
  std::string subject;
  std::string detail = {};  // a description for humans

  bool operator==(const Event&) const = default;
};
using OnEvent = std::function<void(const Event&)>;

inline std::string_view to_string(Event::Kind kind) {
  constexpr std::string_view kNames[] = {"peer_up", "peer_down", "caught_up", "change", "conflict",
                                         "refused", "schema",    "error",     "cut"};
  const auto index = static_cast<std::size_t>(kind);
  return index < std::size(kNames) ? kNames[index] : "unknown";
}

// What one transaction did to one row of a table.
struct RowEvent {
  // A `reset` has no row. It says that rows have changed without events, so read the table again.
  enum class Kind { insert, update, remove, reset };
  Kind kind = Kind::reset;
  std::string cursor = {};  // continues after this event, also after a restart
  std::string table = {};
  std::vector<std::string> columns = {};
  SqlValues before = {}, after = {};  // one value for each column; empty if there was no row
  std::string node = {};              // the id of the node that made the change
  std::int64_t time_us = 0;           // by that node's clock, in microseconds since 1970 UTC

  bool operator==(const RowEvent&) const = default;
};
struct RowEvents {
  std::vector<RowEvent> events;  // about 256 KiB at most; ask again for more
  std::string cursor;            // continues after these events
};

inline std::string_view to_string(RowEvent::Kind kind) {
  constexpr std::string_view kNames[] = {"insert", "update", "delete", "reset"};
  return kNames[static_cast<std::size_t>(kind)];
}

}  // namespace dunlin
