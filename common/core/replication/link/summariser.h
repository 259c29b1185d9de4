#pragma once

#include <optional>

#include "common/core/replication/context.h"
#include "common/core/replication/link/summary_table.h"

namespace dunlin::replication {

class Origin;

// Writes the summaries of withheld entries. It reads the entries back from storage, and the commit
// with their summaries also stores how far it has come. So each entry has summaries exactly once,
// whenever the power fails.
class Summariser {
 public:
  Summariser(Context& context, Origin& origin) : c_(context), origin_(origin) {}

  struct Limits {
    std::uint64_t bytes = 0;                   // the size that the summaries should keep to
    std::uint64_t millibytes_per_reading = 0;  // of raw readings on the link; 0: unknown
  };
  // Summarises all stored entries that have no summaries yet. Does nothing while busy().
  void begin(Limits limits);
  bool busy() const { return run_.has_value(); }
  // Handles the result of a storage read. Returns false if this object did not request the read.
  bool on_read_finished(const Moment& now, const ReadFinished& finished);

  Duration period() const { return period_; }         // of the latest summaries
  std::uint64_t bytes() const { return run_bytes_; }  // the size of those since begin()

 private:
  struct Run {
    LogId log;
    Interval entries;  // all that this run summarises
    Limits limits;
    Seq first = 0, next = 0;  // the batch has the entries from `first` until before `next`
    SummaryTable table;
    std::uint64_t readings = 0, stored_bytes = 0;  // of the batch
    Token token = 0;
  };

  void read();
  Result<void> add(const StoredSegment& segment);
  void write_batch(const Moment& now);

  Context& c_;
  Origin& origin_;
  std::optional<Run> run_;
  Duration period_{};
  std::uint64_t run_bytes_ = 0;
};

}  // namespace dunlin::replication
