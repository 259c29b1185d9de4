#pragma once

#include <map>
#include <unordered_map>

#include "common/series/corrector.h"
#include "common/series/segment_scan.h"

namespace dunlin::query {

// Makes points replace each other (log/points.h) in the segments and chunks that a scan decodes.
//
// The log keeps each write. Writes of one device, series and time are duplicates. The latest
// duplicate gets the latest value of each field, and the others disappear. So each segment and
// chunk can be corrected alone, by a look at the few others that overlap it in time and series.
//
// If a correction came between two duplicates, the later one takes no values from the earlier one,
// and replaces its values only after they are corrected. So where a stream has corrections, merge()
// may apply them too. It then returns true, and has decoded all fields.
//
// An object serves one snapshot of the database. Errors are those of SQLite, and `corrupt`.
class PointMerger {
 public:
  // `db` and `catalog` must outlive the object. Of `wanted`, only the choice of the stream counts.
  PointMerger(storage::Connection& db, const Catalog& catalog, const WantedFields& wanted);
  bool serves(const Catalog& catalog, const WantedFields& wanted) const;

  // Returns whether other chunks or segments may have duplicates of the chunk's points.
  Result<bool> has_overlaps(const ChunkIndex::Chunk& chunk);
  // Corrects the decoded readings of a chunk, whose times must be decoded. In a released chunk no
  // values move: it only loses those that a later duplicate has, or one that outlives it.
  Result<bool> merge(const ChunkIndex::Chunk& chunk, SegmentRows& rows);
  // Corrects the decoded readings of a segment.
  Result<bool> merge(std::int64_t segment, const Catalog::Log& log, Interval entries,
                     SegmentRows& rows);

 private:
  // A chunk, or a segment. Of a segment, `chunk` has only the log, the id and the times.
  struct Source {
    ChunkIndex::Chunk chunk;
    std::optional<Interval> entries = {};  // set for a segment
    std::int64_t key() const { return entries ? chunk.id : -chunk.id; }
    bool has_one_series() const { return !entries && chunk.series != storage::kUnindexed; }
  };
  struct Block {
    const Catalog::Log* log;
    std::int64_t id;
    Seq last;
    UtcMicros time_min, time_max;
    bool released;
    std::int64_t series = -1;  // `chunks` are those of this series
    std::vector<Source> chunks = {};
  };
  // Where the points of one device are, in all its logs.
  struct Device {
    std::vector<const Catalog::Log*> logs;
    bool listed = false;
    std::vector<Block> blocks = {};
    std::vector<Source> mixed = {};  // head segments and unindexed chunks
  };
  // The times of one series in a source.
  struct Extent {
    std::uint64_t series;  // a hash of the stream and the tags
    UtcMicros time_min, time_max;
  };
  struct Digest {
    std::vector<Extent> extents;  // by series
    bool repeats = false;         // the source has two points of one series and microsecond
  };
  struct Series {
    std::string_view stream;
    std::string tags;                               // JSON
    std::map<std::int64_t, std::int64_t> ids = {};  // in the index of each log; 0 if it has none
  };

  Result<Device*> device_of(const Catalog::Log& log);
  Result<void> list_segments(const Catalog::Log& log, Device& out);
  Result<void> list_blocks(const Catalog::Log& log, Device& out);
  Result<void> list_chunks(Block& block, std::int64_t series);
  Result<std::int64_t> id_in(const Catalog::Log& log, std::uint64_t series);
  Result<const Digest*> digest_of(const Source& source);
  Result<std::vector<Source>> overlaps_of(const Source& own);
  Result<void> add_chunks(const Source& own, Block& block, std::vector<Source>& out);
  Result<void> decode(const Source& source, const WantedFields& wanted, SegmentRows& out);
  void limit_caches();
  Result<bool> merge(const Source& own, bool repeats, SegmentRows& rows);

  storage::Connection& db_;
  const Catalog& catalog_;
  WantedFields all_, only_tags_;
  ChunkIndex chunks_;
  SegmentLoader segments_;
  Corrector corrector_;
  storage::Statement select_chunks_, select_id_, select_tags_;
  std::map<std::string_view, Device> devices_;  // by node
  // These caches are emptied when they grow too large.
  std::unordered_map<std::int64_t, Digest> digests_;  // by Source::key()
  std::unordered_map<std::uint64_t, Series> series_;
  std::size_t cached_bytes_ = 0;
};

}  // namespace dunlin::query
