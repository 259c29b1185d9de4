#include "gateway/rules/notifier.h"

#include <algorithm>

#include "common/base/telemetry/log.h"
#include "common/base/time/backoff.h"
#include "common/base/time/wall_clock.h"

namespace dunlin::gateway {

namespace {

constexpr Backoff kNotifyRetry{std::chrono::seconds(1), std::chrono::minutes(1)};
// For a limit that names no time. ntfy regains a request in 5 to 10 s, and its daily quota at
// night.
constexpr Backoff kLimitedRetry{std::chrono::seconds(10), std::chrono::minutes(5)};
// With this many refused alerts, the new alerts of a rule wait as those do.
constexpr std::size_t kRuleRefusalsMax = 5;
// A batch of deliveries ends after this time. The gateway then records them, so that the other
// gateways see its progress.
constexpr Duration kBatchTime = std::chrono::milliseconds(500);
constexpr std::size_t kBatchMessagesMax = 200, kGroupAlertsMax = 1000;
// Many servers take a body of 1 MiB. These bounds count the alerts as JSON.
constexpr std::size_t kGroupBytesMax = 768 << 10, kNoisyGroupBytesMax = 192 << 10;
// A group waits for further alerts for at most this many times `group_wait`.
constexpr int kGroupWaitsMax = 12;
// While other gateways keep delivering, this gateway postpones its turn for a message by at most
// this long. The others may not know of that message.
constexpr Duration kYieldMax = std::chrono::minutes(10);
// A rule has a problem while one of its messages has been due for this long.
constexpr Duration kMessageLagMax = std::chrono::minutes(1);

}  // namespace

Notifier::Notifications Notifier::collect(Instant now) {
  if (!outcome_.valid() || outcome_.wait_for(Duration()) != std::future_status::ready) return {};
  Outcome outcome = outcome_.get();
  for (const auto& [key, notification] : outcome.delivered) {
    waiting_.erase(key);
    served_at_[key.rule] = now;
    if (channel_.resend > Duration()) sent_at_[key] = now;
    if (notification.resends) continue;
    gathering_.note_message(key, notification.alert, now);
    telemetry::info(
        "alert_notified",
        {{"channel", name_}, {"id", notification.message.id}, {"text", notification.message.text}});
  }
  if (waiting_.empty()) served_at_.clear();
  if (!outcome.delivered.empty()) {
    back_off_ = {};
    limited_until_ = 0;
    unreached_ = outcome.unreached;
  }
  noisy_first_ =
      outcome.error && !noisy_.contains({outcome.failed.at(0).rule, outcome.failed.at(0).node});
  if (outcome.error) note_failure(outcome.failed, *outcome.error, now);
  std::erase_if(outcome.delivered, [](const auto& each) { return each.second.resends; });
  return std::move(outcome.delivered);
}

void Notifier::note_failure(const std::vector<Key>& failed, const Error& error, Instant now) {
  const bool refused = error.reason == kChannelRefuses, limited = error.reason == kChannelLimits;
  const Duration asked = retry_pause_of(error);
  Duration pause{};
  if (refused) {
    pause = refused_back_off_ = kNotifyRetry.after(refused_back_off_);
    refused_retry_at_ = now + pause;
    back_off_ = {};
    retry_at_ = now + kNotifyRetry.first;  // the destination may refuse all rules
  } else {
    back_off_ = (limited && asked == Duration() ? kLimitedRetry : kNotifyRetry).after(back_off_);
    pause = std::max(back_off_, asked);
    retry_at_ = now + pause;
  }
  limited_until_ = limited ? utc_now() + pause.count() : 0;
  error_ = error.context;
  for (const Key& key : failed) {
    Waiting& waiting = waiting_[key];
    waiting.failed = true;
    waiting.refused = refused;
    waiting.tried_at = now;
  }
  telemetry::warn("alert_not_notified", {{"channel", name_},
                                         {"rule", failed.at(0).rule},
                                         {"error", error.message()},
                                         {"waiting", waiting_.size()},
                                         {"again_in_seconds", pause / std::chrono::seconds(1)}});
}

void Notifier::hear_of_other(const Key& key, const rules::Alert& alert, Instant now) {
  other_at_ = now;
  waiting_.erase(key);
  // Before the first offer, the gateway only learns of old messages.
  if (offered_at_ != Instant()) gathering_.note_message(key, alert, now);
}

void Notifier::note_waiting(const Notifications& notifications, Instant now) {
  offered_at_ = now;
  gathering_.advance(now);
  std::erase_if(waiting_, [&](const auto& each) { return !notifications.contains(each.first); });
  for (const auto& [key, notification] : notifications) {
    Waiting& waiting = waiting_[key];
    const bool is_change =
        !notification.resends && notification.alert.state != rules::State::withdrawn;
    if (waiting.id != notification.message.id) {
      if (!waiting.is_change || !is_change) waiting = {.since = now, .is_change = is_change};
      waiting.id = notification.message.id;
      gathering_.note_change(key, notification.alert, now);
    }
    waiting.held_until = gathering_.due_at(key, notification.alert);
  }
  if (std::ranges::none_of(waiting_, [](const auto& each) { return each.second.refused; }))
    refused_back_off_ = {};
}

std::vector<Notifier::Group> Notifier::due_groups(const Notifications& notifications,
                                                  std::size_t rank, Instant now) {
  struct Gathered {
    std::vector<const Notifications::value_type*> members = {};
    Instant oldest = Instant::max(), newest{}, tried_at{};
    std::size_t bytes = 0;
    bool noisy = false;
    std::pair<std::size_t, Instant> turn = {};
  };
  noisy_.clear();
  lagging_.clear();
  std::map<std::pair<std::string_view, std::string_view>, std::size_t> of_nodes;
  std::map<std::string_view, std::size_t> refusals;  // by rule
  for (const auto& [key, notification] : notifications) {
    if (waiting_.at(key).refused) ++refusals[key.rule];
    if ((of_nodes[{key.rule, key.node}] += notification.message.json.size()) > kQuietBytesMax)
      noisy_.emplace(key.rule, key.node);
  }
  std::vector<Gathered> all;
  std::map<std::tuple<std::string, std::string, rules::State, bool, bool, bool>, std::size_t> open;
  for (const Notifications::value_type& each : notifications) {
    const auto& [key, notification] = each;
    const Waiting& waiting = waiting_.at(key);
    const bool is_unwelcome = waiting.refused || refusals[key.rule] >= kRuleRefusalsMax;
    if (now < waiting.held_until || (is_unwelcome && now < refused_retry_at_)) continue;
    const bool noisy = noisy_.contains({key.rule, key.node});
    const std::size_t bytes = notification.message.json.size();
    // A new alert joins no refused one, which would get the whole group refused.
    std::size_t& index =
        open.try_emplace({key.rule, notification.alert.condition, notification.alert.state,
                          notification.resends, noisy, waiting.refused},
                         all.size())
            .first->second;
    if (index == all.size() || channel_.group_wait == Duration() ||
        all[index].members.size() == kGroupAlertsMax ||
        all[index].bytes + bytes > (noisy ? kNoisyGroupBytesMax : kGroupBytesMax)) {
      index = all.size();
      all.emplace_back();
    }
    Gathered& group = all[index];
    const Instant since = std::max(waiting.since, waiting.held_until);
    group.members.push_back(&each);
    group.bytes += bytes;
    group.noisy = noisy;
    group.oldest = std::min(group.oldest, since);
    group.newest = std::max(group.newest, since);
    group.tried_at = std::max(group.tried_at, waiting.tried_at);
  }
  std::erase_if(all, [&](const Gathered& group) {
    const Notification& first = group.members[0]->second;
    if (first.resends) return false;
    const Instant ready = std::min(group.newest + channel_.group_wait,
                                   group.oldest + kGroupWaitsMax * channel_.group_wait);
    // The message "withdrawn" waits one turn longer. The rule may only seem to be gone because this
    // gateway's tables are not complete yet.
    const int turns = static_cast<int>(rank) +
                      (first.alert.state == rules::State::withdrawn && !first.is_certain ? 1 : 0);
    const Instant due_at =
        std::clamp(other_at_, ready, ready + kYieldMax) + turns * (channel_.timeout * 3 / 2);
    if (now > due_at + kMessageLagMax) lagging_.insert(group.members[0]->first.rule);
    return now < due_at;
  });
  // All gateways but the first deliver in reverse order. That avoids duplicates if the first
  // gateway is still working through the same notifications.
  if (rank > 0) std::ranges::reverse(all);
  // After a rename, the last word about a sensor must be that it fires.
  std::stable_partition(all.begin(), all.end(), [](const Gathered& group) {
    return group.members[0]->second.alert.state == rules::State::withdrawn;
  });
  // The rules take turns, within a batch and from one batch to the next.
  std::map<std::pair<std::string_view, bool>, std::size_t> of_rules;
  for (Gathered& group : all) {
    const std::string& rule = group.members[0]->first.rule;
    group.turn = {of_rules[{rule, group.noisy}]++, served_at_[rule]};
  }
  // A message that the destination refuses goes to the end, so that it holds up no other.
  std::ranges::stable_sort(all, {}, [this](const Gathered& group) {
    return std::tuple(group.noisy != noisy_first_, group.tried_at, group.turn);
  });
  std::vector<Group> due(std::min(all.size(), kBatchMessagesMax));
  for (std::size_t i = 0; i < due.size(); ++i) {
    for (const Notifications::value_type* each : all[i].members) {
      due[i].emplace_back(*each).second.message.changes =
          gathering_.changes(each->first, each->second.alert);
    }
  }
  return due;
}

void Notifier::offer(const Notifications& notifications, std::size_t rank, Instant now) {
  note_waiting(notifications, now);
  std::erase_if(sent_at_, [&](const auto& each) { return now >= each.second + channel_.resend; });
  if (outcome_.valid() || now < retry_at_) return;
  std::vector<Group> due = due_groups(notifications, rank, now);
  if (due.empty()) return;
  std::packaged_task<Outcome(std::stop_token)> deliver([this, batch = std::move(due)](
                                                           const std::stop_token& stop) {
    Outcome outcome;
    const Instant until = steady_now() + kBatchTime;
    for (const Group& group : batch) {
      std::vector<Message> alerts;
      for (const auto& each : group) alerts.push_back(each.second.message);
      const Result<void> delivered = channel_.channel->send(channel_.format.compose(alerts), stop);
      if (!delivered.ok() && delivered.error().reason != kChannelReachesSome) {
        for (const auto& each : group) outcome.failed.push_back(each.first);
        outcome.error = delivered.error();
        break;
      }
      outcome.unreached = delivered.ok() ? "" : delivered.error().context;
      outcome.delivered.insert(group.begin(), group.end());
      if (stop.stop_requested() || steady_now() >= until) break;
    }
    return outcome;
  });
  outcome_ = deliver.get_future();
  thread_ = std::jthread([this, task = std::move(deliver)](const std::stop_token& stop) mutable {
    task(stop);
    on_outcome_();
  });
}

std::string Notifier::problem(const std::string& rule) const {
  const auto failed = std::ranges::any_of(waiting_, [&](const auto& each) {
    return each.first.rule == rule &&
           (each.second.failed ||
            (back_off_ > Duration() && each.second.held_until <= offered_at_));
  });
  if (failed && limited_until_ != 0)
    return "the channel " + name_ + " takes no messages for now, and Dunlin waits until " +
           utc_second_text(limited_until_) + ": " + error_;
  if (failed) return "the channel " + name_ + " fails, and Dunlin keeps trying: " + error_;
  if (!unreached_.empty() && rule != kProblemRule)
    return "the channel " + name_ + " reaches only some recipients: " + unreached_;
  if (!lagging_.contains(rule)) return "";
  return "its alerts have waited over a minute for the channel " + name_ +
         "; give vital sensors their own rule";
}

}  // namespace dunlin::gateway
