#pragma once

#include <limits>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "common/log/interval_set.h"
#include "common/query/segment_rows.h"

namespace dunlin::query {

// Constraints that let a scan skip data. Filtering is approximate, so the caller must recheck each
// returned reading.
struct ScanFilter {
  static constexpr std::int64_t kLowest = std::numeric_limits<std::int64_t>::min();
  static constexpr std::int64_t kHighest = std::numeric_limits<std::int64_t>::max();

  WantedFields wanted;
  std::optional<std::string> node;  // read only the node with this id, in hex
  std::optional<std::string> name;
  std::optional<std::string> epoch;
  std::int64_t seq_min = kLowest;
  std::int64_t seq_max = kHighest;
  // Set this to skip readings whose UTC time is unknown. A filter with a time range must set it.
  bool timed = false;
  bool untimed = false;  // if true, skip the readings whose UTC time is known
  std::int64_t time_min = kLowest;
  std::int64_t time_max = kHighest;
  // The entries that the scan must skip, keyed by their log's row id.
  const std::map<std::int64_t, const IntervalSet*>* taken = nullptr;
};

// The ids that a log assigned to the schema versions of one stream, in ascending order.
using StreamIds = std::vector<std::uint64_t>;
StreamIds ids_of(const Catalog::Log& log, const WantedFields& wanted);
// Returns whether a segment's encoded list of stream ids, `streams`, contains any of `ids`.
Result<bool> has_stream(ByteView streams, const StreamIds& ids, const LogId& log);

// The location of one reading within a decoded segment.
struct ReadingPlace {
  const Catalog::Log* log = nullptr;
  std::int64_t segment = -1;  // row id in the SQL table `segments`
  const SegmentRows::Part* part = nullptr;
  std::size_t at = 0;  // the reading's index in the decoded columns
};

// Iterates over stored readings, one log at a time, in sequence number order. Uses segment metadata
// to skip non-matching segments without loading them.
//
// Segments of a log may overlap. An entry that occurs in several is returned only once, from the
// segment that starts earliest, regardless of the filter.
class SegmentScan {
 public:
  // `decoded` counts decoded segments. Both arguments must outlive the scan.
  SegmentScan(storage::Connection& db, std::uint64_t& decoded) : db_(&db), decoded_(&decoded) {}

  // Starts or restarts the scan. `catalog` must outlive it.
  void start(const Catalog& catalog, ScanFilter filter);
  // Moves to the next batch of readings (a SegmentRows::Part) that may match the filter. Returns
  // false at the end. Returns `corrupt`, which ends the scan, when a segment cannot be decoded.
  Result<bool> next();

  // Call these only after next() returned true. References are valid until the next call of next().
  const Catalog::Log& log() const { return *log_; }
  const SegmentRows::Part& part() const { return rows_.parts()[next_part_ - 1]; }
  std::int64_t segment_id() const { return segment_id_; }
  // Joins the current batch of readings with the batches that directly follow it in the decoded
  // columns, and returns their end index. Use it only if you do not need sequence numbers.
  std::size_t take_adjacent();

 private:
  bool matches(const SegmentRows::Part& part) const;
  bool next_part();
  Result<void> prepare();
  Result<bool> next_log();
  Result<bool> next_segment();
  Result<void> load(std::int64_t segment, Seq first, Seq last);

  storage::Connection* db_;
  std::uint64_t* decoded_;
  storage::Statement segments_, body_;

  const Catalog* catalog_ = nullptr;
  ScanFilter filter_;
  std::size_t next_log_ = 0;
  const Catalog::Log* log_ = nullptr;
  const IntervalSet* taken_ = nullptr;  // entries of the current log to skip
  StreamIds wanted_ids_;                // the ids of the requested stream in the current log
  Seq seen_ = 0;                        // highest sequence number scanned in the current log

  std::int64_t segment_id_ = -1;  // id of the cached segment, which later scans may reuse
  SegmentRows rows_;
  // Skip the entries before this one, because an overlapping segment has already supplied them.
  Seq take_from_ = 0;
  std::size_t next_part_ = 0;
};

}  // namespace dunlin::query
