#pragma once

#include <stop_token>

#include "common/log/entry.h"
#include "dunlin/tables.h"

namespace dunlin::runtime {

// The node's log, as the tables use it. Thread-safe.
class ChangeLog {
 public:
  virtual ~ChangeLog() = default;

  // Returns the node's current log for table changes. Each epoch has a new log.
  virtual LogId tables_log() = 0;
  // Appends a change to that log as one entry, and returns the entry's number when it is durable.
  // One thread at a time. Errors: `revoked` when the log has ended, `storage_full`, `too_large`;
  // the entry is then in no log. After `closed` (the node stops, or `stop` was requested) the entry
  // may be in the log or not.
  virtual Result<Seq> change(const LogId& log, UnknownOp op, const std::stop_token& stop) = 0;
  // Returns the number of gateways that are known to store an own change. A gateway counts itself.
  virtual std::size_t gateways_holding(Epoch epoch, Seq entry) = 0;
  // Verifies and stores a segment that came without the network (replication::Import). Returns
  // false if the node had its entries. One thread at a time.
  virtual Result<bool> import_segment(Bytes segment, Bytes certificate) = 0;
  // Sets a function for events of the node. `change` has no subject here: it says that the logs of
  // table changes have changed. The function runs on the node's loop, so it must not block.
  virtual void on_event(OnEvent callback) = 0;
};

}  // namespace dunlin::runtime
