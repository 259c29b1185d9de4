#pragma once

#include <map>

#include "common/core/log/entry.h"
#include "common/core/log/log_id.h"
#include "common/storage/sqlite.h"

namespace dunlin::storage {

// Converts values between Dunlin's C++ types and SQL columns.

// SQL has signed integers only, so unsigned numbers are stored with the same bits.
inline std::int64_t stored(std::uint64_t value) {
  return static_cast<std::int64_t>(value);
}
inline std::uint64_t loaded(std::int64_t value) {
  return static_cast<std::uint64_t>(value);
}
// Reads node, epoch and track from three consecutive columns.
Result<LogId> read_log_id(const Statement& statement, int column);

// Reports any failure to decode stored data as `corrupt`, regardless of the decoder's error code.
Error as_corrupt(const Error& error);
Result<std::vector<Entry>> entries_of(ByteView body);
Result<Revoke> revocation_of(ByteView operation);
// Returns the latest revocation of each revoked node.
Result<std::map<NodeId, Revoke>> read_revocations(Connection& db);

}  // namespace dunlin::storage
