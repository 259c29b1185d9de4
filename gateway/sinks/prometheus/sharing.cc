#include "gateway/sinks/prometheus/sharing.h"

#include "gateway/sinks/output.h"
#include "gateway/sinks/prometheus/markers.h"
#include "gateway/sinks/prometheus/query.h"

namespace dunlin::gateway::remote_write {

namespace {

// This series announces a range of entries as two samples with the same time. The sample with the
// label end="first" has the first entry's number, and the one with end="last" has the last one's.
constexpr char kSentName[] = "dunlin_sink_sent";
// How far back we look for announcements, because a server may take a while to show a sample.
constexpr std::int64_t kAnnouncedSeconds = 15;
constexpr Seq kAnnouncedSeqMax = 99'999'999'999;  // VictoriaMetrics rounds greater numbers

}  // namespace

std::string Sharing::of_others(const char* series, std::int64_t seconds) const {
  return series + ("{filter=\"" + user_.filter) + "\",writer!=\"\",writer!=\"" + user_.writer +
         "\"}[" + std::to_string(seconds) + "s]";
}

Result<std::vector<Output::Writer>> Sharing::others(std::int64_t now) {
  DUNLIN_ASSIGN(auto markers, run_query(query_, of_others(kMarkerName, kWriterTimeout.count() + 1),
                                        now, user_.stop));
  std::vector<Output::Writer> found;
  for (NotedSeries& series : markers) found.push_back({series.labels["writer"]});
  alone_ = found.empty();
  return found;
}

Result<Entries> Sharing::announced(std::int64_t now) {
  Entries entries;
  if (alone_) return entries;
  DUNLIN_ASSIGN(auto all,
                run_query(query_, of_others(kSentName, kAnnouncedSeconds), now + 1, user_.stop));
  std::map<std::tuple<std::string, LogId, std::int64_t>, Interval>
      ranges;  // by writer, log and time
  for (NotedSeries& series : all) {
    const Result<LogId> log = LogId::from_string(series.labels["log"]);
    for (const auto& [millis, seq] : series.values) {
      if (!log.ok() || millis < trusted_from_ * 1000) continue;
      Interval& range = ranges[{series.labels["writer"], *log, millis}];
      (series.labels["end"] == "first" ? range.first : range.last) = static_cast<Seq>(seq);
    }
  }
  for (const auto& [key, range] : ranges)
    if (range.first > 0 && range.first <= range.last) entries[std::get<LogId>(key)].insert(range);
  return entries;
}

void Sharing::written(const Entries& entries) {
  if (alone_) return;
  for (const auto& [log, set] : entries) written_[log].insert(set);
}

std::vector<Sample> Sharing::announcements(std::int64_t now) {
  labels_.clear();
  std::vector<Sample> samples;
  for (const auto& [log, set] : std::exchange(written_, {})) {
    const std::string id = log.to_string();
    for (const bool first : {true, false}) {
      const std::string& labels = *labels_
                                       .insert(encode_labels({{"__name__", kSentName},
                                                              {"end", first ? "first" : "last"},
                                                              {"writer", user_.writer},
                                                              {"filter", user_.filter},
                                                              {"log", id}}))
                                       .first;
      std::int64_t millis = now * 1000;
      for (const Interval& range : set.intervals()) {
        if (millis == (now + 1) * 1000 || range.last > kAnnouncedSeqMax) break;
        samples.push_back(
            {&labels, millis++, static_cast<double>(first ? range.first : range.last)});
      }
    }
  }
  return samples;
}

}  // namespace dunlin::gateway::remote_write
