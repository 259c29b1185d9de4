#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "common/base/time/time.h"
#include "common/core/log/entry.h"
#include "common/core/log/interval_set.h"

namespace dunlin::replication {

// Returns the schema of a stream's summaries (log/summary_stream.h). Returns nothing if the stream
// can have none, because it is internal, or its names are too long, too many or reserved.
std::optional<StreamSchema> summary_schema(const StreamSchema& stream);

// The summaries of one stream definition, with times that count from `boot` if that is set.
struct SummaryRows {
  StreamSchema schema;
  std::optional<std::uint64_t> boot;
  Rows rows;
};

// Sums up readings by series and period. The periods can grow longer afterwards, because each
// length is a multiple of the one before.
class SummaryTable {
 public:
  struct Batch {
    Epoch epoch;
    Interval entries;
    std::uint64_t bytes = 0;
  };

  // Begins with the longest period that is shorter than `period`, or with the shortest of all.
  explicit SummaryTable(Duration period = {});

  // `define` must have a summary_schema().
  void add(const Define& define, const Samples& samples);
  // Changes to the next longer period. Returns false if there is none, or if the present period is
  // already longer than the time from the first reading to the last.
  bool coarsen();

  Duration period() const;
  std::size_t size() const { return size_; }  // the number of totals in memory
  std::vector<SummaryRows> rows(const Batch& batch) const;

 private:
  // The numbers of one field in one period. They are integers until one does not fit.
  struct Totals {
    std::int64_t count = 0;
    Cell min, max, sum;
    void add(const Totals& other, int decimals);
  };
  struct Period {
    std::int64_t readings = 0;
    std::vector<Totals> fields;
  };
  using Periods = std::map<std::int64_t, Period>;  // by their start
  struct Stream {
    StreamSchema schema;
    std::vector<std::size_t> tags = {}, numbers = {};         // indices into the schema's fields
    std::map<std::vector<std::string>, Periods> series = {};  // by the values of the tags
  };

  Period& period_at(const Stream& stream, Periods& periods, std::int64_t time);

  std::size_t step_ = 0;  // the index of the period's length
  std::size_t size_ = 0;
  std::int64_t earliest_ = INT64_MAX, latest_ = INT64_MIN;
  std::map<std::pair<std::uint64_t, std::optional<std::uint64_t>>, Stream> streams_;  // by id, boot
};

}  // namespace dunlin::replication
