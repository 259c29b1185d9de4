#pragma once

#include "common/series/corrections/points.h"
#include "common/series/snapshot.h"
#include "common/storage/history/history.h"

namespace dunlin::series {

// Returns whether a segment's column `streams` has any of some definitions, which are sorted. An
// empty list stands for all.
Result<bool> has_stream(ByteView streams, std::span<const std::uint64_t> definitions);

// A stored segment, or a part of ScanCache::joined.
struct HeadSegment {
  const Catalog::Log* log = nullptr;
  std::int64_t id = 0;
  Interval entries = {};
  ByteView body = {};  // empty unless the caller has it at hand
};

// Turns readings as they were written into readings as queries show them: it leaves out revoked
// entries, lets points replace each other, and applies corrections (docs/internals/history.md).
//
// Compaction does this once for each chunk, and stores the result with a stamp. A reader does it
// for the head, and for a chunk that has another stamp or that points in the head overlap.
//
// An object serves one state of the database. Errors: those of Corrector, and `corrupt`. A damaged
// neighbour is no error, but a warning in the snapshot.
class Resolver {
 public:
  // `snapshot` must outlive the object. Of `wanted`, only the choice of the stream counts.
  // Compaction resolves chunks among themselves, and so works without the `head`.
  Resolver(Snapshot& snapshot, const WantedFields& wanted, bool head);
  bool serves(const WantedFields& wanted) const;
  Corrector& corrector() { return corrector_; }

  // `log` is of the series' author, and `shape` of its stream.
  Result<StoredSeries> series(const storage::SeriesInfo& info, const Catalog::Log& log,
                              const Catalog::Shape& shape);
  // Returns nothing if the catalog lacks the chunk's log or schema. Chunk::resolved ignores the
  // head.
  std::optional<Chunk> chunk(const StoredSeries& series, storage::ChunkInfo info) const;
  // Returns the series whose points may replace those with these written tags, or be replaced by
  // them. Renames and replaced devices make that more than the series itself.
  Result<std::vector<StoredSeries>> related(const Catalog::Log& log, const Catalog::Shape& shape,
                                            const std::string& tags);
  // Returns whether the head may have duplicates of a series' points.
  Result<bool> overlaps_head(const StoredSeries& series, TimeSpan times);

  // These functions decode at least the wanted fields.
  Result<void> read(const Chunk& chunk, const WantedFields& wanted, SegmentRows& out);
  Result<void> read(const HeadSegment& segment, const WantedFields& wanted, SegmentRows& out);
  // Works out what read() returns, without the results of compaction. Returns the state of each
  // written reading, or none if all show as they were written. With states, `out` has all columns.
  using States = std::vector<storage::ChunkInfo::State>;
  Result<States> resolve(const Chunk& chunk, const storage::ChunkRecord& record,
                         const WantedFields& wanted, SegmentRows& out);

  // Returns the rollups of a chunk without readings, as corrections leave them.
  Result<std::vector<TaggedHours>> rollups(const Chunk& chunk);
  void note_gap(const Chunk& chunk, storage::Gap::Reason reason);
  void allow_replaced_points(bool allow) { as_written_ = allow; }  // see ScanFilter::as_written
  // `tell` learns the names of the streams of PointReplay::split().
  void on_split(std::function<void(const std::string&)> tell) { on_split_ = std::move(tell); }
  void on_rewrite(OnRewrite tell) { on_rewrite_ = std::move(tell); }

 private:
  // A head segment, or a chunk of mixed series.
  struct Mixed {
    TimeSpan times;
    HeadSegment segment = {};
    std::shared_ptr<const Chunk> chunk = {};
    mutable std::optional<bool> has_points = {};  // of the stream; see overlaps()
    std::int64_t key() const { return chunk ? -chunk->info.id : segment.id; }
    bool is_part_of(const Mixed* other) const;  // `other` may be null
  };
  struct Device {
    std::vector<const Catalog::Log*> logs;
    bool listed = false;
    std::vector<Mixed> mixed = {};
    TimeSpan compacted = {};  // covers its chunks
    // The series of each stream that joins some, by the series_hash() of their outcomes.
    std::map<const Catalog::Stream*, std::multimap<std::uint64_t, StoredSeries>> joined = {};
  };
  // The times of the points of one series in a Mixed.
  struct Extent {
    std::uint64_t series;  // the series_hash() of an outcome
    TimeSpan times;
  };
  struct Digest {
    std::vector<Extent> extents;  // by series
    bool repeats = false;         // it may have two writes of one point
    // The written series whose times history has too.
    std::vector<std::tuple<const Catalog::Shape*, std::string, TimeSpan>> old = {};
  };
  struct Neighbours {
    std::vector<const Mixed*> mixed;
    std::map<std::int64_t, Chunk, std::greater<>> chunks;
    bool repeats = false;
    bool empty() const { return mixed.empty() && chunks.empty() && !repeats; }
  };

  Device& device_of(const Catalog::Log& log);
  Result<const Device*> listed_device(const Catalog::Log& log);
  std::vector<std::uint64_t> definitions_with_points(const Catalog::Log& log) const;
  Result<void> list_segments(const Catalog::Log& log, Device& out);
  Result<bool> overlaps(const Mixed& source, TimeSpan times);
  Result<bool> overlaps(const Device& device, TimeSpan times, const Mixed* own);
  Result<void> list_joined(Device& device, const Catalog::Stream& stream);
  Result<std::vector<std::uint64_t>> outcomes_of(const Catalog::Log& log,
                                                 const Catalog::Shape& shape,
                                                 std::string_view tags);
  Result<std::shared_ptr<const Digest>> digest_of(const Mixed& source);
  Result<void> add_mixed(const Device& device, std::span<const Extent> extents, const Mixed* own,
                         Neighbours& out);
  Result<void> add_mixed(const StoredSeries& series, TimeSpan times, Neighbours& out);
  Result<void> add_chunks(std::span<const StoredSeries> all, TimeSpan times, Neighbours& out);
  Result<bool> has_unique_times(const HeadSegment& segment, const SegmentRows& rows);
  Result<void> add_neighbours(const Mixed& own, Neighbours& out);
  Result<void> decode(const Mixed& source, const WantedFields& wanted, SegmentRows& out);
  Result<void> decode_neighbour(const Chunk& chunk, const WantedFields& wanted, SegmentRows& out);
  Result<void> replay(const Catalog::Log& log, const Neighbours& neighbours, SegmentRows& rows,
                      States& states);
  Result<std::vector<TaggedHours>> read_rollups(const Chunk& chunk);
  Result<void> drop_late(const Chunk& of_rollups, SegmentRows& rows, States& states);

  Snapshot& snapshot_;
  const Catalog& catalog_;
  storage::History history_;
  Corrector corrector_;
  const WantedFields all_;
  const bool head_;
  bool as_written_ = false;
  OnRewrite on_rewrite_;
  std::function<void(const std::string&)> on_split_;
  std::map<std::string_view, Device> devices_;                               // by node
  std::unordered_map<std::int64_t, std::shared_ptr<const Digest>> digests_;  // by Mixed::key()
  std::size_t digest_bytes_ = 0;
};

}  // namespace dunlin::series
