#pragma once

#include <deque>
#include <functional>
#include <map>
#include <optional>

#include "common/core/log/segment.h"
#include "common/storage/sqlite.h"

// A gateway packs consecutive segments of a log into a block, whose chunks hold the readings by
// series and time (docs/reference/log_format.md, "Blocks"). The row of a packed segment stays, with
// a skeleton as its `body` and with empty `streams`. All other segments are in the head.
//
// gateway/blocks writes the blocks. This header has what the store and all readers need.
namespace dunlin::storage {

// The column `state` of `log_blocks`. Statements have these numbers as literals, because SQLite
// uses a partial index only then.
enum class BlockState {
  live = 0,
  expiring = 1,  // retention has released it, so only its summaries count
  summary = 2,   // its readings are deleted
  unused = 3,    // unfinished or replaced
};

// The series of chunks whose readings are not in the index, so that only their cells tell the tags.
inline constexpr std::int64_t kUnindexed = 0;

// Returns whether the file has the tables of blocks. An agent's file never gets them.
Result<bool> has_blocks(Connection& db);

// Skeletons and parts end with a checksum. checked() returns the bytes before it, or `corrupt`.
void append_checksum(Bytes& bytes);
Result<ByteView> checked(ByteView bytes);

// The same with a short and fast checksum, for values that queries verify whenever they read them.
void append_short_checksum(Bytes& bytes);
Result<ByteView> short_checked(ByteView bytes);
// Returns the column `checksum` of `log_chunks` for the columns from `block` to `size`, without
// `part`, or that of `series_index` for `id`, `last`, `time_max` and series_key().
std::int64_t checksum_of(std::initializer_list<std::int64_t> numbers);

// Calls `take` for each chunk in a row of `log_parts`. Does not verify the checksum.
Result<void> for_each_chunk(ByteView part, const std::function<Result<void>(ByteView)>& take);

// The keys of the table `series_tags`. Different arguments may give the same key.
std::int64_t tag_key(std::string_view stream, std::string_view tag, std::string_view value);
std::int64_t series_key(std::int64_t log, std::string_view stream, std::string_view tags_json);
// Returns all keys of a series, or `malformed` if the JSON is damaged.
Result<std::vector<std::int64_t>> keys_of(std::int64_t log, std::string_view stream,
                                          std::string_view tags_json);

struct Block {
  std::int64_t id = 0;
  Interval entries;
  std::uint64_t readings = 0, bytes = 0;
  std::int64_t arrived = 0, began = 0;  // the greatest and the least id of its segments
};
// Returns the live block with an entry of a log, or `corrupt` if there is none.
Result<Block> block_with(Connection& db, std::int64_t log, Seq seq);

// Reads the header of a head or packed segment from the columns `body, streams` of its row.
Result<SegmentHeader> header_in(const Statement& row, int body_column);

// Returns stored segments as they are sent, and rebuilds the packed ones. That takes a pass over
// their block, so it rebuilds their neighbours too, and keeps them for a while. Not thread-safe.
class Unpacker {
 public:
  explicit Unpacker(std::size_t cache_bytes = 8 << 20) : cache_bytes_max_(cache_bytes) {}

  // `row` is a row of `segments` with the columns `body, streams, log` from `body_column` on. It
  // must belong to `db`, so that both see the same snapshot. The result is valid until the next
  // call or the statement's next step. Returns `corrupt` if the segment cannot be rebuilt.
  Result<ByteView> body(Connection& db, const Statement& row, int body_column);

 private:
  Result<void> rebuild(Connection& db, std::int64_t log, const Block& block, Seq first);

  std::size_t cache_bytes_max_, cache_bytes_ = 0;
  std::map<Hash, Bytes> rebuilt_;  // keyed by the hash of the stored skeleton
  std::deque<Hash> oldest_first_;
  std::optional<std::pair<std::int64_t, Error>> damaged_;  // the block that failed last
};

}  // namespace dunlin::storage
