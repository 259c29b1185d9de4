#include "gateway/sinks/sink_check.h"

#include <algorithm>
#include <thread>

namespace dunlin::gateway {

namespace {

struct DeviceCounts {
  std::int64_t delivered = 0, waiting = 0, skipped = 0, missing = 0, surplus = 0, lost = 0,
               refused = 0;
};

// Counts the readings of some entries that pass the filter. Removes those from `entries` that
// cannot be read, or that retention has deleted meanwhile.
Result<std::int64_t> count_readings_of(StoredLogs& logs, const series::FollowedLog& log,
                                       IntervalSet& entries, const std::stop_token& stop) {
  StoredLogs::Request request{log, entries, entries, 1'000'000, false};
  entries = {};
  std::int64_t readings = 0;
  for (bool more = true; more;) {
    if (stop.stop_requested()) return {Errc::closed, "the check was stopped"};
    Batch batch;
    DUNLIN_ASSIGN(const StoredLogs::Collected found, logs.collect(request, batch));
    request.wanted.erase(found.unready);
    request.wanted.erase(found.gone);
    readings += static_cast<std::int64_t>(batch.readings);
    entries.insert(batch.entries[log.log]);
    request.wanted.erase(entries);
    more = found.more;
  }
  return readings;
}

// Waits until the sink has applied all corrections, and returns them. An earlier check would report
// uncorrected rows as missing or surplus.
Result<std::shared_ptr<const series::Corrections>> await_corrections(const Sink& sink,
                                                                     const std::string& log_path,
                                                                     const std::stop_token& stop) {
  const Instant deadline = steady_now() + std::chrono::seconds(20);
  series::CorrectionWatch watch(log_path);
  for (;; std::this_thread::sleep_for(std::chrono::milliseconds(50))) {
    DUNLIN_ASSIGN(auto corrections, watch.get());
    if (sink.correcting().has_followed(*corrections)) return corrections;
    if (stop.stop_requested() || steady_now() >= deadline)
      return {Errc::backpressure, "the sink is still applying a correction; try again"};
  }
}

SqlResult table_of(const std::map<NodeId, DeviceCounts>& devices, const StoredLogs& logs,
                   bool counted) {
  SqlResult out{{"device", "delivered", "waiting", "skipped", "missing", "surplus", "lost_entries",
                 "refused", "node"}};
  const auto known = [&](std::int64_t count) { return counted ? SqlValue(count) : SqlValue(); };
  for (const auto& [node, counts] : devices) {
    out.rows.push_back({logs.name_of(node), counts.delivered, counts.waiting, counts.skipped,
                        known(counts.missing), known(counts.surplus), counts.lost, counts.refused,
                        node.to_string()});
  }
  std::ranges::sort(out.rows);
  return out;
}

}  // namespace

Result<SqlResult> check_sink(const Sink& sink, const std::string& log_path, UtcMicros from,
                             const std::stop_token& stop) {
  DUNLIN_ASSIGN(const auto corrections, await_corrections(sink, log_path, stop));
  DUNLIN_ASSIGN(const std::unique_ptr<Output> output, sink.connect(stop));
  DUNLIN_ASSIGN(const auto logs, StoredLogs::open(log_path, sink.config().filter));
  logs->follow(corrections);
  DUNLIN_ASSIGN(const std::vector<StoredLog> stored, logs->changed(true));
  DUNLIN_ASSIGN(Entries recent, logs->entries_since(from));
  DUNLIN_ASSIGN(ProgressByLog all, sink.progress());
  std::map<NodeId, DeviceCounts> devices;
  Entries delivered;
  std::map<LogId, std::int64_t> expected;
  for (const StoredLog& log : stored) {
    const LogId& id = log.log;
    if (!sink.config().filter.devices.matches(logs->name_of(id.node), logs->names_of(id.node)))
      continue;
    const Progress& progress = all[id];
    const IntervalSet held = both(log.held, recent[id]);
    IntervalSet waiting = progress.undelivered(held), skipped = both(held, progress.skipped);
    IntervalSet taken = without(without(held, waiting), skipped);
    DUNLIN_ASSIGN(const IntervalSet incomplete, logs->incomplete(log, taken));
    taken.erase(incomplete);
    DUNLIN_ASSIGN(const std::int64_t waits, count_readings_of(*logs, log, waiting, stop));
    DUNLIN_ASSIGN(const std::int64_t skips, count_readings_of(*logs, log, skipped, stop));
    DUNLIN_ASSIGN(expected[id], count_readings_of(*logs, log, taken, stop));
    if (!taken.empty()) delivered[id] = std::move(taken);
    DeviceCounts& counts = devices[id.node];
    counts.waiting += waits;
    counts.skipped += skips;
    counts.delivered += expected[id];
    counts.lost += static_cast<std::int64_t>(progress.undelivered(log.released).count() +
                                             progress.lost.count());
    if (!both(progress.refused.entries, held).empty())
      counts.refused += static_cast<std::int64_t>(progress.refused.readings);
  }
  DUNLIN_ASSIGN(std::optional<Output::Counts> found, output->count(delivered));
  if (!found) return table_of(devices, *logs, false);
  for (const auto& [id, readings] : expected) {
    const std::int64_t difference = static_cast<std::int64_t>((*found)[id]) - readings;
    (difference < 0 ? devices[id.node].missing : devices[id.node].surplus) += std::abs(difference);
  }
  return table_of(devices, *logs, true);
}

}  // namespace dunlin::gateway
