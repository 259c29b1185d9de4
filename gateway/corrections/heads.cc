#include "gateway/corrections/heads.h"

#include <algorithm>
#include <map>
#include <utility>

#include "common/series/scan/segment_scan.h"

namespace dunlin::corrections {

namespace {

// Finds the heads of the logs whose clocks are ahead, or may yet be corrected.
Result<void> find_timed_heads(const Catalog& catalog, Corrector& corrector, Preview& preview) {
  Correction& out = preview.correction;
  constexpr std::size_t kListedMax = 100;
  constexpr UtcMicros kAheadMax = 2'000'000;
  std::map<std::string, std::int64_t> lags = std::exchange(out.lags, {});
  if (out.is_standing() || !out.entries.empty()) return {};
  out.written_before = out.time - out.time % 1000;
  std::multimap<UtcMicros, std::pair<LogId, Seq>, std::greater<>> ahead;
  for (const Catalog::Log& log : catalog.logs()) {
    const std::string node = log.log.node.to_string();
    const auto is_named = [&out](const auto& definition) {
      return std::ranges::binary_search(out.streams, definition.second->stream->name);
    };
    if (holds_tables(log.log.track) || std::ranges::none_of(*log.definitions, is_named) ||
        (!out.nodes.empty() && std::ranges::count(out.nodes, node) == 0))
      continue;
    DUNLIN_ASSIGN(const auto newest, corrector.newest_entry(log));
    const std::int64_t lag =
        out.lags.size() < kListedMax ? std::max<std::int64_t>(lags[node], 0) : 0;
    if (lags[node] < 0 || newest.second > out.written_before - lag + kAheadMax)
      preview.wrong_clocks.insert(log.name);
    preview.writers[log.log.node] = log.name;
    if (lag > 0) out.lags[node] = lag;
    // An anchor may move these readings to after the correction.
    if (std::ranges::any_of(log.boots->by_number,
                            [](const auto& each) { return !each.second.anchored; }))
      out.heads[log.log] = newest.first;
    if (newest.second >= out.written_before - lag)
      ahead.emplace(newest.second, std::pair(log.log, newest.first));
  }
  // One fast clock can push the logical clocks of a whole fleet ahead, by up to a minute.
  // A clock beyond that must not move `written_before`, which would delete future readings.
  constexpr UtcMicros kPushedMax = 120'000'000;
  for (const auto& [clock, head] : ahead) {
    if (out.heads.size() < kListedMax || clock - kPushedMax > out.time) {
      out.heads.insert(head);
    } else {
      out.written_before = std::max(out.written_before, clock + 1000);
    }
  }
  return {};
}

// Adds the logs to `heads` in which the correction selects readings without a time. Nothing else
// can tell those readings from later ones.
Result<void> find_untimed_heads(const DryRun& run, Preview& preview) {
  Correction& out = preview.correction;
  if (out.is_standing() || !out.entries.empty() || out.has_time_range()) return {};
  ScanFilter filter{
      .wanted = {.stream = {}, .columns = {}, .entries = true, .tags = true},
      .logs = [&](const Catalog::Log& log) { return preview.writers.contains(log.log.node); },
      .tags = {},
      .untimed = true};
  if (out.streams.size() == 1) filter.wanted.stream = out.streams.front();
  SegmentScan scan(run.context);
  DUNLIN_TRY(scan.start(std::move(filter)));
  while (true) {
    run.extend_time();
    DUNLIN_ASSIGN(const bool more, scan.next());
    if (!more) return {};
    const Catalog::Log& log = scan.log();
    const Catalog::Shape& shape = *scan.part().columns->shape;
    if (out.heads.contains(log.log) || !std::ranges::binary_search(out.streams, shape.stream->name))
      continue;
    DUNLIN_ASSIGN(const std::size_t selected,
                  run.corrector.count(run.step_for(shape), log, scan.part()));
    if (selected == 0) continue;
    DUNLIN_ASSIGN(const auto newest, run.corrector.newest_entry(log));
    out.heads[log.log] = newest.first;
    preview.wrong_clocks.insert(log.name);
  }
}

}  // namespace

Result<void> find_heads(const DryRun& run, Preview& preview) {
  DUNLIN_TRY(find_timed_heads(*run.context.catalog, run.corrector, preview));
  return find_untimed_heads(run, preview);
}

}  // namespace dunlin::corrections
