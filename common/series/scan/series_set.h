#pragma once

#include <deque>
#include <set>
#include <unordered_map>

#include "common/series/batch.h"
#include "common/series/scan/segment_scan.h"
#include "common/series/snapshot.h"

namespace dunlin::series {

// Fields of a stream or table, by their index in Catalog::Stream::columns.
struct ChosenFields {
  const Catalog::Stream* stream = nullptr;
  std::vector<std::size_t> columns;
  bool table = false;  // `stream` is one of Catalog::tables()
  // The places in `columns` of the fields whose texts stay as they are stored, even among numbers.
  std::set<std::size_t> stored = {};
  // If set, says whether the words among the numbers of a field are values, except those that mean
  // no value. A scan asks only when it meets a word.
  std::function<bool(std::size_t field)> shows_words = {};

  const Catalog::Column& column(std::size_t field) const { return stream->columns[columns[field]]; }
  void show_all_as_stored();
};
// Finds the named fields, or all fields if `names` is empty. An unknown name is an error.
Result<ChosenFields> choose_fields(const Catalog& catalog, const std::string& stream,
                                   const std::vector<std::string>& names);
Result<ChosenFields> choose_fields(const Catalog::Stream& stream,
                                   const std::vector<std::string>& names);

// The readings of one device with the same tags.
struct Series {
  const Catalog::Log* log = nullptr;  // one of the device's logs
  std::string tags = {};              // JSON
  std::string label = {};             // see Selector::label
  std::uint32_t id = 0;               // counts the series from 0, as they are found

  // Only the parts of the cursor use the members from here on.
  std::uint32_t rank = 0, group = 0;  // its place in the answer, and that of its group's first
  // A written series that shows as this one.
  struct Indexed {
    StoredSeries stored;
    Bytes newest = {};  // see newest.h; empty if it is unknown or not needed
    UtcMicros needed_from = ScanFilter::kLowest;  // earlier chunks do not matter
  };
  std::vector<Indexed> indexed = {};
  std::uint64_t with_values = 0, with_words = 0;  // a bit for each field, modulo 64
};

// A chunk with its series.
struct SeriesChunk {
  Series* series;
  Chunk chunk;
  bool rollups;  // whether they may stand for readings that still exist

  // Covers the times at which its readings or rollups count.
  TimeSpan times() const { return has_readings() ? chunk.times() : whole_hours(chunk.times()); }
  bool has_readings() const { return chunk.has_readings(); }
};

// The stored series that a Selector selects. This class knows how readings are stored, and turns
// them into batches. A SeriesCursor decides what to read and in which order.
//
// A series has chunks, and readings in the *head*: the segments that are not compacted yet, and
// the chunks without an index. The head mixes all series. An agent has nothing else.
//
// Errors: `timeout`, `corrupt`, those of the selector's `label`, and `too_large`.
class SeriesSet {
 public:
  struct Options {
    TimeSpan reach = {};        // the selector's range, and where neighbours are searched
    bool provenance = false;    // always fill Batch::from, and leave out readings without a value
    bool expired = false;       // also list the chunks of which only rollups remain
    bool within_hours = false;  // the buckets or the range divide hours
    bool states = false;        // set Rollup::state
    bool joined = false;        // treat all series of a group as one
    // Load Indexed::newest. Also keep points that later ones replace, until merge_points().
    bool latest = false;
    bool empty_readings = false;  // keep readings without a value in spite of `provenance`
    bool plain_rows = false;      // see SeriesCursor::Hints
    JoinUntil join = {};          // the same
    bool holds = false;           // the same
    bool counts_words = false;    // the same
    std::function<Result<void>(const SeriesName&)> with_values = {};  // the same
  };
  // `context` must outlive the set.
  SeriesSet(Snapshot& context, Selector selector, ChosenFields fields, Options options);
  SeriesSet(const SeriesSet&) = delete;
  SeriesSet& operator=(const SeriesSet&) = delete;

  Snapshot& context() const { return context_; }
  const Selector& selector() const { return selector_; }
  const ChosenFields& fields() const { return fields_; }
  std::size_t width() const { return fields_.columns.size(); }
  Batch new_batch() const { return {.fields = std::vector<ValueColumn>(width())}; }
  bool seeks_latest() const { return options_.latest; }
  bool divides_hours() const { return options_.within_hours; }
  ScanFilter filter(TimeSpan times) const;
  // Returns the field of a schema that a chosen column shows, or -1.
  int field_in(const Catalog::Shape& shape, std::size_t chosen) const;
  bool is_numeric(const Catalog::Shape& shape, std::size_t chosen) const;
  // Returns whether a word is a value of a numeric field; see ChosenFields::shows_words.
  bool keeps_word(std::size_t chosen, std::string_view word) const;

  // ---- series ----

  // Finds the indexed series. `enough` may end the first read_head() of a log early.
  Result<void> open(SegmentScan::Enough enough = {});
  ChunkIndex& index() { return scan_.index(); }
  // Finds or adds a series. Returns null if the selector's label leaves it out.
  Result<Series*> find(const Catalog::Log& log, std::string_view tags);
  // Returns the earlier result of find(), if the set remembers it. This calls no label.
  std::optional<Series*> found_before(const Catalog::Log& log, std::string_view tags);
  void close() { closed_ = true; }            // makes find() add no further series
  void stop() { closed_ = stopped_ = true; }  // also ends read_head()
  bool is_closed() const { return closed_; }
  bool is_stopped() const { return stopped_; }
  std::deque<Series>& series() { return series_; }  // by id
  // Returns whether the head can have no other series than those that were found.
  bool has_all_series();
  // Returns a negative number if the group of `a` comes first, and 0 for the same group.
  int compare(const Series& a, const Series& b) const;
  // Sorts the series that were found so far, and sets their `rank` and `group`.
  const std::vector<Series*>& ranked();

  // ---- readings ----

  struct HeadReader {
    Batch& out;
    std::function<Result<void>()> appended;  // runs whenever `out` has got further readings
    std::function<TimeSpan(const Series&)> times = {};  // if set, narrows the times of a series
  };
  // Appends the head's readings of some times, in the order of their logs. It finds further series.
  Result<void> read_head(TimeSpan times, const HeadReader& reader);
  TimeSpan head_times() const { return head_times_; }  // covers all that read_head() has decoded
  // A segment may hold thousands of streams, and each stream's set would decode it again. This
  // function reads the heads of logs with many streams once, and the first read_head() of each set
  // skips them. The sets must differ only in their streams, and not be open.
  static Result<void> read_together(std::span<const std::pair<SeriesSet*, HeadReader>> sets);
  void merge_points();
  const Catalog::Shape& last_schema() const { return *shape_; }  // of the readings appended last
  // Leaves out some entries, because their summaries count in their place. Call it before open().
  void hide(const Catalog::Log& log, Interval entries) { hidden_[&log].insert(entries); }

  // Appends the readings of a chunk that lie within `times`.
  Result<void> read_chunk(const SeriesChunk& source, TimeSpan times, Batch& out);
  // Decodes a chunk once for several calls of read_chunk(), if there is room.
  Result<void> keep_decoded(const SeriesChunk& source);
  std::size_t kept_bytes() const { return kept_bytes_; }
  void release_decoded(const Series& series);
  // Appends the rollups of a chunk, field by field: the members for the order of time if `ordered`,
  // and else the totals. Returns false, and appends nothing, if only its readings can tell.
  Result<bool> read_rollups(const SeriesChunk& source, bool ordered, std::vector<Rollup>& out);

  // ---- warnings ----

  // Returns the gaps of history that concern the selected series and some times.
  Result<std::vector<ChunkIndex::FoundGap>> gaps(TimeSpan times);
  void note_unit(const Catalog::Shape& shape, std::size_t chosen);
  void note_words(const Series& series);  // call it after all of the series was read

 private:
  // Consecutive decoded readings.
  struct Run {
    const Catalog::Log& log;
    const SegmentRows::Part& part;  // the batch that contains the first reading
    std::size_t begin = 0, end = 0;
    TimeSpan times = {};  // covers the readings; only add() needs it
  };

  Result<Series*> find_or_add(const Catalog::Log& log, std::string_view tags);
  void remember(const Catalog::Log& log, std::string_view tags, Series* series);
  Result<Series*> series_of(const Run& run, std::size_t row);
  Result<void> add_mixed(const Run& run, TimeSpan times, const HeadReader& reader);
  void use_schema(const Catalog::Shape& shape);
  bool is_cut(TimeSpan times) const;
  bool is_wanted(const Run& run, std::size_t row, TimeSpan times, const IntervalSet* hidden) const;
  void add(Series& series, const Run& run, TimeSpan times, bool provenance, Batch& out);
  void append(Series& series, const Run& run, bool provenance, Batch& out);
  Result<bool> add_rollups(const SeriesChunk& source, ByteView hours, std::size_t chosen,
                           bool ordered, std::vector<Rollup>& out);

  Snapshot& context_;
  const Selector selector_;
  const ChosenFields fields_;
  const Options options_;
  const std::optional<std::size_t> nanos_;  // the column `_ns`
  const bool cuts_nanos_;                   // the range begins or ends within a microsecond
  bool as_written_;
  std::map<const Catalog::Log*, IntervalSet> hidden_;

  SegmentScan scan_;
  bool scan_used_ = false, read_together_ = false, closed_ = false, stopped_ = false;
  WantedFields of_chunks_;  // what to decode of an indexed chunk, whose tags are known
  SegmentRows rows_;
  std::map<std::pair<const Series*, std::int64_t>, std::unique_ptr<SegmentRows>> kept_;  // by chunk
  std::vector<std::unique_ptr<SegmentRows>> spare_;  // their buffers serve again
  std::size_t kept_bytes_ = 0;
  TimeSpan head_times_;
  // The schema in hand: its tags, and its field for each chosen one, which is large for none.
  const Catalog::Shape* shape_ = nullptr;
  std::vector<std::size_t> tag_places_, field_places_;
  std::vector<char> numeric_;
  bool has_several_units_ = false;

  std::deque<Series> series_;
  std::vector<Series*> ranked_;
  // The keys point into the catalog and into `series_`.
  std::map<std::string_view, std::unordered_map<std::string_view, Series*>> by_node_;
  std::unordered_map<std::string, Series*> by_cells_;  // null for a series that does not match
  std::unordered_map<std::string, Series*> found_;     // by node and tags
  std::string cells_, name_;                           // buffers for the keys
};

// A ChunkQueue for the series of a set.
class SeriesChunks {
 public:
  struct Options {
    TimeSpan times = {};
    bool newest_first = false, interleaved = false;  // as in ChunkQueue
    bool rollups = false;                            // see SeriesChunk::rollups
    // If set, says whether a series needs chunks of these times. After a no, it gets no more.
    std::function<bool(const Series&, TimeSpan)> needs = {};
  };
  SeriesChunks(SeriesSet& set, std::span<Series* const> series, Options options);

  // Returns times that cover the next chunks, or nothing at the end.
  std::optional<TimeSpan> peek() const {
    if (queue_.empty()) return std::nullopt;
    return expired_ ? whole_hours(queue_.times()) : queue_.times();
  }
  // Replaces `out` with the next chunks, which are of one series. Returns false at the end.
  Result<bool> pop(std::vector<SeriesChunk>& out);

 private:
  SeriesSet& set_;
  const Options options_;
  const bool expired_;  // some chunks may have only rollups
  ChunkQueue queue_;
  std::vector<Chunk> chunks_;
};

}  // namespace dunlin::series
