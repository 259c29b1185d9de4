#pragma once

#include <unistd.h>

#include <atomic>
#include <condition_variable>
#include <deque>
#include <map>
#include <mutex>
#include <set>
#include <shared_mutex>
#include <thread>

#include "common/base/time/wall_clock.h"
#include "dunlin/database.h"
#include "library/backend.h"

namespace dunlin {

// All that a handle has. The process keeps a list of the open ones, to close them at exit().
struct Database::State {
  using Start = std::function<Result<std::unique_ptr<library::Backend>>(OnEvent)>;
  static Result<std::shared_ptr<State>> open(const Start& start);
  Result<void> close();

  // Keeps the backend alive during one call. Calls nest, which POSIX allows for shared locks.
  using Use = std::shared_lock<std::shared_mutex>;
  static Result<Use> use(const std::shared_ptr<State>& state);
  // Returns false if the handle closes or the deadline has passed. Otherwise sleeps for `pause`, or
  // until `events_seen` no longer equals `seen`.
  bool wait(Instant deadline, Duration pause, std::optional<std::uint64_t> seen = {});
  static Instant deadline_after(Timeout timeout);
  static Error closed() { return {Errc::closed, "the database is closed"}; }

  // Refuses the name of a table. Looks only at the first use of each name.
  Result<void> check_stream(const std::string& name);

  // ---- These functions use the calling thread's transaction, if it has one (sql.cc). ----

  bool in_transaction();
  // Returns whether an ordinary query sees the thread's own writes, as it does until the first one.
  Result<bool> reads_committed_rows();
  // Runs a small query on the table `name`, for which `sql` has the placeholder {}.
  Result<SqlResult> read_table(const std::string& name, std::string sql, const SqlValues& values);
  Result<SharedTables::Written> write(const std::string& sql, const SqlValues& values);
  Result<SharedTables::Written> run_step(const std::string& sql, std::vector<SqlValues> values);
  void note_write(const SharedTables::Written& written);

  // ---- events ----

  void push(const Event& event);
  std::optional<Event> next_event(Instant deadline, const std::stop_token& stop = {});
  Result<void> on_event(OnEvent callback);

  struct Transaction {
    std::uint64_t id;
    std::optional<Error> failure = {};
    bool has_written = false;
  };

  const pid_t owner = ::getpid();
  std::string temporary_folder;  // close() deletes it
  std::shared_mutex in_use;
  std::unique_ptr<library::Backend> backend;  // null once it is closed
  std::atomic<bool> closing = false;
  std::atomic<bool> caught_up = false;  // the event of that name has come

  std::mutex mutex;  // guards the next six members
  std::condition_variable_any changed;
  std::deque<Event> events;
  std::uint64_t events_seen = 0;
  std::map<std::uint64_t, Transaction> transactions;  // by thread
  SharedTables::Written last_write;
  std::set<std::string> checked_streams;

  std::mutex listener_mutex;
  std::jthread listener;
};

}  // namespace dunlin
