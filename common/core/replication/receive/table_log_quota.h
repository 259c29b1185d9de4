#pragma once

#include <algorithm>
#include <map>
#include <optional>
#include <utility>

#include "common/core/replication/peers/members.h"

namespace dunlin::replication {

// Limits the changes of tables that a node stores. Retention never deletes such changes, so one
// writer could otherwise take the room of all readings.
struct TableLogLimits {
  // How many bytes of the tables a device's writes may take (DatabaseOptions::table_quota).
  std::uint64_t quota = 8 << 20;
  std::uint64_t bytes_max = 0;  // for all logs together, but a gateway's own; 0 means no limit

  // Returns the quota of a device, or the larger one of a gateway or the operator.
  std::uint64_t quota_of(bool privileged) const { return privileged ? 128 * quota : quota; }
};

// Counts the stored bytes of changes of tables.
class TableLogQuota {
 public:
  TableLogLimits limits;
  // Another node has released the entries of each log before this one, so a snapshot replaces them.
  std::map<LogId, Seq> floors;

  void measured(std::map<NodeId, std::uint64_t> bytes, std::optional<std::uint64_t> own = {}) {
    bytes_ = std::move(bytes);
    counts_own_ = own.has_value();
    total_ = own.value_or(0);
    for (const auto& [node, each] : bytes_) total_ += each;
  }
  // Lets the changes exceed a default limit by `room` more bytes. Once that is 0, the limit stays
  // at their size. Call it after measured().
  void stretch(std::uint64_t room) {
    if (std::exchange(had_room_, room > 0) || room > 0) stretched_ = total_ + room;
  }
  // Counts a segment that arrived after the last measurement.
  void add(const NodeId& node, std::uint64_t bytes) {
    bytes_[node] += bytes;
    total_ += bytes;
  }

  void add_own(std::uint64_t bytes) { total_ += counts_own_ ? bytes : 0; }

  bool full() const { return limits.bytes_max > 0 && total_ >= limit(); }
  // Returns whether less than 1.5 times the limit is stored. A usual snapshot has a third of its
  // log's size.
  bool has_room_for_snapshots() const { return !full() || total_ / 3 < limit() / 2; }
  // Returns whether less than 1.75 times the limit is stored. The snapshot of a full node has up to
  // two thirds of its log's size.
  bool has_room_to_replace() const { return !full() || total_ / 7 < limit() / 4; }
  bool refuses_own() const { return counts_own_ && full(); }
  // An honest node's log holds up to 4.5 snapshots: the old one, changes, and the new one. After an
  // outage, 3.5 more arrive before the old ones go. A lower limit would refuse those for ever.
  // Looks at the certificate last, because the first look verifies it.
  bool exceeded_by(const NodeId& node, const Members& members) const {
    const auto found = bytes_.find(node);
    return found != bytes_.end() && found->second >= 10 * limits.quota &&
           found->second >= 10 * limits.quota_of(members.is_privileged(node));
  }

 private:
  std::uint64_t limit() const { return std::max(limits.bytes_max, stretched_); }

  std::uint64_t stretched_ = 0;
  bool had_room_ = true;
  std::map<NodeId, std::uint64_t> bytes_;
  std::uint64_t total_ = 0;
  bool counts_own_ = false;
};

}  // namespace dunlin::replication
