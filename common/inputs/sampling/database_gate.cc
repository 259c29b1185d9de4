#include "common/inputs/sampling/database_gate.h"

namespace dunlin::inputs {

void DatabaseGate::open(LogDatabase& database, node::Node& node) {
  const std::lock_guard lock(mutex_);
  database_ = &database;
  node_ = &node;
  changed_.notify_all();
}

void DatabaseGate::close() {
  std::unique_lock lock(mutex_);
  LogDatabase* const database = std::exchange(database_, nullptr);
  if (database == nullptr) return;
  const auto unused = [this] { return users_ == 0; };
  // An append can wait for ever if the disk is stuck. Closing the database ends such an append.
  changed_.wait_for(lock, std::chrono::seconds(5), unused);
  lock.unlock();
  database->close();
  lock.lock();
  changed_.wait(lock, unused);
}

Result<void> DatabaseGate::use(const std::stop_token& stop, const Use& use) {
  std::unique_lock lock(mutex_);
  changed_.wait(lock, stop, [this] { return database_ != nullptr; });
  return lend(lock, use);
}

Result<void> DatabaseGate::try_use(const Use& use) {
  std::unique_lock lock(mutex_);
  return lend(lock, use);
}

Result<void> DatabaseGate::lend(std::unique_lock<std::mutex>& lock, const Use& use) {
  LogDatabase* const database = database_;
  if (database == nullptr) return {Errc::closed, "the database is closed"};
  node::Node& node = *node_;
  ++users_;
  lock.unlock();
  Result<void> result = use(*database, node);
  lock.lock();
  if (--users_ == 0) changed_.notify_all();
  return result;
}

}  // namespace dunlin::inputs
