#pragma once

#include <deque>
#include <map>
#include <memory>
#include <unordered_map>

#include "common/query/sql/samples_table.h"
#include "common/series/aggregate.h"
#include "common/series/reading_buffer.h"
#include "common/series/segment_scan.h"

namespace dunlin::query {

struct PeriodSummary;

// Fields of a stream or table, by their index in Catalog::Stream::columns.
struct ChosenFields {
  const Catalog::Stream* stream = nullptr;
  std::vector<std::size_t> columns;
  bool table = false;  // `stream` is one of Catalog::tables()
};
// Finds the named fields, or all fields if `names` is empty. An unknown name is an error.
Result<ChosenFields> choose_fields(const Catalog& catalog, const std::string& stream,
                                   const std::vector<std::string>& names);

// What one series, or one group of series, answers to a request.
struct SeriesValues {
  const Catalog::Log* log = nullptr;  // identifies the device; null in a group that spans devices
  std::string tags;                   // JSON; the label in a group that a label has formed
  std::string label = {};             // only if the request has a `label` and is `apart`
  UtcMicros first_time = ScanFilter::kHighest;  // of the earliest reading, if `bucket` is 0
  // Maps the start of each bucket to an index into the vectors below. From there on they have one
  // item for each chosen field. If the request has no `bucket`, the only start is 0.
  std::map<UtcMicros, std::size_t> buckets = {};
  std::vector<Totals> totals = {};  // empty when only the latest values are wanted
  std::vector<Point> first = {};    // empty unless the request has `ends`
  std::vector<Point> last = {};
};

// Answers a SeriesRequest, one series after the other. All questions about series use this class.
//
// It first sorts the readings of loose segments and unindexed chunks into their series. It then
// reads the chunks of a few series at a time, or their hourly summaries where these suffice. So on
// a gateway its memory hardly depends on the time range. Readings without UTC are ignored.
//
// Where the node lacks readings that a device withholds, totals and latest values come from their
// summaries (withheld.h). SamplesContext::touched says so, and says what else the answer lacks.
//
// Errors: `timeout`, `corrupt`, and `too_large` for more than kSeriesLinesMax totals at a time.
class SeriesScan {
 public:
  enum class Wanted { buckets, latest };

  // `context` must outlive the scan. `fields` replaces the request's `stream` and `fields`.
  SeriesScan(SamplesContext& context, SeriesRequest request, ChosenFields fields, Wanted wanted);

  // Returns the next series, or null at the end. The result is valid until the next call. Buckets
  // may have no value of any chosen field.
  Result<SeriesValues*> next();
  // Makes the scan look for no further series. The request's `label` may call this function.
  void stop() { stopped_ = true; }

  // A segment may hold thousands of streams, and each stream's scan would decode it again. This
  // function reads the loose segments of logs with many streams once, for all `scans`. They must
  // want the latest values of different streams, agree in all else, and not have started.
  static Result<void> read_together(std::deque<SeriesScan>& scans);

 private:
  friend class SeriesReadings;
  friend class Timeline;

  struct Indexed {
    const ChunkIndex::Log* log;
    std::int64_t id;
    Bytes newest;  // if empty, the chunks must be read
  };
  struct Group {
    SeriesValues values;
    std::vector<Indexed> indexed = {};
    SeriesRank rank = {};  // SeriesReadings and Timeline set it
    // For latest values: the start of the newest period with a summary, and the summary's log.
    std::pair<UtcMicros, const Catalog::Log*> summarised = {ScanFilter::kLowest, nullptr};
    UtcMicros summarised_until = ScanFilter::kLowest;  // the end of that period
  };
  struct Run {
    const Catalog::Log& log;
    const SegmentRows::Part& part;  // the batch that contains the first reading
    std::size_t begin = 0, end = 0;
  };

  ScanFilter filter() const;
  void note_touched(UtcMicros first, UtcMicros last);
  Result<void> start();
  Result<void> read_summaries();
  Result<void> add_summary(const PeriodSummary& summary);
  Result<void> add_latest_means(const Catalog::Stream& summaries);
  const std::vector<Catalog::TotalsPlaces>& totals_in(const Catalog::Shape& summary);
  Result<void> note_latest(const Group& group);
  bool hides(const Catalog::Log& log, Interval entries) const;
  Result<void> read_unsorted(SegmentScan& scan);
  void finish_groups();
  Result<void> read_batch();
  Result<std::optional<UtcMicros>> add_newest(Group& group, const Indexed& series);
  Result<void> add_chunk(Group& group, const ChunkIndex::Chunk& chunk);
  Result<void> add_hours(Group& group, const ChunkIndex::Chunk& chunk, ByteView hours);
  Result<void> add_sorting(const Run& run);
  Result<void> add(Group& group, const Run& run);
  Result<void> add_shown(Group& group, const Run& run);
  Result<Group*> group_of(const Catalog::Log& log, std::string_view json);
  Result<Group*> group_of(const Run& run, std::span<const std::size_t> tags, std::size_t row);
  Result<std::size_t> bucket_of(Group& group, UtcMicros start);
  int field_in(const Catalog::Shape& shape, std::size_t chosen) const;
  bool cuts_off(const Run& run, std::size_t row, UtcMicros time) const;
  bool knows_latest(const ChunkIndex::Log& log, UtcMicros up_to) const;
  bool knows_later(const Group& group, const ChunkIndex::Chunk& chunk) const;
  Result<void> check_time() const;

  SamplesContext& context_;
  const SeriesRequest request_;
  const ChosenFields fields_;
  const bool latest_;
  const std::optional<std::size_t> nanos_;  // the column `_ns`
  // The times whose readings count whatever their nanoseconds are, including both ends.
  const UtcMicros whole_min_, whole_max_;
  // If set, this function takes all readings, and the scan computes no totals.
  std::function<Result<void>(Group&, const Run&)> divert_;
  bool read_together_ = false;  // read_together() has read a part of the logs
  bool nested_ = false;         // the scan reads summaries for another one
  bool for_timeline_ = false;   // start() finds only the indexed series, and released blocks count
  SeriesRequest::Bucket touched_ = {};  // the range of the question
  // The entries of partly fetched batches, whose summaries count in their place.
  std::map<const Catalog::Log*, IntervalSet> hidden_;
  std::map<const Catalog::Shape*, std::vector<Catalog::TotalsPlaces>> totals_places_;
  SegmentScan scan_;
  WantedFields of_chunks_;  // what to decode of an indexed chunk, whose tags are known
  SegmentRows rows_;

  bool started_ = false, stopped_ = false;
  std::deque<Group> groups_;
  // These maps serve only while the groups are found. The keys of the first point into `groups_`.
  std::map<std::string_view, std::unordered_map<std::string_view, Group*>> by_node_;
  std::unordered_map<std::string, Group*> by_cells_;  // null for a series that does not match
  std::string cells_;
  std::size_t newest_bytes_ = 0;
  std::size_t held_ = 0;  // the number of totals in memory

  std::size_t next_ = 0, complete_ = 0;  // the groups in between are complete, and not yet returned
  std::size_t batch_ = 16;
  SeriesRequest::Bucket recent_ = {1, 0};  // local buckets are slow to find
  std::map<const ChunkIndex::Log*, std::vector<ChunkIndex::Block>> blocks_;
};

}  // namespace dunlin::query
