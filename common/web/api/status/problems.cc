#include "common/web/api/status/problems.h"

#include "common/base/text.h"
#include "common/base/wall_clock.h"
#include "common/core/log/internal_stream.h"
#include "common/core/replication/micro_peer.h"
#include "common/node/link_problems.h"
#include "common/web/api/status/node_state.h"

namespace dunlin::api {

namespace {

using replication::NodeStatus;
using enum Problem::Severity;
using Problems = std::vector<Problem>;

// A node has a problem when it crosses one of these limits. Keep them equal to those of the alerts
// in docker/prometheus/rules.
constexpr Duration kLagMax = std::chrono::minutes(10);
constexpr Duration kSkewMax = std::chrono::seconds(5);
constexpr Duration kRenewAhead = std::chrono::days(21);
constexpr std::uint64_t kFreeBytesMin = 64 << 20;

constexpr std::uint64_t kSilentSecondsMax = 3600;

constexpr char kRenewMicro[] =
    "Run `dunlin device renew NAME.credentials`, and write the new file to the device.";

// Returns how to learn more about a node. An agent that takes commands tells it from afar.
std::string where_to_look(const NodeStatus& node, const node::NodeReport& report) {
  if (is_micro(node)) return "Its firmware gets the details from the calls of the library.";
  const bool managed = node.speaks && std::ranges::count(node.speaks->capabilities, "managed") > 0;
  if (node.role != Role::agent || !managed)
    return node.node == report.self ? "The log of the service has the details."
                                    : "It takes no commands, so run `dunlin doctor` there.";
  // A device chooses its name, and people paste this command into a shell.
  const bool is_plain = !node.name.empty() && std::ranges::all_of(node.name, [](unsigned char c) {
    return std::isalnum(c) != 0 || c == '_' || c == '.' || c == '-';
  });
  const bool by_name = is_plain && node.name.front() != '-';
  return "`dunlin command run " + (by_name ? node.name : node.node.to_string()) +
         " diagnose` shows the details.";
}

void check_identity(const NodeStatus& node, UtcMicros now, Problems& out) {
  if (node.cloned)
    out.push_back({critical, "cloned", "Two machines use this node's key.",
                   is_micro(node) ? "Give each board its own credentials with `dunlin device add "
                                    "NAME --micro`. Then run `dunlin device revoke " +
                                        node.node.to_string() + "`."
                                  : "Stop one of them, delete its data directory, and add it as a "
                                    "new device. This problem shows until the gateway restarts."});
  if (node.turned_away)
    out.push_back({critical, "turned_away",
                   "New logs of this node are refused, because it has too many logs.",
                   is_micro(node) ? "Keep the firmware from erasing the flash of the log."
                                  : "Give the node a data directory that survives a restart."});
  if (node.certified_until == 0 || node.certified_until > now + kRenewAhead.count()) return;
  const std::string day = utc_text(node.certified_until).substr(0, 10);
  if (node.certified_until < now) {
    out.push_back({critical, "certificate_expired", "The certificate expired on " + day + ".",
                   is_micro(node) ? kRenewMicro
                                  : "If the node is still yours, run `dunlin device readmit " +
                                        node.node.to_string() +
                                        "` on the server. Without a server, run `dunlin device "
                                        "renew BUNDLE`, and restart the node with that bundle."});
  } else {
    out.push_back({warning, "certificate_expiring", "The certificate expires on " + day + ".",
                   is_micro(node) ? kRenewMicro : "Run `dunlin node renew` on the node."});
  }
}

void check_logs(const NodeStatus& node, const node::NodeReport& report, Problems& out) {
  const bool self = node.node == report.self;
  std::uint64_t lost = 0;
  bool forked = false;
  for (const auto& log : node.logs) {
    lost += log.lost_readings;
    forked = forked || log.forked;
  }
  if (lost > 0 && !report.broker.configured)
    out.push_back({notice, "lost", "The node dropped " + count_of(lost, "reading") + ".",
                   "Raise `max_bytes` in `[storage]`, or make room on the disk."});
  if (lost > 0 && report.broker.configured)
    out.push_back(
        {notice, "lost",
         "The node dropped " + count_of(lost, "reading") +
             (self ? " before a gateway had confirmed them." : " before a gateway had them."),
         is_micro(node)
             ? "Give its log more flash, so that it can stay offline longer. A new key or an old "
               "image of the flash also drops the readings that wait."
             : "Raise `max_bytes` in `[storage]`, so that the node can stay offline longer."});
  if (const std::uint64_t reduced = reduced_readings_of(node); reduced > 0)
    out.push_back({notice, "reduced",
                   "The node has reduced " + count_of(reduced, "withheld reading") +
                       " to summaries, to make room on its disk.",
                   "To keep raw readings longer, raise `max_bytes` in `[storage]`."});
  if (node.tables_refused)
    out.push_back(
        {warning, "table_quota",
         self
             ? "Changes of tables take half of this node's storage, so it accepts no more of them."
             : "The node's changes of tables exceed its quota, so no more of them are stored here.",
         self
             ? "Raise `max_bytes` in `[storage]`."
             : "Revoke the node, or raise `table_quota` in `[storage]` on all nodes with tables."});
  if (forked)
    out.push_back({notice, "forked",
                   "A log of this node had two different histories, so some of its readings or "
                   "additions to counters may count twice or be missing.",
                   "Check its data from around the restore. If nobody restored or copied its "
                   "database, revoke the node."});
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
    out.push_back({warning, "behind",
                   "Readings or their times have been missing for more than ten minutes. The "
                   "device may no longer have them.",
                   "It sends all that it has while it is connected. A gap that remains, as after a "
                   "restore of this gateway, closes only from another gateway or a newer backup. "
                   "See `dunlin fleet gaps`."});
  if (behind && !is_micro(node))
    out.push_back(
        {warning, "behind", "Readings have been missing for more than ten minutes.",
         "A slow link catches up by itself. If a whole cell is behind, check the broker."});
  if (is_micro(node) && has_full_ring(node, report))
    out.push_back(
        {warning, "flash_low",
         "The flash is nearly full of readings that no gateway has acknowledged.",
         "Keep the device connected until it has caught up, or it drops the oldest readings."});
  if (!is_micro(node) && node.storage && node.storage->log_bytes > 0 &&
      node.storage->free_bytes < kFreeBytesMin)
    out.push_back({warning, "disk_low", "The disk has less than 64 MiB free.",
                   "Look for another program that fills the disk, or install a larger one."});
  if (node.skew && std::chrono::abs(*node.skew) > kSkewMax) {
    const auto skew = std::chrono::round<std::chrono::seconds>(*node.skew).count();
    out.push_back(
        {warning, "clock_skew",
         "The clock is " + std::to_string(std::abs(skew)) + " seconds " +
             (skew > 0 ? "ahead." : "behind."),
         is_micro(node)
             ? "Check the firmware's `clock_ms`, also across deep sleep, and any time that it sets."
             : "Check that both machines reach a time server. " + where_to_look(node, report)});
  }
}

// Lists the problems that another node has reported. A device chooses these texts, so we show them
// as quotations, with our own advice, and never as critical.
void add_reported(const NodeStatus& node, const node::NodeReport& report, Problems& out) {
  for (const replication::Vector::Problem& said : node.inputs.problems) {
    constexpr std::string_view kOfInputs[] = {
        "input_failing",       "readings_refused", "series_silent",
        "step_unmatched",      "too_many_streams", "values_out_of_range",
        "texts_among_numbers", "times_uncertain",  "input_silent"};
    const std::string cause =
        "The node reports: " + foreign_text(said.cause, replication::kProblemCauseBytesMax);
    if (const std::string advice = node::link_advice(said.code); !advice.empty()) {
      out.push_back({said.warning ? warning : notice, said.code, cause, advice});
      continue;
    }
    if (is_micro(node) && said.code == "no_ack") {
      out.push_back(
          {warning, said.code,
           "No gateway that the device's credentials name answers it, so it cannot deliver its "
           "readings.",
           std::string("Start such a gateway, or name the present ones. ") + kRenewMicro});
      continue;
    }
    if (is_micro(node) && said.code == "storage_failed") {
      out.push_back({warning, said.code, "The device cannot read or write its flash.",
                     "Check the flash, its driver and the power supply, or replace the board."});
      continue;
    }
    if (is_micro(node) && said.code == "clock_wrong") {
      out.push_back({warning, said.code,
                     "The device's clock was far off when it asked for the time. Its readings "
                     "since the previous contact may have wrong times.",
                     "Check that the firmware sets `woke` only if `clock_ms` has kept counting, "
                     "and check any time that it sets."});
      continue;
    }
    if (said.code == "device_copied" && !node.certified_class) {
      out.push_back({said.warning ? warning : notice, said.code, cause,
                     "It counts as a new device. If it replaces the original, run `dunlin device "
                     "replace ORIGINAL " +
                         node.node.to_string() + "`."});
      continue;
    }
    if (said.code == "former_key") {
      out.push_back({said.warning ? warning : notice, said.code, cause,
                     "Wait for entries that may still arrive. If the device cannot send them, run "
                     "`dunlin reading export` on the device and "
                     "`dunlin reading import` here. Check the tables that the original changed."});
      continue;
    }
    const bool of_input = std::ranges::count(kOfInputs, said.code) > 0;
    out.push_back({said.warning ? warning : notice, of_input ? said.code : "reported", cause,
                   (of_input ? "Check the sensor and the settings of its input. " : "") +
                       where_to_look(node, report)});
  }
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
    out.push_back({warning, "input_failing",
                   "An input of the type " + foreign_text(type) + " fails.",
                   "Check the sensor and its cable. " + where_to_look(node, report)});
  }
  if (node.inputs.refused > 0 && !has_details("readings_refused") && !has_details("input_failing"))
    out.push_back({notice, "readings_refused", "Some readings could not be read or stored.",
                   where_to_look(node, report)});
  for (const auto& [stream, silent] : node.inputs.silent) {
    if (silent <= kSilentSecondsMax || is_internal_stream(stream)) continue;
    out.push_back(
        {notice, "stream_silent",
         "The stream " + foreign_text(stream) + " has had no reading for more than an hour.",
         "If that is unusual, check the sensor and its cable. " + where_to_look(node, report)});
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

}  // namespace

Problems own_problems(const node::NodeReport& report) {
  Problems out;
  if (!report.disk.writable)
    out.push_back(
        {critical, "store_not_writable",
         "New readings are refused, because the disk is full, read-only or broken.",
         "Make room, lower `min_free_bytes` in [storage], or replace the disk. A gateway makes "
         "room after `dunlin retention set`, or after `dunlin reading delete` and `dunlin "
         "correction purge`."});
  if (!report.broker.connected && !report.broker.reason.empty())
    out.push_back(
        {critical, "broker_not_connected", "The broker is unreachable: " + report.broker.reason,
         report.broker.reason.find(" refused: ") != std::string::npos
             ? "Check the login in [broker], the node's certificate, and the broker's log."
             : "Check that the broker runs. Devices keep their readings meanwhile."});
  if (report.broker.connected && hears_nothing(report.stats))
    out.push_back({critical, "broker_silent",
                   "The broker accepts the connection, but delivers no messages.",
                   "Check this gateway's rights in the access list, and reload the broker."});
  const auto awaited = [&](const NodeStatus& node) { return is_awaited(node, report); };
  if (!report.broker.configured && std::ranges::any_of(report.nodes, awaited))
    out.push_back({warning, "no_broker",
                   "The node has logs of other nodes, but no broker, so it hears none of them.",
                   "Add the section [broker] with its `url` to the configuration, and reload."});
  if (report.disk.quarantined > 0)
    out.push_back(
        {warning, "quarantine",
         "The quarantine holds " + count_of(report.disk.quarantined, "refused segment") + ".",
         "Look at the senders and reasons, then release or discard each segment."});
  return out;
}

Problems problems_of(const NodeStatus& node, bool offline, const node::NodeReport& report) {
  Problems out;
  check_identity(node, report.now.utc, out);
  // While this node has no broker connection, every other node seems offline. Do not report them:
  // own_problems() reports the lost connection instead.
  if (offline && report.broker.connected)
    out.push_back({warning, "offline", "The node is offline.",
                   "Check its power and its network. It sends its stored readings when it returns.",
                   node.last_seen});
  if (!offline) {
    check_running(node, report, out);
    if (node.node != report.self) add_reported(node, report, out);
    check_inputs(node, report, out);
  }
  check_logs(node, report, out);
  return out;
}

}  // namespace dunlin::api
