#pragma once

#include <chrono>
#include <map>
#include <set>

#include "common/query/query.h"
#include "common/rules/engine.h"

// Reads the stored values that a condition tests. No other code of the rules scans series. The
// functions return the errors of query::Reader::scan().

namespace dunlin::rules {

// A rule that begins tests the series with a reading in this period, or in its duration before.
inline constexpr Duration kRecent = std::chrono::days(7);

struct SeriesId {
  std::string node, key;  // the id in hex, and the series_key()
  auto operator<=>(const SeriesId&) const = default;
};

struct Selection {
  const Condition& condition;
  UtcMicros from = 0, to = 0;                           // both ends belong to the range
  std::vector<std::string> nodes = {};                  // ids in hex; empty: all
  std::vector<std::string> names = {};                  // names of devices; empty: all
  std::function<bool(const SeriesId&)> is_wanted = {};  // empty: all series
  bool boards_apart = false;  // a replaced board and its successor count as two devices
  std::chrono::milliseconds time_max{10'000};
  std::size_t series_max = 100'000;  // limits read_last_values()
  bool counts = false;               // read_last_values() also counts the readings
  bool without_imports = false;      // it leaves out a last value that was imported
};

// The entries with imported readings (log/import_marks.h).
struct Imports {
  std::set<std::pair<const series::Catalog::Log*, Seq>> entries;
  std::set<std::pair<std::string, std::string>> streams;  // devices, and names as they were written
};
Result<Imports> read_imports(series::Snapshot& context);

// Returns why no series can have all fields of a condition, or "".
std::string mismatch_of(const Condition& condition, const series::Catalog& catalog);

struct LastValues {
  struct OfSeries {
    std::string device;
    FieldValues values = {};
    std::int64_t readings = 0;  // only with `counts`: how many readings it has had since `from`
  };
  std::map<SeriesId, OfSeries> series;
  bool truncated = false;  // there are more than `series_max` series
};
// Returns the last value of each field in the range. For a condition about detectors, a series
// with a measurement in the last kMeasuresFor of the range has a measurement as its value.
Result<LastValues> read_last_values(query::Reader& reader, const Selection& selection);

// Visits one series after the other, each in the order of time. A sample has all values of its
// instant.
using VisitSample = std::function<void(const SeriesId&, const std::string& device, const Sample&)>;
Result<void> read_samples(query::Reader& reader, const Selection& selection,
                          const VisitSample& visit);

}  // namespace dunlin::rules
