#pragma once

#include <functional>
#include <map>
#include <optional>

#include "common/tables/service/table_feed.h"
#include "tests/simulation/cluster.h"

namespace dunlin::simulation {

// Returns all tables that are not built in as text, with their columns in order. `query` returns
// the first value of a query.
std::string dump_tables(const std::function<std::string(const std::string& sql)>& query);

// The replicated tables of one simulated node. Does the work of tables::TableService in virtual
// time. The tables are stored on the node's simulated disk, so crashes and power failures hit them.
class SimTables {
 public:
  // With `roles`, certificates decide who may write what, and gateways have the operator's rights.
  // Otherwise every node has all rights, as in a fleet without certificates.
  SimTables(Cluster& cluster, std::size_t index, bool roles);

  void on_output(const replication::Output& output);
  // Applies new log entries to the tables, writes snapshots, and deletes the entries that the
  // snapshots supersede. Returns whether the node can accept a write now.
  bool work();
  // Returns false if the statement was refused or changed nothing. Otherwise calls `acknowledged`
  // once the write is durable, unless the node dies first. Requires that work() returned true.
  bool write(const std::string& sql, std::function<void()> acknowledged);
  void delete_file();
  // Returns why the last write() was refused, or "".
  const std::string& refusal() const { return refusal_; }
  bool compacts = true;  // whether the node writes snapshots

  // Returns the first value of a query as text, or the error.
  std::string query(const std::string& sql);
  // Reads the change feed of the table `counts`, with a cursor that survives restarts. Reports a
  // problem if replaying the events does not reproduce the current rows.
  void check_feed();

 private:
  SimNode& node() { return cluster_.node(index_); }
  Result<void> step();
  void append(const tables::Written& written, std::function<void()> acknowledged);
  void work_soon();
  std::optional<tables::Role> role_of(const NodeId& author, ByteView certificate);

  Cluster& cluster_;
  const std::size_t index_;
  const bool roles_;
  std::string refusal_;
  std::optional<tables::TableFeed> feed_;
  std::function<void()> acknowledged_;  // called when the pending write is durable
  std::optional<Seq> entry_;            // the entry that the log assigned to the pending write
  bool wrote_ = false;
  Instant scanned_{};  // when the node last looked at all logs
  bool behind_ = true, scheduled_ = false;
  std::string cursor_;
  // The counters of the table `counts` by key, as rebuilt from its change events.
  std::map<std::string, std::int64_t> watched_;
};

}  // namespace dunlin::simulation
