#pragma once

#include "common/series/chunk_index.h"

namespace dunlin::query {

// Warns in `context.read_set` if a filter selects readings that a restored agent may have sent
// twice (log/repeat_marks.h). Returns the names of these agents. Errors are those of SegmentScan.
Result<std::set<std::string>> note_repeats(Snapshot& context, const ScanFilter& raw);

// Looks for a log's first reading of each stream in the other epochs of its device. A blank card
// writes such copies when it reads a file again, and cannot mark them. Returns a sentence about the
// first one found before `context` expires, or "". Errors are those of SegmentScan.
Result<std::string> find_copies(Snapshot& context, const Catalog::Log& log);

struct ChosenFields;
// Points with the same tags form one series for each gateway that took them. Warns if a group of
// the selector has one point from two gateways. With `per_series`, which is for aggregates such as
// `increase`, any points from both are enough. Errors are those of SeriesCursor.
Result<void> note_twins(Snapshot& context, const Selector& selector, const ChosenFields& fields,
                        bool per_series);
// Does the same for a sum of latest values, if SummedRows is active.
Result<void> note_latest_twins(Snapshot& context, const Selector& selector,
                               const ChosenFields& fields);

// Says, while it exists, whether this thread's SQL adds up the rows of several devices. If so,
// note_twins() takes all series of a selector without labels as one group.
class SummedRows {
 public:
  explicit SummedRows(bool summed);
  ~SummedRows();
  SummedRows(const SummedRows&) = delete;
  SummedRows& operator=(const SummedRows&) = delete;
  static bool active();

 private:
  const bool before_;
};

// Finds points that a client has sent again as they were before a correction of their values. A
// deletion without a condition does not count, because clients delete in order to write anew.
// Readings must be decoded with PointReplay::everything(). Errors are those of Corrector.
class RevertedPoints {
 public:
  // The arguments must outlive the object.
  RevertedPoints(Corrector& corrector, const Catalog::Log& log, const SegmentRows& own)
      : corrector_(corrector), log_(log), own_(own) {}
  Result<void> start();  // call it while the own readings are as written
  Result<void> add(const Catalog::Log& log, const SegmentRows& written);
  Result<void> warn_in(ReadSet& read_set);  // call it once the own readings are resolved
  static bool has_warned(const ReadSet& read_set);

 private:
  Corrector& corrector_;
  const Catalog::Log& log_;
  const SegmentRows& own_;
  std::set<const Correction*> earlier_;  // the corrections that some own points have escaped
  TimeSpan times_;                       // of these points
  std::map<std::uint64_t, const Correction*> changed_;  // by the hash of a point before its change
};

}  // namespace dunlin::query
