#include "common/api/status/metrics.h"

#include <prometheus/text_serializer.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <set>
#include <sstream>
#include <tuple>

#include "common/api/status/node_state.h"
#include "common/api/status/problems.h"
#include "common/base/version.h"
#include "common/core/log/internal_stream.h"
#include "common/core/replication/peers/micro_peer.h"
#include "common/security/certificate.h"
#include "common/security/private_file.h"

namespace dunlin::api {

namespace {

using replication::NodeStatus;
using telemetry::MetricsPage;

constexpr std::array<int, 3> kLagThresholds{10, 60, 600};  // in seconds

// A node whose lag and silence we monitor.
struct Awaited {
  const NodeStatus* status;
  Lag lag;
  std::uint64_t lost_entries = 0;
};

void add_cells(MetricsPage& page, const std::vector<Awaited>& nodes, Instant now) {
  struct CellLag {
    Lag worst;
    std::array<std::uint64_t, kLagThresholds.size()> lagging{};
  };
  std::map<std::string, CellLag> cells;
  Instant oldest = now;
  for (const Awaited& node : nodes) {
    CellLag& cell = cells[node.status->cell];
    include_in(cell.worst, *node.status, node.lag);
    oldest = std::min(oldest, node.status->turned_away.value_or(now));
    for (const replication::LogStatus& log : node.status->logs)
      oldest = std::min(oldest, log.behind_since.value_or(now));
    for (std::size_t i = 0; i < kLagThresholds.size(); ++i) {
      if (node.lag.age > std::chrono::seconds(kLagThresholds[i])) ++cell.lagging[i];
    }
  }
  auto& entries =
      page.gauge("dunlin_lag_entries_max",
                 "Entries that are missing here from the node furthest behind, by cell.");
  auto& age = page.gauge("dunlin_lag_seconds_max",
                         "Age of the oldest entry that is known but missing here, by cell.");
  auto& stale = page.gauge("dunlin_staleness_seconds_max",
                           "Age of the oldest entry that is or may be missing here, by cell.");
  auto& lagging = page.gauge("dunlin_nodes_lagging",
                             "Nodes whose log is behind by more than the threshold, by cell.");
  for (const auto& [name, cell] : cells) {
    entries.add(cell.worst.entries, {{"cell", name}});
    age.add(to_seconds(cell.worst.age), {{"cell", name}});
    stale.add(to_seconds(cell.worst.staleness), {{"cell", name}});
    for (std::size_t i = 0; i < kLagThresholds.size(); ++i) {
      lagging.add(cell.lagging[i],
                  {{"cell", name}, {"threshold", std::to_string(kLagThresholds[i]) + "s"}});
    }
  }
  page.gauge("dunlin_oldest_gap_age_seconds",
             "Time since the oldest gap in any log was first seen; 0 without gaps.")
      .add(to_seconds(now - oldest));
}

void add_peers(MetricsPage& page, const std::vector<Awaited>& nodes) {
  std::map<std::pair<std::string_view, std::string_view>, std::uint64_t> peers;
  for (const Awaited& node : nodes) {
    for (const char* state : {"up", "stale", "down"}) peers[{name_of(node.status->role), state}];
    ++peers[{name_of(node.status->role), name_of(node.status->state)}];
  }
  auto& family = page.gauge("dunlin_peers", "Other nodes known, by role and state.");
  for (const auto& [key, count] : peers)
    family.add(count, {{"role", std::string(key.first)}, {"state", std::string(key.second)}});
}

// An agent is in one cell, so Prometheus can add these counts up however the gateways overlap.
// In a group, all peers count, and so does this one.
void add_agents(MetricsPage& page, const std::vector<Awaited>& nodes, bool in_group) {
  struct Count {
    std::uint64_t reporting = 0, away = 0;
  };
  // The zero for an unknown cell overrules a gateway that has yet to learn the cells of its agents.
  std::map<std::string, Count> cells{{"", Count{in_group ? 1U : 0U, 0}}};
  for (const Awaited& node : nodes) {
    if (node.status->role == Role::gateway) continue;
    Count& count = cells[node.status->cell];
    ++(is_away(*node.status) ? count.away : count.reporting);
  }
  auto& family =
      page.gauge("dunlin_agents", "Agents of the fleet or peers of the group, by cell and state.");
  for (const auto& [cell, count] : cells) {
    family.add(count.reporting, {{"cell", cell}, {"state", "reporting"}});
    family.add(count.away, {{"cell", cell}, {"state", "away"}});
  }
}

// Chooses at most `nodes_max` nodes that get their own series in /metrics, and sorts them by id. If
// there are too many nodes, each kind of problem gets up to a quarter of the places for its worst
// nodes. The other nodes that an alert may name come next. The nodes with the lowest ids fill the
// rest, so that the choice is stable between scrapes.
std::vector<Awaited> choose_listed(std::vector<Awaited> all, const std::set<NodeId>& troubled,
                                   std::size_t nodes_max) {
  const auto by_id = [](const Awaited& a, const Awaited& b) {
    return a.status->node < b.status->node;
  };
  std::ranges::sort(all, by_id);
  if (all.size() <= nodes_max) return all;

  std::set<Awaited, decltype(by_id)> listed(by_id);
  const auto add_worst = [&](auto in_trouble, auto badness) {
    std::vector<Awaited> found;
    std::ranges::copy_if(all, std::back_inserter(found), in_trouble);
    std::ranges::stable_sort(found, std::greater(), badness);
    found.resize(std::min(found.size(), nodes_max / 4));
    listed.insert(found.begin(), found.end());
  };
  add_worst([](const Awaited& node) { return node.lag.age.count() > 0; },
            [](const Awaited& node) { return node.lag.age; });
  add_worst([](const Awaited& node) { return is_away(*node.status); },
            [](const Awaited& node) { return -node.status->last_seen; });
  add_worst([](const Awaited& node) { return node.lost_entries > 0; }, &Awaited::lost_entries);
  add_worst([](const Awaited& node) { return node.status->certified_until > 0; },
            [](const Awaited& node) { return -node.status->certified_until; });
  const auto is_long = [](const auto& silence) { return silence.second > kSilentSecondsMax; };
  std::ranges::stable_sort(all, {}, [&](const Awaited& node) {
    return std::tuple(!troubled.contains(node.status->node), !is_away(*node.status),
                      std::ranges::none_of(node.status->inputs.silent, is_long));
  });
  for (auto node = all.begin(); listed.size() < nodes_max; ++node) listed.insert(*node);
  return {listed.begin(), listed.end()};
}

// In a group, all nodes have the same role, whichever of them reports it.
std::string role_label(const NodeStatus& node, const node::NodeReport& report) {
  return std::string(name_of(report.group ? Role::peer : node.role));
}

// Returns whether we would know of a problem of the node. Returns nothing if that is the job of
// another gateway. Alerts go on while nobody would know.
std::optional<bool> is_heard(const NodeStatus& node, const node::NodeReport& report) {
  if (node.node == report.self) return true;
  if (is_away(node)) return false;
  if (!is_in_touch(node) || node.role == Role::gateway) return std::nullopt;
  return node.storage.has_value();  // it has reported since our start
}

void add_listed(MetricsPage& page, const std::vector<Awaited>& listed,
                const node::NodeReport& report) {
  auto& info = page.gauge("dunlin_node_info", "Always 1; the labels describe the node.");
  auto& heard = page.gauge("dunlin_node_heard",
                           "1 if this program has the present state of the node; 0 if it is away, "
                           "or has yet to report.");
  auto& lag = page.gauge("dunlin_node_lag_seconds",
                         "Age of the oldest entry of the node that is missing here.");
  auto& stale = page.gauge("dunlin_node_staleness_seconds",
                           "Age of the oldest entry of the node that is or may be missing here.");
  auto& seen = page.gauge("dunlin_node_last_seen_timestamp_seconds",
                          "When this program last heard of the node, as Unix time.");
  auto& schedule = page.gauge("dunlin_node_silence_max_seconds",
                              "How long the node may be silent by its schedule.");
  auto& skew = page.gauge("dunlin_clock_skew_seconds",
                          "How far the clock of the node is ahead of the local one.");
  auto& lost = page.gauge("dunlin_node_lost_entries", "Entries that the node declared lost.");
  auto& expiry = page.gauge("dunlin_node_certificate_expiry_timestamp_seconds",
                            "When the certificate of the node expires, as Unix time.");
  auto& size = page.gauge("dunlin_node_log_bytes",
                          "Size of the log on the disk of the node, as last reported.");
  auto& room = page.gauge("dunlin_node_disk_free_bytes",
                          "Free space on the disk of the node, as last reported.");
  auto& written = page.counter(
      "dunlin_node_bytes_written_total",
      "Bytes that the program of the node wrote to its disk, as last reported: flash wear.");
  auto& refused =
      page.counter("dunlin_node_readings_refused_total",
                   "Readings that the log of the node refused since its program started.");
  for (const Awaited& each : listed) {
    const NodeStatus& node = *each.status;
    const MetricsPage::Labels id{{"node", node.node.to_string()}};
    info.add(1,
             {id[0], {"name", node.name}, {"cell", node.cell}, {"role", role_label(node, report)}});
    if (const std::optional<bool> is = is_heard(node, report)) heard.add(*is, id);
    // A node that is cut off from the others must not vouch for itself.
    if (node.node != report.self) {
      lag.add(to_seconds(each.lag.age), id);
      stale.add(to_seconds(each.lag.staleness), id);
      if (node.last_seen > 0) seen.add(to_seconds(Duration(node.last_seen)), id);
    }
    if (node.silence_max > Duration()) schedule.add(to_seconds(node.silence_max), id);
    if (node.skew) skew.add(to_seconds(*node.skew), id);
    lost.add(each.lost_entries, id);
    if (node.certified_until > 0) expiry.add(to_seconds(Duration(node.certified_until)), id);
    if (node.storage) {
      size.add(node.storage->log_bytes, id);
      // The alerts about disks do not fit a small ring, which fills between any two Acks.
      if (!is_micro(node)) room.add(node.storage->free_bytes, id);
      if (!is_micro(node)) written.add(node.storage->written_bytes, id);
    }
    refused.add(node.inputs.refused, id);
  }
}

// Leaves out the nodes that are not in touch, because their reports may be outdated.
void add_silences(MetricsPage& page, const std::vector<Awaited>& listed) {
  auto& silent =
      page.gauge("dunlin_stream_silent_seconds", "Time since the last reading of a stream.");
  for (const Awaited& each : listed) {
    if (!is_in_touch(*each.status)) continue;
    const std::string node = each.status->node.to_string();
    for (const auto& [stream, time] : each.status->inputs.silent) {
      if (!is_internal_stream(stream)) silent.add(time, {{"node", node}, {"stream", stream}});
    }
  }
}

// Covers the listed nodes, and an agent's own link.
void add_links(MetricsPage& page, const std::vector<Awaited>& listed,
               const node::NodeReport& report) {
  auto& used = page.gauge("dunlin_node_link_used_bytes",
                          "Bytes on the link of the node in its billing month, as last reported.");
  auto& forecast = page.gauge("dunlin_node_link_forecast_bytes",
                              "Bytes that the node expects to have used when its month ends.");
  auto& budget = page.gauge("dunlin_node_link_budget_bytes", "Budget of the node for this month.");
  const auto add = [&](const NodeStatus& node) {
    if (!node.link || is_micro(node)) return;  // a microcontroller counts no bytes
    const MetricsPage::Labels id{{"node", node.node.to_string()}};
    used.add(node.link->used_bytes, id);
    if (node.link->forecast_bytes > 0) forecast.add(node.link->forecast_bytes, id);
    if (node.link->budget_bytes > 0) budget.add(node.link->budget_bytes, id);
  };
  for (const Awaited& each : listed) add(*each.status);
  const auto self = std::ranges::find(report.nodes, report.self, &NodeStatus::node);
  if (self != report.nodes.end()) add(*self);
}

void add_traffic(MetricsPage& page, const node::NodeReport& report) {
  const replication::Stats& stats = report.stats;
  auto& entries = page.counter("dunlin_entries_total", "Log entries, by direction.");
  entries.add(stats.entries_appended, {{"direction", "appended"}});
  entries.add(stats.entries_received, {{"direction", "received"}});
  auto& readings =
      page.counter("dunlin_readings_total", "Readings in those entries, by direction.");
  readings.add(stats.readings_appended, {{"direction", "appended"}});
  readings.add(stats.readings_received, {{"direction", "received"}});
  auto& bytes = page.counter("dunlin_bytes_total",
                             "Message payload bytes, by direction, lane and kind of message.");
  for (const auto& [key, traffic] : stats.traffic) {
    bytes.add(traffic.bytes, {{"direction", key.received ? "received" : "sent"},
                              {"lane", key.lane == replication::Lane::live ? "live" : "bulk"},
                              {"message", std::string(key.message)}});
  }
  auto& rounds = page.counter("dunlin_gossip_rounds_total", "Gossip rounds, by how they ended.");
  rounds.add(stats.vectors_equal, {{"result", "equal"}});
  rounds.add(stats.vectors_different, {{"result", "different"}});
  page.counter("dunlin_suppressed_total",
               "Digests left out because another replica had sent the same.")
      .add(stats.suppressed);
  page.counter("dunlin_signatures_verified_total", "Signatures of segments verified.")
      .add(stats.signatures_verified);
  if (report.broker.configured)
    page.gauge("dunlin_broker_connected",
               "1 while connected to the broker, or between the sends of a schedule.")
        .add(!report.broker.missing());
  if (report.group) {
    page.gauge("dunlin_group_links", "Peers of the group with which this one has a direct link.")
        .add(report.group->links);
    auto& linked = page.counter("dunlin_group_bytes_total", "Bytes on these links, by direction.");
    linked.add(report.group->bytes_sent, {{"direction", "sent"}});
    linked.add(report.group->bytes_received, {{"direction", "received"}});
  }
  page.counter("dunlin_broker_failures_total",
               "Connections to the broker that ended and attempts that failed, by reason.")
      .add_all("reason", report.broker.failures);
  page.gauge("dunlin_broker_exposed",
             "1 if traffic to a broker on another machine is not encrypted.")
      .add(report.broker_exposed);
  auto& items = page.gauge("dunlin_queue_items", "Waiting messages and disk requests, by queue.");
  items.add(report.messages_waiting, {{"queue", "mailbox"}});
  items.add(report.disk.waiting, {{"queue", "disk"}});
  auto& queued =
      page.gauge("dunlin_queue_bytes", "Bytes of waiting messages and disk requests, by queue.");
  queued.add(report.messages_waiting_bytes, {{"queue", "mailbox"}});
  queued.add(report.disk.waiting_bytes, {{"queue", "disk"}});
}

void add_storage(MetricsPage& page, const node::DiskState& disk, std::uint64_t entries) {
  page.gauge("dunlin_log_bytes", "Size of the log on disk.").add(disk.database_bytes);
  page.gauge("dunlin_log_entries", "Entries held, of all logs.").add(entries);
  page.gauge("dunlin_disk_free_bytes", "Free space where the log is stored.").add(disk.disk_free);
  page.counter("dunlin_bytes_written_total", "Bytes that this program wrote to disks: flash wear.")
      .add(disk.bytes_written);
  page.counter("dunlin_segments_merged_total", "Segments that compaction merged into larger ones.")
      .add(disk.segments_merged);
  page.gauge("dunlin_store_writable", "1 while the store accepts writes.").add(disk.writable);
  page.gauge("dunlin_quarantine_items", "Refused segments that are kept.").add(disk.quarantined);
}

void add_trouble(MetricsPage& page, const node::NodeReport& report) {
  const replication::Stats& stats = report.stats;
  page.counter("dunlin_lost_entries_total",
               "Own entries dropped before any gateway had them, by overflow policy.")
      .add_all("policy", stats.lost_entries);
  page.counter("dunlin_retired_readings_total",
               "Readings of other nodes that retention deleted here, by reason.")
      .add_all("reason", stats.retired_readings);
  page.counter(
          "dunlin_flushes_late_total",
          "Writes of own readings that were at least a second later than flush_interval demands.")
      .add(stats.flushes_late);
  page.gauge("dunlin_flush_late_seconds_max", "The longest delay of such a write since the start.")
      .add(to_seconds(stats.flush_late_max));
  page.counter("dunlin_quarantined_total", "Segments that were refused and kept, by reason.")
      .add_all("reason", stats.quarantined);
  page.counter("dunlin_forks_total", "Logs seen with two different histories.").add(stats.forks);
  page.counter("dunlin_clones_total", "Times that two machines used the key of one node.")
      .add(stats.clones);
  page.counter("dunlin_branches_total",
               "Own logs that differ at a gateway: a restored backup or a copied database.")
      .add(stats.branches);
  page.counter("dunlin_epochs_begun_total",
               "New epochs begun because an own log differed at a gateway.")
      .add(stats.epochs_begun);
  page.counter("dunlin_entries_moved_total", "Own entries moved into the present epoch.")
      .add(stats.entries_moved);
  auto& refused = page.counter("dunlin_messages_refused_total", "Messages refused, by reason.");
  refused.add_all("reason", stats.refused);
  if (report.messages_dropped > 0)
    refused.add(report.messages_dropped, {{"reason", "mailbox_full"}});
  page.counter("dunlin_mutes_total",
               "Times that this program ignored a flooding member for a while.")
      .add(report.mutes);
  auto& unknown = page.counter("dunlin_unknown_total",
                               "Ignored data from nodes with a newer version, by kind.");
  unknown.add(stats.unknown.messages, {{"kind", "message"}});
  unknown.add(stats.unknown.fields, {{"kind", "field"}});
  unknown.add(stats.unknown.operations, {{"kind", "operation"}});
  page.counter("dunlin_readings_refused_total", "Readings refused, by reason.")
      .add_all("reason", stats.readings_refused);
}

// Reads proc_pid_stat(5). Starts after the program's name, which may contain any character.
void add_resources(MetricsPage& page) {
  std::ifstream file("/proc/self/stat");
  std::string stat;
  std::getline(file, stat);
  std::istringstream fields(stat.substr(std::min(stat.rfind(')') + 1, stat.size())));
  const std::vector<std::string> of{std::istream_iterator<std::string>(fields), {}};
  // Returns a numeric field; `field` is its number in proc_pid_stat(5).
  const auto number = [&](std::size_t field) {
    return of.size() > field - 3 ? std::strtod(of[field - 3].c_str(), nullptr) : 0.0;
  };
  const auto ticks = static_cast<double>(::sysconf(_SC_CLK_TCK));
  page.gauge("process_resident_memory_bytes", "Resident memory size in bytes.")
      .add(number(24) * static_cast<double>(::sysconf(_SC_PAGESIZE)));
  page.counter("process_cpu_seconds_total", "User and system CPU time in seconds.")
      .add((number(14) + number(15)) / ticks);
  std::error_code none;
  std::uint64_t open_files = 0;
  for (std::filesystem::directory_iterator entry("/proc/self/fd", none), end; entry != end;
       entry.increment(none)) {
    open_files += 1;
  }
  page.gauge("process_open_fds", "Number of open file descriptors.").add(open_files);
  auto& started = page.gauge("process_start_time_seconds", "Start of the process, as Unix time.");
  std::ifstream boot("/proc/stat");
  for (std::string line; std::getline(boot, line);) {
    if (line.starts_with("btime ")) started.add(std::stod(line.substr(6)) + number(22) / ticks);
  }
}

}  // namespace

void add_node_metrics(MetricsPage& page, const node::NodeReport& report,
                      const std::set<NodeId>& troubled, std::size_t nodes_max) {
  std::vector<Awaited> nodes;
  std::optional<Awaited> self;
  std::uint64_t entries = 0;
  for (const NodeStatus& node : report.nodes) {
    Awaited each{&node, lag_of(node, report.now)};
    for (const replication::LogStatus& log : node.logs) {
      entries += log.held_entries;
      each.lost_entries += log.lost_entries;
    }
    if (is_awaited(node, report)) nodes.push_back(each);
    if (node.node == report.self) self = each;
  }
  // An agent of a fleet knows neither the other agents nor the name that people have given it.
  const bool is_agent = self && self->status->role == Role::agent && !report.group;
  auto& own =
      page.gauge("dunlin_self_info", "Always 1; the labels describe the node that answers.");
  if (self)
    own.add(1, {{"node", report.self.to_string()}, {"role", role_label(*self->status, report)}});
  add_peers(page, nodes);
  if (!is_agent) add_agents(page, nodes, report.group.has_value());
  add_cells(page, nodes, report.now.mono);
  std::vector<Awaited> listed = choose_listed(nodes, troubled, nodes_max);
  add_links(page, listed, report);
  page.gauge("dunlin_nodes_unlisted", "Nodes without series of their own.")
      .add(nodes.size() - listed.size());
  if (self && !is_agent) listed.push_back(*self);
  add_listed(page, listed, report);
  add_silences(page, listed);
  add_traffic(page, report);
  add_storage(page, report.disk, entries);
  add_trouble(page, report);
}

void add_process_metrics(MetricsPage& page, const std::string& certificate_file) {
  page.gauge("dunlin_build_info", "Always 1; the labels name the running version.")
      .add(1, {{"version", kVersion}, {"revision", kRevision}});
  add_resources(page);
  if (certificate_file.empty()) return;
  const Result<std::string> pem = security::read_private_file(certificate_file);
  const auto certificate = pem.ok() ? security::Certificate::from_pem(*pem) : pem.error();
  if (!certificate.ok()) return;
  page.gauge("dunlin_certificate_expiry_timestamp_seconds",
             "When the certificate of this node expires, as Unix time.")
      .add(to_seconds(Duration(certificate->validity().until)));
}

void Metrics::observe_replication_latency(Duration latency) {
  latency_.Observe(std::max(to_seconds(latency), 0.0));
}

std::string Metrics::render(MetricsPage page) const {
  using prometheus::MetricType;
  std::vector<prometheus::MetricFamily> families{
      {"dunlin_replication_latency_seconds",
       "Time from the append at the origin until the entry is durable here.",
       MetricType::Histogram,
       {latency_.Collect()}}};
  for (MetricsPage::Family& family : page.families) {
    families.push_back({family.name,
                        family.help,
                        family.is_counter ? MetricType::Counter : MetricType::Gauge,
                        {}});
    for (auto& [value, labels] : family.samples) {
      prometheus::ClientMetric& metric = families.back().metric.emplace_back();
      (family.is_counter ? metric.counter.value : metric.gauge.value) = value;
      for (auto& [name, text] : labels) metric.label.push_back({std::move(name), std::move(text)});
    }
  }
  std::ostringstream out;
  prometheus::TextSerializer().Serialize(out, families);
  return std::move(out).str();
}

}  // namespace dunlin::api
