#pragma once

#include <functional>
#include <map>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "common/base/ids.h"
#include "common/base/time/time.h"

namespace dunlin {

// Something that a person should act on now, in words for the fleet's owner. It ends when its cause
// ends. `dunlin status` and the console list it. Make one with make_problem() of problem_table.h.
struct Problem {
  // A `notice` has merely happened, or is harmless. It goes to the events, and not to the problems
  // of the status.
  enum class Severity { critical, warning, notice };

  Severity severity;
  std::string code;  // a stable name by which programs recognise the problem
  std::string cause;
  std::string advice;
  UtcMicros since = 0;  // when the problem began; 0: unknown
  // The node that has the problem. If it is empty, the problem is the local node's own, and an
  // agent reports it to its gateways.
  std::optional<NodeId> node = {};
  // Tells the problems of one node and code apart, such as "sink lake". It stays the same while the
  // cause changes its words.
  std::string subject = {};
  // The facts of `cause` for programs, in at most 300 bytes; usually empty. An agent reports them
  // in place of the cause.
  std::string data = {};
  bool operator==(const Problem&) const = default;
};

const char* severity_name(Problem::Severity severity);

// Tells refusals that go on, which are a problem, from those that have merely happened. All times
// count from the same arbitrary start. Not thread-safe.
class Recurrence {
 public:
  static constexpr Duration kRemembered = std::chrono::hours(1);

  void add(Duration now);
  bool is_recent(Duration now) const { return count_ > 0 && now - last_ <= kRemembered; }
  // Returns true after three refusals over half a minute, until twice their longest pause,
  // and at least a minute, has passed without one.
  bool goes_on(Duration now) const;
  // These describe the refusals since the last pause of kRemembered.
  Duration first() const { return first_; }
  Duration last() const { return last_; }
  std::int64_t count() const { return count_; }

 private:
  Duration first_{}, last_{};
  Duration longest_pause_{};
  std::int64_t count_ = 0;
};

// The present problems of a running node. Each part of the program keeps its problems under a
// name of its choice, the `source`. Thread-safe.
class ProblemList {
 public:
  // `on_change` runs on the thread that has changed the list, and must not block.
  explicit ProblemList(std::function<void()> on_change = {}) : on_change_(std::move(on_change)) {}

  // Replaces all problems of `source`. They stay until the next call, or until the node stops.
  void set(const std::string& source, std::vector<Problem> problems);
  void set(const std::string& source, Problem problem);
  void clear(const std::string& source) { set(source, std::vector<Problem>()); }

  // Reports that the node has refused a client for taking too much of something that clients share.
  // The problem `share_exceeded` says "CLIENT exceeds its share of THING." It is a notice unless
  // the refusals go on. kExcessesMax later ones displace it. Cheap enough for each refusal.
  struct Excess {
    std::string client, thing, advice;
    std::optional<NodeId> node = {};  // as in Problem
  };
  static constexpr std::size_t kExcessesMax = 16;
  void share_exceeded(const Excess& excess);
  // Ends the client's problems of that kind, because the client was removed.
  void forget_client(const std::string& client);

  std::vector<Problem> all() const;

 private:
  struct Refusal {
    Problem problem;
    Recurrence times;
    bool goes_on = false;
  };

  // Updates the refusals for the time that has passed. Returns whether all() has changed.
  bool age_refusals();

  const std::function<void()> on_change_;
  mutable std::mutex mutex_;
  std::map<std::string, std::vector<Problem>> sources_;
  std::map<std::pair<std::string, std::string>, Refusal> refusals_;  // by client and thing
};

// Quotes and shortens a text that a device chose, so that a user cannot mistake the text for part
// of our message.
std::string foreign_text(std::string text, std::size_t bytes_max = 40);

}  // namespace dunlin
