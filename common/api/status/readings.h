#pragma once

#include <map>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "common/base/problems/problem.h"
#include "common/base/telemetry/metrics_page.h"
#include "common/query/query.h"

namespace dunlin::api {

// Returns the name of a tag's label. It is valid in Prometheus, and differs from the labels of
// other tags, from those that each reading has, and from those that a scrape adds.
std::string scraped_label_of(const std::string& tag);

// Finds the newest values of configured fields for /metrics (docs/reference/metrics.md,
// "Readings"). Has its own connection to the database, so it never waits for a user's query.
// Thread-safe.
class Readings {
 public:
  // Maps a stream's name to its selected fields; '*' selects all fields, or all streams.
  using Fields = std::map<std::string, std::vector<std::string>>;
  static constexpr std::size_t kShownMax = 1000;
  static constexpr Duration kAgeMax = std::chrono::hours(24);

  Readings(std::string database, Fields fields)
      : path_(std::move(database)), fields_(std::move(fields)) {}

  // Adds the newest values to a page, and counts those that are left out. Takes at most two
  // seconds. Logs once which fields are missing. Returns a problem if there are too many values.
  std::vector<Problem> add_to(telemetry::MetricsPage& page, UtcMicros now);

 private:
  class Collection;
  Result<void> ask(const std::string& stream, const std::string& fields, Collection& out);
  void add_stream(const std::string& stream, const std::vector<std::string>& fields,
                  Collection& out);

  const std::string path_;
  const Fields fields_;
  std::mutex mutex_;
  std::optional<query::Reader> reader_;  // the reader is opened on first use
  std::set<std::string> missing_;        // fields already logged as missing
  std::set<std::size_t> listed_;  // hashes of the series on the last page; they keep their places
};

}  // namespace dunlin::api
