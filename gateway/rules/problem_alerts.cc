#include "gateway/rules/problem_alerts.h"

#include <algorithm>

#include "common/base/problems/problem_table.h"
#include "common/base/text/text.h"
#include "common/base/text/utf8.h"
#include "common/node/peer_state.h"

namespace dunlin::gateway {

namespace {

// The problems of servers, rules, sinks and inputs. The others are about devices or clients, or
// follow from a lost server. A stranger could cause some of them.
constexpr ProblemCode kSentCodes[] = {"store_not_writable",
                                      "database_needs_repair",
                                      "database_damaged",
                                      "file_damaged",
                                      "storage_failed",
                                      "tables_behind",
                                      "disk_low",
                                      "max_bytes_near",
                                      "backup_failed",
                                      "broker_not_connected",
                                      "authority_failing",
                                      "server_unusable",
                                      "revocation_incomplete",
                                      "cloned",
                                      "certificate_expiring",
                                      "certificate_expired",
                                      "renewal_failed",
                                      "clock_skew",
                                      "consensus_halted",
                                      "consensus_unavailable",
                                      "bad_configuration",
                                      "rule_problem",
                                      "sink_down",
                                      "sink_problem",
                                      "input_failing",
                                      "readings_refused",
                                      "too_many_series",
                                      "settings_refused"};
constexpr std::size_t kCauseBytesMax = 1000;

// Returns the identity of a problem. All gateways share the problems of rules, so those have no
// node.
std::string series_of(const std::string& code, const NodeId& node, const std::string& subject) {
  Tags tags{{"code", code}};
  if (code != "rule_problem") tags.emplace_back("node", node.to_string());
  if (!subject.empty()) tags.emplace_back("subject", subject);
  return rules::series_key(tags);
}

std::string tag_in(const std::string& series, std::string_view name) {
  const Tags tags = rules::tags_of_series(series);
  return std::string(tag_value(tags, name));
}

Problem lost_server(const replication::NodeStatus& node, const std::string& own_name,
                    std::size_t unwatched) {
  std::string cause =
      "The server " + foreign_text(own_name) + " cannot hear " + foreign_text(node.name) + ".";
  if (unwatched > 0)
    cause += " It has not heard " + count_of(unwatched, "device") +
             " since, and cannot tell if they are silent.";
  return make_problem("offline", cause,
                      {.node = node.node, .advice = "Check the power and the network of both."});
}

}  // namespace

void ProblemAlerts::observe(const node::NodeReport& report, const std::vector<Problem>& problems,
                            const std::set<std::string>& undecided, const LostServers& servers) {
  const Duration passed = started_ ? report.now.mono - now_.mono : Duration();
  now_ = report.now;
  started_ = started_.value_or(now_);
  self_ = report.self.to_string();
  gateways_.clear();
  for (const replication::NodeStatus& node : report.nodes) {
    if (node.node == report.self || (node.role == Role::gateway && !node.revoked))
      gateways_[node.node.to_string()] = node.name;
  }
  std::map<std::string, Problem> present;
  const auto add = [&](Problem problem) {
    if (!problem.cause.ends_with('.')) problem.cause += '.';
    const auto [known, is_new] = present.try_emplace(
        series_of(problem.code, problem.node.value_or(report.self), problem.subject), problem);
    if (!is_new) known->second.cause += " " + problem.cause;
  };
  for (const Problem& each : problems) {
    const auto has_code = [&](const ProblemCode& sent) { return sent.kind.code == each.code; };
    if (each.severity != Problem::Severity::notice && std::ranges::any_of(kSentCodes, has_code) &&
        gateways_.contains(each.node.value_or(report.self).to_string()))
      add(each);
  }
  for (const replication::NodeStatus& node : report.nodes) {
    if (node.role != Role::gateway || !node::is_awaited(node, report) || !node::is_away(node) ||
        !report.broker.configured)
      continue;
    if (report.broker.connected && !servers.is_behind_first(node.node)) {
      add(lost_server(node, gateways_[self_], servers.unwatched()));
    } else {
      tracked_[series_of("offline", node.node, "")].seen = now_;
    }
  }
  for (const std::string& subject : undecided) {
    for (const char* const code : {"rule_problem", "input_failing"})
      tracked_[series_of(code, report.self, subject)].seen = now_;
  }
  for (auto& [series, each] : tracked_) {
    if (std::exchange(each.present, false) && present.contains(series)) each.lasted += passed;
    if (!present.contains(series) && now_.mono >= each.seen.mono + kDelay)
      each = {.seen = each.seen};
  }
  for (const auto& [series, problem] : present) {
    Tracked& each = tracked_[series];
    // A starting gateway briefly misses other servers. A later outage gets its own start time.
    constexpr Duration kMoment = std::chrono::seconds(10);
    if (each.lasted < kMoment && now_.mono > each.seen.mono + passed) each.began = 0;
    each = {fitted_utf8(problem.cause, kCauseBytesMax),
            problem.advice,
            each.began == 0 ? now_.utc : each.began,
            each.lasted,
            true,
            now_};
  }
  // An ended problem stays for a while, because the message about its end may have to wait.
  std::erase_if(tracked_, [this](const auto& each) {
    return now_.mono > each.second.seen.mono + std::chrono::days(1);
  });
}

std::optional<rules::Alert> ProblemAlerts::end_of(const std::string& series,
                                                  const rules::Alert& notified) const {
  // Only the gateway that has sent a problem knows whether it lasts.
  if (notified.evaluator != self_ && gateways_.contains(notified.evaluator)) return {};
  const auto known = tracked_.find(series);
  const Moment seen = known == tracked_.end() ? *started_ : known->second.seen;
  if (now_.mono < seen.mono + kDelay) return {};
  rules::Alert alert = notified;
  const std::string node = tag_in(series, "node");
  const bool is_gone = !node.empty() && !gateways_.contains(node);
  alert.state = is_gone ? rules::State::withdrawn : rules::State::ok;
  alert.episode.ended = is_gone ? 0 : std::max(seen.utc, alert.episode.began);
  return alert;
}

Notifier::Notifications ProblemAlerts::notifications_for(
    const Receiver& receiver, const fleet::NotifiedAlerts& notified) const {
  Notifier::Notifications all;
  if (!started_) return all;
  const auto subject_of = [&](const std::string& series, const std::string& summary) {
    const std::string node = tag_in(series, "node");
    const auto name = gateways_.find(node);
    return Subject{.fleet = receiver.fleet,
                   .rule = kProblemRule,
                   .node = node.empty() ? NodeId().to_string() : node,
                   .device = name == gateways_.end() ? node : name->second,
                   .series = series,
                   .summary = summary};
  };
  const auto add = [&](const fleet::AlertKey& key, const Subject& subject,
                       const rules::Alert& alert, const rules::Alert* last, bool resends) {
    rules::Alert shown = alert;
    shown.value.clear();  // the table keeps the cause there, for the message about the end
    all[key] = {alert, message_of(subject, shown, last, receiver.audience), resends};
  };
  fleet::AlertKey key{receiver.channel, kProblemRule, ""};
  for (auto row = notified.lower_bound(key);
       row != notified.end() && row->first.channel == key.channel && row->first.rule == key.rule;
       ++row) {
    const auto& [known, last] = *row;
    if (last.state != rules::State::firing) continue;
    const std::optional<rules::Alert> end = end_of(known.series, last);
    if (end || receiver.is_resend_due(known))
      add(known, subject_of(known.series, last.value), end.value_or(last), &last, !end);
  }
  for (const auto& [series, each] : tracked_) {
    if (!each.present || each.lasted < kDelay) continue;
    key.series = series;
    const auto row = notified.find(key);
    const rules::Alert* const last = row == notified.end() ? nullptr : &row->second;
    const Subject subject = subject_of(series, each.cause + " " + each.advice);
    // A channel that takes the message about its own failure works again.
    if ((last != nullptr && last->state == rules::State::firing) || !receiver.admits(subject) ||
        tag_in(series, "subject") == subject_of_channel(receiver.channel))
      continue;
    const rules::Episode episode{each.began, last == nullptr ? 1 : last->episode.count + 1,
                                 each.began};
    add(key, subject, {rules::State::firing, tag_in(series, "code"), self_, episode, each.cause},
        last, false);
  }
  return all;
}

}  // namespace dunlin::gateway
