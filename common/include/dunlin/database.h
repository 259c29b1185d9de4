#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <stop_token>
#include <string>
#include <vector>

#include "dunlin/interest.h"
#include "dunlin/overflow.h"
#include "dunlin/role.h"
#include "dunlin/sql.h"
#include "dunlin/stream.h"
#include "dunlin/transport.h"

namespace dunlin {

namespace runtime {
class Node;
}

// Batching and retention settings of a track, one of a node's parallel logs. Buffered readings are
// written as one log entry as soon as any of the three flush limits is reached.
struct TrackOptions {
  std::string name = "samples";
  std::uint32_t flush_readings = 1000;                  // readings per entry
  std::uint32_t flush_bytes = 40 * 1024;                // bytes per entry
  std::chrono::microseconds flush_interval{5'000'000};  // time since the entry's first reading
  std::uint64_t bytes_max = 0;                // limit on the track's stored bytes; 0 = none
  std::chrono::microseconds age_max{0};       // 0 = keep for ever
  Overflow overflow = Overflow::drop_oldest;  // what happens when storage is full
};

// Makes an agent replicate the logs of the named node, even from another cell (group of agents).
struct FollowOptions {
  std::string node{};
  std::string track{};  // empty: all tracks of the node
};

struct DatabaseOptions {
  std::string name{};  // display name; the key in data_dir is the node's identity
  std::string fleet = "default";
  std::vector<std::string> cells{"default"};
  // For agents: which other nodes' logs to replicate. open() deletes logs outside this scope.
  InterestScope interest = InterestScope::own;
  std::vector<FollowOptions> follows{};
  bool tables = false;  // for agents: also keep the changes of the replicated tables
  Role role = Role::agent;
  std::string data_dir{};        // holds node.key (0600), log.db and lock; created when absent
  std::string broker_url{};      // "" = no replication
  TransportOptions transport{};  // open() fills in url, client_id and seed
  std::uint64_t bytes_max = 64 * 1024 * 1024;  // size of the database; 0 = unbounded
  std::uint64_t disk_free_min = 16 * 1024 * 1024;
  std::size_t shards = 1;  // for gateways: number of database files, at most 8
  std::vector<TrackOptions> tracks{TrackOptions{}};
  std::map<std::string, std::string> stream_tracks{};  // stream -> track; "samples" by default
  // An agent may delete a reading once `archive_acks` of these gateways (node ids; empty = any)
  // have sent a signed acknowledgement for it.
  std::vector<std::string> archive_gateways{};
  std::size_t archive_acks = 1;
  // open() calls this regularly during slow operations, for example to reset a watchdog timer.
  std::function<void()> on_progress{};
};

// A replicated log of readings in one folder. open() starts the node, which stores the log and
// replicates it through the broker in the background. Thread-safe.
//
//   auto db = dunlin::Database::open({.name = "greenhouse-7", .data_dir = "/var/lib/greenhouse"});
//   dunlin::StreamSchema air{"air", {{"temperature", dunlin::FieldType::decimal, "Cel", 2}}};
//   dunlin::Rows rows(1);
//   rows.begin_row(time_us), rows.add_integer(2153);
//   (void)(*db)->append(air, std::move(rows));
//   (void)(*db)->flush(std::chrono::seconds(5));
class Database {
 public:
  // Opens or creates the database. Renames a damaged database and salvages every segment that still
  // verifies (see LogStore). Errors: io, exists (another process has the database open),
  // unsupported (a newer version wrote it), invalid_argument.
  static Result<std::unique_ptr<Database>> open(DatabaseOptions options);
  ~Database();

  // Appends readings; each row has one cell per schema field. Creates the stream, adds fields and
  // widens types as needed. Readings become durable at the next automatic or explicit flush. Blocks
  // while the disk cannot keep up; `stop` cancels the wait.
  // On invalid_argument, too_large or storage_full, nothing was appended. On `closed` (cancelled
  // through `stop`), the readings may or may not have been appended.
  Result<void> append(const StreamSchema& schema, Rows rows, std::stop_token stop = {});
  // Like append(), but timestamps are relative to boot. Use it while the system clock is not set.
  Result<void> append_since_boot(const StreamSchema& schema, Rows rows, std::stop_token stop = {});
  // Like append(), for files that may have been imported before: skips readings whose time and
  // values this device already stores. Returns the number of new readings. Slower than append();
  // call flush() before the first call. If a file may repeat a reading in several batches, `copies`
  // gives for each row the number of equal rows in earlier batches.
  Result<std::size_t> append_new(const StreamSchema& schema, Rows rows, std::stop_token stop = {},
                                 const std::vector<std::uint32_t>& copies = {});
  // Returns the position at which to resume reading an input source; see Rows::reached(). Errors:
  // io, corrupt.
  Result<SourcePosition> position(const std::string& source) const;
  // Makes all appended readings durable on this device. Returns `timeout` if it does not finish in
  // time.
  Result<void> flush(std::chrono::milliseconds timeout);
  // Flushes, and waits until gateways have acknowledged all readings of this agent. Call it after
  // the last append of a program that ends soon. After `timeout`, the readings stay on this device
  // and replicate later.
  Result<void> wait_for_gateway(std::chrono::milliseconds timeout);
  // Runs one SELECT on the flushed readings and the tables (docs/sql.md). `values` fill the
  // parameters ?1, ?2 and so on. Returns at most 10,000 rows or 8 MiB. Errors: `invalid_argument`
  // for invalid SQL, `timeout` after 5 s.
  Result<SqlResult> query(const std::string& sql, const SqlValues& values = {}) const;

  std::string node_id() const;  // 32 hex digits
  std::string path() const;     // the first SQLite file; you may read it at any time
  void close();                 // flushes and stops; idempotent

  // Internal API, for Dunlin's own executables only.
  runtime::Node& node();

 private:
  struct Impl;
  explicit Database(std::unique_ptr<Impl> impl);
  std::unique_ptr<Impl> impl_;
};

}  // namespace dunlin
