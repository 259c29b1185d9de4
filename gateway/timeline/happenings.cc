#include "gateway/timeline/happenings.h"

#include "common/api/status/node_state.h"
#include "common/api/status/problems.h"
#include "gateway/timeline/changes.h"

namespace dunlin::gateway {

namespace {

// A node must stay offline, and a problem absent, for this long before the timeline says so.
constexpr Duration kSettleTime = std::chrono::seconds(2);
// After a start, the parts of the gateway and the devices need this long to repeat their problems.
constexpr Duration kRelearnTime = std::chrono::seconds(30);
// After the gateway has connected, devices get this long to connect too. So a restart of the broker
// makes no entry for each device.
constexpr Duration kReconnectTime = std::chrono::minutes(3);

// The number of a node's state.
constexpr std::int64_t kPresenceUnknown = 0, kOnline = 1, kOffline = 2;

// The key of a problem continues with the node and the code. Its number counts the problems with
// that code, and its text has their causes. The same holds for notices.
constexpr std::string_view kProblemKey = "problem ", kNoticeKey = "notice ";
// The text of a notice may have a growing count. Record its changes at most this often.
constexpr Duration kNoticeEvery = std::chrono::hours(1);
// The key of an alert continues with the node, the rule, a line feed and the series. Its number
// identifies the episode, and its text has the condition while the alert fires.
constexpr std::string_view kAlertKey = "alert ";
constexpr std::size_t kNodeDigits = 32;

// Returns whether entries of another kind cover the problems with this code.
bool has_own_kind(std::string_view code) {
  return code == "offline" || code == "rule_firing" || code == "settings_refused" ||
         code == "update_failed" || code == "rollout_paused";
}

std::string departure_text(const replication::NodeStatus& node) {
  const api::Departure departure = api::departure_of(node);
  if (departure == api::Departure::stopped)
    return "Dunlin was stopped, or the machine was shut down.";
  return departure == api::Departure::lost ? "It lost its link without a clean stop." : "";
}

}  // namespace

Result<Duration> HappeningRecorder::look() {
  node::NodeReport report = started_ ? context_.node().gaps_report() : context_.node().report();
  DUNLIN_TRY(controller_.read_view([&report](const FleetView& view) {
    for (replication::NodeStatus& node : report.nodes) {
      if (view.replacements.renamed.empty()) return;
      const std::string id = node.node.to_string();
      if (view.replacements.present(id) == id) node.name = view.replacements.name_of(id, node.name);
    }
  }));
  now_ = report.now;
  // A new timeline does not know when the nodes of an older database appeared.
  if (!started_ && store_.states().empty()) {
    for (const replication::NodeStatus& node : report.nodes) {
      if (!node.logs.empty())
        store_.set(TimelineStore::key_of_node(node.node.to_string()),
                   {kPresenceUnknown, node.name});
    }
  }
  if (!started_) started_ = now_.mono;
  if (connects_ != report.broker.connects || report.broker.missing()) {
    connects_ = report.broker.connects;
    connected_ = now_;
    heard_.clear();
    returned_.clear();
    silent_since_.clear();
  }
  note_problems(look_at_nodes(report));
  const std::size_t series = note_alerts();
  DUNLIN_TRY(controller_.read_view(std::bind_front(&HappeningRecorder::note_reports, this)));
  return std::chrono::milliseconds(900) + node::routine_pause(report.nodes.size() + series / 80);
}

HappeningRecorder::Problems HappeningRecorder::look_at_nodes(const node::NodeReport& report) {
  Problems problems;
  for (const replication::NodeStatus& node : report.nodes) {
    if (node.authority) continue;
    const std::string id = node.node.to_string(), key = TimelineStore::key_of_node(id);
    const auto known = store_.states().find(key);
    const bool is_new = known == store_.states().end(), self = node.node == report.self;
    store_.set(key, {is_new ? kPresenceUnknown : known->second.number, node.name});
    if (is_new && !self)
      store_.add({.kind = "device", .action = "appeared", .node = id, .detail = node.cell});
    if (node.revoked) continue;
    if (!self && !report.listens()) continue;
    const bool offline = !self && api::is_away(node);
    if (!self) note_presence(node, offline);
    if (!offline) problems[node.node] = api::problems_of(node, false, report);
  }
  std::vector<Problem>& own = problems[report.self];
  std::ranges::move(api::own_problems(report), std::back_inserter(own));
  std::ranges::move(context_.status().problems, std::back_inserter(own));
  for (const Problem& problem : report.problems) {
    const auto place = problems.find(problem.node.value_or(report.self));
    if (place != problems.end()) place->second.push_back(problem);
  }
  return problems;
}

// The device reports the other causes itself, and may add the details of this one.
std::string HappeningRecorder::return_text(const replication::NodeStatus& node) const {
  const auto before = runs_.find(node.node);
  const bool kept_running =
      before != runs_.end() && before->second == node.run && node.run != Nonce();
  return kept_running
             ? "Dunlin has not restarted meanwhile, so its link was interrupted, or it hung."
             : "";
}

void HappeningRecorder::note_presence(const replication::NodeStatus& node, bool offline) {
  const std::string id = node.node.to_string(), key = TimelineStore::key_of_node(id);
  const std::int64_t before = store_.states().at(key).number;
  if (!offline) {
    if (node.live) heard_.insert(node.node);
    silent_since_.erase(node.node);
    if (before == kOffline)
      store_.add({.kind = "device", .action = "online", .node = id, .detail = return_text(node)});
    if (before == kOffline) returned_.insert(node.node);
    runs_[node.node] = node.run;
    store_.set(key, {kOnline, node.name});
    return;
  }
  if (before == kOffline) return;
  const Moment since = silent_since_.try_emplace(node.node, now_).first->second;
  if (now_.mono < since.mono + kSettleTime) return;
  // A node may also have come and gone between two looks.
  const bool heard =
      heard_.contains(node.node) || node.last_live > (connects_ == 1 ? 0 : connected_.utc);
  if (!heard && now_.mono < connected_.mono + kReconnectTime) return;
  if (before == kOnline)
    store_.add({since.utc, "device", "offline", "warning", id, "", "", departure_text(node)});
  store_.set(key, {kOffline, node.name});
  silent_since_.erase(node.node);
}

bool HappeningRecorder::has_ended(const std::string& key) {
  const auto last = present_at_.find(key);
  if (last == present_at_.end()) return now_.mono >= started_.value_or(now_.mono) + kRelearnTime;
  if (now_.mono < last->second + kSettleTime) return false;
  present_at_.erase(last);
  return true;
}

void HappeningRecorder::note_alike(const std::string& key, const NodeId& node,
                                   const std::vector<const Problem*>& alike) {
  const Problem& first = *alike.front();
  const bool is_notice = first.severity == Problem::Severity::notice;
  present_at_[key] = now_.mono;
  const auto known = store_.states().find(key);
  const bool is_known = known != store_.states().end();
  const bool is_due = is_notice && now_.mono >= notice_due_[key];
  if (is_known && known->second.number >= std::ssize(alike) && !is_due) return;
  std::string all, fresh;
  for (const Problem* const each : alike) {
    all += (all.empty() ? "" : "\n") + each->cause;
    if (is_known && known->second.text.find(each->cause) != std::string::npos) continue;
    fresh += (fresh.empty() ? "" : "\n") + each->cause + (is_notice ? " " + each->advice : "");
  }
  if (fresh.empty()) return;
  store_.add({0, "problem", "began", severity_name(first.severity), node.to_string(), "",
              first.code, fresh});
  store_.set(key, {std::ssize(alike), all});
  if (is_notice) notice_due_[key] = now_.mono + kNoticeEvery;
}

void HappeningRecorder::note_problems(const Problems& problems) {
  for (const auto& [node, of_node] : problems) {
    std::map<std::string, std::vector<const Problem*>> by_key;
    for (const Problem& each : of_node) {
      const std::string kind(each.severity == Problem::Severity::notice ? kNoticeKey : kProblemKey);
      if (!has_own_kind(each.code)) by_key[kind + node.to_string() + each.code].push_back(&each);
    }
    for (const auto& [key, alike] : by_key) note_alike(key, node, alike);
  }
  for (const std::string_view kind : {kProblemKey, kNoticeKey}) {
    for (const auto& [key, state] : store_.states_with(std::string(kind))) {
      const std::string id = key.substr(kind.size(), kNodeDigits);
      const Result<NodeId> node = NodeId::from_string(id);
      // The problems of an offline node are unknown, so they last until it has returned.
      if (node.ok() && !problems.contains(*node)) {
        if (present_at_.contains(key)) present_at_[key] = now_.mono + kRelearnTime / 3;
        continue;
      }
      if (!has_ended(key)) continue;
      const std::string code = key.substr(kind.size() + id.size());
      if (kind == kProblemKey) store_.add({0, "problem", "ended", "", id, "", code, state.text});
      store_.erase(key);
      notice_due_.erase(key);
    }
  }
}

void HappeningRecorder::note_alert(const ManagedRule& managed, const NodeId& node,
                                   const std::string& series, const rules::AlertState& state) {
  const std::string& rule = managed.name();
  const bool fires = state.state == rules::State::firing;
  const rules::Episode& episode = state.episode;
  if (!fires && (state.state != rules::State::ok || episode.count == 0)) return;
  const std::string id = node.to_string();
  const std::string key = std::string(kAlertKey) + id + rule + "\n" + series;
  const bool is_first_look = present_at_.insert_or_assign(key, now_.mono).second;
  const std::int64_t number = episode.began != 0 ? episode.began : episode.id;
  const auto known = store_.states().find(key);
  const bool was_firing = known != store_.states().end() && !known->second.text.empty();
  // After a restart, the gateway may date the episode that it finds differently.
  const bool is_same = known != store_.states().end() &&
                       (known->second.number == number || (was_firing && is_first_look));
  const std::string identity = key + " " + std::to_string(number);
  const auto detail = [&](const std::string& value, Wording::Tense tense = Wording::Tense::fires) {
    std::optional<rules::Condition> titled;
    if (managed.condition->query && is_untitled_query(managed.row.rule.condition))
      titled.emplace(*managed.condition).query->title = rule;
    const Wording::Series named{titled ? *titled : *managed.condition, id,
                                managed.instances.at(node).device, series};
    return value.empty() && !managed.query
               ? alerts_.wording().sensor(named) + ": " + state.condition
               : alerts_.wording().summary(named, value, tense);
  };
  const std::string device = node == kNoDevice ? "" : id;
  if (!is_same || (fires && !was_firing)) {
    const bool has_time = episode.began != 0 && managed.condition.ok();
    const UtcMicros fired = has_time ? episode.began + managed.condition->hold.count() : 0;
    store_.add({fired, "alert", "fired", "critical", device, "", rule,
                detail(fires ? state.value : ""), "", identity});
  }
  if (!fires && (!is_same || was_firing)) {
    store_.add({episode.ended, "alert", "ended", "", device, "", rule,
                detail(state.value, Wording::Tense::ended), "", identity + " ended"});
  }
  store_.set(key, {number, fires ? detail("") : ""});
}

std::size_t HappeningRecorder::note_alerts() {
  std::size_t count = 0;
  alerts_.read_rules([&](const ManagedRule& rule) {
    for (const auto& [node, instance] : rule.instances) {
      count += instance.series.size();
      for (const auto& [series, state] : instance.series) note_alert(rule, node, series, state);
    }
  });
  for (const auto& [key, state] : store_.states_with(std::string(kAlertKey))) {
    if (!has_ended(key)) continue;
    const std::string id = key.substr(kAlertKey.size(), kNodeDigits);
    const std::string rest = key.substr(kAlertKey.size() + id.size());
    if (!state.text.empty())
      store_.add({0, "alert", "withdrawn", "", id == kNoDevice.to_string() ? "" : id, "",
                  rest.substr(0, rest.find('\n')), state.text});
    store_.erase(key);
  }
  return count;
}

void HappeningRecorder::note_reports(const FleetView& view) {
  // The controller dates a report to the start of its pass, so look back a little.
  const Instant from = std::exchange(reports_read_, now_.mono - std::chrono::seconds(10));
  std::map<std::string, std::string> commands;
  for (const auto& [scope, command] : view.plan.commands)
    commands[command.id] = command.name + ": ";
  for (const auto& [node, device] : view.devices) {
    for (const auto& [key, heard] : device.reports) {
      if (heard.at < from) continue;
      const fleet::Report& report = heard.report;
      const std::string& state = report.state;
      TimelineEntry entry{heard.logged,     report.kind, state,          "warning",
                          node.to_string(), "",          report.subject, report.detail};
      entry.identity = entry.node + " " + report.kind + " " + report.subject + " " + state;
      if (report.kind == "settings" && (state == "refused" || state == "reverted")) {
        entry.kind = "setting";
        entry.identity += std::to_string(report.number);
      } else if (report.kind == "command" &&
                 (state == "failed" || state == "expired" || state == "interrupted")) {
        entry.detail.insert(0, commands[report.subject]);
      } else if (report.kind == "update" && (state == "kept" || state == "failed")) {
        const auto has_id = [&](const auto& each) { return each.update.rollout == report.subject; };
        const auto rollout = std::ranges::find_if(view.plan.rollouts, has_id);
        if (rollout == view.plan.rollouts.end() ||
            fleet::progress_of(*rollout, device, now_.mono).phase == fleet::Phase::skipped)
          continue;
        if (state == "kept") entry.severity.clear();
      } else if (report.kind == fleet::kAbsence &&
                 std::ranges::count(fleet::kAbsenceCauses, report.subject) > 0) {
        // An outage of the broker concerns all devices, and gets no entry for each.
        if (report.subject == "disconnected" && !returned_.contains(node)) continue;
        entry.kind = "device";
        entry.action = std::exchange(entry.subject, {});
        entry.identity += std::to_string(report.number);
        if (entry.action == "stopped" || entry.action == "rebooted") entry.severity.clear();
      } else {
        continue;
      }
      store_.add(std::move(entry));
    }
  }
}

}  // namespace dunlin::gateway
