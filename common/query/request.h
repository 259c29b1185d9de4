#pragma once

#include "common/base/time/time_zone.h"
#include "common/query/aggregate.h"

namespace dunlin::query {

// The most totals that one request holds in memory, and the most rows of its answer.
inline constexpr std::size_t kSeriesLinesMax = 1'000'000;

// A question about the series of one stream. SQL's functions, the arguments of a stream's table,
// InfluxQL and the HTTP API all ask it (Reader::series()).
struct SeriesRequest : Selector {
  enum class Fill { none, null, previous, linear };

  std::string stream = {};
  std::vector<std::string> fields = {};  // empty: all
  bool stored = false;                   // texts stay as they are stored, even among numbers

  std::int64_t bucket = 0;   // in microseconds, counted from 1970; 0: one bucket of all readings
  int months = 0;            // if not 0, a bucket has this many months, and `bucket` is its longest
  bool from_monday = false;  // buckets are counted from the first Monday of 1970
  // If set, buckets follow the local time of this zone. They must last an hour or more.
  std::optional<TimeZone> zone = {};
  std::int64_t offset = 0;  // moves all buckets by this many microseconds; less than `bucket`
  std::optional<TimeZone> local = {};  // the zone that the request names, also for short buckets
  // If these sorted times are given, the buckets begin at them. `bucket` then only says which
  // resolution the caller shows. They must outlive the request.
  std::span<const UtcMicros> edges = {};

  std::vector<Aggregate> aggregates = {};
  Fill fill = Fill::none;
  std::int64_t hold = 0;  // a value holds for at most this many microseconds; 0: see Rhythm
  // The range is a part of one without ends, whose values hold no longer than they would there.
  bool part_of_all_time = false;

  // If set, series that agree in these tags are aggregated together. With `by_device`, series of
  // different devices stay apart. If not set, all series stay apart.
  std::optional<std::vector<std::string>> group_by = {};
  bool by_device = false;

  // Lets the kinds of the fields choose, unless the user has named an aggregate.
  void default_to_auto() {
    if (aggregates.empty()) aggregates = {auto_aggregate()};
  }
  bool has_auto() const { return std::ranges::any_of(aggregates, &Aggregate::is_auto); }

  bool asks_for_all_time() const {
    return part_of_all_time || (is_open_end(time_min) && is_open_end(time_max));
  }

  TimeSpan bucket_at(UtcMicros time) const;     // needs `bucket`
  std::int64_t start_of(UtcMicros time) const;  // returns the start of the time's bucket
  // Returns whether the buckets around a time consist of whole hours of UTC.
  bool has_whole_hours(UtcMicros time) const;
  // Returns whether buckets begin elsewhere than at the multiples of their length.
  bool has_calendar() const { return months > 0 || from_monday || zone || offset != 0; }

  // Sets the buckets from a duration such as "15m" or "1d", or from weeks, months or years such as
  // "1w", "3mo" or "1y". Returns `invalid_argument` for other texts.
  Result<void> set_buckets(std::string_view length, const std::optional<TimeZone>& in = {});
  void set_zone(const std::optional<TimeZone>& in);  // needs `bucket`
};

// Narrows the time range of a request to the buckets that begin in it. Returns false if none does.
bool select_buckets(SeriesRequest& request);

// Parses a positive duration such as "15m" into microseconds.
Result<std::int64_t> parse_length(std::string_view text);
Result<SeriesRequest::Fill> parse_fill(std::string_view text);

// Reads the arguments that SQL gives for buckets. An empty `bucket` stands for a single bucket.
// `options` has, in any order: an aggregate, which is appended to `aggregates`; a time zone; a kind
// of fill; "hold=DURATION"; "by=TAG,..."; and "stored". Returns `invalid_argument` for anything
// else.
Result<void> read_arguments(std::string_view bucket, const std::vector<std::string>& options,
                            SeriesRequest& request);

}  // namespace dunlin::query
