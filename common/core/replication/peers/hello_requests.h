#pragma once

#include <map>

#include "common/core/replication/context.h"

namespace dunlin::replication {

// Asks for the Hello of each node that we hear without knowing its present run. A broker may drop
// a Hello, refuse it, or not retain it.
//
// Each query follows a message of that node, and their distance doubles up to half a minute.
class HelloRequests {
 public:
  explicit HelloRequests(Context& context) : c_(context) {}

  // Call it after each message, whether or not it was accepted.
  void on_message(const Moment& now, const Received& received, Nonce instance);
  void on_deadline(const Moment& now);
  void on_link_down() { missed_.clear(); }
  bool has_asked(const NodeId& node) const;

 private:
  struct Missed {
    CellIndex cell = 0;
    Instant ask_at{};
    Duration pause{};
    bool heard = true;  // since our last query
  };

  Context& c_;
  std::map<NodeId, Missed> missed_;
};

}  // namespace dunlin::replication
