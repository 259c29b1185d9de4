#pragma once

#include <functional>
#include <future>

#include <thread>

#include "common/manage/fleet_tables.h"
#include "gateway/rules/channel.h"

namespace dunlin::gateway {

// Decides when this gateway delivers the messages of one channel, and delivers them on a thread of
// its own, so that a slow channel delays no other. Not thread-safe.
//
// If several gateways have the channel, each waits longer the higher its rank is. A gateway drops a
// waiting message (a Notification) when another gateway records that it has delivered the message.
class Notifier {
 public:
  using Key = manage::AlertKey;
  struct Notification {
    manage::Alert alert;
    Message message;
  };
  using Notifications = std::map<Key, Notification>;

  // The notifier's thread calls `on_outcome` when collect() has something new.
  Notifier(std::string name, ConfiguredChannel channel, std::function<void()> on_outcome)
      : name_(std::move(name)), channel_(std::move(channel)), on_outcome_(std::move(on_outcome)) {}

  // Returns the notifications that were delivered since the last call.
  Notifications collect(Instant now);
  // Sets the notifications that nobody has delivered yet, and begins to deliver those that are due.
  // `rank` is the number of connected gateways that have this channel and try before this one.
  void offer(const Notifications& notifications, std::size_t rank, Instant now);
  // Notes that another gateway has delivered a notification, and is probably about to deliver the
  // remaining ones. This gateway then waits longer for its turn.
  void hear_of_other(Instant now) { other_at_ = now; }

  // Ends the delivery in progress early and waits for it, so that collect() has its outcome.
  void stop() { thread_ = {}; }

  bool idle() const { return waiting_.empty() && !outcome_.valid(); }
  // Returns why deliveries of this rule fail, or "".
  std::string problem(const std::string& rule) const;

 private:
  struct Waiting {
    std::string id;  // the id of the message
    Instant since{};
    bool failed = false;
    Instant tried_at{};
  };
  struct Outcome {
    Notifications delivered;
    std::optional<std::pair<Key, Error>> failure;
  };

  const std::string name_;
  const ConfiguredChannel channel_;
  const std::function<void()> on_outcome_;
  std::map<Key, Waiting> waiting_;
  Instant other_at_{}, retry_at_{};
  Duration back_off_{};
  std::string error_;  // the error of the last failed delivery
  std::future<Outcome> outcome_;
  std::jthread thread_;
};

}  // namespace dunlin::gateway
