#pragma once

#include <functional>
#include <map>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "common/base/ids.h"
#include "common/base/time.h"

namespace dunlin {

// Something that needs a person, in words for the fleet's owner. `dunlin status` and the console
// list it. docs/reference/http.md has all codes.
struct Problem {
  // A `notice` reports something that is over or harmless. The other two need attention.
  enum class Severity { critical, warning, notice };

  Severity severity;
  std::string code;  // a stable name by which programs recognise the problem
  std::string cause;
  std::string advice;
  UtcMicros since = 0;  // when the problem began; 0: unknown
  // The node that has the problem. If it is empty, the problem is the local node's own, and an
  // agent reports it to its gateways.
  std::optional<NodeId> node = {};
  bool operator==(const Problem&) const = default;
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
  // The problem `share_exceeded` says "CLIENT exceeds its share of THING." It ends an hour after
  // the last call, or when kExcessesMax later ones have displaced it. Cheap enough for each
  // refusal.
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
    Instant until;
  };

  const std::function<void()> on_change_;
  mutable std::mutex mutex_;
  std::map<std::string, std::vector<Problem>> sources_;
  std::map<std::pair<std::string, std::string>, Refusal> refusals_;  // by client and thing
};

// Quotes and shortens a text that a device chose, so that a user cannot mistake the text for part
// of our message.
std::string foreign_text(std::string text, std::size_t bytes_max = 40);

}  // namespace dunlin
