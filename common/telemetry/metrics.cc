#include "common/telemetry/metrics.h"

#include <prometheus/histogram.h>
#include <prometheus/registry.h>
#include <prometheus/text_serializer.h>

#include <algorithm>
#include <array>
#include <map>
#include <optional>
#include <set>
#include <sstream>
#include <utility>
#include <vector>

namespace dunlin::telemetry {

namespace {

using prometheus::MetricType;
using Labels = std::vector<prometheus::ClientMetric::Label>;

constexpr auto kGauge = MetricType::Gauge;
constexpr auto kCounter = MetricType::Counter;

struct Threshold {
  const char* label;
  Duration lag;
};
constexpr std::array<Threshold, 3> kThresholds{{{"10s", std::chrono::seconds(10)},
                                                {"60s", std::chrono::seconds(60)},
                                                {"600s", std::chrono::seconds(600)}}};

const prometheus::Histogram::BucketBoundaries kLatencySeconds{
    0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300, 900, 3600};

double seconds(Duration duration) {
  return std::chrono::duration<double>(duration).count();
}

// Appends samples to the metric family that was last added to the /metrics page. Adding another
// family invalidates this object.
class Family {
 public:
  explicit Family(prometheus::MetricFamily& family) : family_(family) {}

  template <typename T>
  Family& add(T value, Labels labels = {}) {
    prometheus::ClientMetric metric;
    metric.label = std::move(labels);
    (family_.type == kCounter ? metric.counter.value : metric.gauge.value) =
        static_cast<double>(value);
    family_.metric.push_back(std::move(metric));
    return *this;
  }
  Family& add_all(const char* label, const std::vector<Snapshot::Total>& totals) {
    for (const auto& [value, total] : totals) add(total, {{label, value}});
    return *this;
  }

 private:
  prometheus::MetricFamily& family_;
};

class Page {
 public:
  Family family(MetricType type, const char* name, const char* help) {
    families_.push_back({name, help, type, {}});
    return Family(families_.back());
  }
  void append(std::vector<prometheus::MetricFamily> families) {
    std::move(families.begin(), families.end(), std::back_inserter(families_));
  }
  std::string text() const {
    std::ostringstream out;
    prometheus::TextSerializer().Serialize(out, families_);
    return std::move(out).str();
  }

 private:
  std::vector<prometheus::MetricFamily> families_;
};

struct CellLag {
  std::uint64_t entries_max = 0;
  Duration max{0};
  std::array<std::uint64_t, kThresholds.size()> lagging{};
};

void add_cells(Page& page, const std::vector<Snapshot::Node>& nodes) {
  std::map<std::string, CellLag> cells;
  for (const auto& node : nodes) {
    CellLag& cell = cells[node.cell];
    cell.entries_max = std::max(cell.entries_max, node.lag_entries);
    cell.max = std::max(cell.max, node.lag);
    for (std::size_t i = 0; i < kThresholds.size(); ++i) {
      if (node.lag > kThresholds[i].lag) ++cell.lagging[i];
    }
  }
  auto entries_max =
      page.family(kGauge, "dunlin_lag_entries_max",
                  "Entries that are missing here from the node furthest behind, by cell.");
  for (const auto& [name, cell] : cells) entries_max.add(cell.entries_max, {{"cell", name}});
  auto seconds_max =
      page.family(kGauge, "dunlin_lag_seconds_max",
                  "Age of the oldest entry that is known but missing here, by cell.");
  for (const auto& [name, cell] : cells) seconds_max.add(seconds(cell.max), {{"cell", name}});
  auto lagging = page.family(kGauge, "dunlin_nodes_lagging",
                             "Nodes whose log is behind by more than the threshold, by cell.");
  for (const auto& [name, cell] : cells) {
    for (std::size_t i = 0; i < kThresholds.size(); ++i) {
      lagging.add(cell.lagging[i], {{"cell", name}, {"threshold", kThresholds[i].label}});
    }
  }
}

void add_peers(Page& page, const std::vector<Snapshot::Node>& nodes) {
  std::map<std::pair<std::string, std::string>, std::uint64_t> peers;
  for (const auto& node : nodes) {
    for (const char* state : {"up", "stale", "down"}) peers[{node.role, state}];
    ++peers[{node.role, node.state}];
  }
  auto family = page.family(kGauge, "dunlin_peers", "Other nodes known, by role and state.");
  for (const auto& [key, count] : peers) {
    family.add(count, {{"role", key.first}, {"state", key.second}});
  }
}

// Chooses at most `nodes_max` nodes that get their own series in /metrics, and sorts them by id. If
// there are too many nodes, each kind of problem gets up to a quarter of the places for its worst
// nodes. The nodes with the lowest ids fill the rest, so that the choice is stable between scrapes.
std::vector<const Snapshot::Node*> choose_listed(const std::vector<Snapshot::Node>& nodes,
                                                 std::size_t nodes_max) {
  using Node = Snapshot::Node;
  std::vector<const Node*> all;
  all.reserve(nodes.size());
  for (const auto& node : nodes) all.push_back(&node);
  const auto by_id = [](const Node* a, const Node* b) { return a->node < b->node; };
  std::sort(all.begin(), all.end(), by_id);
  if (all.size() <= nodes_max) return all;

  std::set<const Node*, decltype(by_id)> listed(by_id);
  const auto add_worst = [&](auto in_trouble, auto badness) {
    std::vector<const Node*> found;
    std::copy_if(all.begin(), all.end(), std::back_inserter(found),
                 [&](const Node* node) { return in_trouble(*node); });
    std::stable_sort(found.begin(), found.end(),
                     [&](const Node* a, const Node* b) { return badness(*a) > badness(*b); });
    found.resize(std::min(found.size(), nodes_max / 4));
    listed.insert(found.begin(), found.end());
  };
  add_worst([](const Node& node) { return node.lag.count() > 0; },
            [](const Node& node) { return node.lag; });
  add_worst([](const Node& node) { return node.state == "stale" || node.state == "down"; },
            [](const Node& node) { return -node.last_seen; });
  add_worst([](const Node& node) { return node.lost_entries > 0; },
            [](const Node& node) { return node.lost_entries; });
  add_worst([](const Node& node) { return node.certified_until > 0; },
            [](const Node& node) { return -node.certified_until; });
  for (auto node = all.begin(); listed.size() < nodes_max; ++node) listed.insert(*node);
  return {listed.begin(), listed.end()};
}

void add_nodes(Page& page, const std::vector<Snapshot::Node>& nodes, std::size_t nodes_max) {
  const std::vector<const Snapshot::Node*> listed = choose_listed(nodes, nodes_max);
  using Node = Snapshot::Node;
  // Adds a metric with one series for each node. Omits nodes for which `value_of` returns nothing.
  const auto add = [&](MetricType type, const char* name, const char* help, auto value_of) {
    auto family = page.family(type, name, help);
    for (const Node* node : listed) {
      if (const std::optional<double> value = value_of(*node))
        family.add(*value, {{"node", node->node}});
    }
  };
  const auto of_storage = [](std::uint64_t Node::Storage::*what) {
    return [what](const Node& node) {
      return node.storage ? std::optional(static_cast<double>((*node.storage).*what))
                          : std::nullopt;
    };
  };
  const auto time = [](UtcMicros Node::*what) {
    return [what](const Node& node) {
      return node.*what > 0 ? std::optional(seconds(Duration(node.*what))) : std::nullopt;
    };
  };
  auto info = page.family(kGauge, "dunlin_node_info", "Always 1; the labels describe the node.");
  for (const Node* node : listed) {
    info.add(
        1,
        {{"node", node->node}, {"name", node->name}, {"cell", node->cell}, {"role", node->role}});
  }
  add(kGauge, "dunlin_node_lag_seconds",
      "Age of the oldest entry of the node that is missing here.",
      [](const Node& node) { return std::optional(seconds(node.lag)); });
  add(kGauge, "dunlin_node_last_seen_timestamp_seconds",
      "When this program last heard of the node, as Unix time.", time(&Node::last_seen));
  add(kGauge, "dunlin_clock_skew_seconds",
      "How far the clock of the node is ahead of the local one.", [](const Node& node) {
        return node.skew ? std::optional(seconds(*node.skew)) : std::nullopt;
      });
  add(kGauge, "dunlin_node_lost_entries", "Entries that the node declared lost.",
      [](const Node& node) { return std::optional(static_cast<double>(node.lost_entries)); });
  add(kGauge, "dunlin_node_certificate_expiry_timestamp_seconds",
      "When the certificate of the node expires, as Unix time.", time(&Node::certified_until));
  add(kGauge, "dunlin_node_log_bytes", "Size of the log on the disk of the node, as last reported.",
      of_storage(&Node::Storage::log_bytes));
  add(kGauge, "dunlin_node_disk_free_bytes",
      "Free space on the disk of the node, as last reported.",
      of_storage(&Node::Storage::free_bytes));
  add(kCounter, "dunlin_node_bytes_written_total",
      "Bytes that the program of the node wrote to its disk, as last reported: flash wear.",
      of_storage(&Node::Storage::written_bytes));
  add(kCounter, "dunlin_node_readings_refused_total",
      "Readings that the log of the node refused since its program started.",
      [](const Node& node) { return std::optional(static_cast<double>(node.readings_refused)); });
  auto streams =
      page.family(kGauge, "dunlin_stream_silent_seconds",
                  "Time since the last reading of a stream, as last reported by its node.");
  for (const Node* node : listed) {
    for (const auto& [stream, seconds] : node->streams_silent)
      streams.add(seconds, {{"node", node->node}, {"stream", stream}});
  }
  page.family(kGauge, "dunlin_nodes_unlisted", "Nodes without series of their own.")
      .add(nodes.size() - listed.size());
}

void add_readings(Page& page, const Snapshot& s) {
  const auto add = [&](const char* name, const char* help, auto value_of) {
    auto family = page.family(kGauge, name, help);
    for (const Snapshot::Reading& reading : s.newest) {
      family.add(value_of(reading), {{"stream", reading.stream},
                                     {"field", reading.field},
                                     {"node", reading.node},
                                     {"name", reading.name}});
    }
  };
  add("dunlin_reading", "Newest value of a field that [http] readings names.",
      [](const Snapshot::Reading& reading) { return reading.value; });
  add("dunlin_reading_timestamp_seconds", "Time of that value, as Unix time.",
      [](const Snapshot::Reading& reading) { return seconds(Duration(reading.time)); });
  page.family(kGauge, "dunlin_readings_unlisted",
              "Newest values without a series, and fields without a value, by reason.")
      .add_all("reason", s.newest_unlisted);
}

void add_traffic(Page& page, const Snapshot& s) {
  page.family(kCounter, "dunlin_entries_total", "Log entries, by direction.")
      .add_all("direction", s.entries);
  page.family(kCounter, "dunlin_readings_total", "Readings in those entries, by direction.")
      .add_all("direction", s.readings);
  auto bytes = page.family(kCounter, "dunlin_bytes_total",
                           "Message payload bytes, by direction, lane and kind of message.");
  for (const auto& b : s.bytes) {
    bytes.add(b.total, {{"direction", b.direction}, {"lane", b.lane}, {"message", b.message}});
  }
  page.family(kCounter, "dunlin_gossip_rounds_total", "Gossip rounds, by how they ended.")
      .add_all("result", s.gossip_rounds);
  page.family(kCounter, "dunlin_suppressed_total",
              "Digests left out because another replica had sent the same.")
      .add(s.suppressed);
  page.family(kCounter, "dunlin_signatures_verified_total", "Signatures of segments verified.")
      .add(s.signatures_verified);
  page.family(kGauge, "dunlin_broker_connected", "1 while connected to the broker.")
      .add(s.broker_connected);
  page.family(kCounter, "dunlin_broker_failures_total",
              "Connections to the broker that ended and attempts that failed, by reason.")
      .add_all("reason", s.broker_failures);
  page.family(kGauge, "dunlin_broker_exposed",
              "1 if traffic to a broker on another machine is not encrypted.")
      .add(s.broker_exposed);
  page.family(kGauge, "dunlin_http_exposed",
              "1 if plain HTTP, without authentication, is open to other machines.")
      .add(s.http_exposed);
}

void add_storage(Page& page, const Snapshot& s) {
  page.family(kGauge, "dunlin_log_bytes", "Size of the log on disk.").add(s.log_bytes);
  page.family(kGauge, "dunlin_log_entries", "Entries held, of all logs.").add(s.log_entries);
  if (s.disk_free_bytes) {
    page.family(kGauge, "dunlin_disk_free_bytes", "Free space where the log is stored.")
        .add(*s.disk_free_bytes);
  }
  page.family(kCounter, "dunlin_bytes_written_total",
              "Bytes that this program wrote to disks: flash wear.")
      .add(s.bytes_written);
  page.family(kCounter, "dunlin_segments_merged_total",
              "Segments that compaction merged into larger ones.")
      .add(s.segments_merged);
  page.family(kGauge, "dunlin_store_writable", "1 while the store accepts writes.")
      .add(s.store_writable);
}

void add_consensus(Page& page, const Snapshot::Consensus& s) {
  page.family(kGauge, "dunlin_consensus_available", "1 while this gateway can write agreed tables.")
      .add(s.available);
  page.family(kGauge, "dunlin_consensus_halted",
              "1 while agreed tables wait for CONSENSUS RECOVER, because etcd has lost writes.")
      .add(s.halted);
  page.family(kGauge, "dunlin_consensus_revision", "The last agreed write that this gateway has.")
      .add(s.revision);
  page.family(kCounter, "dunlin_consensus_writes_total", "Writes to agreed tables, by outcome.")
      .add_all("outcome", s.writes);
}

void add_process(Page& page, const Snapshot& s) {
  auto items =
      page.family(kGauge, "dunlin_queue_items", "Waiting messages and disk requests, by queue.");
  for (const auto& queue : s.queues) items.add(queue.items, {{"queue", queue.name}});
  auto bytes = page.family(kGauge, "dunlin_queue_bytes",
                           "Bytes of waiting messages and disk requests, by queue.");
  for (const auto& queue : s.queues) bytes.add(queue.bytes, {{"queue", queue.name}});
  if (s.certified_until > 0) {
    page.family(kGauge, "dunlin_certificate_expiry_timestamp_seconds",
                "When the certificate of this node expires, as Unix time.")
        .add(seconds(Duration(s.certified_until)));
  }
  page.family(kGauge, "process_resident_memory_bytes", "Resident memory size in bytes.")
      .add(s.process.resident_bytes);
  page.family(kCounter, "process_cpu_seconds_total", "User and system CPU time in seconds.")
      .add(s.process.cpu_seconds);
  page.family(kGauge, "process_open_fds", "Number of open file descriptors.")
      .add(s.process.open_files);
  page.family(kGauge, "process_start_time_seconds", "Start of the process, as Unix time.")
      .add(s.process.started);
}

void add_trouble(Page& page, const Snapshot& s) {
  page.family(kGauge, "dunlin_oldest_gap_age_seconds",
              "Time since the oldest gap in any log was first seen; 0 without gaps.")
      .add(seconds(s.oldest_gap_age));
  page.family(kCounter, "dunlin_lost_entries_total",
              "Own entries dropped before any gateway had them, by overflow policy.")
      .add_all("policy", s.lost_entries);
  page.family(kCounter, "dunlin_retired_readings_total",
              "Readings of other nodes that retention deleted here, by reason.")
      .add_all("reason", s.retired_readings);
  page.family(
          kCounter, "dunlin_flushes_late_total",
          "Writes of own readings that were at least a second later than flush_interval demands.")
      .add(s.flushes_late);
  page.family(kGauge, "dunlin_flush_late_seconds_max",
              "The longest delay of such a write since the start.")
      .add(seconds(s.flush_late_max));
  page.family(kCounter, "dunlin_quarantined_total",
              "Segments that were refused and kept, by reason.")
      .add_all("reason", s.quarantined);
  page.family(kGauge, "dunlin_quarantine_items", "Refused segments that are kept.")
      .add(s.quarantine_items);
  page.family(kCounter, "dunlin_forks_total", "Logs seen with two different histories.")
      .add(s.forks);
  page.family(kCounter, "dunlin_clones_total", "Times that two machines used the key of one node.")
      .add(s.clones);
  page.family(kCounter, "dunlin_branches_total",
              "Own logs that differ at a gateway: a restored backup or a copied database.")
      .add(s.branches);
  page.family(kCounter, "dunlin_epochs_begun_total",
              "New epochs begun because an own log differed at a gateway.")
      .add(s.epochs_begun);
  page.family(kCounter, "dunlin_entries_moved_total", "Own entries moved into the present epoch.")
      .add(s.entries_moved);
  page.family(kCounter, "dunlin_messages_refused_total", "Messages refused, by reason.")
      .add_all("reason", s.messages_refused);
  page.family(kCounter, "dunlin_mutes_total",
              "Times that this program ignored a flooding member for a while.")
      .add(s.mutes);
  page.family(kCounter, "dunlin_http_refused_total", "Requests refused, by reason.")
      .add_all("reason", s.http_refused);
  page.family(kCounter, "dunlin_unknown_total",
              "Ignored data from nodes with a newer version, by kind.")
      .add_all("kind", s.unknown);
  page.family(kCounter, "dunlin_readings_refused_total", "Readings refused, by reason.")
      .add_all("reason", s.readings_refused);
  page.family(kCounter, "dunlin_input_errors_total", "Errors while reading inputs, by input.")
      .add_all("input", s.input_errors);
  page.family(kGauge, "dunlin_inputs_down",
              "Inputs that hang, or wait to be started again after a failure, by input.")
      .add_all("input", s.inputs_down);
}

void add_sinks(Page& page, const std::vector<Snapshot::Sink>& sinks) {
  using Sink = Snapshot::Sink;
  if (sinks.empty()) return;
  const auto add = [&](MetricType type, const char* name, const char* help, auto value) {
    Family family = page.family(type, name, help);
    for (const Sink& sink : sinks) family.add(std::invoke(value, sink), {{"sink", sink.name}});
  };
  add(kGauge, "dunlin_sink_up", "1 while the sink's engine answers.", &Sink::up);
  add(kGauge, "dunlin_sink_gateways", "Gateways that feed the sink's engine.", &Sink::gateways);
  add(kGauge, "dunlin_sink_lag_seconds",
      "How long the log furthest behind has waited for the sink.",
      [](const Sink& sink) { return seconds(sink.lag); });
  add(kGauge, "dunlin_sink_waiting_entries", "Entries that the sink has to send, without replays.",
      &Sink::waiting_entries);
  add(kGauge, "dunlin_sink_replay_entries", "Entries of replays that the sink has to send.",
      &Sink::replay_entries);
  add(kGauge, "dunlin_sink_lost_entries", "Entries that were deleted before the engine had them.",
      &Sink::lost_entries);
  add(kCounter, "dunlin_sink_readings_total", "Readings that the sink has delivered.",
      &Sink::readings);
  add(kCounter, "dunlin_sink_refused_readings_total", "Readings that the engine will never take.",
      &Sink::refused_readings);
  add(kCounter, "dunlin_sink_failures_total", "Failed attempts to reach the engine or to write.",
      &Sink::failures);
}

}  // namespace

struct Metrics::Impl {
  MetricsOptions options;
  prometheus::Registry registry;
  prometheus::Histogram& latency =
      prometheus::BuildHistogram()
          .Name("dunlin_replication_latency_seconds")
          .Help("Time from the append at the origin until the entry is durable here.")
          .Register(registry)
          .Add({}, kLatencySeconds);
};

Metrics::Metrics(MetricsOptions options) : impl_(std::make_unique<Impl>()) {
  impl_->options = std::move(options);
}
Metrics::~Metrics() = default;

void Metrics::observe_replication_latency(Duration latency) {
  impl_->latency.Observe(std::max(seconds(latency), 0.0));
}

std::string Metrics::render(const Snapshot& snapshot) const {
  const MetricsOptions& options = impl_->options;
  Page page;
  page.family(kGauge, "dunlin_build_info", "Always 1; the labels name the running version.")
      .add(1, {{"version", options.version}, {"revision", options.revision}});
  add_peers(page, snapshot.nodes);
  add_cells(page, snapshot.nodes);
  add_nodes(page, snapshot.nodes, options.nodes_max);
  page.append(impl_->registry.Collect());
  add_traffic(page, snapshot);
  add_storage(page, snapshot);
  add_trouble(page, snapshot);
  add_sinks(page, snapshot.sinks);
  if (snapshot.consensus) add_consensus(page, *snapshot.consensus);
  add_process(page, snapshot);
  add_readings(page, snapshot);
  return page.text();
}

}  // namespace dunlin::telemetry
