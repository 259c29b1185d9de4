#include "common/api/status/silence_watch.h"

#include <algorithm>
#include <fstream>
#include <iomanip>
#include <iterator>
#include <sstream>
#include <vector>

#include "common/api/status/node_state.h"
#include "common/api/status/problems.h"
#include "common/base/text/utf8.h"
#include "common/base/time/wall_clock.h"
#include "common/core/log/internal_stream.h"
#include "common/fleet/silent_sensors.h"
#include "common/query/query.h"
#include "common/security/private_file.h"
#include "common/series/corrections/correction.h"
#include "common/series/metadata.h"

namespace dunlin::api {

namespace {

constexpr Duration kSilenceMin = std::chrono::seconds(kSilentSecondsMax + 1);
constexpr int kSilenceFileVersion = 1;
constexpr Duration kSilenceCheckEvery = std::chrono::minutes(1);
constexpr Duration kSilenceChecksTimeMax = std::chrono::milliseconds(100);

bool says_problem(const replication::NodeStatus& node, std::string_view code) {
  return std::ranges::count(node.inputs.problems, code, &replication::Vector::Problem::code) > 0;
}

// Returns the names that queries have for a sensor. Its device knows nothing of renames.
SilenceWatch::Sensor sensor_after_renames(SilenceWatch::Sensor sensor,
                                          const series::Corrections& corrections) {
  using Action = series::Correction::Action;
  Tags tags = tags_from_json(sensor.tags).value_or(Tags());
  for (const series::Correction& each : corrections) {
    if (each.undone || !each.is_standing() || std::ranges::count(each.streams, sensor.stream) == 0)
      continue;
    if (each.action == Action::rename_stream) sensor.stream = each.new_name;
    if (!each.nodes.empty() && std::ranges::count(each.nodes, sensor.node.to_string()) == 0)
      continue;
    if (!series::matches(tags, each.tags)) continue;
    for (auto& tag : tags) {
      if (each.action == Action::rename_field && tag.first == each.old_name)
        tag.first = each.new_name;
    }
    for (const series::Correction::Assignment& set : each.set) {
      const series::Correction::Column* const column = each.column(set.column);
      if (column == nullptr) continue;
      std::erase_if(tags, [&](const auto& tag) { return tag.first == column->declared; });
      if (!set.value.empty()) tags.emplace_back(column->declared, set.value);
    }
  }
  std::ranges::sort(tags);
  if (!sensor.tags.empty()) sensor.tags = tags_json(tags);
  return sensor;
}

}  // namespace

SilenceWatch::LastReading SilenceWatch::stored_in(const std::string& database) {
  return [database](const Sensor& written,
                    const std::string& device) -> Result<std::optional<UtcMicros>> {
    DUNLIN_ASSIGN(const auto corrections, series::CorrectionWatch(database).get(Duration()));
    const Sensor sensor = sensor_after_renames(written, *corrections);
    DUNLIN_ASSIGN(query::Reader reader, query::Reader::open(database));
    const SqlValues values{sensor.stream, sensor.node.to_string(), sensor.tags};
    query::QueryLimits limits;
    limits.time_max = std::chrono::milliseconds(500);
    const Result<query::Table> found = reader.query(
        "SELECT tags, max(time) FROM latest(?1) WHERE node = ?2 AND ?3 IN ('', tags) GROUP BY 1",
        values, limits);
    std::optional<UtcMicros> last;
    if (!found.ok() && found.error().code == Errc::invalid_argument) return last;  // no such stream
    if (!found.ok()) return found.error();
    DUNLIN_ASSIGN(const series::Metadata metadata, series::Metadata::beside(database));
    for (const SqlValues& row : found->rows) {
      const auto* const text = std::get_if<std::string>(row.data());
      const auto* const time = std::get_if<std::int64_t>(&row[1]);
      const Result<Tags> tags = tags_from_json(text != nullptr ? *text : "{}");
      if (time != nullptr && tags.ok() && !metadata.sensor(sensor.stream, device, *tags).retired)
        last = std::max(last.value_or(0), *time);
    }
    return last;
  };
}

SilenceWatch::SilenceWatch(LastReading last_reading, std::string file)
    : last_reading_(std::move(last_reading)), file_(std::move(file)) {
  std::ifstream lines(file_);
  int version = 0;
  if (!(lines >> version) || version != kSilenceFileVersion) return;
  std::string node, stream, tags;
  UtcMicros since = 0;
  while (silences_.size() < kSensorsMax &&
         lines >> node >> std::quoted(stream) >> std::quoted(tags) >> since) {
    // The log is asked at once, because a reading may have come since the last scrape.
    if (const Result<NodeId> id = NodeId::from_string(node); id.ok() && since >= 0)
      silences_[{*id, stream, tags}] = {.since = since, .checked_at = Instant(-kSilenceCheckEvery)};
  }
}

void SilenceWatch::save() {
  std::ostringstream lines;
  lines << kSilenceFileVersion << '\n';
  for (const auto& [sensor, silence] : silences_) {
    lines << sensor.node.to_string() << ' ' << std::quoted(sensor.stream) << ' '
          << std::quoted(sensor.tags) << ' ' << silence.since << '\n';
  }
  // After a failure, the next scrape tries again. The status reports a full or broken disk.
  unsaved_ = !security::write_private_file(file_, lines.str()).ok();
}

std::uint64_t SilenceWatch::listen(const replication::NodeStatus& node, const Moment& now) {
  std::uint64_t unlisted = 0;
  std::size_t count = 0;
  for (auto each = silences_.lower_bound({node.node, "", ""});
       each != silences_.end() && each->first.node == node.node; ++each)
    ++count;
  const auto note = [&](const Sensor& sensor, Duration silent) {
    const bool has_room = count < kSensorsOfNodeMax && silences_.size() < kSensorsMax;
    if (!has_room && !silences_.contains(sensor)) {
      ++unlisted;
      return;
    }
    const UtcMicros since = now.utc - silent.count();
    const auto [known, is_new] = silences_.try_emplace(sensor, Silence{since});
    known->second.since = std::min(known->second.since, since);
    known->second.named_at = now.mono;
    count += is_new ? 1U : 0U;
    unsaved_ = unsaved_ || is_new;
  };
  constexpr std::uint64_t kSecondsMax = 1 << 30;  // a device may claim any number
  for (const auto& [stream, seconds] : node.inputs.silent) {
    if (seconds > kSilentSecondsMax && !is_internal_stream(stream))
      note({node.node, stream, ""}, std::chrono::seconds(std::min(seconds, kSecondsMax)));
  }
  for (const replication::Vector::Problem& said : node.inputs.problems) {
    const auto silent =
        said.code == fleet::kSensorSilent ? fleet::SilentSensors::decode(said.cause) : std::nullopt;
    if (!silent) continue;
    unlisted += silent->count - silent->named.size();
    for (const fleet::SilentSensors::Series& series : silent->named)
      note({node.node, series.stream, tags_json(series.tags)}, kSilenceMin);
  }
  return unlisted;
}

bool SilenceWatch::lasts(const Sensor& sensor, Silence& silence,
                         const replication::NodeStatus& node, const Moment& now) const {
  if (says_problem(node, "sending_summaries")) return false;  // the log lacks its readings
  silence.checked_at = now.mono;
  const Result<std::optional<UtcMicros>> read = last_reading_(sensor, node.name);
  if (!read.ok()) return true;
  const std::optional<UtcMicros>& last = *read;
  // A new reading is an hour after `since` or later. The margin is for the device's clock.
  if (!last || *last > silence.since + kSilenceMin.count() / 2) return false;
  silence.since = std::min(silence.since, *last);
  return true;
}

std::set<NodeId> SilenceWatch::add_to(telemetry::MetricsPage& page, node::NodeReport& report) {
  const Moment& now = report.now;
  const std::lock_guard lock(mutex_);
  std::map<NodeId, replication::NodeStatus*> nodes;
  std::uint64_t unlisted = 0;
  for (replication::NodeStatus& node : report.nodes) {
    if (node.revoked || node.authority) continue;
    nodes[node.node] = &node;
    // A gateway reports its problems to nobody, so its own are only in the list.
    if (node.node == report.self && !says_problem(node, fleet::kSensorSilent)) {
      for (const Problem& own : report.problems) {
        if (own.code == fleet::kSensorSilent)
          node.inputs.problems.push_back({own.code, own.data, false});
      }
    }
    if (is_in_touch(node)) unlisted += listen(node, now);
  }
  const std::size_t known = silences_.size();
  std::erase_if(silences_, [&](const auto& each) { return !nodes.contains(each.first.node); });

  std::multimap<Instant, decltype(silences_)::iterator> due;
  for (auto each = silences_.begin(); each != silences_.end(); ++each) {
    const Silence& silence = each->second;
    if (silence.named_at != now.mono && now.mono >= silence.checked_at + kSilenceCheckEvery &&
        is_in_touch(*nodes.at(each->first.node)))
      due.emplace(silence.checked_at, each);
  }
  const Instant deadline = steady_now() + kSilenceChecksTimeMax;
  for (const auto& [checked_at, each] : due) {
    if (!lasts(each->first, each->second, *nodes.at(each->first.node), now)) silences_.erase(each);
    if (steady_now() > deadline) break;
  }
  if (!file_.empty() && (unsaved_ || silences_.size() != known)) save();

  auto& series = page.gauge("dunlin_series_silent_seconds",
                            "Least time since the last reading of a series with tags, once that "
                            "is over an hour.");
  std::set<NodeId> troubled;
  std::set<telemetry::MetricsPage::Labels> shown;  // different tags may have the same text
  for (const auto& [sensor, silence] : silences_) {
    replication::NodeStatus& node = *nodes.at(sensor.node);
    if (!is_in_touch(node)) continue;
    const auto seconds = static_cast<std::uint64_t>(
        std::max(Duration(now.utc - silence.since), kSilenceMin) / std::chrono::seconds(1));
    if (sensor.tags.empty()) {
      node.inputs.silent[sensor.stream] = seconds;
      continue;
    }
    const telemetry::MetricsPage::Labels labels{
        {"node", sensor.node.to_string()},
        {"stream", sensor.stream},
        {"tags", fitted_utf8(tags_text(tags_from_json(sensor.tags).value_or(Tags())),
                             replication::kProblemCauseBytesMax)}};
    if (shown.insert(labels).second) series.add(seconds, labels);
    troubled.insert(sensor.node);
  }
  page.gauge("dunlin_silences_unlisted", "Silent streams and series that found no name or no room.")
      .add(unlisted);
  return troubled;
}

}  // namespace dunlin::api
