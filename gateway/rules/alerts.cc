#include "gateway/rules/alerts.h"

#include "common/base/problems/problem_table.h"
#include "common/base/telemetry/log.h"
#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"
#include "common/fleet/problems.h"
#include "common/query/output/format_table.h"
#include "gateway/renames/corrected_rules.h"
#include "gateway/rules/default_channels.h"
#include "gateway/rules/saved_condition.h"

namespace dunlin::gateway {

namespace {

using replication::NodeStatus;

constexpr Duration kPassEvery = std::chrono::milliseconds(250);
constexpr Duration kIdlePassEvery = std::chrono::minutes(1);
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
// Bounds the rows of that table for one channel, rule and device.
constexpr std::size_t kAlertRowsBytesMax = 8 << 20, kAlertRowBytes = 128;
constexpr Duration kWordingEvery = std::chrono::minutes(1);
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
bool contradicts(const AlertInstance& mine, const rules::AlertState& alert_state,
                 const rules::Alert& notified) {
  return notified.evaluator != mine.evaluator ||
         (notified.state == rules::State::withdrawn && mine.evaluator == "device" &&
          notified.episode.id >= alert_state.episode.id);
}

bool is_broken(const ManagedRule& rule) {
  return !rule.condition.ok() || rule.failed;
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

Alerts::Alerts(LogDatabase& database, node::NodeView& node, SharedTables& tables,
               Controller& controller, const daemon::NodeConfig& config, const Channels& channels,
               RuleManager::OwnInputs own_inputs)
    : problems_(node.problems()),
      is_further_server_(!config.follower.empty()),
      tables_(tables),
      options_(config.database),
      self_(database.node_id()),
      manager_(database, node, controller, config.database, std::move(own_inputs)),
      wording_(database.path(), !node.broker().configured) {
  started_at_ = connected_at_ = steady_now();
  set_channels(channels);
  thread_ = std::jthread(std::bind_front(&Alerts::run, this));
}

void Alerts::set_channels(const Channels& channels) {
  const std::lock_guard work(work_mutex_);
  for (auto each = notifiers_.begin(); each != notifiers_.end();) {
    const auto next = channels.find(each->first);
    if (next != channels.end() && next->second.channel == each->second.channel().channel) {
      ++each;
      continue;
    }
    each->second.stop();
    (void)record(steady_now());  // the next pass tries again, and reports an error
    each = notifiers_.erase(each);
  }
  std::set<std::string> names;
  for (const auto& [name, channel] : channels) names.insert(name);
  manager_.set_own_channels(std::move(names));
  const auto wake = [this] {
    const std::lock_guard lock(mutex_);
    delivered_ = true;
    wake_.notify_all();
  };
  for (const auto& [name, channel] : channels) notifiers_.try_emplace(name, name, channel, wake);
  const std::lock_guard lock(mutex_);
  changed_.insert("");
  wake_.notify_all();
}

void Alerts::on_event(const Event& event) {
  const bool any = event.kind == Event::Kind::schema;
  if (!any && event.kind != Event::Kind::change) return;
  const std::lock_guard lock(mutex_);
  changed_.insert(any ? "" : event.subject);
  if (any || event.subject.starts_with("fleet_")) wake_.notify_all();
}

void Alerts::run(const std::stop_token& stop) {
  std::set<std::string> changed;
  const auto may_have_rules = [this] {
    return changed_.contains("") || changed_.contains("fleet_rules") ||
           changed_.contains("fleet_alerts");
  };
  std::unique_lock lock(mutex_);
  while (!stop.stop_requested()) {
    changed.merge(std::exchange(changed_, {}));
    delivered_ = false;
    lock.unlock();
    const Instant began = steady_now();
    std::unique_lock work(work_mutex_);
    const bool rests =
        changed.empty() && unrecorded_.empty() && offered_at_ == manager_.nodes().now.mono &&
        std::ranges::all_of(notifiers_, [](const auto& each) { return each.second.idle(); }) &&
        manager_.is_current();
    const Result<void> done = rests ? Result<void>() : pass(changed);
    if (done.ok()) changed.clear();
    if (!done.ok() && done.error().code != Errc::backpressure && warnings_.pass("", began))
      telemetry::warn("rules_not_run", {{"error", done.error().message()}});
    if (!rests) show_problems(done);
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
    // Without rules, a pass only notes since when the gateway has been connected.
    if (idle) wake_.wait_for(lock, stop, kIdlePassEvery, may_have_rules);
  }
  lock.unlock();
  const std::lock_guard work(work_mutex_);
  for (auto& [name, notifier] : notifiers_) notifier.interrupt();  // each may need a second
  for (auto& [name, notifier] : notifiers_) notifier.stop();
  manager_.save(true);
  if (const Result<void> recorded = record(steady_now()); !recorded.ok())
    telemetry::warn("alerts_not_recorded", {{"error", recorded.error().message()}});
}

Result<void> Alerts::pass(const std::set<std::string>& changed) {
  const auto has = [&](const char* table) {
    return changed.contains("") || changed.contains(table);
  };
  const bool rules_changed = has("fleet_rules") || has("fleet_replacements") || has("fleet_names");
  for (const std::string& table : changed) manager_.note_changed_table(table);
  // Go on even if the deliveries cannot be recorded, because a full disk must not stop alerts.
  const Result<void> recorded = record(steady_now());
  if (const Result<void> updated = manager_.update(rules_changed); !updated.ok()) {
    // The channels must learn that no rule runs.
    for (auto& [name, notifier] : notifiers_) {
      if (updated.error().code != Errc::backpressure)
        notifier.offer(problems_for(name), rank_in(manager_.nodes(), name), steady_now());
    }
    return updated;
  }
  manager_.save(false);
  metadata_changed_ =
      metadata_changed_ || has("fleet_metadata") || has("fleet_corrections") || rules_changed;
  reread_wording();
  withdraw_retired();
  const node::NodeReport& report = manager_.nodes();
  const Instant now = report.now.mono;
  horizon_ = horizon_of(report);
  if (has("fleet_alerts")) DUNLIN_TRY(reread_notified(now));
  DUNLIN_TRY(note_default_channels());
  if (has("fleet_silences") || rules_changed) {
    DUNLIN_ASSIGN(silences_, fleet::read_silences(options_.data_dir));
  }
  for (const auto& [name, rule] : manager_.rules()) {
    if (rules_changed && !rule.condition.ok() && warnings_.pass("rule " + name, now))
      telemetry::warn("rule_broken", {{"rule", name}, {"error", rule.condition.error().context}});
  }
  names_.update(manager_.rules(), manager_.lineage(), notified_);
  follow_backlogs();
  note_new_episodes();
  if (std::exchange(connects_, report.broker.connects) != report.broker.connects)
    connected_at_ = now;
  const Duration wait = !report.broker.configured ? Duration()
                        : connects_ == 0          ? kAwaitBroker
                                                  : kLearnFirst;
  // Readings, rows and metadata may already have names that the rules have yet to follow.
  if (table_wait_.lasts(report) || now < connected_at_ + wait || manager_.lacks_rename())
    return recorded;
  for (auto& [name, notifier] : notifiers_)
    notifier.offer(notifications_for(name), rank_in(report, name), now);
  offered_at_ = now;
  if (!recorded.ok() || notifiers_.empty() || now < prune_at_) return recorded;
  prune_at_ = now + kPruneEvery;
  return prune();
}

void Alerts::reread_wording() {
  const std::size_t renames = manager_.lineage()->version();
  if (std::exchange(worded_renames_, renames) != renames) {
    metadata_changed_ = true;
    worded_episodes_ = 0;
  }
  if (metadata_changed_) {
    last_wording_ = wording_.read_metadata();
    metadata_changed_ = !last_wording_.ok();
  }
  const auto for_episodes = [this](const auto& visit) {
    for (const auto& [name, rule] : manager_.rules()) {
      for (const auto& [node, each] : rule.instances) {
        for (const auto& [series, state] : each.series) {
          if (state.episode.id != 0) visit(Watched{rule, node, each, series}, state);
        }
      }
    }
    for (const auto& [key, found] : backlogs_.found()) {
      const rules::AlertState ended{.episode = {found.episodes[0].began}};
      visit_backlog(key, [&](const Watched& each) { visit(each, ended); });
    }
  };
  std::uint64_t episodes = 0;
  bool fires = false;
  for_episodes([&](const Watched&, const rules::AlertState& state) {
    episodes += static_cast<std::uint64_t>(state.episode.id);
    fires = fires || state.state == rules::State::firing;
  });
  const Instant began = steady_now();
  const bool is_old = (fires || !last_wording_.ok()) && began >= worded_at_ + kWordingEvery;
  if (began < worded_at_ || (episodes == worded_episodes_ && !is_old)) return;
  std::vector<Wording::Series> wanted;
  for_episodes(
      [&](const Watched& each, const rules::AlertState&) { wanted.push_back(each.named()); });
  const Result<void> read = wording_.read_fields(wanted);
  if (!read.ok() && read.error().reason == series::kCorrectionsPending) {
    worded_at_ = steady_now() + 3 * series::CorrectionWatch::kUsualWait;  // tables are on their way
    return;
  }
  if (!metadata_changed_) last_wording_ = read;
  worded_episodes_ = episodes;
  // The catalog of a large fleet is slow to read, so it gets a twentieth of the time.
  const Duration took = steady_now() - began;
  worded_at_ = began + (took < kPassEvery / 5 ? Duration() : 20 * took);
}

void Alerts::withdraw_retired() {
  if (wording_.has_retired()) manager_.withdraw(std::bind_front(&Wording::is_retired, &wording_));
}

Result<void> Alerts::reread_notified(Instant now) {
  DUNLIN_ASSIGN(fleet::NotifiedAlerts fresh, fleet::read_notified_alerts(options_.data_dir));
  for (const auto& [key, alert] : unrecorded_) fresh[key] = alert;
  for (const auto& [key, alert] : fresh) {
    const auto known = notified_.find(key);
    if (notifiers_.contains(key.channel) && (known == notified_.end() || known->second != alert))
      notifiers_.at(key.channel).hear_of_other(key, alert, now);
  }
  notified_ = std::move(fresh);
  manager_.note_notified(notified_);
  return {};
}

Result<void> Alerts::note_default_channels() {
  for (const auto& [name, rule] : manager_.rules()) {
    for (const std::string& channel : rule.channels) {
      if (!rule.has_default_channels() || !notifiers_.contains(channel)) continue;
      const fleet::AlertKey key = default_since_key(channel);
      if (!notified_.contains(key) || notified_.at(key).recorded > horizon_)
        notified_[key] = unrecorded_[key] = {.recorded = manager_.nodes().now.utc};
    }
  }
  // A customer's channel must not become a default channel again when its last rule goes.
  for (const auto& [channel, notifier] : notifiers_) {
    const fleet::AlertKey key = default_since_key(channel);
    if (!notified_.contains(key) || !serves_only_some(manager_.rules(), channel)) continue;
    DUNLIN_TRY(fleet::forget_alert(tables_, key));
    notified_.erase(key);
    unrecorded_.erase(key);
  }
  return {};
}

Result<void> Alerts::record(Instant now) {
  for (auto& [channel, notifier] : notifiers_) {
    for (const auto& [key, notification] : notifier.collect(now)) {
      rules::Alert alert = notification.alert;
      // A delivery counts as later than the one that it follows, even if this clock is behind.
      const UtcMicros previous = notified_[key].recorded;
      alert.recorded = std::max(utc_now(), previous <= horizon_ ? previous + 1 : 0);
      notified_[key] = unrecorded_[key] = alert;
    }
  }
  for (; !unrecorded_.empty(); unrecorded_.erase(unrecorded_.begin())) {
    const auto& [key, alert] = *unrecorded_.begin();
    DUNLIN_TRY(fleet::record_alert(tables_, key, alert, self_));
  }
  return {};
}

Result<void> Alerts::prune() {
  std::vector<std::pair<UtcMicros, fleet::AlertKey>> ended;
  for (const auto& [key, notified] : notified_) {
    if (key.series.empty() || notified.state == rules::State::firing) continue;
    if (const auto rule = manager_.rules().find(key.rule); rule != manager_.rules().end()) {
      // Leave the row to a gateway that knows the device.
      const Result<NodeId> node = NodeId::from_string(key.node);
      const auto& instances = rule->second.instances;
      const auto instance = node.ok() ? instances.find(*node) : instances.end();
      if (instance == instances.end() || instance->second.series.contains(names_.series_of(key)))
        continue;
    }
    ended.emplace_back(notified.recorded, key);
  }
  if (ended.size() <= kEndedRowsMax) return {};
  std::ranges::sort(ended);
  ended.resize(std::min(ended.size() - kEndedRowsMax, kPrunedAtOnceMax));
  for (const auto& [recorded, key] : ended) {
    if (recorded > utc_now() - kUtcDay) break;
    DUNLIN_TRY(fleet::forget_alert(tables_, key));
    notified_.erase(key);
  }
  return {};
}

bool Alerts::selects(const rules::Silence& silence, const Watched& watched) const {
  return silence_selects(
      silence,
      {watched.rule.name(), watched.node.to_string(), watched.instance.device, watched.series},
      *watched.rule.condition, *manager_.lineage());
}

Tags Alerts::present_tags_of(const rules::Silence& silence) {
  const std::lock_guard lock(work_mutex_);
  if (manager_.lacks_rename()) (void)manager_.update(true);  // the next pass reports an error
  const auto rule = manager_.rules().find(silence.rule);
  return present_tags(silence, rule == manager_.rules().end() ? nullptr : &rule->second,
                      *manager_.lineage());
}

const rules::Silence* Alerts::silence_of(const Watched& watched, UtcMicros time) const {
  const auto found = std::ranges::find_if(silences_, [&](const rules::Silence& each) {
    return !each.acknowledges && each.until > time && selects(each, watched);
  });
  return found == silences_.end() ? nullptr : &*found;
}

const rules::Silence* Alerts::acknowledgement_of(const Watched& watched,
                                                 const rules::Episode& episode) const {
  // A device without a clock knows no `began`, but its ids are about the time.
  const UtcMicros fired =
      episode.began == 0 ? episode.id : episode.began + watched.rule.condition->hold.count();
  const auto found = std::ranges::find_if(silences_, [&](const rules::Silence& each) {
    return each.acknowledges && each.time >= std::max(fired, watched.rule.row.time) &&
           selects(each, watched);
  });
  return found == silences_.end() ? nullptr : &*found;
}

bool Alerts::is_corrected(const Watched& watched, const rules::Alert& notified,
                          bool with_renames) const {
  return watched.instance.knows_stored &&
         manager_.is_corrected(*watched.rule.condition, watched.node, watched.series,
                               notified.episode.began, with_renames);
}

std::optional<rules::Alert> Alerts::due_alert(const Watched& watched,
                                              const rules::AlertState& state,
                                              const rules::Alert* notified, Duration repeat) const {
  const AlertInstance& instance = watched.instance;
  std::optional<rules::Alert> continued;
  if (notified != nullptr && instance.taken_over && notified->evaluator != instance.evaluator)
    notified = &continued.emplace(taken_over(*notified));
  if (notified != nullptr && !instance.heard && contradicts(instance, state, *notified)) return {};
  const UtcMicros now = manager_.nodes().now.utc;
  const bool was_firing = notified != nullptr && notified->state == rules::State::firing;
  // Only a run tells which streams a query reads, and so whether its sensor is retired.
  if (watched.rule.query && !watched.rule.has_run && !was_firing) return {};
  const std::optional<rules::Alert> alert = rules::next_alert(
      state, instance.evaluator, watched.rule.condition->hold, notified, horizon_);
  if (!alert) {
    if (!was_firing) return {};
    if (state.state != rules::State::firing)
      return is_corrected(watched, *notified) ? rules::withdrawal(notified) : std::nullopt;
    const bool repeats = repeat > Duration() && now >= notified->recorded + repeat.count() &&
                         silence_of(watched, now) == nullptr &&
                         acknowledgement_of(watched, notified->episode) == nullptr;
    return repeats ? std::optional(*notified) : std::nullopt;
  }
  // A channel that knows of an alert always learns of its end.
  if (was_firing) return alert;
  // Send a channel no first message about an episode that ended before the rule was last written,
  // for example to add this channel.
  const UtcMicros ended = alert->episode.ended;
  // A late reading dates the end back. The id of a device's episode is the time at which it fired.
  const UtcMicros fired_until = std::max(
      {ended, alert->episode.id, manager_.end_logged(watched.rule, watched.node, watched.series)});
  if (notified == nullptr && ended != 0 && fired_until < watched.rule.row.time) return {};
  return silence_of(watched, ended != 0 ? ended : now) == nullptr ? alert : std::nullopt;
}

bool Alerts::suits_default(const Watched& watched, const std::string& channel,
                           const rules::Alert& alert, const rules::Alert* notified) const {
  if (notified != nullptr && notified->state == rules::State::firing) return true;
  if (std::ranges::count(watched.rule.channels, channel) == 0) return false;
  const auto since = notified_.find(default_since_key(channel));
  return alert.episode.ended == 0 || since == notified_.end() ||
         std::max({alert.episode.ended, alert.episode.id,
                   manager_.end_logged(watched.rule, watched.node, watched.series)}) >=
             since->second.recorded;
}

bool Alerts::is_forgotten(const Watched& watched, const rules::Alert& notified) const {
  const AlertInstance& instance = watched.instance;
  if (notified.condition != watched.rule.condition_text()) return true;
  if (notified.evaluator != instance.evaluator) return instance.heard;
  if (instance.evaluator == "device") return notified.episode.id < instance.first_episode;
  // After a rename, the names in the condition may mean other series.
  const bool is_selected =
      watched.rule.query || watched.rule.condition->selects(rules::tags_of_series(watched.series));
  if (!is_selected || is_corrected(watched, notified, true)) return true;
  // This gateway may have started after the last reading of the series, so it waits.
  const Moment& now = manager_.nodes().now;
  return now.mono >= connected_at_ + kHearSeriesWithin && notified.recorded < now.utc - kUtcDay;
}

void Alerts::observe_problems(const node::NodeReport& report, const std::vector<Problem>& problems,
                              std::set<std::string> undecided) {
  const std::lock_guard lock(work_mutex_);
  for (const auto& [name, rule] : manager_.rules()) {
    if (is_broken(rule)) undecided.insert(ProblemAlerts::subject_of_rule(name));
  }
  problem_alerts_.observe(report, problems, undecided, manager_.lost_servers());
}

Notifier::Notifications Alerts::problems_for(const std::string& channel) const {
  const Notifier& notifier = notifiers_.at(channel);
  const bool is_of_fleet = gets_problems(manager_.rules(), channel);
  const auto admits = [&](const Subject& subject) {
    return is_of_fleet && std::ranges::none_of(silences_, [&](const rules::Silence& each) {
             return !each.acknowledges && each.until > manager_.nodes().now.utc &&
                    each.selects({subject.rule, subject.node, subject.device, subject.series});
           });
  };
  return problem_alerts_.notifications_for(
      {options_.fleet, channel, notifier.channel().audience, admits,
       std::bind_front(&Notifier::is_resend_due, &notifier)},
      notified_);
}

Notifier::Notifications Alerts::notifications_for(const std::string& channel) const {
  Notifier::Notifications notifications = problems_for(channel);
  const Notifier& notifier = notifiers_.at(channel);
  std::map<std::string, rules::Condition> conditions;  // an alert may be older than its rule
  const auto add = [&](const fleet::AlertKey& key, const std::string& device,
                       const rules::Alert& alert, const rules::Alert* notified) {
    const auto [parsed, is_new] = conditions.try_emplace(alert.condition);
    if (is_new) {
      const auto condition = present_condition(alert.condition, manager_.corrections());
      if (condition.ok()) parsed->second = *condition;
      if (rules::is_query(alert.condition)) {
        const auto rule = manager_.rules().find(key.rule);
        if (rule != manager_.rules().end() && rule->second.query)
          parsed->second = *rule->second.condition;
        if (!parsed->second.query) parsed->second.query = rules::Condition::Query();
        parsed->second.query->title = rules::title_of(alert.condition);
        parsed->second.hours = rules::hours_of(alert.condition);
      }
    }
    const std::string series = names_.series_of(key);
    const Wording::Series named{parsed->second, key.node, device, series};
    Subject subject{options_.fleet,
                    key.rule,
                    key.node,
                    device,
                    series,
                    wording_.sensor(named),
                    wording_.reading(named, alert.value),
                    wording_.summary(named, alert.value, Wording::tense_of(alert, notified)),
                    alert.state == rules::State::withdrawn && wording_.is_retired(named),
                    alert.state == rules::State::ok && parsed->second.hours &&
                        (parsed->second.query || !parsed->second.is_missing()) &&
                        !parsed->second.hours->includes(alert.episode.ended)};
    subject.row = key.series;
    notifications[key] = {alert, message_of(subject, alert, notified, notifier.channel().audience)};
  };
  const auto notifies = [&](const ManagedRule& rule) {
    return rule.condition.ok() &&
           (rule.has_default_channels() || std::ranges::count(rule.channels, channel) > 0);
  };
  for (const auto& [name, rule] : manager_.rules()) {
    if (!notifies(rule)) continue;
    for (const auto& [node, each] : rule.instances) {
      fleet::AlertKey key{channel, name, node.to_string()};
      std::size_t bytes = 0;
      for (auto row = notified_.lower_bound(key);
           row != notified_.end() && row->first.node == key.node && row->first.rule == name &&
           row->first.channel == channel;
           ++row)
        bytes += kAlertRowBytes + row->first.series.size();
      bool refused = false;
      for (const auto& [series, alert_state] : each.series) {
        key.series = series;
        key.series = names_.row_of(key, *rule.condition, alert_state.episode.count != 0);
        const auto found = notified_.find(key);
        const rules::Alert* const notified = found == notified_.end() ? nullptr : &found->second;
        const Watched watched{rule, node, each, series};
        auto alert = due_alert(watched, alert_state, notified, notifier.channel().repeat);
        if (!alert) continue;
        if (notifier.gathers(key, *alert) && !silence_of(watched, manager_.nodes().now.utc))
          alert = skip_to_present(*alert, alert_state);
        if (rule.has_default_channels() &&
            !suits_default({rule, node, each, series}, channel, *alert, notified))
          continue;
        if (notified == nullptr && (bytes += kAlertRowBytes + series.size()) > kAlertRowsBytesMax) {
          refused = true;
        } else {
          add(key, each.device, *alert, notified);
        }
      }
      if (refused)
        problems_.share_exceeded(
            {"the device " + foreign_text(each.device), "the alerts of the rule " + name,
             "Its new series notify nobody. Check the tags that it sends.", node});
    }
  }
  std::map<NodeId, const NodeStatus*> nodes;
  for (const NodeStatus& node : manager_.nodes().nodes) nodes[node.node] = &node;
  for (const auto& [key, notified] : notified_) {
    const auto alert = key.channel == channel ? rules::withdrawal(&notified) : std::nullopt;
    const Result<NodeId> node = NodeId::from_string(key.node);
    if (!alert || !node.ok()) continue;
    const auto rule = manager_.rules().find(key.rule);
    const bool in_force = rule != manager_.rules().end() && notifies(rule->second);
    if (in_force && rule->second.instances.contains(*node)) {
      const AlertInstance& each = rule->second.instances.at(*node);
      const std::string series = names_.series_of(key);
      if (!each.series.contains(series) &&
          is_forgotten({rule->second, *node, each, series}, notified)) {
        add(key, each.device, *alert, &notified);
        notifications[key].is_certain = notified.condition == rule->second.condition_text();
      }
      if (!notifications.contains(key) && notifier.is_resend_due(key)) {
        add(key, each.device, notified, &notified);
        notifications[key].resends = true;
      }
      continue;
    }
    const NodeStatus* const status = nodes[*node];
    if (!in_force || rule->second.excluded.contains(*node) || (status && status->revoked))
      add(key,
          status               ? manager_.name_of(*status)
          : *node == kNoDevice ? ""
                               : key.node,
          *alert, &notified);
  }
  add_backlogs(channel, notifications);
  return notifications;
}

std::vector<std::string> Alerts::problems_of(const ManagedRule& rule,
                                             const std::set<NodeId>& excused) const {
  if (!rule.condition.ok()) return {rule.condition.error().context};
  std::vector<std::string> problems;
  if (rule.query ? rule.row.scope != "fleet" && rule.devices.empty()
                 : rule.instances.empty() && !rule.may_run_elsewhere)
    problems.push_back("no device is in the scope " + rule.row.scope);
  std::vector<std::string> without_limit;
  // A device that is offline, or has yet to get the rule, may well have such a series.
  const auto is_in_reach = [&](const NodeStatus& node) {
    return rule.instances.contains(node.node) &&
           (node.node == manager_.nodes().self || node.state != replication::PeerState::down);
  };
  bool matches = rule.query || std::ranges::none_of(manager_.nodes().nodes, is_in_reach);
  for (const auto& [node, each] : rule.instances) {
    matches = matches || each.unconfirmed;
    for (const auto& [series, state] : each.series) {
      matches = matches || state.state != rules::State::waiting;
      if (state.state == rules::State::withdrawn && rule.condition->has_limits() &&
          !wording_.is_retired(Watched{rule, node, each, series}.named()))
        without_limit.push_back(wording_.sensor(Watched{rule, node, each, series}.named()));
    }
  }
  if (!matches)
    problems.push_back(
        "the rule matches no series; check the names of its streams, fields and tags");
  problems.insert(problems.end(), rule.problems.begin(), rule.problems.end());
  problems.push_back(backlogs_.problem(rule.name()));
  if (!without_limit.empty())
    problems.push_back("the table has no limit for " + some_of(std::move(without_limit)));
  for (const std::string& channel : rule.channels) {
    const auto has_it = [&](const NodeStatus& node) { return has_channel(node, channel); };
    if (notifiers_.contains(channel)) {
      problems.push_back(notifiers_.at(channel).problem(rule.name()));
    } else if (std::ranges::none_of(manager_.nodes().nodes, has_it)) {
      const bool alone = !manager_.nodes().broker.configured;
      problems.push_back(
          (alone ? "there is no channel called " : "no gateway has a channel called ") + channel);
    } else if (is_further_server_) {
      problems.push_back("this server lacks the channel " + channel +
                         "; copy its [[channel]] from the first server");
    }
  }
  std::map<std::string, std::vector<std::string>> devices;  // by problem
  for (const auto& [node, each] : rule.instances) {
    if (!each.problem().empty() && !excused.contains(node))
      devices[each.problem()].push_back(each.device);
  }
  for (const auto& [problem, names] : devices) {
    const std::string where = some_of(names);
    if (problems.size() < kNamesMax)
      problems.push_back(where + (where.empty() ? "" : ": ") + problem);
  }
  std::erase(problems, "");
  return problems;
}

void Alerts::show_problems(const Result<void>& last_pass) {
  std::vector<Problem> shown;
  if (!last_pass.ok() && last_pass.error().code != Errc::backpressure)
    shown.push_back(make_problem("storage_failed",
                                 "Dunlin cannot run the rules: " + last_pass.error().context));
  if (!last_wording_.ok())
    shown.push_back(make_problem(
        "storage_failed", "Alerts may lack labels and units: " + last_wording_.error().context));
  if (const auto unsaved = rules::saving_problem(manager_.last_save())) shown.push_back(*unsaved);
  constexpr Duration kConfirmWithin = std::chrono::minutes(1);
  const Instant now = steady_now();
  const auto waited = std::exchange(unconfirmed_since_, {});
  std::set<NodeId> absent;  // these are offline or asleep, so their wait has not begun
  for (const NodeStatus& node : manager_.nodes().nodes) {
    if (node.node != manager_.nodes().self && node.state != replication::PeerState::up)
      absent.insert(node.node);
  }
  for (const auto& [name, rule] : manager_.rules()) {
    std::set<NodeId> excused;  // the rule is on its way to these devices
    for (const auto& [node, each] : rule.instances) {
      if (each.unconfirmed) {
        const auto known = waited.find({name, node});
        const Instant since = known == waited.end() || absent.contains(node) ? now : known->second;
        unconfirmed_since_[{name, node}] = since;
        if (now < since + kConfirmWithin) excused.insert(node);
      }
      const auto words = [this, &managed = rule, &id = node, &instance = each](
                             const std::string& series, const std::string& value) {
        return wording_.summary(Watched{managed, id, instance, series}.named(), value);
      };
      std::optional<Problem> firing = fleet::firing_problem(name, each.series, words);
      if (!firing) continue;
      if (node != kNoDevice) firing->node = node;
      bool notifies = false;
      for (const auto& [series, state] : each.series) {
        if (notifies || state.state != rules::State::firing) continue;
        const Watched one{rule, node, each, series};
        notifies = silence_of(one, manager_.nodes().now.utc) == nullptr;
      }
      if (!notifies) firing->cause += " It is silenced.";
      if (notifies && rule.channels.empty()) firing->cause += " It notifies nobody.";
      shown.push_back(*std::move(firing));
    }
    // The devices of a rule may belong to the cells of another gateway, or may be yet to come.
    const bool unused = rule.condition.ok() && rule.instances.empty();
    for (const std::string& problem : problems_of(rule, excused)) {
      shown.push_back(notice_unless(
          !unused, make_problem("rule_problem", "The rule " + name + " has a problem: " +
                                                    foreign_text(problem, 300))));
      // A channel that knows of a lesser problem must still learn that the rule cannot run.
      shown.back().subject =
          (is_broken(rule) ? "broken " : "") + ProblemAlerts::subject_of_rule(name);
      for (const auto& [channel, notifier] : notifiers_) {
        if (problem == notifier.problem(name))
          shown.back().subject = ProblemAlerts::subject_of_channel(channel);
      }
    }
  }
  for (const auto& [channel, notifier] : notifiers_) {
    if (const std::string problem = notifier.problem(kProblemRule); !problem.empty())
      shown.push_back(make_problem("rule_problem",
                                   "A message about a problem waits: " + foreign_text(problem, 300),
                                   {.subject = ProblemAlerts::subject_of_channel(channel)}));
  }
  problems_.set("rules", std::move(shown));
}

SqlValues Alerts::row_of(const ManagedRule& rule) const {
  const fleet::Plan::ScopedRule& row = rule.row;
  const UtcMicros now = manager_.nodes().now.utc;
  std::vector<std::string> firing;
  std::set<const rules::Silence*> acknowledgements;
  std::int64_t watched = 0;
  for (const auto& [node, each] : rule.instances) {
    bool any = false;
    for (const auto& [series, alert_state] : each.series) {
      any = any || alert_state.state != rules::State::waiting;
      if (alert_state.state != rules::State::firing) continue;
      const Watched one{rule, node, each, series};
      const rules::Silence* const acknowledgement = acknowledgement_of(one, alert_state.episode);
      acknowledgements.insert(acknowledgement);
      const std::string sensor = wording_.sensor(one.named());
      firing.push_back(query::printable(sensor.empty() ? rule.name() : sensor) +
                       (acknowledgement != nullptr        ? " [acknowledged]"
                        : silence_of(one, now) != nullptr ? " [silenced]"
                                                          : ""));
    }
    if (any) ++watched;
  }
  // A query watches its whole scope at once.
  if (rule.query && watched > 0) watched = std::max<std::int64_t>(std::ssize(rule.devices), 1);
  const char* const state = !rule.condition.ok() ? "broken"
                            : !firing.empty()    ? "firing"
                            : rule.failed        ? "broken"
                            : rule.undecided     ? "waiting"
                            : watched > 0        ? "ok"
                                                 : "waiting";
  std::string problems, silences;
  for (const std::string& problem : problems_of(rule))
    problems += (problems.empty() ? "" : "\n") + query::printable(problem);
  for (const rules::Silence& each : silences_) {
    const bool of_rule = each.rule == row.rule.name || each.rule == rules::Silence::kAllRules;
    if (each.acknowledges ? !acknowledgements.contains(&each) : !of_rule || each.until <= now)
      continue;
    rules::Silence shown = each;
    shown.tags = present_tags(each, &rule, *manager_.lineage());
    silences += (silences.empty() ? "" : "\n") + query::printable(shown.describe());
  }
  return {row.rule.name,
          row.rule.condition,
          fleet::present_scope(row.scope, manager_.devices()),
          rule.has_default_channels() ? joined(rule.channels, ",") : row.notify,
          row.rule.output,
          state,
          watched,
          some_of(std::move(firing)),
          problems,
          silences};
}

Result<SqlResult> Alerts::list() {
  const std::lock_guard lock(work_mutex_);
  manager_.note_changed_table("");
  DUNLIN_TRY(manager_.update(true));
  manager_.save(false);
  metadata_changed_ = true;  // a client that has just retired a sensor must see that
  reread_wording();
  withdraw_retired();
  DUNLIN_ASSIGN(silences_, fleet::read_silences(options_.data_dir));
  SqlResult out{{"rule", "condition", "scope", "notify", "switch", "state", "devices", "firing",
                 "problems", "silences"},
                {}};
  for (const auto& [name, rule] : manager_.rules()) out.rows.push_back(row_of(rule));
  return out;
}

}  // namespace dunlin::gateway
