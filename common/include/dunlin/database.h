#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <stop_token>
#include <string>
#include <vector>

#include "dunlin/group.h"
#include "dunlin/interest.h"
#include "dunlin/link.h"
#include "dunlin/overflow.h"
#include "dunlin/role.h"
#include "dunlin/sql.h"
#include "dunlin/stream.h"
#include "dunlin/transport.h"

namespace dunlin {

struct Interval;
struct LogId;
namespace node {
class Node;
}

// Batching and retention settings of a track, one of a node's parallel logs. Buffered readings are
// written as one log entry as soon as any of the three flush limits is reached.
struct TrackOptions {
  std::string name = "samples";
  std::uint32_t flush_readings = 1000;    // flush when this many readings are buffered
  std::uint32_t flush_bytes = 40 * 1024;  // flush when this many bytes are buffered
  // Flush when the oldest buffered reading has waited this long.
  std::chrono::microseconds flush_interval{5'000'000};
  std::uint64_t bytes_max = 0;                // limit on the track's stored bytes; 0 = none
  std::chrono::microseconds age_max{0};       // how long to keep readings; 0 = for ever
  Overflow overflow = Overflow::drop_oldest;  // what happens when storage is full
  // The agent sends readings of this track at once, whatever LinkOptions says, and never withholds
  // them. With a budget, the reserve pays for them.
  bool urgent = false;
};

// Makes an agent replicate the logs of the named node, even from another cell (group of agents).
struct FollowOptions {
  std::string node{};
  std::string track{};  // the node's log to replicate; empty = all its logs
};

struct DatabaseOptions {
  std::string name{};  // display name; the node is identified by its key, not by this name
  std::string fleet = "default";
  std::vector<std::string> cells{"default"};
  // For agents: which other nodes' logs to replicate. open() deletes logs outside this scope.
  InterestScope interest = InterestScope::own;
  std::vector<FollowOptions> follows{};
  bool tables = false;      // for agents: also keep the changes of the replicated tables
  Role role = Role::agent;  // with a key in `group`, an agent becomes a peer
  std::string data_dir{};   // folder for node.key (0600), log.db and lock; created if absent
  // A peer keeps all tables and readings of its group, and drops the oldest readings at
  // `bytes_max`. It has no broker, fleet, cells, link, follows or limits of single tracks. Its
  // folder stays that of a peer, so without the key it runs alone.
  GroupOptions group{};
  std::string broker_url{};  // "" = the broker of a joined folder, or else no replication
  // Whether the node uses any server in the list of a joined folder, in place of `broker_url`.
  // open() sets this if `broker_url` is empty.
  bool any_server = false;
  // Settings for the broker connection. open() sets the fields `url`, `client_id`, `seed` and
  // `keep_alive` itself.
  TransportOptions transport{};
  // The size limit of the database; 0 = none. By default a gateway has none, and an agent a tenth
  // of the disk of `data_dir`, between 64 MiB and 1 GiB. open() refuses limits of size and age for
  // a gateway; only dunlin-gateway enforces them.
  std::optional<std::uint64_t> bytes_max{};
  // Returns `bytes_max`, or else the default. `data_dir` need not exist yet.
  std::uint64_t size_limit() const;
  // With less free space on the disk, an agent deletes readings, and a gateway refuses new ones.
  std::uint64_t disk_free_min = 16 * 1024 * 1024;
  // How many bytes of the shared tables one device may fill. Gateways, the operator, and the nodes
  // of a fleet without certificates may fill 128 times as much. Use one value on all nodes.
  std::uint64_t table_quota = 2 * 1024 * 1024;
  std::vector<TrackOptions> tracks{TrackOptions{}};
  // Maps a stream's name to the track (log) that stores it. Other streams go to the first track.
  std::map<std::string, std::string> stream_tracks{};
  // An agent may delete a reading once `archive_acks` gateways have acknowledged it. If
  // `archive_gateways` lists node ids, only those gateways count.
  std::vector<std::string> archive_gateways{};
  std::size_t archive_acks = 1;
  // open() calls this regularly during slow operations, for example to reset a watchdog timer.
  std::function<void()> on_progress{};
  // Features that the node announces to its peers: at most 8 names of at most 128 bytes.
  std::vector<std::string> capabilities{};
  // Internal API: retention by age keeps entries while this returns false. It must not block.
  std::function<bool(const LogId&, const Interval&)> may_expire{};
  LinkOptions link{};  // for agents
  // MQTT's keep-alive. 0 chooses 20 s on a gateway, 270 s on an agent, and 18 h if `link` is paced.
  std::chrono::seconds keep_alive{0};
};

// A replicated log of readings in one folder. open() starts the node, which stores the log and
// replicates it in the background, through a broker or with its group. Thread-safe.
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
  //
  // A folder that `dunlin join` has written needs only `data_dir`. Its certificate sets `name`,
  // `fleet` and `cells`. An empty `broker_url` and empty files of `transport` come from the folder.
  static Result<std::unique_ptr<Database>> open(DatabaseOptions options);
  ~Database();

  // Appends readings; each row has one cell per schema field. Creates the stream, adds fields and
  // widens types as needed. Readings become durable at the next automatic or explicit flush. Blocks
  // while the disk cannot keep up; `stop` cancels the wait.
  // On invalid_argument, too_large or storage_full, nothing was appended. On `closed` (cancelled
  // through `stop`), the readings may or may not have been appended.
  Result<void> append(const StreamSchema& schema, Rows rows, std::stop_token stop = {});
  // Like append(), but times are microseconds of std::chrono::steady_clock. Use it for live
  // readings on a board without a clock battery: Dunlin corrects their times once it knows better.
  Result<void> append_since_boot(const StreamSchema& schema, Rows rows, std::stop_token stop = {});
  // Like append(), but skips readings whose time and values this device already stores. Use it to
  // import a file again. Returns the number of new readings. It is slower than append(), and you
  // must call flush() before the first call.
  //
  // A file may contain equal readings in different batches. In that case, pass in `copies` for each
  // row how many equal rows the earlier batches had.
  //
  // Where a gateway's retention has left only rollups, it cannot tell whether a reading is new. It
  // then appends the others, and returns `compacted` with the payload {"stored":N,"uncertain":N}.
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
  // It does not wait for the schedule of `link`. Of withheld readings, it waits for the summaries.
  Result<void> wait_for_gateway(std::chrono::milliseconds timeout);
  // Flushes, and waits until this many other peers of the group have all that this one has written
  // since it opened the database: readings and changes of tables. Call it before a short program
  // ends. After `timeout`, the data stays here and replicates later. Returns `invalid_argument`
  // outside a group.
  Result<void> wait_for_peers(std::size_t peers, std::chrono::milliseconds timeout);
  // Marks the link as unmetered for `length` from now, such as Wi-Fi in a depot; zero ends it. The
  // agent then sends everything at once, withheld readings included, and counts no bytes.
  void set_link_unmetered(std::chrono::seconds length);
  // Runs one SELECT on the flushed readings and the tables (docs/reference/sql.md). `values` fill
  // the parameters ?1, ?2 and so on. Returns at most 10,000 rows or 8 MiB. Errors:
  // `invalid_argument` for invalid SQL, `timeout` after 5 s.
  Result<SqlResult> query(const std::string& sql, const SqlValues& values = {}) const;

  // Returns this node's id as 32 hex digits.
  std::string node_id() const;
  // Returns the path of the SQLite file. You may read the file at any time.
  std::string path() const;
  // Flushes the buffered readings and stops the node. A second call does nothing.
  void close();

 private:
  friend class node::Node;
  struct Impl;
  explicit Database(std::unique_ptr<Impl> impl);
  std::unique_ptr<Impl> impl_;
};

}  // namespace dunlin
