#include "gateway/rules/notifier.h"

#include <algorithm>

#include "common/base/backoff.h"
#include "common/base/wall_clock.h"
#include "common/telemetry/log.h"

namespace dunlin::gateway {

namespace {

constexpr Backoff kNotifyRetry{std::chrono::seconds(1), std::chrono::minutes(1)};
// A batch of deliveries ends after this time. The gateway then records them, so that the other
// gateways see its progress.
constexpr Duration kBatchTime = std::chrono::milliseconds(500);
constexpr std::size_t kBatchNotificationsMax = 200;
// While other gateways keep delivering, this gateway postpones its turn for a message by at most
// this long. The others may not know of that message.
constexpr Duration kYieldMax = std::chrono::minutes(10);

}  // namespace

Notifier::Notifications Notifier::collect(Instant now) {
  if (!outcome_.valid() || outcome_.wait_for(Duration()) != std::future_status::ready) return {};
  Outcome outcome = outcome_.get();
  for (const auto& [key, notification] : outcome.delivered) {
    waiting_.erase(key);
    log::info(
        "alert_notified",
        {{"channel", name_}, {"id", notification.message.id}, {"text", notification.message.text}});
  }
  if (!outcome.delivered.empty()) back_off_ = {};
  if (outcome.failure) {
    const auto& [key, error] = *outcome.failure;
    back_off_ = kNotifyRetry.after(back_off_);
    retry_at_ = now + back_off_;
    error_ = error.context;
    waiting_[key].failed = true;
    waiting_[key].tried_at = now;
    log::warn("alert_not_notified", {{"channel", name_},
                                     {"rule", key.rule},
                                     {"error", error.message()},
                                     {"waiting", waiting_.size()},
                                     {"again_in_seconds", back_off_ / std::chrono::seconds(1)}});
  }
  return std::move(outcome.delivered);
}

void Notifier::offer(const Notifications& notifications, std::size_t rank, Instant now) {
  std::erase_if(waiting_, [&](const auto& each) { return !notifications.contains(each.first); });
  const Duration turn = channel_.timeout * 3 / 2;
  std::vector<std::pair<Instant, const Notifications::value_type*>> due;
  for (const Notifications::value_type& notification : notifications) {
    Waiting& waiting = waiting_[notification.first];
    if (waiting.id != notification.second.message.id)
      waiting = {notification.second.message.id, now};
    // The message "withdrawn" waits one turn longer. The rule may only seem to be gone because this
    // gateway's tables are not complete yet.
    const auto turns =
        static_cast<int>(rank) + (notification.second.alert.state == "withdrawn" ? 1 : 0);
    if (now >= std::clamp(other_at_, waiting.since, waiting.since + kYieldMax) + turns * turn)
      due.emplace_back(waiting.tried_at, &notification);
  }
  if (due.empty() || outcome_.valid() || now < retry_at_) return;
  // All gateways but the first deliver in reverse order. That avoids duplicates if the first
  // gateway is still working through the same notifications.
  if (rank > 0) std::ranges::reverse(due);
  // A notification that the destination refuses goes to the end, so that it holds up no other.
  std::ranges::stable_sort(due, {}, [](const auto& each) { return each.first; });
  due.resize(std::min(due.size(), kBatchNotificationsMax));
  std::vector<Notifications::value_type> batch;
  for (const auto& [tried_at, notification] : due) batch.push_back(*notification);
  std::packaged_task<Outcome(std::stop_token)> deliver(
      [channel = channel_.channel, batch = std::move(batch)](const std::stop_token& stop) {
        Outcome outcome;
        const Instant until = steady_now() + kBatchTime;
        for (const auto& [key, notification] : batch) {
          const Result<void> delivered = channel->deliver(notification.message, stop);
          if (delivered.ok()) outcome.delivered.emplace(key, notification);
          if (!delivered.ok()) outcome.failure = {key, delivered.error()};
          if (!delivered.ok() || stop.stop_requested() || steady_now() >= until) break;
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
    return each.first.rule == rule && (each.second.failed || back_off_ > Duration());
  });
  return failed ? "the channel " + name_ + " fails, and the gateway keeps trying: " + error_ : "";
}

}  // namespace dunlin::gateway
