#pragma once

#include "common/series/scan/latest.h"
#include "common/series/scan/merger.h"

namespace dunlin::series {

struct PeriodSummary;

// Reads series for SQL, InfluxQL, /v1/series, export and rules:
//
//   SeriesCursor cursor(context, selector, fields, {.order = SeriesCursor::Order::oldest_first});
//   while (cursor.next_group() is true)
//     while (cursor.next() is a batch) ...
//
// The readings are corrected, without replaced points, and as meaning_of() gives them. Those
// without UTC are left out. The cursor adds its question and its warnings to
// Snapshot::read_set. Its memory hardly depends on the range. Errors are those of SeriesSet.
class SeriesCursor {
 public:
  enum class Order {
    any,           // the fastest; batches of later groups may come early
    by_series,     // a batch has one series, and each series comes in the order of time
    oldest_first,  // the series of a group are merged; readings of one microsecond share a batch
    newest_first,
    latest,  // no batches; see latest()
  };
  struct Neighbours {
    std::size_t count = 0;                 // for each field of each series
    std::int64_t distance = kAnyDistance;  // from the range, in microseconds
  };
  using Take = std::function<Result<void>(const Batch&)>;
  struct Hints {
    Order order = Order::oldest_first;

    // The next members serve the orders `any` and `by_series`.

    // Takes batches of any group during the first next_group(). The head mixes all series, and this
    // function spares it a pass for each group. These orders need it.
    Take early = {};
    // If set, rollups stand in for readings where it agrees, or where the node lacks the readings.
    // In the order `any`, that includes the summaries of withheld readings.
    AcceptRollup accepts = {};
    bool hourly = true;  // false spares the rollups of chunks, which cover an hour of UTC

    // These members serve the order `by_series`.
    JoinUntil join = {};        // set it if ends and resets are all that counts
    bool holds = false;         // joined rollups keep all members but their resets instead
    bool counts_words = false;  // rollups of words need only their times and their count
    bool fields_apart = false;  // a batch without readings needs an order only within each field

    // Also deliver the rollups of deleted readings, whether or not `accepts` agrees. These are the
    // hours that count in the range (expired_time.h), so some may end after it. They may overlap
    // what follows them. Else the cursor warns of deleted readings.
    bool expired = false;
    // The length of the caller's buckets in microseconds, or 0 if it shows none. If the buckets or
    // the range lie within hours, the cursor warns of each expired hour that it cannot divide.
    std::int64_t resolution = 0;
    // In that case, deliver the rollups of states wherever they overlap the range (Rollup::state).
    bool states = false;

    // In the order `by_series`, the values next to the range come as rollups of one value.
    Neighbours before = {}, after = {};
    bool rhythms = false;        // see rhythm_before()
    bool silent_series = false;  // also find the series that have only values before the range

    bool joined = false;    // in the orders `any` and `latest`, treat a group as one series
    bool raw_only = false;  // in the order `latest`, ignore rollups and summaries
    // In the order `latest`, this function takes the series that the index knows to have a value,
    // in any field and at any time. They form a group only if the head has them too.
    std::function<Result<void>(const SeriesName&)> with_values = {};
    bool empty_readings = false;  // a merged group also has the readings without a chosen value
    bool plain_rows = false;      // warn of each word that a field of numbers hides
    std::size_t bytes_max = 0;    // of sorted readings in memory; 0 chooses it

    // In the order `any`, lets archives add the count, sum, minimum and maximum of each bucket.
    struct Buckets {
      std::int64_t step;  // each bucket begins at a multiple of it
      std::function<TimeSpan(UtcMicros)> at;
    };
    std::optional<Buckets> buckets = {};
  };

  // `context` must outlive the cursor.
  SeriesCursor(Snapshot& context, Selector selector, ChosenFields fields, Hints hints);

  // Moves to the first or the next group, and returns false at the end. A group may have no value.
  // In the orders `any` and `by_series`, the previous group must be read to its end.
  Result<bool> next_group();
  std::span<Series* const> group() const { return ranked_.subspan(begin_, end_ - begin_); }
  // Returns the next batch, or null if the group is complete. It is valid until the next call.
  Result<const Batch*> next();
  const Series& series(std::uint32_t id) { return set_.series()[id]; }
  // With Hints::rhythms, returns the rhythm of a field's values before the range. Call it for the
  // first batch of the series.
  Rhythm rhythm_before(std::uint32_t series, std::size_t field) const {
    return before_->rhythm(series, field);
  }
  // These functions pass the batches of the current group, or of all groups, to Hints::early.
  Result<void> read_group();
  Result<void> read_all();

  // In the order `latest`, returns one value for each field of a series of the group, of which some
  // may not exist. The result is empty if the series has none.
  std::span<const NearValue> latest(const Series& series) { return latest_->values().of(series); }
  // Speeds up new cursors in the order `latest` that differ only in their streams and fields.
  static Result<void> read_together(std::deque<SeriesCursor>& cursors);

  // Lets the readings of a merged group come in any order, which is much faster if it has many
  // series. Call it before the group's first next().
  void allow_any_order();
  // Makes the cursor look for no further series. The selector's `label` may call this function.
  void stop() { set_.stop(); }

 private:
  Result<void> start();
  Result<void> start_unordered();
  Result<void> add_summary(const PeriodSummary& summary);
  Result<void> start_by_series();
  std::span<Series* const> next_page(std::size_t end_min);
  Result<void> list_page();
  // These functions fill `batch_`, perhaps with nothing, and return false at the group's end.
  Result<bool> next_unordered();
  Result<bool> next_by_series();

  const Hints hints_;
  SeriesSet set_;
  std::optional<Merger> merger_;
  std::optional<LatestValues> latest_;
  std::optional<NearestValues> before_, after_;
  std::map<const Catalog::Shape*, std::vector<Catalog::TotalsPlaces>> totals_places_;
  Batch batch_;

  bool started_ = false, unordered_ = false;
  std::span<Series* const> ranked_;
  std::size_t begin_ = 0, end_ = 0;  // the series of the current group

  // One search lists the chunks of many series. A page is as many of them as fit into memory.
  std::size_t page_begin_ = 0, page_end_ = 0;
  std::size_t page_bytes_ = 0;
  std::optional<SeriesChunks> queue_;
  std::vector<SeriesChunk> chunks_;  // the last ones from the queue
  std::size_t next_chunk_ = 0;
  std::vector<std::vector<SeriesChunk>> page_chunks_;  // by series

  // The series that the order `by_series` has reached, and its part that comes next.
  std::size_t at_ = 0;
  enum class Stage { before, within, done } stage_ = Stage::before;
};

}  // namespace dunlin::series
