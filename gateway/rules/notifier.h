#pragma once

#include <functional>
#include <future>
#include <set>
#include <thread>

#include "common/fleet/fleet_tables.h"
#include "gateway/rules/channel.h"
#include "gateway/rules/gathering.h"

namespace dunlin::gateway {

// Decides when this gateway delivers the messages of one channel, and delivers them on a thread of
// its own, so that a slow channel delays no other. Not thread-safe.
//
// If several gateways have the channel, each waits longer the higher its rank is. A gateway drops a
// waiting message (a Notification) when another gateway records that it has delivered the message.
class Notifier {
 public:
  // A node whose waiting alerts of one rule take more bytes is noisy in that rule. These alerts
  // join no quiet group, and wait behind those.
  static constexpr std::size_t kQuietBytesMax = 32 << 10;

  using Key = fleet::AlertKey;
  struct Notification {
    rules::Alert alert;
    Message message;
    bool resends = false;     // it only refreshes a firing alert, so no gateway records it
    bool is_certain = false;  // this withdrawal does not rest on a rule that seems to be gone
  };
  using Notifications = std::map<Key, Notification>;

  // The notifier's thread calls `on_outcome` when collect() has something new.
  Notifier(std::string name, ConfiguredChannel channel, std::function<void()> on_outcome)
      : name_(std::move(name)),
        channel_(std::move(channel)),
        on_outcome_(std::move(on_outcome)),
        gathering_(channel_.gather) {}

  // Returns the notifications that were delivered since the last call, except those that resend.
  Notifications collect(Instant now);
  // Sets the notifications that nobody has delivered yet, and begins to deliver those that are due.
  // `rank` is the number of connected gateways that have this channel and try before this one.
  void offer(const Notifications& notifications, std::size_t rank, Instant now);
  // Notes that another gateway has delivered a notification, and is probably about to deliver the
  // remaining ones. This gateway then waits longer for its turn.
  void hear_of_other(const Key& key, const rules::Alert& alert, Instant now);

  // Ends the delivery in progress early.
  void interrupt() { thread_.request_stop(); }
  // Does the same and waits for the delivery, so that collect() has its outcome.
  void stop() { thread_ = {}; }

  const ConfiguredChannel& channel() const { return channel_; }
  // Returns whether the channel wants to hear again that this alert fires.
  bool is_resend_due(const Key& key) const {
    return channel_.resend > Duration() && !sent_at_.contains(key);
  }
  // Returns whether the series flaps, so that the channel wants only its present state.
  bool gathers(const Key& key, const rules::Alert& alert) const {
    return gathering_.gathers(key, alert);
  }
  bool idle() const { return waiting_.empty() && !outcome_.valid(); }
  // Returns why deliveries of this rule fail or lag, or "".
  std::string problem(const std::string& rule) const;

 private:
  struct Waiting {
    std::string id;   // the id of the message
    Instant since{};  // a change of the state keeps it, or a flapping series would wait for ever
    bool failed = false;
    Instant tried_at{};
    bool refused = false;     // see kChannelRefuses
    bool is_change = false;   // it neither resends nor withdraws
    Instant held_until = {};  // see Gathering::due_at()
  };
  struct Outcome {
    Notifications delivered;
    std::vector<Key> failed;
    std::optional<Error> error;
    std::string unreached;  // see kChannelReachesSome
  };
  using Group = std::vector<Notifications::value_type>;  // becomes one message

  void note_failure(const std::vector<Key>& failed, const Error& error, Instant now);
  void note_waiting(const Notifications& notifications, Instant now);
  std::vector<Group> due_groups(const Notifications& notifications, std::size_t rank, Instant now);

  const std::string name_;
  const ConfiguredChannel channel_;
  const std::function<void()> on_outcome_;
  Gathering gathering_;
  std::map<Key, Waiting> waiting_;
  std::map<Key, Instant> sent_at_;            // the deliveries of the last `resend` period
  std::map<std::string, Instant> served_at_;  // the last delivery of each rule, while alerts wait
  std::set<std::pair<std::string, std::string>> noisy_;  // rules and nodes, of the last batch
  std::set<std::string> lagging_;  // the rules with a message that has long been due
  bool noisy_first_ = false;       // the last batch has failed before their turn
  Instant offered_at_{}, other_at_{};
  Instant retry_at_{};  // all messages wait until then
  Duration back_off_{};
  Instant refused_retry_at_{};  // refused messages wait until then
  Duration refused_back_off_{};
  UtcMicros limited_until_ = 0;  // `retry_at_` if the last delivery has met a limit, or else 0
  std::string error_;            // the error of the last failed delivery
  std::string unreached_;        // why the last message has missed a recipient, or ""
  std::future<Outcome> outcome_;
  std::jthread thread_;
};

}  // namespace dunlin::gateway
