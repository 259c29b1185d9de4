#pragma once

#include <future>
#include <memory>
#include <stop_token>

#include "common/node/loop/core.h"

namespace dunlin::node {

// Gives the replica a change of the tables or an imported segment, and waits until it is durable.
class TableWrites {
 public:
  explicit TableWrites(Core& core) : core_(core) {}

  // Any thread may call these functions; see ChangeLog.
  Result<void> check_room();
  Result<Seq> change(replication::Change change, const std::stop_token& stop);
  Result<bool> import_segment(Bytes segment, Bytes certificate);

  // These two functions need the turn.
  void on_changed(const replication::Changed& changed);
  void on_imported(const replication::Imported& imported);
  void end();  // answers those who still wait; call it after the loop has stopped

 private:
  Core& core_;
  std::shared_ptr<std::promise<Result<Seq>>> change_;
  std::shared_ptr<std::promise<Result<bool>>> import_;
};

}  // namespace dunlin::node
