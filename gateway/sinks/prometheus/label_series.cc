#include "gateway/sinks/prometheus/label_series.h"

#include <algorithm>
#include <bit>
#include <deque>
#include <map>

namespace dunlin::gateway::remote_write {

namespace {

constexpr std::int64_t kMinuteMillis = 60'000;
constexpr std::size_t kLabelSamplesInRequestMax = 20'000;
// A single minute may be refused as out of order after a restart. Queries look back for five.
constexpr int kRefusedMinutesMax = 3;
// The NaN with which Prometheus marks the end of a series.
constexpr std::uint64_t kStaleBits = 0x7ff0000000000002;

std::int64_t minute_of(UtcMicros time) {
  return time / 1000 / kMinuteMillis * kMinuteMillis;
}

std::string series_of_label(const std::string& node, const HeldLabel& label) {
  return encode_labels({{"__name__", "dunlin_node_label"}, {"node", node}, {"label", label.name}});
}

// Returns the minutes around the readings before the minute `present`, by device.
std::map<NodeId, std::set<std::int64_t>> minutes_around(const Batch& batch, std::int64_t present) {
  std::map<NodeId, std::set<std::int64_t>> minutes;
  for (const auto& [stream, blocks] : batch.streams) {
    for (const Block& block : blocks) {
      for (std::size_t at = block.part.begin; at < block.part.end; ++at) {
        const std::int64_t minute = minute_of(block.part.time(at).value_or(0));
        // With the next minute, the label stays visible to queries as long as the reading.
        if (minute > 0 && minute < present)
          minutes[block.log->log.node].insert({minute, minute + kMinuteMillis});
      }
    }
  }
  return minutes;
}

}  // namespace

Result<void> LabelSeries::keep_up(const std::shared_ptr<const SinkLabels>& labels, UtcMicros now) {
  const std::int64_t minute = minute_of(now);
  const bool due = minute != minute_;
  if (labels == nullptr || (!due && labels == labels_)) return {};
  // Not on the minute itself, because a series cannot have two values at one time.
  const std::int64_t moment = std::max(now / 1000, minute + 1);
  Running present;
  std::vector<Sample> regular, changes;
  for (const auto& [node, board] : labels->boards) {
    if (board.replaced) continue;
    for (const HeldLabel& label : board.labels) {
      const std::string& series = *present.insert(series_of_label(node, label)).first;
      const bool runs = running_.contains(series);
      if (runs ? due : label.since / 1000 <= minute) regular.push_back({&series, minute, 1});
      if (!runs) changes.push_back({&series, moment, 1});
    }
  }
  for (const std::string& series : running_) {
    if (!present.contains(series))
      changes.push_back({&series, moment, std::bit_cast<double>(kStaleBits)});
  }
  // Two requests, because Prometheus drops a whole request for one sample that is out of order.
  DUNLIN_ASSIGN(const std::optional<std::string> objection, send(regular));
  DUNLIN_TRY(send(changes));
  if (due) {
    refused_minutes_ = objection ? refused_minutes_ + 1 : 0;
    objection_ = objection.value_or("");
  }
  running_ = std::move(present);
  labels_ = labels;
  minute_ = minute;
  return {};
}

Result<void> LabelSeries::cover(const Batch& batch, const SinkLabels& labels, UtcMicros now) {
  if (labels.boards.empty()) return {};
  std::deque<std::string> series;
  std::vector<Sample> samples;
  for (const auto& [author, minutes] : minutes_around(batch, minute_of(now))) {
    const auto board = labels.boards.find(author.to_string());
    if (board == labels.boards.end()) continue;
    for (const HeldLabel& label : board->second.labels) {
      series.push_back(series_of_label(board->first, label));
      for (auto each = minutes.lower_bound(label.since / 1000); each != minutes.end(); ++each)
        samples.push_back({&series.back(), *each, 1});
      if (samples.size() < kLabelSamplesInRequestMax) continue;
      DUNLIN_TRY(send_newest(samples));
      samples.clear();
      series.clear();
    }
  }
  return send_newest(samples);
}

std::string LabelSeries::problem() const {
  if (refused_minutes_ < kRefusedMinutesMax) return "";
  return "the labels of devices are missing: " + objection_;
}

Result<std::optional<std::string>> LabelSeries::send(std::span<const Sample> samples) {
  std::optional<std::string> last;
  while (!samples.empty()) {
    const std::size_t size = std::min(samples.size(), kLabelSamplesInRequestMax);
    DUNLIN_ASSIGN(std::optional<std::string> objection, post_(samples.first(size)));
    if (objection) last = std::move(objection);
    samples = samples.subspan(size);
  }
  return last;
}

// Bisects for the oldest time that the server takes.
Result<void> LabelSeries::send_newest(std::vector<Sample>& samples) {
  std::ranges::stable_sort(samples, {}, &Sample::millis);
  std::span<const Sample> open = samples;
  for (std::size_t from = 0; !open.empty(); from = open.size() / 2) {
    DUNLIN_ASSIGN(const std::optional<std::string> objection, send(open.subspan(from)));
    if (!objection) {
      open = open.first(from);
      continue;
    }
    const auto later = std::ranges::upper_bound(open, open[from].millis, {}, &Sample::millis);
    open = {later, open.end()};
  }
  return {};
}

}  // namespace dunlin::gateway::remote_write
