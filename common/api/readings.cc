#include "common/api/readings.h"

#include <algorithm>
#include <tuple>

#include "common/telemetry/log.h"

namespace dunlin::api {

using query::Table;
using query::Value;
using telemetry::MetricsPage;

// The newest readings for one /metrics page.
class Readings::Collection {
  struct Newest {
    std::string node, name, stream, field;
    double value = 0;
    UtcMicros time = 0;
  };

 public:
  explicit Collection(UtcMicros now) : oldest_(now - kAgeMax.count()) {}

  std::chrono::milliseconds time_left() const {
    const auto left = std::chrono::duration_cast<std::chrono::milliseconds>(
        end_ - std::chrono::steady_clock::now());
    return std::max(left, std::chrono::milliseconds(1));
  }
  void leave_out(const std::string& reason, std::uint64_t values) { left_out_[reason] += values; }

  // Adds one stream's newest values to the /metrics page, up to a limit (kShownMax). Leaves out
  // texts and stale values. `part` holds the rows that the SQL function latest() returned.
  void add(const std::string& stream, const Table& part) {
    for (const std::vector<Value>& row : part.rows) {
      const auto* integer = std::get_if<std::int64_t>(&row[4]);
      const auto* real = std::get_if<double>(&row[4]);
      const std::int64_t time = std::get<std::int64_t>(row[0]);
      if (integer == nullptr && real == nullptr) {
        leave_out("text", 1);
      } else if (time < oldest_) {
        leave_out("old", 1);
      } else if (std::size_t& shown = shown_[stream]; shown == kShownMax) {
        leave_out("too_many", 1);
      } else {
        shown += 1;
        readings_.push_back({.node = std::get<std::string>(row[1]),
                             .name = std::get<std::string>(row[2]),
                             .stream = stream,
                             .field = std::get<std::string>(row[3]),
                             .value = real != nullptr ? *real : static_cast<double>(*integer),
                             .time = time});
      }
    }
  }

  // Moves at most kShownMax readings into `page`. Sorts them by node name first, so that every
  // scrape shows the same subset.
  void move_to(MetricsPage& page) {
    std::ranges::stable_sort(
        readings_, {}, [](const Newest& reading) { return std::tie(reading.name, reading.node); });
    if (readings_.size() > kShownMax) {
      leave_out("too_many", readings_.size() - kShownMax);
      readings_.resize(kShownMax);
    }
    auto& values =
        page.gauge("dunlin_reading", "Newest value of a field that [http] readings names.");
    auto& times =
        page.gauge("dunlin_reading_timestamp_seconds", "Time of that value, as Unix time.");
    for (const Newest& reading : readings_) {
      const MetricsPage::Labels labels{{"stream", reading.stream},
                                       {"field", reading.field},
                                       {"node", reading.node},
                                       {"name", reading.name}};
      values.add(reading.value, labels);
      times.add(static_cast<double>(reading.time) / 1e6, labels);
    }
    page.gauge("dunlin_readings_unlisted",
               "Newest values without a series, and fields without a value, by reason.")
        .add_all("reason", left_out_);
  }

 private:
  const std::chrono::steady_clock::time_point end_ =
      std::chrono::steady_clock::now() + std::chrono::seconds(2);
  const UtcMicros oldest_;
  std::map<std::string, std::size_t> shown_;  // number of values added for each stream
  std::vector<Newest> readings_;
  std::map<std::string, std::uint64_t> left_out_{
      {"failed", 0}, {"old", 0}, {"text", 0}, {"too_many", 0}, {"unknown", 0}};
};

Result<void> Readings::ask(const std::string& stream, const std::string& fields, Collection& out) {
  if (!reader_) {
    DUNLIN_ASSIGN(reader_, query::Reader::open(path_));
  }
  const Value arguments[] = {stream, fields};
  return reader_->export_rows(
      "SELECT time, node, name, field, value FROM latest(?, ?)", out.time_left(),
      [&](const Table& part) -> Result<void> {
        out.add(stream, part);
        return {};
      },
      arguments);
}

// Queries all fields at once. If a field is unknown, retries them one at a time.
void Readings::add_stream(const std::string& stream, const std::vector<std::string>& fields,
                          Collection& out) {
  std::string all;
  for (const std::string& field : fields) all += (all.empty() ? "" : ",") + field;
  const Result<void> done = ask(stream, all, out);
  const bool unknown = !done.ok() && done.error().code == Errc::invalid_argument;
  if (unknown && fields.size() > 1) {
    for (const std::string& field : fields) add_stream(stream, {field}, out);
    return;
  }
  const std::string name = stream + "." + all;
  if (done.ok()) {
    missing_.erase(name);
    return;
  }
  out.leave_out(unknown ? "unknown" : "failed", fields.size());
  if (missing_.insert(name).second)
    log::warn("reading_missing", {{"reading", name}, {"error", done.error().message()}});
}

void Readings::add_to(MetricsPage& page, UtcMicros now) {
  if (fields_.empty()) return;
  const std::lock_guard lock(mutex_);
  Collection found(now);
  for (const auto& [stream, fields] : fields_) {
    const bool all = std::ranges::find(fields, "*") != fields.end();
    add_stream(stream, all ? std::vector<std::string>{"*"} : fields, found);
  }
  found.move_to(page);
}

}  // namespace dunlin::api
