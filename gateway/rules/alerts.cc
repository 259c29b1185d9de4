#include "gateway/rules/alerts.h"

#include "common/base/wall_clock.h"
#include "common/manage/problems.h"
#include "common/telemetry/log.h"

namespace dunlin::gateway {

namespace {

using replication::NodeStatus;

constexpr Duration kPassEvery = std::chrono::milliseconds(250);
// After a connect, the gateway needs this long to learn which alerts the other gateways have
// delivered meanwhile.
constexpr Duration kLearnFirst = std::chrono::seconds(2);
// If the broker is down at the start, alerts about the gateway's own readings wait only this long.
constexpr Duration kAwaitBroker = std::chrono::minutes(1);
// A time in the table fleet_alerts may be this far ahead of the clocks of all gateways.
constexpr Duration kAheadAtMost = std::chrono::minutes(5);
constexpr std::size_t kNamesMax = 10;
// After a connect, a gateway waits this long for the readings of a series that it does not know.
constexpr Duration kHearSeriesWithin = std::chrono::hours(1);
// The table fleet_alerts keeps this many rows about ended series, and all rows of the last day.
constexpr std::size_t kEndedRowsMax = 1000, kPrunedAtOnceMax = 200;
constexpr Duration kPruneEvery = std::chrono::minutes(1);

bool has_channel(const NodeStatus& node, const std::string& channel) {
  return node.role == Role::gateway && !node.revoked && node.speaks != nullptr &&
         std::ranges::any_of(node.speaks->capabilities,
                             [&](const std::string& each) { return announces(each, channel); });
}

std::size_t rank_in(const node::NodeReport& report, const std::string& channel) {
  return static_cast<std::size_t>(std::ranges::count_if(report.nodes, [&](const NodeStatus& node) {
    return node.node < report.self && node.state != replication::PeerState::down &&
           has_channel(node, channel);
  }));
}

// Returns the latest plausible time in the table fleet_alerts. Allows for the connected gateway
// whose clock is furthest ahead. Otherwise this gateway would distrust that gateway's rows, and the
// two would overrule each other's alerts for ever.
UtcMicros horizon_of(const node::NodeReport& report) {
  Duration ahead{};
  for (const NodeStatus& node : report.nodes) {
    if (node.role == Role::gateway && node.state != replication::PeerState::down)
      ahead = std::max(ahead, node.skew.value_or(Duration()));
  }
  return report.now.utc + (ahead + kAheadAtMost).count();
}

// Returns whether the last delivered alert, `notified`, contradicts this gateway's view. It does if
// it names another evaluator (device or gateway), or withdraws the device's present episode. Only a
// gateway that hears the device may overrule such an alert. Otherwise two gateways would keep
// overruling each other.
bool contradicts(const AlertInstance& mine, const manage::AlertState& alert_state,
                 const manage::Alert& notified) {
  return notified.evaluator != mine.evaluator ||
         (notified.state == "withdrawn" && mine.evaluator == "device" &&
          notified.episode.id >= alert_state.episode.id);
}

std::string some_of(std::vector<std::string> names) {
  std::ranges::sort(names);
  std::string text;
  for (std::size_t i = 0; i < std::min(names.size(), kNamesMax); ++i)
    text += (i == 0 ? "" : ", ") + names[i];
  if (names.size() > kNamesMax)
    text += " and " + std::to_string(names.size() - kNamesMax) + " more";
  return text;
}

}  // namespace

Alerts::Alerts(Database& database, SharedTables& tables, Controller& controller,
               const daemon::NodeConfig& config, const Channels& channels)
    : problems_(database.node().problems()),
      tables_(tables),
      options_(config.database),
      self_(database.node_id()),
      manager_(database, controller) {
  connected_at_ = steady_now();
  const auto wake = [this] {
    const std::lock_guard lock(mutex_);
    delivered_ = true;
    wake_.notify_all();
  };
  for (const auto& [name, channel] : channels) notifiers_.try_emplace(name, name, channel, wake);
  thread_ = std::jthread(std::bind_front(&Alerts::run, this));
}

void Alerts::on_event(const Event& event) {
  const bool any = event.kind == Event::Kind::schema;
  if (!any && event.kind != Event::Kind::change) return;
  const std::lock_guard lock(mutex_);
  if (any || event.subject == "fleet_alerts") notified_changed_ = true;
  if (any || event.subject == "fleet_rules" || event.subject == "fleet_replacements")
    rules_changed_ = true;
  if (notified_changed_ || rules_changed_) wake_.notify_all();
}

void Alerts::run(const std::stop_token& stop) {
  bool rules_changed = false, notified_changed = false;
  std::unique_lock lock(mutex_);
  while (!stop.stop_requested()) {
    rules_changed = std::exchange(rules_changed_, false) || rules_changed;
    notified_changed = std::exchange(notified_changed_, false) || notified_changed;
    delivered_ = false;
    lock.unlock();
    const Instant began = steady_now();
    std::unique_lock work(work_mutex_);
    const Result<void> done = pass(rules_changed, notified_changed);
    if (done.ok()) rules_changed = notified_changed = false;
    if (!done.ok() && done.error().code != Errc::backpressure && warnings_.pass("", began))
      log::warn("rules_not_run", {{"error", done.error().message()}});
    show_problems(done);
    const bool idle = done.ok() && manager_.rules().empty() &&
                      std::ranges::all_of(notifiers_, [&](const auto& each) {
                        return each.second.idle() && notifications_for(each.first).empty();
                      });
    work.unlock();
    // Lengthen the pause by four times the duration of this pass, up to a limit. In a large fleet a
    // pass is slow, and most of the CPU time must remain for storing readings.
    const Duration pause =
        kPassEvery + std::min<Duration>(4 * (steady_now() - began), 20 * kPassEvery);
    lock.lock();
    wake_.wait_for(lock, stop, pause, [this] { return delivered_; });
    if (idle) wake_.wait(lock, stop, [this] { return rules_changed_ || notified_changed_; });
  }
  lock.unlock();
  const std::lock_guard work(work_mutex_);
  for (auto& [name, notifier] : notifiers_) notifier.stop();
  if (const Result<void> recorded = record(steady_now()); !recorded.ok())
    log::warn("alerts_not_recorded", {{"error", recorded.error().message()}});
}

Result<void> Alerts::pass(bool rules_changed, bool notified_changed) {
  // Go on even if the deliveries cannot be recorded, because a full disk must not stop alerts.
  const Result<void> recorded = record(steady_now());
  DUNLIN_TRY(manager_.update(rules_changed));
  const node::NodeReport& report = manager_.nodes();
  const Instant now = report.now.mono;
  if (notified_changed) DUNLIN_TRY(reread_notified(now));
  for (const auto& [name, rule] : manager_.rules()) {
    if (rules_changed && !rule.condition.ok() && warnings_.pass("rule " + name, now))
      log::warn("rule_broken", {{"rule", name}, {"error", rule.condition.error().context}});
  }
  if (std::exchange(connects_, report.broker.connects) != report.broker.connects)
    connected_at_ = now;
  const Duration wait = !report.broker.configured ? Duration()
                        : connects_ == 0          ? kAwaitBroker
                                                  : kLearnFirst;
  if (table_wait_.lasts(report) || now < connected_at_ + wait) return recorded;
  for (auto& [name, notifier] : notifiers_)
    notifier.offer(notifications_for(name), rank_in(report, name), now);
  if (!recorded.ok() || now < prune_at_) return recorded;
  prune_at_ = now + kPruneEvery;
  return prune();
}

Result<void> Alerts::reread_notified(Instant now) {
  DUNLIN_ASSIGN(manage::NotifiedAlerts fresh, manage::read_notified_alerts(options_.data_dir));
  for (const auto& [key, alert] : unrecorded_) fresh[key] = alert;
  for (const auto& [key, alert] : fresh) {
    const auto known = notified_.find(key);
    if (notifiers_.contains(key.channel) && (known == notified_.end() || known->second != alert))
      notifiers_.at(key.channel).hear_of_other(now);
  }
  notified_ = std::move(fresh);
  return {};
}

Result<void> Alerts::record(Instant now) {
  for (auto& [channel, notifier] : notifiers_) {
    for (const auto& [key, notification] : notifier.collect(now)) {
      manage::Alert alert = notification.alert;
      alert.recorded = utc_now();
      notified_[key] = unrecorded_[key] = alert;
    }
  }
  for (; !unrecorded_.empty(); unrecorded_.erase(unrecorded_.begin())) {
    const auto& [key, alert] = *unrecorded_.begin();
    DUNLIN_TRY(manage::record_alert(tables_, key, alert, self_));
  }
  return {};
}

Result<void> Alerts::prune() {
  std::vector<std::pair<UtcMicros, manage::AlertKey>> ended;
  for (const auto& [key, notified] : notified_) {
    if (key.series.empty() || notified.state == "firing") continue;
    if (const auto rule = manager_.rules().find(key.rule); rule != manager_.rules().end()) {
      // Leave the row to a gateway that knows the device.
      const Result<NodeId> node = NodeId::from_string(key.node);
      const auto& instances = rule->second.instances;
      const auto instance = node.ok() ? instances.find(*node) : instances.end();
      if (instance == instances.end() || instance->second.series.contains(key.series)) continue;
    }
    ended.emplace_back(notified.recorded, key);
  }
  if (ended.size() <= kEndedRowsMax) return {};
  std::ranges::sort(ended);
  ended.resize(std::min(ended.size() - kEndedRowsMax, kPrunedAtOnceMax));
  for (const auto& [recorded, key] : ended) {
    if (recorded > utc_now() - kUtcDay) break;
    DUNLIN_TRY(manage::forget_alert(tables_, key));
    notified_.erase(key);
  }
  return {};
}

bool Alerts::is_forgotten(const ManagedRule& rule, const AlertInstance& instance,
                          const manage::Alert& notified) const {
  if (notified.condition != rule.rule.rule.condition) return true;
  if (notified.evaluator != instance.evaluator) return instance.heard;
  if (instance.evaluator == "device") return notified.episode.id < instance.first_episode;
  // This gateway may have started after the last reading of the series, so it waits.
  const Moment& now = manager_.nodes().now;
  return now.mono >= connected_at_ + kHearSeriesWithin && notified.recorded < now.utc - kUtcDay;
}

Notifier::Notifications Alerts::notifications_for(const std::string& channel) const {
  Notifier::Notifications notifications;
  const auto add = [&](const manage::AlertKey& key, const std::string& device,
                       const manage::Alert& alert, const manage::Alert* notified) {
    const Subject subject{options_.fleet, key.rule, key.node, device, key.series};
    notifications[key] = {alert, message_of(subject, alert, notified)};
  };
  const UtcMicros horizon = horizon_of(manager_.nodes());
  const auto notifies = [&](const ManagedRule& rule) {
    return rule.condition.ok() && std::ranges::count(rule.channels, channel) > 0;
  };
  for (const auto& [name, rule] : manager_.rules()) {
    if (!notifies(rule)) continue;
    for (const auto& [node, each] : rule.instances) {
      manage::AlertKey key{channel, name, node.to_string()};
      for (const auto& [series, alert_state] : each.series) {
        key.series = series;
        const auto found = notified_.find(key);
        const manage::Alert* const notified = found == notified_.end() ? nullptr : &found->second;
        if (notified != nullptr && !each.heard && contradicts(each, alert_state, *notified))
          continue;
        const auto alert = manage::next_alert(alert_state, each.evaluator, rule.condition->hold,
                                              notified, horizon);
        if (!alert) continue;
        // Send a channel no first message about an episode that ended before the rule was last
        // written, for example to add this channel.
        const UtcMicros ended = alert->episode.ended;
        if (notified == nullptr && ended != 0 && ended < rule.rule.time) continue;
        add(key, each.device, *alert, notified);
      }
    }
  }
  std::map<NodeId, const NodeStatus*> nodes;
  for (const NodeStatus& node : manager_.nodes().nodes) nodes[node.node] = &node;
  for (const auto& [key, notified] : notified_) {
    const auto alert = key.channel == channel ? manage::withdrawal(&notified) : std::nullopt;
    const Result<NodeId> node = NodeId::from_string(key.node);
    if (!alert || !node.ok()) continue;
    const auto rule = manager_.rules().find(key.rule);
    const bool in_force = rule != manager_.rules().end() && notifies(rule->second);
    if (in_force && rule->second.instances.contains(*node)) {
      const AlertInstance& each = rule->second.instances.at(*node);
      if (!each.series.contains(key.series) && is_forgotten(rule->second, each, notified))
        add(key, each.device, *alert, &notified);
      continue;
    }
    const NodeStatus* const status = nodes[*node];
    if (!in_force || rule->second.excluded.contains(*node) || (status && status->revoked))
      add(key, status ? manager_.name_of(*status) : key.node, *alert, &notified);
  }
  return notifications;
}

std::vector<std::string> Alerts::problems_of(const ManagedRule& rule) const {
  if (!rule.condition.ok()) return {rule.condition.error().context};
  std::vector<std::string> problems;
  if (rule.instances.empty()) problems.push_back("no device is in the scope " + rule.rule.scope);
  for (const std::string& channel : rule.channels) {
    const auto has_it = [&](const NodeStatus& node) { return has_channel(node, channel); };
    if (notifiers_.contains(channel)) {
      problems.push_back(notifiers_.at(channel).problem(rule.rule.rule.name));
    } else if (std::ranges::none_of(manager_.nodes().nodes, has_it)) {
      problems.push_back("no gateway has a [[channel]] called " + channel);
    }
  }
  std::map<std::string, std::vector<std::string>> devices;  // by problem
  for (const auto& [node, each] : rule.instances) {
    if (!each.problem().empty()) devices[each.problem()].push_back(each.device);
  }
  for (const auto& [problem, names] : devices) {
    if (problems.size() < kNamesMax) problems.push_back(some_of(names) + ": " + problem);
  }
  std::erase(problems, "");
  return problems;
}

void Alerts::show_problems(const Result<void>& last_pass) {
  using enum Problem::Severity;
  std::vector<Problem> shown;
  if (!last_pass.ok() && last_pass.error().code != Errc::backpressure)
    shown.push_back({warning, "rule_problem",
                     "The gateway cannot run its rules: " + last_pass.error().context,
                     "Check the gateway's disk and its log."});
  for (const auto& [name, rule] : manager_.rules()) {
    for (const auto& [node, each] : rule.instances) {
      std::optional<Problem> firing = manage::firing_problem(name, each.series);
      if (!firing) continue;
      firing->node = node;
      shown.push_back(*std::move(firing));
    }
    // The devices of a rule may belong to the cells of another gateway, or may be yet to come.
    const bool unused = rule.condition.ok() && rule.instances.empty();
    for (const std::string& problem : problems_of(rule)) {
      shown.push_back({unused ? notice : warning, "rule_problem",
                       "The rule " + name + " has a problem: " + foreign_text(problem, 300),
                       "The rule may miss an alarm. Run `dunlin rule list`."});
    }
  }
  problems_.set("rules", std::move(shown));
}

Result<SqlResult> Alerts::list() {
  const std::lock_guard lock(work_mutex_);
  DUNLIN_TRY(manager_.update(true));
  SqlResult out{
      {"rule", "condition", "scope", "notify", "switch", "state", "devices", "firing", "problems"},
      {}};
  for (const auto& [name, rule] : manager_.rules()) {
    std::vector<std::string> firing;
    std::int64_t watched = 0;
    for (const auto& [node, each] : rule.instances) {
      bool any = false;
      for (const auto& [series, alert_state] : each.series) {
        if (alert_state.state == "firing")
          firing.push_back(query::printable(sensor_name(each.device, series)));
        any = any || alert_state.state == "firing" || alert_state.state == "ok";
      }
      if (any) ++watched;
    }
    const char* const state = !rule.condition.ok() ? "broken"
                              : !firing.empty()    ? "firing"
                              : watched > 0        ? "ok"
                                                   : "waiting";
    std::string problems;
    for (const std::string& problem : problems_of(rule))
      problems += (problems.empty() ? "" : "\n") + query::printable(problem);
    const manage::Plan::ScopedRule& row = rule.rule;
    out.rows.push_back({name, row.rule.condition, row.scope, row.notify, row.rule.output, state,
                        watched, some_of(std::move(firing)), problems});
  }
  return out;
}

}  // namespace dunlin::gateway
