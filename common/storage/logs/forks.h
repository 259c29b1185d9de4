#pragma once

#include "common/base/ids.h"
#include "common/base/sha256.h"
#include "common/storage/sqlite.h"

namespace dunlin::storage {

// Stores the discarded branches of forked logs as evidence, in the table `forks`. The quota is 64
// MiB per node, but one segment per log is always stored, so that every forked log is on record.
// Uses the caller's connection and transaction.
class Forks {
 public:
  struct Branch {
    Seq seq = 0;   // the first entry in which the branches differ
    Hash after{};  // hash of the last entry
    ByteView body;
  };

  explicit Forks(Connection& db) : db_(db) {}

  // Returns a node's remaining quota in bytes. Scans all of that node's rows in `forks`.
  Result<std::int64_t> room(const NodeId& node);
  // Stores a branch and subtracts its size from `room`. Returns false if the branch is stored
  // already or `room` is used up.
  Result<bool> keep(std::int64_t log, const Branch& branch, std::int64_t& room);
  Result<std::uint64_t> count();
  Result<std::uint64_t> count_of(std::int64_t log);

 private:
  Connection& db_;
};

}  // namespace dunlin::storage
