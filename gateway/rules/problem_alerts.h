#pragma once

#include "common/node/node_view.h"
#include "gateway/rules/lost_servers.h"
#include "gateway/rules/notifier.h"

namespace dunlin::gateway {

// Turns the problems of the status into alerts of the reserved rule kProblemRule
// (docs/internals/rules.md, "Problems"). It has no clock and does no I/O. Not thread-safe.
class ProblemAlerts {
 public:
  // A problem is sent once it has been present for this long in all. It ends after it has been
  // absent for this long without a break.
  static constexpr Duration kDelay = std::chrono::minutes(2);

  // These functions return a Problem::subject of the code `rule_problem`.
  static std::string subject_of_rule(const std::string& name) { return "rule " + name; }
  static std::string subject_of_channel(const std::string& name) { return "channel " + name; }

  // Takes the present state. `problems` are all that the status lists, except those that follow
  // from the states of other nodes. A problem whose subject is `undecided` does not end.
  void observe(const node::NodeReport& report, const std::vector<Problem>& problems,
               const std::set<std::string>& undecided, const LostServers& servers);

  struct Receiver {
    std::string fleet, channel;
    Audience audience = {};
    // Returns whether the channel may learn of a new problem. It always learns of the end.
    std::function<bool(const Subject&)> admits;
    std::function<bool(const fleet::AlertKey&)> is_resend_due;
  };
  // Returns the messages that a channel has to get, given the last ones of all gateways.
  Notifier::Notifications notifications_for(const Receiver& receiver,
                                            const fleet::NotifiedAlerts& notified) const;

 private:
  struct Tracked {
    std::string cause = {}, advice = {};
    UtcMicros began = 0;  // 0 if the problem has only been undecided
    Duration lasted{};
    bool present = false;
    Moment seen = {};  // when it was last present or undecided
  };

  // Returns the end of a problem that a channel knows, if that is due.
  std::optional<rules::Alert> end_of(const std::string& series, const rules::Alert& notified) const;

  std::string self_;
  std::map<std::string, std::string> gateways_;  // the names of the unrevoked ones, by id
  std::map<std::string, Tracked> tracked_;       // by AlertKey::series
  std::optional<Moment> started_;
  Moment now_ = {};
};

}  // namespace dunlin::gateway
