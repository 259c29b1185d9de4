#pragma once

#include <condition_variable>
#include <deque>
#include <future>
#include <memory>
#include <mutex>
#include <string>
#include <thread>

#include "common/runtime/change_reader.h"
#include "common/runtime/shared_tables.h"
#include "common/runtime/table_feed.h"
#include "common/runtime/table_socket.h"

namespace dunlin::runtime {

// Keeps the tables of a running node. One thread folds the changes of all logs into tables.db and
// runs writes, in turn. While it folds a backlog, a write waits for one step, some 10 ms. Also
// serves the TableSocket.
class TableService final : public SharedTables {
 public:
  // `log` is the node that runs with this data directory. It must outlive the service. The thread
  // opens tables.db, and tries again if that fails, for example on a full disk.
  static std::unique_ptr<TableService> start(ChangeLog& log, const std::string& data_dir);
  // Ends the thread. A write that waits for a full disk returns `closed`.
  ~TableService() override;

  Result<Written> write(const std::string& sql, std::span<const query::Value> values) override;
  Result<RowEvents> watch(const std::string& table, const std::string& cursor) override;
  void on_change(std::function<void()> callback) override;

 private:
  struct Job {
    table::Sql sql;
    std::promise<Result<Written>> done = {};
  };
  TableService(ChangeLog& log, std::string data_dir)
      : log_(log), data_dir_(std::move(data_dir)), reader_(data_dir_) {}

  void run(const std::stop_token& stop);
  Result<bool> fold();
  std::shared_ptr<Job> next_job(const std::stop_token& stop, bool busy);
  bool restate(const std::stop_token& stop);
  Result<Seq> append(const UnknownOp& op, const std::stop_token& stop);
  Result<Written> write(const table::Sql& sql, const std::stop_token& stop);
  Result<void> open_feed(const LogId& self);
  void tell_watchers();

  ChangeLog& log_;
  const std::string data_dir_;
  std::optional<TableFeed> feed_;  // for the thread; nothing before it is open, and after an error
  bool wrote_ = false;  // for the thread: the own log has grown, so a restatement may be due

  std::mutex reading_;
  ChangeReader reader_;  // guarded by reading_

  std::mutex mutex_;
  std::function<void()> on_change_;  // guarded by mutex_
  std::condition_variable_any wake_;
  std::deque<std::shared_ptr<Job>> jobs_;  // guarded by mutex_
  bool changed_ = true;                    // guarded by mutex_: logs may have new changes
  std::jthread thread_;
  std::unique_ptr<TableSocket> socket_;  // null if the file system has no sockets
};

}  // namespace dunlin::runtime
