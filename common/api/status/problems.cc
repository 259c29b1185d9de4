#include "common/api/status/problems.h"

#include "common/api/status/node_state.h"
#include "common/base/problems/problem_table.h"
#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"
#include "common/core/log/internal_stream.h"
#include "common/core/replication/peers/micro_peer.h"
#include "common/fleet/silent_sensors.h"

namespace dunlin::api {

namespace {

using replication::NodeStatus;
using Problems = std::vector<Problem>;

// A node has a problem when it crosses one of these limits. docker/prometheus/rules has those of
// clocks and certificates, too.
constexpr Duration kLagMax = std::chrono::minutes(10);
constexpr Duration kSkewMax = std::chrono::seconds(5);
constexpr Duration kRenewAhead = std::chrono::days(21);
constexpr std::uint64_t kFreeBytesMin = 64 << 20;

// Returns the command that tells more about an agent from afar, or "" if it takes no commands.
std::string diagnose_advice(const NodeStatus& node) {
  const bool managed = node.speaks && std::ranges::count(node.speaks->capabilities, "managed") > 0;
  if (node.role != Role::agent || !managed) return "";
  // A device chooses its name, and people paste this command into a shell.
  const bool is_plain = !node.name.empty() && std::ranges::all_of(node.name, [](unsigned char c) {
    return std::isalnum(c) != 0 || c == '_' || c == '.' || c == '-';
  });
  const bool by_name = is_plain && node.name.front() != '-';
  return "`dunlin command run " + (by_name ? node.name : node.node.to_string()) +
         " diagnose` shows the details.";
}

// Fits the table's advice to the node that has the problem.
void fit_advice(const NodeStatus& node, Problem& problem) {
  const std::string_view for_micro = problem_table::find(problem.code)->micro_advice;
  if (is_micro(node) && !for_micro.empty()) problem.advice = for_micro;
  constexpr std::string_view kPlaceholder = "NODE_ID";
  if (const std::size_t at = problem.advice.find(kPlaceholder); at != std::string::npos)
    problem.advice.replace(at, kPlaceholder.size(), node.node.to_string());
  const std::string diagnose = diagnose_advice(node);
  if (diagnose.empty()) return;
  if (problem.code == "reported") problem.advice = diagnose;
  if (problem.code == "input_failing" || problem.code == "clock_skew")
    problem.advice += " " + diagnose;
}

void check_identity(const NodeStatus& node, UtcMicros now, Problems& out) {
  if (node.cloned) out.push_back(make_problem("cloned", "Two machines use this device's key."));
  if (node.turned_away)
    out.push_back(make_problem(
        "turned_away", "New logs of this device are refused, because it has too many logs."));
  if (node.certified_until == 0 || node.certified_until > now + kRenewAhead.count()) return;
  const std::string day = utc_text(node.certified_until).substr(0, 10);
  if (node.certified_until < now) {
    out.push_back(make_problem("certificate_expired", "The certificate expired on " + day + "."));
  } else {
    out.push_back(make_problem("certificate_expiring", "The certificate expires on " + day + "."));
  }
}

// If you read another field of a log here, add it to is_complete() in node/node.cc. Otherwise
// gaps_report() may omit the log.
void check_logs(const NodeStatus& node, const node::NodeReport& report, Problems& out) {
  const bool self = node.node == report.self;
  std::uint64_t lost = 0;
  bool forked = false;
  for (const auto& log : node.logs) {
    lost += log.lost_readings;
    forked = forked || log.forked;
  }
  // This is the device's own count. Some of these readings may have arrived anyway.
  if (lost > 0)
    out.push_back(make_notice(
        "lost", "The device dropped " + count_of(lost, "reading") +
                    (report.broker.configured ? " before a gateway had confirmed them." : ".")));
  if (std::ranges::any_of(node.logs, [](const auto& log) { return !log.gone.empty(); }))
    out.push_back(make_notice(
        "lost", "The gateway lacks readings that the device has deleted, or lost through damage.",
        {.advice = "If you restored the gateway, a newer backup may have them. Otherwise check the "
                   "device's disk."}));
  if (const std::uint64_t reduced = reduced_readings_of(node); reduced > 0)
    out.push_back(make_notice("lost", "The device has reduced " +
                                          count_of(reduced, "withheld reading") +
                                          " to summaries, to make room on its disk."));
  if (node.tables_refused)
    out.push_back(make_problem(
        "over_quota",
        self
            ? "Changes of tables take half of this device's storage, so it accepts no more of them."
            : "The device's changes of tables exceed its quota, so no more of them are stored "
              "here.",
        {.advice = self ? "Delete a third of the rows, or raise `max_bytes` in `[storage]`."
                        : "Revoke the device, or raise `table_quota` in `[storage]` on all devices "
                          "with tables."}));
  // Only a fleet repairs a fork, and a peer keeps its own branch.
  if (forked && self && report.group) {
    out.push_back(make_problem(
        "forked", "This peer's log has two histories, so its data differs from that of the others.",
        {.advice = "Export what it has written since its restore, and give it an empty folder."}));
    out.back().severity = Problem::Severity::critical;
  } else if (forked) {
    out.push_back(
        make_notice("forked",
                    "A log of this device had two different histories, so some of its readings or "
                    "additions to counters may count twice or be missing."));
  }
}

// A microcontroller reports before the Ack that frees its flash. So its figure counts only while
// we lack entries, or while it accepts no Ack.
bool has_full_ring(const NodeStatus& node, const node::NodeReport& report) {
  return node.storage && node.storage->free_bytes < node.storage->log_bytes / 8 &&
         (lag_of(node, report.now).entries > 0 ||
          std::ranges::count(node.inputs.problems, "no_ack", &replication::Vector::Problem::code) >
              0);
}

void check_running(const NodeStatus& node, const node::NodeReport& report, Problems& out) {
  const bool behind = lag_of(node, report.now).age > kLagMax && !node.turned_away;
  if (behind && is_micro(node))
    out.push_back(
        make_problem("behind",
                     "Readings or their times have been missing for more than ten minutes. The "
                     "device may no longer have them."));
  if (behind && !is_micro(node))
    out.push_back(make_problem("behind", "Readings have been missing for more than ten minutes."));
  if (is_micro(node) && has_full_ring(node, report))
    out.push_back(make_problem(
        "behind", "The flash is nearly full of readings that no gateway has acknowledged."));
  if (!is_micro(node) && node.storage && node.storage->log_bytes > 0 &&
      node.storage->free_bytes < kFreeBytesMin)
    out.push_back(make_problem("disk_low", "The disk has less than 64 MiB free."));
  if (node.skew && std::chrono::abs(*node.skew) > kSkewMax) {
    const auto skew = std::chrono::round<std::chrono::seconds>(*node.skew).count();
    out.push_back(make_problem("clock_skew", "The clock is " + std::to_string(std::abs(skew)) +
                                                 " seconds " + (skew > 0 ? "ahead." : "behind.")));
    if (skew > 0 && !report.now.confirmed())
      out.back().advice =
          "The gateway's own clock is not confirmed, and probably stale. Set it, or let it reach a "
          "time server.";
  }
}

// Returns the problem for a code of agent/micro, which sends no cause.
std::optional<Problem> micro_problem(std::string_view code) {
  if (code == "no_ack")
    return make_problem("not_acknowledged",
                        "No gateway that the device's credentials name answers it, so it cannot "
                        "deliver its readings.");
  if (code == "storage_failed")
    return make_problem("storage_failed", "The device cannot read or write its flash.");
  if (code == "clock_wrong")
    return make_problem("clock_skew",
                        "The device's clock was far off when it asked for the time. Its readings "
                        "since the previous contact may have wrong times.");
  return std::nullopt;
}

// Returns a problem that another node has reported. A device chooses these texts, so we show them
// as quotations, and accept only codes whose advice concerns the device itself.
Problem reported_problem(const NodeStatus& node, const replication::Vector::Problem& said) {
  constexpr std::string_view kOfDevices[] = {
      "input_failing",   "readings_refused", "sensor_silent",     "no_effect", "times_uncertain",
      "too_many_series", "budget_low",       "sending_summaries", "former_key"};
  if (const auto known = micro_problem(said.code); known && is_micro(node)) return *known;
  const auto silent =
      said.code == fleet::kSensorSilent ? fleet::SilentSensors::decode(said.cause) : std::nullopt;
  const std::string cause =
      "The device reports: " + foreign_text(silent ? silent->notice().cause : said.cause,
                                            replication::kProblemCauseBytesMax);
  if (said.code == "device_copied" && !node.certified_class)
    return make_notice(
        "device_copied", cause,
        {.advice = "If it replaces the original, run `dunlin device replace ORIGINAL NODE_ID`."});
  const bool accepted = std::ranges::count(kOfDevices, said.code) > 0;
  Problem problem = make_problem(*problem_table::find(accepted ? said.code : "reported"), cause);
  if (!accepted && problem_table::find(said.code) != nullptr) problem.subject = said.code;
  return notice_unless(said.warning, std::move(problem));
}

Problem offline_problem(const NodeStatus& node) {
  const Departure departure = departure_of(node);
  if (departure != Departure::stopped)
    return make_problem("offline",
                        departure == Departure::lost
                            ? "The device is offline. It has lost its link without a clean stop."
                            : "The device is offline.",
                        {.since = node.last_seen});
  return make_problem(
      "offline", "The device is offline. Dunlin was stopped, or its machine was shut down.",
      {.since = node.last_seen,
       .advice = "Start it again. If Dunlin does not start, run `dunlin doctor` on the device."});
}

void check_inputs(const NodeStatus& node, const node::NodeReport& report, Problems& out) {
  const auto has_details = [&](std::string_view code) {
    const auto listed = [&](const Problem& each) { return each.code == code; };
    if (node.node == report.self && std::ranges::any_of(report.problems, listed)) return true;
    return std::ranges::count(node.inputs.problems, code, &replication::Vector::Problem::code) > 0;
  };
  // An agent reports only its most urgent problems, but the types of all failing inputs.
  for (const std::string& type : node.inputs.failing) {
    if (has_details("input_failing")) break;
    out.push_back(
        make_problem("input_failing", "An input of the type " + foreign_text(type) + " fails."));
  }
  if (node.inputs.refused > 0 && !has_details("readings_refused") && !has_details("input_failing"))
    out.push_back(make_notice("readings_refused", "Some readings could not be read or stored."));
  for (const auto& [stream, silent] : node.inputs.silent) {
    if (silent <= kSilentSecondsMax || is_internal_stream(stream)) continue;
    out.push_back(make_notice("sensor_silent", "The stream " + foreign_text(stream) +
                                                   " has had no reading for more than an hour."));
  }
}

// A gateway subscribes to its own Hello, which it sends 30 s before its first Roster.
bool hears_nothing(const replication::Stats& stats) {
  bool sent_roster = false;
  for (const auto& [kind, traffic] : stats.traffic) {
    if (kind.received) return false;
    sent_roster = sent_roster || kind.message == "roster";
  }
  return sent_roster;
}

Problem unconfirmed_clock(const Moment& now, Role role) {
  const std::string who = role == Role::peer ? "peer" : "gateway";
  const std::string cause = "Nothing has confirmed the " + who + "'s clock since the boot, so ";
  if (!now.synchronised())
    return make_problem(
        "clock_unconfirmed",
        cause + "times may be too early. The " + who +
            " waits up to twelve hours, and then corrects them if it can." +
            (role == Role::peer
                 ? ""
                 : " Charts, rules and Home Assistant go on, but other sinks wait."));
  if (Duration(utc_now() - system_utc()) <= NodeClock::kDriftMax)
    return make_problem("clock_unconfirmed",
                        cause + "the times of new readings count as approximate.");
  return make_problem(
      "clock_skew",
      "The system clock was behind after the boot, and nothing has confirmed the time since. New "
      "readings may be dated too early.",
      {.advice = "Set the clock of the " + who + ", or let it reach a time server."});
}

void check_group(const node::NodeReport& report, Problems& out) {
  const group::State& group = *report.group;
  if (group.cloned)
    out.push_back(make_problem(
        "cloned",
        "Another running peer has a copy of this one's data directory, so they cannot link.",
        {.advice = "Stop both, delete the copy's node.key, and start them again. They keep their "
                   "data."}));
  // One address is enough to find the group, so the others may be away.
  for (const std::string& text : group.unreachable) {
    const bool has_other_key = text.ends_with(group::kOtherKey);
    out.push_back(
        notice_unless(group.links == 0 || has_other_key,
                      make_problem("peer_unreachable", "Cannot link with " + text + ".")));
  }
  if (group.port == 0)
    out.push_back(make_problem(
        "peer_unreachable", "This peer runs without the key of its group, so it links with nobody.",
        {.advice = "Start it with the key."}));
  if (group.port != 0 && group.links == 0 && group.unreachable.empty())
    out.push_back(make_notice("no_peers", "This peer has no link with another one."));
  const auto has_cut = [](const NodeStatus& node) {
    return std::ranges::any_of(node.logs, [](const auto& log) { return !log.cut.empty(); });
  };
  if (std::ranges::any_of(report.nodes, has_cut))
    out.push_back(
        make_notice("readings_cut", "A size limit has cut the oldest readings of the group."));
}

// Agents exchange nothing without a gateway, so one that has met none must not look healthy.
bool has_never_met_gateway(const node::NodeReport& report) {
  constexpr Duration kPatience = std::chrono::minutes(1);
  if (!report.broker.connected || report.now.mono < report.broker.first_connected + kPatience)
    return false;
  return std::ranges::none_of(report.nodes, [&](const NodeStatus& node) {
    const auto is_acked = [](const auto& log) { return log.acked_entries > 0; };
    return node.role == Role::gateway ||
           (node.node == report.self && std::ranges::any_of(node.logs, is_acked));
  });
}

}  // namespace

Problems own_problems(const node::NodeReport& report) {
  Problems out;
  if (!report.disk.writable)
    out.push_back(
        make_problem("store_not_writable",
                     "New readings are refused, because the disk is full, read-only or broken."));
  const auto self = std::ranges::find(report.nodes, report.self, &NodeStatus::node);
  if (!report.now.confirmed() && self != report.nodes.end() && self->role != Role::agent)
    out.push_back(unconfirmed_clock(report.now, self->role));
  if (!report.broker.connected && !report.broker.reason.empty())
    out.push_back(
        make_problem("broker_not_connected", "The broker is unreachable: " + report.broker.reason));
  if (report.broker.connected && hears_nothing(report.stats))
    out.push_back(make_problem(
        "broker_not_connected", "The broker accepts the connection, but delivers no messages.",
        {.advice = "Check this gateway's rights in the access list, and reload the broker."}));
  const auto awaited = [&](const NodeStatus& node) { return is_awaited(node, report); };
  if (has_never_met_gateway(report))
    out.push_back(make_problem("no_gateway",
                               "The device reaches its broker, but has never met a gateway, which "
                               "would take its readings and changes of tables."));
  if (report.group) check_group(report, out);
  if (!report.broker.configured && !report.group && std::ranges::any_of(report.nodes, awaited))
    out.push_back(make_problem(
        "bad_configuration",
        "The device has logs of other devices, but no broker, so it hears none of them.",
        {.advice = "Add the section [broker] with its `url` to the configuration, and reload."}));
  if (report.disk.quarantined > 0)
    out.push_back(make_problem(
        "quarantine",
        "The quarantine holds " + count_of(report.disk.quarantined, "refused segment") + "."));
  return out;
}

Problems problems_of(const NodeStatus& node, bool offline, const node::NodeReport& report) {
  Problems out;
  check_identity(node, report.now.utc, out);
  // While this node has no broker connection, every other node seems offline. Do not report them:
  // own_problems() reports the lost connection instead.
  if (offline && report.broker.connected) out.push_back(offline_problem(node));
  // Laptops and scripts come and go, so an absent peer needs no attention.
  if (offline && report.group && report.listens())
    out.push_back(make_notice(
        "offline", "The peer is away. Neither this one nor its neighbours have a link with it.",
        {.since = node.last_seen}));
  if (!offline) {
    check_running(node, report, out);
    if (node.node != report.self) {
      for (const auto& said : node.inputs.problems) out.push_back(reported_problem(node, said));
    }
    check_inputs(node, report, out);
  }
  check_logs(node, report, out);
  for (Problem& problem : out) fit_advice(node, problem);
  return out;
}

}  // namespace dunlin::api
