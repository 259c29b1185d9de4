#pragma once

#include <stop_token>

#include "common/base/problems/problem.h"
#include "common/base/shared_tables.h"
#include "common/core/replication/io.h"
#include "common/core/replication/receive/table_log_quota.h"

namespace dunlin::node {

// The interface through which the shared tables access the node's log. Thread-safe.
class ChangeLog {
 public:
  virtual ~ChangeLog() = default;

  // Returns the id of the log to which this node currently appends changes, on track 2.
  virtual LogId tables_log() = 0;
  // Begins the epoch now that the next change would begin. That change is then written at the first
  // attempt, which a caller needs if it cannot repeat it.
  virtual void expect_change() = 0;
  virtual bool is_gateway() const = 0;
  virtual replication::TableLogLimits table_limits() const = 0;
  // Appends a change to its log and returns its sequence number once it is durable. Calls must not
  // overlap. Nothing was appended if the error is `revoked` (the log is no longer current),
  // `storage_full` or `too_large`. After `closed` (shutdown or cancellation) the outcome is
  // unknown.
  virtual Result<Seq> change(replication::Change change, const std::stop_token& stop) = 0;
  // Returns whether an ordinary change would get `storage_full`. The empty change names no log, so
  // it is never appended.
  bool is_full(const std::stop_token& stop) {
    return change({}, stop).error().code == Errc::storage_full;
  }
  // Returns how many gateways are known to store an entry that this node wrote. Includes this node
  // if it is a gateway.
  virtual std::size_t gateways_holding(const SharedTables::Written& written) = 0;
  // Verifies and stores a segment delivered out of band (replication::Import). Returns false if the
  // node already had its entries. Calls must not overlap.
  virtual Result<bool> import_segment(Bytes segment, Bytes certificate) = 0;
  // Sets the callback for node events. It must not block; see Node. A `change`
  // event carries no table name; it only signals that some log of table changes was modified.
  virtual void on_event(OnEvent callback) = 0;
  // Returns the list whose problems appear in the node's status.
  virtual ProblemList& problems() = 0;
};

}  // namespace dunlin::node
