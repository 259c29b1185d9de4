#pragma once

#include <memory>
#include <mutex>
#include <thread>

#include "common/runtime/local_socket.h"
#include "common/runtime/tables/change_log.h"

namespace dunlin::runtime {

// Serves local clients, such as SharedTables::connect(), on the Unix socket `tables.sock` in the
// data directory. Handles requests sequentially on one thread.
class TableSocket {
 public:
  // `tables` and `log` must outlive the socket.
  TableSocket(SharedTables& tables, ChangeLog& log) : tables_(tables), log_(log) {}
  Result<void> listen(const std::string& data_dir);
  // Completes the current request and stops accepting new ones.
  void stop() { thread_ = {}; }

  // Sends an event to all subscribed clients. Never blocks. Thread-safe.
  void publish(const Event& event);

 private:
  struct Listener {
    FileDescriptor socket;
    bool missed = false;  // events were dropped, and the listener has not been told yet
  };
  void run(const LocalSocket& socket, const std::stop_token& stop);
  void answer(FileDescriptor asker);
  Result<SqlValues> handle(const SqlValues& request);
  void add_listener(FileDescriptor socket);
  bool tell_of_misses();

  SharedTables& tables_;
  ChangeLog& log_;
  std::mutex mutex_;
  std::vector<Listener> listeners_;  // guarded by mutex_
  std::jthread thread_;
};

}  // namespace dunlin::runtime
