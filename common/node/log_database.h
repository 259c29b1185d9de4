#pragma once

#include <functional>
#include <memory>
#include <stop_token>

#include "dunlin/options.h"
#include "dunlin/role.h"
#include "dunlin/sql.h"
#include "dunlin/stream.h"

namespace dunlin {

struct Interval;
struct LogId;
namespace node {
class MissingReadingsWatch;
class Node;
}  // namespace node

// The public options, and those that only our own programs set.
struct LogDatabaseOptions : DatabaseOptions {
  Role role = Role::agent;  // with a key in `group`, an agent becomes a peer
  // Whether the node uses any server in the list of a joined folder, in place of `broker_url`.
  // open() sets this if `broker_url` is empty.
  bool any_server = false;
  // Whether a program gets the errors of its appends. Without a fleet, a group or `bytes_max`, the
  // node then has no size limit, and refuses readings on a full disk.
  bool embedded = false;
  // open() calls this regularly during slow operations, for example to reset a watchdog timer.
  std::function<void()> on_progress{};
  // Features that the node announces to its peers: at most 8 names of at most 128 bytes.
  std::vector<std::string> capabilities{};
  // Retention by age keeps entries while this returns false. It must not block.
  std::function<bool(const LogId&, const Interval&)> may_expire{};
  // For a gateway: no device gets the shared tables before the first NodeView::grant_tables().
  bool awaits_table_grants = false;

  // Returns `bytes_max`, or else the default, which is none for a gateway. `data_dir` need not
  // exist yet.
  std::uint64_t size_limit() const;
};

// The replicated logs in one folder. open() assembles and starts the node, which stores the logs
// and replicates them in the background, through a broker or with its group. The agent, the gateway
// and the library each run one, and add tables and the HTTP API. Thread-safe.
class LogDatabase {
 public:
  // Opens or creates the database. Renames a damaged database and salvages every segment that still
  // verifies (see LogStore). Errors: io, exists (another process has the database open),
  // unsupported (a newer version wrote it), invalid_argument.
  //
  // A folder that `dunlin join` has written needs only `data_dir`. Its certificate sets `name`,
  // `fleet` and `cells`. An empty `broker_url` and empty files of `transport` come from the folder.
  static Result<std::unique_ptr<LogDatabase>> open(LogDatabaseOptions options);
  ~LogDatabase();

  // Appends readings; each row has one cell per schema field. Creates the stream, adds fields and
  // widens types as needed. The readings then survive the end of the process, and after the next
  // flush also a power cut. Blocks while the disk cannot keep up; `stop` cancels the wait.
  // On `closed` or the reason `outcome_unknown`, the readings may or may not have been appended.
  // On other errors, nothing was appended.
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
  // Says who has all that this node has written.
  struct Delivery {
    std::optional<std::size_t> peers = {};  // in a group: Replica::peers_up_to_date()
    bool archived = false;                  // in a fleet: enough gateways have acknowledged it
  };
  // Flushes, and asks gateways for Acks. A caller that waits repeats this call, and the node then
  // asks again at growing intervals. It does not wait for the schedule of `link`, and of withheld
  // readings only the summaries count. Returns `not_connected` without a group or a broker.
  Result<Delivery> check_delivery();
  // Marks the link as unmetered for `length` from now, such as Wi-Fi in a depot; zero ends it. The
  // agent then sends everything at once, withheld readings included, and counts no bytes.
  void set_link_unmetered(std::chrono::seconds length);
  // Runs one SELECT on the flushed readings and the tables (docs/reference/sql.md). `values` fill
  // the parameters ?1, ?2 and so on. Returns at most 10,000 rows or 8 MiB. Errors:
  // `invalid_argument` for invalid SQL, `timeout` after 5 s.
  Result<SqlResult> query(const std::string& sql, const SqlValues& values = {}) const;

  // Returns the watch with which a reader learns how complete its answers are.
  node::MissingReadingsWatch& missing_readings() const;

  // Returns this node's id as 32 hex digits.
  std::string node_id() const;
  // Returns the path of the SQLite file. You may read the file at any time.
  std::string path() const;
  // Flushes the buffered readings and stops the node. A second call does nothing.
  void close();

 private:
  friend class node::Node;
  struct Impl;
  explicit LogDatabase(std::unique_ptr<Impl> impl);
  std::unique_ptr<Impl> impl_;
};

}  // namespace dunlin
