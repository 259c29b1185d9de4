#pragma once

#include <condition_variable>
#include <functional>
#include <mutex>

#include "common/node/log_database.h"

namespace dunlin::inputs {

// Lends a node's database to other threads. New settings may make the program close the database
// and open it again. Inputs then wait here instead of stopping, so they lose no reading.
// Thread-safe.
class DatabaseGate {
 public:
  void open(LogDatabase& database, node::Node& node);
  // Keeps new users out, closes the database, and waits until nobody uses it.
  void close();

  using Use = std::function<Result<void>(LogDatabase&, node::Node&)>;
  // Calls `use` on this thread once the gate is open. Returns `closed` if the gate is shut and
  // `stop` is requested.
  Result<void> use(const std::stop_token& stop, const Use& use);
  // Like use(), but returns `closed` at once if the gate is shut.
  Result<void> try_use(const Use& use);

 private:
  Result<void> lend(std::unique_lock<std::mutex>& lock, const Use& use);

  std::mutex mutex_;
  std::condition_variable_any changed_;
  LogDatabase* database_ = nullptr;
  node::Node* node_ = nullptr;
  int users_ = 0;
};

}  // namespace dunlin::inputs
