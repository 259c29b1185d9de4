#pragma once

#include <map>
#include <set>

#include "gateway/sinks/clickhouse/client.h"

namespace dunlin::gateway::clickhouse {

inline constexpr char kCursors[] = "dunlin_cursors", kWritersTable[] = "dunlin_feeders",
                      kFields[] = "dunlin_fields", kFollowed[] = "dunlin_corrections";

inline constexpr char kRowType[] = "Int64";

struct Layout;

struct Options {
  RemoteServer server;  // has one URL for each server of the cluster
  std::string database;
  std::string cluster;  // "" = a single server without replication
  Duration settle{};    // after this time a write is on disk, on the replicas and in each backup
};

// Returns the name of the column for a field, or for a column of a replicated table. `plain` is the
// result of column_of_field() or identifier().
std::string safe_column(std::string plain);
// Reverses safe_column().
std::string plain_column(std::string safe);

// Creates and extends the tables on each server. For each NAME it keeps these objects:
//
//   NAME__local  the rows of this server's shard
//   NAME__all    a Distributed table over all shards; a single server does not have it
//   NAME         a view that shows each row once
//
// It visits each server itself, because a statement ON CLUSTER would wait for a replica that is
// down, and would not repair a server that was restored from a backup.
class Schema {
 public:
  Schema(const Options& options, std::string sink, std::stop_token stop)
      : options_(options), sink_(std::move(sink)), stop_(std::move(stop)) {}

  // Maps each table of readings to the columns of its fields.
  using Streams = std::map<std::string, std::set<std::string>>;
  const Streams& streams() const { return streams_; }
  // Adds the tables and columns that a server has to streams().
  Result<void> read(Client& server);
  // Reads streams() anew. Then creates on each server the bookkeeping tables, and all tables and
  // columns that only other servers have.
  Result<void> repair();
  // Makes sure that a table of readings exists and has these columns of fields.
  Result<void> extend(const std::string& table, const std::set<std::string>& columns);

  // Calls `visit` for each server. A server that fails is skipped from then on, provided that each
  // shard still has a working server. Otherwise the function returns the error.
  Result<void> on_each_server(const std::function<Result<void>(Client&)>& visit);
  bool skips_a_server() const { return !skipped_.empty(); }
  // Returns whether a server that was skipped answers again. It then needs repair().
  bool server_returned();

  // Returns the name of the table that has the rows of all shards.
  std::string all(const std::string& name) const {
    return name + (options_.cluster.empty() ? "__local" : "__all");
  }

 private:
  using Found = std::map<std::string, std::set<std::string>>;  // the columns of each object
  Client client_of(std::size_t server) const;
  // `only` restricts these two functions to the objects of one table of readings. "" means all.
  Result<Found> read_tables(Client& server, const std::string& only);
  Result<void> update(const std::string& only);
  Result<bool> reaches_each_shard() const;
  Result<void> build(Client& server, const std::string& name, const Layout& layout, Found& found);

  const Options options_;
  const std::string sink_;
  const std::stop_token stop_;
  Streams streams_;
  std::set<std::size_t> skipped_;  // the failed servers, as positions in the list of URLs
};

}  // namespace dunlin::gateway::clickhouse
