#include "gateway/corrections/rollup_chunks.h"

namespace dunlin::corrections {

Result<void> visit_rollups(
    Snapshot& context, TimeSpan times,
    const std::function<Result<void>(const Catalog::Log&, const Catalog::Stream&,
                                     const storage::ChunkInfo&)>& take) {
  if (!context.catalog->has_history()) return {};
  const auto visit = [&](const storage::ChunkInfo& chunk) -> Result<void> {
    const Catalog::Log* const log = context.catalog->find(chunk.log);
    if (log == nullptr || !log->definitions->contains(chunk.definition)) return {};
    return take(*log, *log->definitions->at(chunk.definition)->stream, chunk);
  };
  return storage::History(*context.db)
      .for_each<storage::ChunkInfo>(
          visit,
          "SELECT record FROM history_index WHERE state = ?1 AND time_max >= ?2 AND time_min <= ?3",
          storage::ChunkInfo::State::rollup, times.first, times.last);
}

}  // namespace dunlin::corrections
