#pragma once

#include "tests/simulation/cluster.h"

namespace dunlin::simulation {

// Stands in for the history of a gateway (docs/internals/history.md): it keeps the entries that the
// gateway has truncated or copied. Errors become problems of the cluster.
class Archive {
 public:
  Archive(Cluster& cluster, std::size_t gateway) : cluster_(cluster), gateway_(gateway) {}

  // Cuts each log of readings to a random tail, often only its newest segment. Keeps the entries
  // that `peer` lacks, unless that is null. The gateway must be up.
  void truncate(Archive* peer);
  // Copies the missing entries that `peer` has truncated. The gateway must be up.
  void copy_from(Archive& peer);

  struct Log {
    LogState state;
    std::map<Seq, Entry> entries;  // stored or archived
  };
  // Returns all logs except those of tables.
  std::map<LogId, Log> read();

 private:
  SimNode& node() { return cluster_.node(gateway_); }
  std::map<LogId, LogState> states();
  void decode(const LogId& log, Interval wanted, std::map<Seq, Entry>& entries);

  Cluster& cluster_;
  const std::size_t gateway_;
  std::map<LogId, std::map<Seq, Entry>> archived_;
};

}  // namespace dunlin::simulation
