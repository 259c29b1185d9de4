#pragma once

#include <functional>
#include <map>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "common/base/problems/problem.h"
#include "common/node/node_view.h"

namespace dunlin::gateway {

// A device that the authority or the broker has refused. It has shown a token or a certificate of
// this fleet, so it is no stranger.
struct RefusedDevice {
  NodeId node;
  std::string name;
  std::string reason;       // docs/reference/http.md, "Refused devices"
  std::string detail = {};  // the authority's words, which count for an unusual reason
  std::string token = {};   // the id of its join token
  bool may_readmit = false;
  std::string evidence = {};  // what the authority needs to let the device in
  UtcMicros time = 0;         // of the last attempt
  // With the reason "copied": the member from whose card the device was copied.
  struct Original {
    NodeId node;
    std::string name;
    bool revoked;
  };
  std::optional<Original> original = {};
  std::string serial = {};                // of a copy's board, as the copy claims
  std::optional<Original> board_of = {};  // another device that was approved with that number

  std::string explanation() const;  // a sentence
};

// The devices that were refused lately, in memory. Each token, original and other reason has
// its own share of the list. So a thief displaces only its own entries. Thread-safe.
class RefusedDevices {
 public:
  static constexpr std::size_t kOfTokenMax = 16, kAllMax = 512;

  void add(RefusedDevice device);
  void remove(const NodeId& node);
  // Removes the devices that are back, and those that have not tried for an hour. A device that may
  // be let in stays for a day. Corrects the reason of revoked devices, which the broker cannot
  // tell from unknown ones.
  void review(const node::NodeReport& report, const std::function<bool(const NodeId&)>& is_revoked,
              UtcMicros now);
  // Returns those that may be readmitted first, and revoked ones last.
  std::vector<RefusedDevice> all() const;
  std::vector<Problem> problems() const;  // at most eleven, and ten about copies

 private:
  mutable std::mutex mutex_;
  std::map<NodeId, RefusedDevice> devices_;
};

}  // namespace dunlin::gateway
