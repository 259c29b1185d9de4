#include "common/api/status/metrics.h"

#include <gtest/gtest.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <fstream>
#include <limits>
#include <set>
#include <sstream>
#include <string>
#include <thread>
#include <vector>

namespace dunlin::api {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

using replication::PeerState;

constexpr Instant kMetricsNow{std::chrono::hours(1)};

// Adds a node whose id begins with the hex digits of `number`.
replication::NodeStatus& add_peer(node::NodeReport& report, int number, Duration lag,
                                  const char* cell = "north") {
  report.now.mono = kMetricsNow;
  replication::NodeStatus& peer = report.nodes.emplace_back();
  peer.node.bytes[0] = static_cast<std::uint8_t>(number >> 8);
  peer.node.bytes[1] = static_cast<std::uint8_t>(number);
  peer.cell = cell;
  peer.state = PeerState::up;
  peer.last_seen = 1'740'830'400'500'000;
  peer.logs.emplace_back().missing_entries = static_cast<std::uint64_t>(lag / seconds(1));
  peer.logs[0].behind_since = kMetricsNow - lag;
  return peer;
}

node::NodeReport full_report() {
  node::NodeReport report;
  add_peer(report, 0xb, seconds(5)).inputs = {.refused = 11, .silent = {{"boiler", 77}}};
  replication::NodeStatus& pond = add_peer(report, 0xa, milliseconds(61'500));
  pond.name = "pond \"7\"";
  pond.skew = milliseconds(-250);
  pond.logs[0].lost_entries = 9;
  pond.logs[0].held_entries = 15;
  pond.certified_until = 1'800'000'000'000'000;
  pond.storage = {.log_bytes = 4'096, .free_bytes = 1 << 20, .written_bytes = 77};
  add_peer(report, 0xc, seconds(601), "south").state = PeerState::down;
  report.nodes.back().role = Role::gateway;
  replication::Stats& s = report.stats;
  s.entries_received = 12;
  s.readings_received = 1'200;
  s.traffic[{true, replication::Lane::bulk, "segments"}].bytes = 9'000'000'000'000;
  s.vectors_equal = 7;
  s.suppressed = 21;
  s.signatures_verified = 12;
  s.lost_entries = {{"drop_oldest", 2}};
  s.quarantined = {{"bad_hash", 3}};
  s.forks = 1;
  s.clones = 5;
  s.branches = 6;
  s.epochs_begun = 7;
  s.entries_moved = 8;
  s.refused = {{"malformed", 4}};
  s.unknown.fields = 8;
  s.readings_refused = {{"storage_full", 5}};
  report.disk = {.writable = false,
                 .quarantined = 2,
                 .database_bytes = 4'096,
                 .disk_free = 1 << 20,
                 .segments_merged = 640,
                 .bytes_written = 8'192,
                 .waiting = 2};
  report.messages_waiting = 3;
  report.messages_waiting_bytes = 900;
  report.mutes = 9;
  report.broker.connected = true;
  report.broker.failures = {{"untrusted", 5}};
  report.broker_exposed = true;
  return report;
}

// Renders the page, and shortens node ids to their first four digits.
std::string page_of(const node::NodeReport& report, std::size_t nodes_max = 1000) {
  telemetry::MetricsPage page;
  add_process_metrics(page, "");
  add_node_metrics(page, report, {}, nodes_max);
  for (auto& family : page.families) {
    for (auto& [value, labels] : family.samples) {
      if (!labels.empty() && labels[0].first == "node") labels[0].second.resize(4);
    }
  }
  return Metrics().render(std::move(page));
}

// Returns the lines of a page that are samples.
std::set<std::string> samples(const std::string& page) {
  std::set<std::string> lines;
  std::istringstream in(page);
  for (std::string line; std::getline(in, line);) {
    if (!line.starts_with('#')) lines.insert(line);
  }
  return lines;
}

void expect_samples(const std::string& page, const std::vector<std::string>& wanted) {
  const auto lines = samples(page);
  for (const auto& line : wanted) EXPECT_TRUE(lines.contains(line)) << line << "\nin\n" << page;
}

TEST(Metrics, RendersTotalsAsTheyAre) {
  expect_samples(page_of(full_report()),
                 {R"(dunlin_entries_total{direction="received"} 12)",
                  R"(dunlin_readings_total{direction="received"} 1200)",
                  R"(dunlin_bytes_total{direction="received",lane="bulk",message="segments"} )"
                  "9000000000000",
                  R"(dunlin_gossip_rounds_total{result="equal"} 7)",
                  "dunlin_suppressed_total 21",
                  R"(dunlin_queue_items{queue="mailbox"} 3)",
                  R"(dunlin_queue_bytes{queue="mailbox"} 900)",
                  R"(dunlin_queue_items{queue="disk"} 2)",
                  "dunlin_log_bytes 4096",
                  "dunlin_log_entries 15",
                  "dunlin_disk_free_bytes 1048576",
                  "dunlin_bytes_written_total 8192",
                  "dunlin_segments_merged_total 640",
                  "dunlin_signatures_verified_total 12",
                  R"(dunlin_lost_entries_total{policy="drop_oldest"} 2)",
                  R"(dunlin_quarantined_total{reason="bad_hash"} 3)",
                  "dunlin_quarantine_items 2",
                  "dunlin_forks_total 1",
                  "dunlin_clones_total 5",
                  "dunlin_mutes_total 9",
                  "dunlin_branches_total 6",
                  "dunlin_epochs_begun_total 7",
                  "dunlin_entries_moved_total 8",
                  R"(dunlin_messages_refused_total{reason="malformed"} 4)",
                  R"(dunlin_unknown_total{kind="field"} 8)",
                  R"(dunlin_readings_refused_total{reason="storage_full"} 5)",
                  "dunlin_broker_connected 1",
                  R"(dunlin_broker_failures_total{reason="untrusted"} 5)",
                  "dunlin_broker_exposed 1",
                  "dunlin_store_writable 0",
                  "dunlin_oldest_gap_age_seconds 601"});
}

TEST(Metrics, ANodeThatIsAwayIsStaleAndOneThatSleepsAlarmsNobody) {
  node::NodeReport report;
  add_peer(report, 1, {}).state = PeerState::remote;
  add_peer(report, 2, {}).state = PeerState::down;
  report.nodes.back().unknown_for = seconds(70);
  add_peer(report, 3, {}).state = PeerState::asleep;
  report.nodes.back().unknown_for = report.nodes.back().silence_max = seconds(900);
  expect_samples(page_of(report), {R"(dunlin_agents{cell="north",state="reporting"} 2)",
                                   R"(dunlin_agents{cell="north",state="away"} 1)",
                                   R"(dunlin_node_staleness_seconds{node="0003"} 900)",
                                   R"(dunlin_staleness_seconds_max{cell="north"} 70)"});
}

TEST(Metrics, SaysWhetherItWouldKnowTheProblemsOfANode) {
  node::NodeReport report;
  add_peer(report, 1, {}).storage = {1, 1, 1};
  add_peer(report, 2, {});
  add_peer(report, 3, {}).state = PeerState::down;
  report.nodes.back().inputs.silent = {{"outdated", 9}};
  add_peer(report, 4, {}).state = PeerState::remote;
  const std::string page = page_of(report);
  expect_samples(page,
                 {R"(dunlin_node_heard{node="0001"} 1)", R"(dunlin_node_heard{node="0002"} 0)",
                  R"(dunlin_node_heard{node="0003"} 0)"});
  EXPECT_EQ(page.find(R"(dunlin_node_heard{node="0004"})"), std::string::npos);
  EXPECT_EQ(page.find("outdated"), std::string::npos);
}

TEST(Metrics, APeerCountsAndDescribesItselfButAnAgentDoesNot) {
  node::NodeReport report;
  report.self = add_peer(report, 1, {}, "").node;
  report.nodes.back().inputs.silent = {{"air", 7}};
  EXPECT_EQ(page_of(report).find("dunlin_agents{"), std::string::npos);
  EXPECT_EQ(page_of(report).find("dunlin_node_info{"), std::string::npos);
  report.group.emplace();
  report.nodes.back().role = Role::gateway;
  add_peer(report, 2, {}, "").role = Role::peer;
  const std::string page = page_of(report);
  expect_samples(page, {R"(dunlin_agents{cell="",state="reporting"} 2)",
                        R"(dunlin_self_info{node="0001",role="peer"} 1)",
                        R"(dunlin_node_info{node="0001",name="",cell="",role="peer"} 1)",
                        R"(dunlin_stream_silent_seconds{node="0001",stream="air"} 7)"});
  EXPECT_EQ(page.find(R"(last_seen_timestamp_seconds{node="0001"})"), std::string::npos);
}

TEST(Metrics, DerivesPeersAndCellsFromTheNodes) {
  expect_samples(page_of(full_report()),
                 {R"(dunlin_peers{role="agent",state="up"} 2)",
                  R"(dunlin_peers{role="agent",state="stale"} 0)",
                  R"(dunlin_peers{role="gateway",state="down"} 1)",
                  R"(dunlin_lag_entries_max{cell="north"} 61)",
                  R"(dunlin_lag_seconds_max{cell="north"} 61.5)",
                  R"(dunlin_lag_seconds_max{cell="south"} 601)",
                  R"(dunlin_nodes_lagging{cell="north",threshold="10s"} 1)",
                  R"(dunlin_nodes_lagging{cell="north",threshold="60s"} 1)",
                  R"(dunlin_nodes_lagging{cell="north",threshold="600s"} 0)",
                  R"(dunlin_nodes_lagging{cell="south",threshold="600s"} 1)",
                  R"(dunlin_node_lag_seconds{node="000a"} 61.5)",
                  R"(dunlin_node_last_seen_timestamp_seconds{node="000a"} 1740830400.5)",
                  R"(dunlin_node_info{node="000a",name="pond \"7\"",cell="north",role="agent"} 1)",
                  R"(dunlin_clock_skew_seconds{node="000a"} -0.25)",
                  R"(dunlin_node_lost_entries{node="000a"} 9)",
                  R"(dunlin_node_certificate_expiry_timestamp_seconds{node="000a"} 1800000000)",
                  R"(dunlin_node_log_bytes{node="000a"} 4096)",
                  R"(dunlin_node_disk_free_bytes{node="000a"} 1048576)",
                  R"(dunlin_node_bytes_written_total{node="000a"} 77)",
                  R"(dunlin_node_readings_refused_total{node="000b"} 11)",
                  R"(dunlin_stream_silent_seconds{node="000b",stream="boiler"} 77)",
                  "dunlin_nodes_unlisted 0"});
}

TEST(Metrics, ListsAtMostNodesMaxAndCountsTheOthers) {
  node::NodeReport s = full_report();
  s.nodes[1].last_seen = 0;
  const std::string page = page_of(s, 2);
  expect_samples(page, {R"(dunlin_node_lag_seconds{node="000a"} 61.5)",
                        R"(dunlin_node_lag_seconds{node="000c"} 601)", "dunlin_nodes_unlisted 1",
                        R"(dunlin_lag_seconds_max{cell="south"} 601)"});
  EXPECT_EQ(page.find(R"({node="000b"})"), std::string::npos);
  EXPECT_EQ(page.find(R"(last_seen_timestamp_seconds{node="000a"})"), std::string::npos)
      << "never seen: no time to show";
}

// The metrics page lists only a limited number of nodes. Those in trouble come first, so that
// alerts about them work in a fleet of any size.
TEST(Metrics, NodesInTroubleAreListedFirst) {
  node::NodeReport s;
  for (int n = 100; n < 200; ++n) {
    add_peer(s, n, seconds(n == 190 ? 5 : n == 191 ? 7 : n == 192 ? 6 : 0));
    s.nodes.back().last_seen = 1'000'000 * n;
    s.nodes.back().certified_until = 1'000'000'000;
  }
  s.nodes[93].state = PeerState::down;
  s.nodes[94].state = PeerState::stale;
  s.nodes[95].logs[0].lost_entries = 1;
  s.nodes[96].certified_until = 999'000'000;
  const std::string page = page_of(s, 8);
  std::vector<std::string> listed;
  for (int n = 100; n < 200; ++n) {
    const std::string id = s.nodes[static_cast<std::size_t>(n - 100)].node.to_string().substr(0, 4);
    if (page.find("dunlin_node_lag_seconds{node=\"" + id + "\"}") != std::string::npos)
      listed.push_back(std::to_string(n));
  }
  EXPECT_EQ(listed,
            (std::vector<std::string>{"100", "101", "191", "192", "193", "194", "195", "196"}));
}

TEST(Metrics, SeriesOfNodesEndAtABound) {
  const auto lines_of = [](std::size_t nodes) {
    node::NodeReport s;
    for (std::size_t n = 0; n < nodes; ++n) {
      add_peer(s, static_cast<int>(n) + 1, seconds(1));
      s.nodes.back().skew = milliseconds(1);
      s.nodes.back().certified_until = 1;
      s.nodes.back().storage = {1, 1, 1};
    }
    return samples(page_of(s)).size();
  };
  EXPECT_EQ(lines_of(5000), lines_of(1000));
  EXPECT_LE(lines_of(1000) - lines_of(0), 12'011U) << "as metrics.md says";
}

TEST(Metrics, LeavesOutUnknownValues) {
  node::NodeReport s;
  add_peer(s, 0xa, seconds(0));
  const std::string page = page_of(s);
  for (const char* unknown :
       {"dunlin_certificate_expiry_timestamp_seconds ", "dunlin_clock_skew_seconds{",
        "dunlin_node_certificate_expiry_timestamp_seconds{", "dunlin_node_log_bytes{",
        "dunlin_node_bytes_written_total{"}) {
    EXPECT_EQ(page.find(unknown), std::string::npos) << unknown;
  }
  expect_samples(page, {"dunlin_log_bytes 0", "dunlin_oldest_gap_age_seconds 0"});
}

TEST(Metrics, ObservesLatencyFromAnyThread) {
  Metrics metrics;
  metrics.observe_replication_latency(milliseconds(-20));
  std::vector<std::thread> threads;
  for (int t = 0; t < 4; ++t) {
    threads.emplace_back([&] {
      for (int i = 0; i < 250; ++i) metrics.observe_replication_latency(milliseconds(500));
    });
  }
  for (auto& thread : threads) thread.join();
  expect_samples(metrics.render({}),
                 {R"(dunlin_replication_latency_seconds_bucket{le="0.001"} 1)",
                  R"(dunlin_replication_latency_seconds_bucket{le="0.25"} 1)",
                  R"(dunlin_replication_latency_seconds_bucket{le="0.5"} 1001)",
                  R"(dunlin_replication_latency_seconds_bucket{le="3600"} 1001)",
                  "dunlin_replication_latency_seconds_sum 500",
                  "dunlin_replication_latency_seconds_count 1001"});
}

TEST(Metrics, PassesPromtool) {
  if (::system("command -v promtool >/dev/null 2>&1") != 0) {
    ASSERT_EQ(::getenv("CI"), nullptr) << "promtool (Debian package prometheus) is missing";
    GTEST_SKIP() << "promtool (Debian package prometheus) is missing";
  }
  const std::string page_file =
      testing::TempDir() + "dunlin-metrics-" + std::to_string(::getpid()) + ".txt";
  std::ofstream(page_file) << page_of(full_report());
  FILE* promtool = ::popen(("promtool check metrics <" + page_file + " 2>&1").c_str(), "r");
  ASSERT_NE(promtool, nullptr);
  std::string output;
  for (int c = ::fgetc(promtool); c != EOF; c = ::fgetc(promtool)) output += static_cast<char>(c);
  EXPECT_EQ(::pclose(promtool), 0);
  EXPECT_EQ(output, "");
  ::unlink(page_file.c_str());
}

}  // namespace
}  // namespace dunlin::api
