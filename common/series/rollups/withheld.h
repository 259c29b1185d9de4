#pragma once

#include <map>

#include "common/series/rollups/totals.h"
#include "common/series/scan/segment_scan.h"
#include "common/series/snapshot.h"

// Reads the summaries that agents send in place of withheld readings (log/summary_stream.h), and
// decides for each batch which of its two forms counts (docs/internals/withheld.md).
namespace dunlin::series {

// The entries of one log of withheld readings, as this node has them.
struct WithheldLog {
  const Catalog::Log* log = nullptr;  // null if the node knows nothing of the log
  IntervalSet present = {};           // in the log or in history
  IntervalSet reduced = {};           // the agent has dropped them
  IntervalSet lacking = {};           // they are present, but a gap has some of their readings
};

// Describes one series during one period. After retention, the period is at least an hour, and
// `entries` may span several batches.
struct PeriodSummary {
  enum class Form {
    raw,      // the node has the whole batch, so this summary does not count
    summary,  // this summary counts, and the batch's raw readings do not
    partial,  // the node has a part of the batch that it cannot subtract, so only that part counts
  };
  const Catalog::Log& log;
  const Catalog::Shape& shape;
  const Tags& tags;
  UtcMicros first = 0, last = 0;  // both belong to the period
  Epoch epoch = {};
  Interval entries = {};
  std::uint64_t bytes = 0;  // of the whole batch; 0 after retention
  bool corrected = false;   // a correction has removed values that it may have made wrong
  const WithheldLog* withheld = nullptr;
  Form form = Form::summary;
  std::function<Totals(std::size_t place)> cells = {};  // returns the values of a field of `shape`

  // Returns the totals of the raw readings' field. They are empty if a device has sent nonsense.
  Totals totals(const Catalog::TotalsPlaces& places) const;
};

// Returns the stream or table with the summaries of the wanted stream, or null if there is none.
const Catalog::Stream* summaries_of(const Catalog& catalog, const WantedFields& wanted);

// Iterates over the summaries of the readings that a filter selects by stream, log, tags and time.
// Errors are those of SegmentScan, and `timeout`.
class SummaryScan {
 public:
  // The callback returns false to skip the other summaries of the same log.
  using Take = std::function<Result<bool>(const PeriodSummary&)>;
  explicit SummaryScan(Snapshot& context) : context_(context) {}
  // Without `values`, PeriodSummary::totals() must not be called.
  Result<void> run(const ScanFilter& raw, bool values, const Take& take);

 private:
  Result<void> read_stream(ScanFilter filter);
  Result<void> read_retired(ScanFilter filter);
  Result<bool> take_rows(const Catalog::Log& log, const SegmentRows::Part& part);
  Result<void> take_hours(const Chunk& chunk, const TaggedHours& rollups);
  Result<bool> offer(PeriodSummary& summary, bool divisible);
  Result<bool> has_rollups(const LogId& id, Interval entries);
  Result<const WithheldLog*> withheld_log(const LogId& id);

  Snapshot& context_;
  const ScanFilter* raw_ = nullptr;
  const Take* take_ = nullptr;
  std::map<LogId, WithheldLog> logs_;
  std::map<LogId, IntervalSet> rolled_up_;
  std::optional<std::vector<storage::Gap>> gaps_;
};

// Notes in `context.read_set` which devices have withheld readings that a scan of raw readings
// lacks.
Result<void> note_withheld(Snapshot& context, const ScanFilter& raw);

// What a fetch of one device's withheld readings would get. Only whole batches can be fetched.
struct FetchEstimate {
  std::map<Epoch, IntervalSet> wanted;  // entries that the device may still have, and we lack
  std::uint64_t bytes = 0;              // about their size on the link; 0 if there are none
  std::uint64_t present_entries = 0, reduced_entries = 0;
};
// `node` is the author. Both ends belong to the range.
Result<FetchEstimate> estimate_fetch(Snapshot& context, const NodeId& node, UtcMicros first,
                                     UtcMicros last);

}  // namespace dunlin::series
