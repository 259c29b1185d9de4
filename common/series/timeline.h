#pragma once

#include <set>

#include "common/series/series.h"
#include "common/series/stretch.h"

namespace dunlin::query {

// One value of one field, with its time.
struct Observation {
  // `unknown` stands for a value that retention has deleted.
  enum class Kind : std::uint8_t { none, unknown, text, integer, real };

  UtcMicros time = 0;
  const Catalog::Log* log = nullptr;
  Seq seq = 0;
  union {
    std::int64_t integer = 0;  // also a boolean
    double real;
    const std::string* text;  // valid while the Timeline exists
  };
  std::uint32_t lane = 0;
  std::uint16_t nanos = 0;
  Kind kind = Kind::none;
  std::uint8_t decimals = 0;  // of a number, or kNoDecimals

  // Returns the first or the last value of a stretch.
  static Observation end_of(const Stretch& stretch, bool last);

  bool exists() const { return kind != Kind::none; }
  bool is_number() const { return kind >= Kind::integer; }
  double number() const { return kind == Kind::real ? real : static_cast<double>(integer); }
  Value value() const;
  // Values of the same time count in the order in which they were written.
  auto order() const { return std::tuple(time, nanos, log == nullptr ? 0 : log->began, log, seq); }
};

inline bool comes_before(const Observation& a, const Observation& b) {
  return a.time != b.time ? a.time < b.time : a.order() < b.order();
}

// Passes the values of the series that a request selects to a Consumer, in the order of time,
// however they are spread over logs, segments and chunks. Where the consumer agrees, or retention
// has deleted the readings, it passes the stretches of hourly summaries in their place.
//
// A lane is one field of one series: its number is `series * fields + field`. Each lane gets its
// last value before the time range, all values from `time_min` to `time_max + 1`, and then its next
// value. Calls for different lanes alternate. Only a stretch of deleted readings can overlap what
// follows it. A word among numbers counts as missing.
//
// It reads loose readings in windows of time, so its memory does not depend on the time range.
// Errors: those of SeriesScan and of the consumer, and `too_large` for too many different texts.
class Timeline {
 public:
  static constexpr std::int64_t kAnyDistance = std::int64_t{1} << 61;
  struct Options {
    // How far to search for the values before and after the range, in microseconds.
    std::int64_t look_back = 0, look_ahead = 0;
    bool silent_series = true;  // whether series without a value in the range matter
    bool texts = true;          // if false, all texts are empty
    bool joined = false;        // all fields of a series share one lane
  };
  class Consumer {
   public:
    virtual ~Consumer() = default;
    // Announces the next series, of which `log` and `tags` are set. Series are numbered from 0.
    virtual Result<void> add_series(const SeriesValues& series) = 0;
    // Returns whether a stretch is as good as its readings.
    virtual bool accepts(const Stretch& stretch) = 0;
    // Says how far stretches may be joined; see decode_stretches(). An empty function joins none.
    virtual JoinUntil join() { return {}; }
    virtual Result<void> take(std::size_t lane, std::span<const Observation> values) = 0;
    virtual Result<void> take(std::size_t lane, std::span<const Stretch> stretches) = 0;
  };

  // Uses of `request` only what selects series and time. All references must outlive this object.
  Timeline(SamplesContext& context, const SeriesRequest& request, const ChosenFields& fields,
           Options options, Consumer& consumer);
  Result<void> run();  // call it once

 private:
  using Chunk = ChunkIndex::Chunk;
  // The nearest value on one side of the range.
  struct Neighbour {
    Observation value;
    std::string text;
    std::int64_t source = 0;
  };
  struct Lane {
    std::vector<Observation> values;  // these wait for earlier ones; sorted
    std::vector<Stretch> stretches;   // the same
    std::unique_ptr<Neighbour> before, after;
  };
  struct Series {
    std::vector<Chunk> chunks;  // not read yet
    bool waiting = false;       // it is listed in `waiting_`
  };
  enum class Side { before, within, after };
  // The indexed series of one log.
  struct Indexed {
    std::vector<std::int64_t> ids;  // sorted
    std::vector<std::size_t> series;
    std::vector<ChunkIndex::Block> blocks;

    std::size_t series_of(const Chunk& chunk) const;
  };

  Result<void> add_new_series();
  std::size_t lane_of(std::size_t series, std::size_t field) const;
  Result<void> add_run(std::size_t series, const SeriesScan::Run& run,
                       std::vector<Observation>* within);
  Result<const std::string*> keep_text(std::string_view text);
  void offer(const Observation& value, std::string_view text);

  Result<void> read_loose(UtcMicros from, UtcMicros to, bool keep);
  Result<void> trim_loose();
  bool needs_earlier_segments();
  Result<void> find_indexed();
  bool may_improve(std::size_t lane, Side side, UtcMicros time_min, UtcMicros time_max) const;
  Result<void> find_neighbours(Indexed& log, Side side);
  Result<void> offer_chunk(std::size_t series, const Chunk& chunk, Side side);
  Result<void> pass_neighbours(Side side);

  Result<void> sweep();
  void enqueue(std::span<Observation> values);
  void wake(std::size_t series);
  Result<void> advance(std::size_t series, UtcMicros horizon);
  Result<void> flush(std::size_t series, UtcMicros before);
  Result<void> read_chunk(std::size_t series, const Chunk& chunk, bool alone);
  Result<bool> pass_summary(std::size_t series, const Chunk& chunk);
  Result<void> decode(std::size_t series, const Chunk& chunk, std::vector<Observation>* within);
  Result<void> load_remains(const Chunk& chunk, std::size_t field, std::vector<Stretch>& out);

  const Options options_;
  const UtcMicros low_, high_;  // the range, including both ends
  const std::size_t fields_, lanes_per_series_;
  Consumer& consumer_;
  const JoinUntil join_;
  SeriesScan scan_;  // finds the series

  std::deque<Series> series_;
  std::deque<Lane> lanes_;
  std::vector<std::size_t> waiting_;  // the series that have chunks or values to pass on
  std::map<const ChunkIndex::Log*, Indexed> indexed_;

  std::vector<Observation> loose_;  // all loose values of the window, which ends at `window_end_`
  UtcMicros window_end_ = 0;
  std::size_t loose_max_ = 0, trim_at_ = 0;
  std::vector<Observation> decoded_;
  std::int64_t source_ = 0;  // the chunk in hand; its id orders values of one entry and time
  std::vector<std::vector<Stretch>> summary_;  // of one chunk, by field
  std::set<std::string, std::less<>> texts_;
  std::size_t text_bytes_ = 0;
};

}  // namespace dunlin::query
