#pragma once

#include <set>

#include "gateway/sinks/batch.h"

namespace dunlin::gateway {

// Limits the tables, columns and partitions that one device can make an output create. Each of them
// counts against the first device that needs it; all others then use it for free. Does no I/O, and
// is not thread-safe.
class Quota {
 public:
  struct Limits {
    std::size_t tables = 250;
    std::size_t columns = 256;     // in one table
    std::size_t partitions = 600;  // months of any stream, apart from those around the present
  };
  enum class Kind { table, column, partition };
  struct Object {
    std::string stream;
    Kind kind;
    std::string name = {};  // a field, or a month such as "2026-11"
    auto operator<=>(const Object&) const = default;
  };
  struct Charge {
    Object object;
    NodeId node;
  };

  Quota(Limits limits, const std::vector<Charge>& earlier);

  struct Outcome {
    std::vector<Charge> charges;  // the new ones, which the caller should save
    Entries held_back;
    std::map<NodeId, const char*> reached;  // the configuration key of the limit, by device
  };
  // Removes the entries from the batch that would take their device beyond a limit.
  Outcome admit(Batch& batch, UtcMicros now);

 private:
  struct Used {
    std::size_t tables = 0, partitions = 0;
    std::map<std::string, std::size_t> columns = {};  // by stream
  };
  using Needs = std::map<std::pair<LogId, Seq>, std::set<Object>>;
  // Returns the objects that are missing, for each entry that needs any.
  Needs needs_of(const Batch& batch, UtcMicros now) const;
  // Returns the key of the limit that `objects` would exceed, or null.
  const char* exceeded(const NodeId& node, const std::set<Object>& objects);
  void charge(const Charge& charge);

  const Limits limits_;
  std::set<Object> objects_;
  std::map<NodeId, Used> used_;
};

}  // namespace dunlin::gateway
