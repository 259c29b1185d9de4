#pragma once

#include <algorithm>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "common/core/codec/chunk.h"
#include "common/series/follower.h"
#include "common/series/segment_rows.h"
#include "common/storage/log_store.h"

// The jobs of the Packer. Each works on one log. It reads through a connection of its own, and
// hands short transactions to the thread that owns the store. A job may end after any of these
// transactions, by an error or a crash, and queries give the same answers.
namespace dunlin::gateway::blocks {

struct Limits {
  std::uint64_t block_bytes = 64 << 20;      // retention deletes whole blocks
  std::int64_t transaction_bytes = 1 << 20;  // so that other writes do not wait long
  // The most series in the index: for one stream of a log, and for the gateway. Beyond the second
  // limit, each stream of a log still gets a hundredth of the first.
  std::uint64_t stream_series = 100'000, all_series = 1'000'000;
  // Summaries of deleted readings may take this much, or a twentieth of the logs if that is more.
  std::uint64_t summary_bytes = 16 << 20;
  // For each track with an age limit, the longest time in which a block's segments may have
  // arrived.
  std::map<Track, Duration> span = {};
  std::uint64_t retained_bytes = 0;  // the smallest size limit of retention; 0: none

  // Lowers the limits for a size limit of retention, unless that is 0. A block may take only a 32nd
  // of it. Its chunks must still be long enough to pay for their rows, and the index must stay
  // small.
  void bound_to(std::uint64_t bytes) {
    if (bytes == 0) return;
    retained_bytes = retained_bytes == 0 ? bytes : std::min(retained_bytes, bytes);
    block_bytes = std::min(block_bytes, bytes / 32);
    stream_series = std::min(stream_series, std::max<std::uint64_t>(bytes / 32 / 512, 100));
    all_series = std::min(all_series, bytes / 8 / 320);
  }
};

struct Job {
  storage::Connection& db;
  const query::Catalog& catalog;
  const query::Catalog::Log& log;
  const Limits& limits;
  // Runs a transaction. Returns `backpressure` if the log was rolled back since the job began, and
  // `closed` when the gateway stops. `grows` says that the transaction needs room on the disk.
  std::function<Result<void>(const storage::LogStore::BlockChange&, bool grows)> change;
  // Says in which period a segment arrived. Only segments of one period may share a block.
  std::function<int(std::int64_t segment)> period_of;
};

// The error of a transaction that finds that the log has changed. The job can simply begin again.
inline Error log_changed() {
  return {Errc::backpressure, "the log has changed meanwhile"};
}

// ---- pack.cc ----

// A stream of which the index could not take all series.
struct Crowded {
  std::string stream;
  std::string tag;  // the tag with the most values
};
struct Packed {
  std::optional<Seq> next;  // where to go on; nothing if no segments are left
  std::vector<Crowded> crowded = {};
  std::optional<Error> failure = {};  // why some segments stay in the head
};
struct HeadRange {
  Seq from = 1;
  std::int64_t arrived_by = 0;      // leave segments with greater ids
  std::uint64_t readings_min = 0;   // leave the last segments if they have fewer readings
  std::uint64_t readings_full = 0;  // this many readings make a block, even if it takes much memory
};
// Packs the next consecutive head segments into one block. Rebuilds them from the block and checks
// their hashes before anything is written.
Result<Packed> pack_segments(Job& job, const HeadRange& range);

// ---- merge.cc ----

// Merges some neighbouring blocks, and returns whether it found any. Unless `eagerly` is set, it
// waits until eight can be merged.
Result<bool> merge_blocks(Job& job, bool eagerly);

// Replaces a block with several that have the entries of `pieces`. These must cover the block, and
// begin and end with its segments.
Result<void> split_block(Job& job, const storage::Block& block,
                         const std::vector<storage::Block>& pieces);

// ---- expire.cc ----

// Replaces the readings of a block that retention has released with their summaries. These follow
// the corrections of `corrected`, which is a catalog of the same database.
Result<void> summarise_block(Job& job, std::int64_t block, const query::Catalog& corrected);
// Records where in the log the corrections end, which only its entries can tell.
Result<void> note_corrections(Job& job, const query::Catalog& corrected);
// Deletes an unused block, and the series that are in no block any more.
Result<void> delete_block(Job& job, std::int64_t block);

// ---- purger.cc ----

// Gives up an expiring block without summaries, if a purge has released it. Returns whether so.
Result<bool> discard_if_purged(Job& job, std::int64_t block);

}  // namespace dunlin::gateway::blocks
