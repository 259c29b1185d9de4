#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

namespace dunlin::storage {

// A gateway's database may have several files, the shards. The first is `log.db`; beside it
// `log-1.db`, `log-2.db` and so on hold logs of other nodes. Row ids encode the shard, so they stay
// unique when all files are read as one.

inline constexpr std::size_t kShardsMax = 8;  // SQLite can attach only ten files to a connection

// Returns the path of a shard. `database` is the path of the first one.
std::string shard_file(const std::string& database, std::size_t shard);
// Returns the numbers of all existing shards except shard 0, ascending. Includes a shard whose
// recovery was interrupted, so that only its ".salvaged" file exists (see LogStore::open).
std::vector<std::size_t> further_shards(const std::string& database);

// Returns a shard's SQL schema name: `main` for shard 0, then `shard1`, `shard2` and so on.
std::string schema_of(std::size_t shard);

// Returns a number below all row ids of a shard.
inline std::int64_t ids_begin(std::size_t shard) {
  return static_cast<std::int64_t>(shard) << 36;
}
inline std::size_t shard_of_id(std::int64_t id) {
  return static_cast<std::size_t>(id >> 36);
}

}  // namespace dunlin::storage
