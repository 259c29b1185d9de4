#pragma once

#include <cstdint>
#include <deque>
#include <variant>

#include "common/core/replication/io.h"

namespace dunlin::node {

// Orders disk requests so that catching up on old data (bulk) hardly delays new data (live).
// next_round() returns all live requests in order, plus 256 KiB of bulk writes and one bulk read.
// So a live request waits for at most one short round, and bulk work always makes progress.
//
// Bulk writes join the last commit of a round. Writes that span several database files are treated
// as live. A Write that requires a separate commit gets a round to itself.
class DiskQueue {
 public:
  using Request = std::variant<replication::Write, replication::Read, replication::ListOldest>;

  void push(Request request);
  bool empty() const { return live_.empty() && bulk_writes_.empty() && bulk_reads_.empty(); }
  std::deque<Request> next_round();
  std::size_t size() const { return live_.size() + bulk_writes_.size() + bulk_reads_.size(); }
  std::size_t bytes() const { return bytes_; }  // total size of the segments in queued writes
  void clear() { *this = {}; }

 private:
  std::deque<Request> live_;
  std::deque<Request> bulk_writes_;
  std::deque<Request> bulk_reads_;
  std::size_t bytes_ = 0;
};

}  // namespace dunlin::node
