#include "common/api/status/readings.h"

#include <algorithm>
#include <tuple>

#include "common/base/problems/problem_table.h"
#include "common/base/telemetry/log.h"
#include "common/rules/alert_state.h"

namespace dunlin::api {

using query::Table;
using series::Value;
using telemetry::MetricsPage;

std::string scraped_label_of(const std::string& tag) {
  constexpr std::string_view kTaken[] = {"stream", "field", "node",     "name",
                                         "tags",   "job",   "instance", "program"};
  if (std::ranges::count(kTaken, std::string_view(tag)) > 0) return tag + "__tag";
  const auto is_letter = [](char c) { return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z'); };
  const auto is_digit = [](char c) { return c >= '0' && c <= '9'; };
  const auto is_valid = [&](char c) { return is_letter(c) || is_digit(c) || c == '_'; };
  if (!tag.empty() && !is_digit(tag[0]) && std::ranges::all_of(tag, is_valid) &&
      tag.find("__") == tag.npos)
    return tag;
  std::string label = "tag__";
  for (const char c : tag) {
    const std::string_view byte(&c, 1);
    label += is_letter(c) || is_digit(c) ? std::string(byte) : "_" + to_hex(as_bytes(byte));
  }
  return label;
}

// The newest readings for one /metrics page.
class Readings::Collection {
  struct Newest {
    std::string node, name, stream, field, tags;
    double value = 0;
    UtcMicros time = 0;
    bool is_new = false;  // the last page did not have this series

    std::size_t hash() const {
      return std::hash<std::string>()(node + stream + "\n" + field + tags);
    }
  };

 public:
  Collection(UtcMicros now, std::set<std::size_t>& listed) : now_(now), listed_(listed) {}

  std::chrono::milliseconds time_left() const {
    const auto left = std::chrono::duration_cast<std::chrono::milliseconds>(
        end_ - std::chrono::steady_clock::now());
    return std::max(left, std::chrono::milliseconds(1));
  }
  void leave_out(const std::string& reason, std::uint64_t values) { left_out_[reason] += values; }

  // Adds newest values to the /metrics page, up to a limit (kShownMax). Leaves out
  // texts and stale values. `part` holds the rows that the SQL function latest() returned.
  void add(const Table& part) {
    for (const std::vector<Value>& row : part.rows) {
      const auto* integer = std::get_if<std::int64_t>(&row[4]);
      const auto* real = std::get_if<double>(&row[4]);
      const std::int64_t time = std::get<std::int64_t>(row[0]);
      if (integer == nullptr && real == nullptr) {
        leave_out("text", 1);
      } else if (time < now_ - kAgeMax.count()) {
        leave_out("old", 1);
      } else if (time > now_ + kAgeMax.count()) {
        leave_out("future", 1);
      } else if (std::get<std::string>(row[5]).size() > rules::kSeriesKeyBytesMax) {
        leave_out("too_long", 1);
      } else {
        keep({.node = std::get<std::string>(row[1]),
              .name = std::get<std::string>(row[2]),
              .stream = std::get<std::string>(row[6]),
              .field = std::get<std::string>(row[3]),
              .tags = std::get<std::string>(row[5]),
              .value = real != nullptr ? *real : static_cast<double>(*integer),
              .time = time});
      }
    }
  }

  // Returns a problem if there are more values than places. Call it before move_to().
  std::vector<Problem> problems() const {
    if (readings_.size() <= kShownMax && left_out_.at("too_many") == 0) return {};
    const std::string& stream = std::ranges::max_element(counts_, {}, [](const auto& each) {
                                  return each.second.all;
                                })->first;
    std::vector<std::string_view> keys;
    for (const Newest& reading : readings_) {
      if (reading.stream == stream) keys.push_back(reading.tags);
    }
    const std::string tag = rules::busiest_tag(keys);
    return {make_problem(
        "bad_configuration",
        "/metrics shows only " + std::to_string(kShownMax) + " of the newest values. The stream " +
            foreign_text(stream) + " has the most" +
            (tag.empty() ? "." : ", and its tag " + foreign_text(tag) + " has the most values."),
        {.advice = "Name fewer fields in `readings` of [http], or use a sink for Prometheus."})};
  }

  // Moves at most kShownMax readings into `page`. Those of the last page keep their places, and the
  // first device names get the rest. So every scrape shows the same subset.
  void move_to(MetricsPage& page) {
    std::ranges::stable_sort(readings_, {}, [](const Newest& reading) {
      return std::tie(reading.is_new, reading.name, reading.node);
    });
    if (readings_.size() > kShownMax) {
      leave_out("too_many", readings_.size() - kShownMax);
      readings_.resize(kShownMax);
    }
    if (left_out_.at("failed") == 0) listed_.clear();
    auto& values =
        page.gauge("dunlin_reading", "Newest value of a field that [http] readings names.");
    auto& times =
        page.gauge("dunlin_reading_timestamp_seconds", "Time of that value, as Unix time.");
    for (const Newest& reading : readings_) {
      if (listed_.size() < kShownMax) listed_.insert(reading.hash());
      MetricsPage::Labels labels{{"stream", reading.stream},
                                 {"field", reading.field},
                                 {"node", reading.node},
                                 {"name", reading.name}};
      const Tags tags = rules::tags_of_series(reading.tags);
      for (const auto& [tag, value] : tags) labels.emplace_back(scraped_label_of(tag), value);
      if (!tags.empty()) labels.emplace_back("tags", tags_text(tags));
      values.add(reading.value, labels);
      times.add(static_cast<double>(reading.time) / 1e6, labels);
    }
    page.gauge("dunlin_readings_unlisted",
               "Newest values without a series, and fields without a value, by reason.")
        .add_all("reason", left_out_);
  }

 private:
  struct Count {
    std::size_t all = 0, fresh = 0;  // `fresh` counts the kept values that the last page lacked
  };

  void keep(Newest reading) {
    Count& count = counts_[reading.stream];
    count.all += 1;
    reading.is_new = !listed_.contains(reading.hash());
    if (reading.is_new && count.fresh == kShownMax) return leave_out("too_many", 1);
    if (reading.is_new) count.fresh += 1;
    readings_.push_back(std::move(reading));
  }

  const std::chrono::steady_clock::time_point end_ =
      std::chrono::steady_clock::now() + std::chrono::seconds(2);
  const UtcMicros now_;
  std::set<std::size_t>& listed_;
  std::map<std::string, Count> counts_;  // by stream
  std::vector<Newest> readings_;
  std::map<std::string, std::uint64_t> left_out_{{"failed", 0}, {"future", 0},   {"old", 0},
                                                 {"text", 0},   {"too_long", 0}, {"too_many", 0},
                                                 {"unknown", 0}};
};

// Bounds the memory of a scrape when a tag differs in every reading.
constexpr std::size_t kScrapedSeriesMax = 10'000;

Result<void> Readings::ask(const std::string& stream, const std::string& fields, Collection& out) {
  if (!reader_) {
    DUNLIN_ASSIGN(reader_, query::Reader::open(path_));
    reader_->limit_series(kScrapedSeriesMax);
  }
  const Value arguments[] = {stream, fields};
  // After a word such as "unavailable", the last number must not pass for the present value.
  return reader_->export_rows(
      "SELECT time, node, device, field, value, tags, stream FROM latest(?, ?, 'stored')",
      out.time_left(),
      [&](const Table& part) -> Result<void> {
        out.add(part);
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
    if (reader_->has_cut_series()) out.leave_out("too_many", 1);
    missing_.erase(name);
    return;
  }
  out.leave_out(unknown ? "unknown" : "failed", fields.size());
  if (missing_.insert(name).second)
    telemetry::warn("reading_missing", {{"reading", name}, {"error", done.error().message()}});
}

std::vector<Problem> Readings::add_to(MetricsPage& page, UtcMicros now) {
  if (fields_.empty()) return {};
  const std::lock_guard lock(mutex_);
  Collection found(now, listed_);
  for (const auto& [stream, fields] : fields_) {
    if (stream != "*" && fields_.contains("*")) continue;
    const bool all = std::ranges::find(fields, "*") != fields.end();
    add_stream(stream, all ? std::vector<std::string>{"*"} : fields, found);
  }
  std::vector<Problem> problems = found.problems();
  // A fleet whose configuration names all streams may outgrow the page, through no mistake.
  for (Problem& each : problems) each = notice_unless(!fields_.contains("*"), each);
  found.move_to(page);
  return problems;
}

}  // namespace dunlin::api
