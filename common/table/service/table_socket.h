#pragma once

#include <memory>
#include <mutex>
#include <thread>

#include "common/node/change_log.h"
#include "common/node/local_socket.h"

namespace dunlin::table {

// Serves local clients, such as SharedTables::connect(), on the Unix socket `tables.sock` in the
// data directory. Each of its threads handles one request at a time.
class TableSocket {
 public:
  // `tables` and `log` must outlive the socket.
  TableSocket(SharedTables& tables, node::ChangeLog& log) : tables_(tables), log_(log) {}
  Result<void> listen(const std::string& data_dir, std::size_t threads);
  // Completes the current requests and stops accepting new ones.
  void stop() { threads_.clear(); }

  // Sends an event to all subscribed clients. Never blocks. Thread-safe.
  void publish(const Event& event);

 private:
  struct Listener {
    FileDescriptor socket;
    bool missed = false;  // events were dropped, and the listener has not been told yet
  };
  void run(const node::LocalSocket& socket, const std::stop_token& stop);
  void answer(FileDescriptor asker);
  Result<SqlValues> handle(const SqlValues& request, const std::string& user);
  void add_listener(FileDescriptor socket);
  bool tell_of_misses();

  SharedTables& tables_;
  node::ChangeLog& log_;
  std::mutex mutex_;
  std::vector<Listener> listeners_;  // guarded by mutex_
  std::mutex import_mutex_;          // imports must not overlap
  std::vector<std::jthread> threads_;
};

}  // namespace dunlin::table
