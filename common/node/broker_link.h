#pragma once

#include <cstdint>
#include <map>
#include <mutex>
#include <optional>
#include <string>

#include "common/base/time/time.h"
#include "dunlin/result.h"

namespace dunlin::node {

struct BrokerState {
  bool connected = false;
  std::string reason = {};  // why the link is down; "" until the first attempt has ended
  // Number of disconnects and failed connection attempts since startup, keyed by error name.
  std::map<std::string, std::uint64_t> failures = {};
  std::uint64_t connects = 0;  // successful connection attempts since startup
  bool configured = true;      // false: the node runs without a broker
  bool resting = false;        // an agent with a schedule has no connection, and nothing has failed
  bool certificate_refused = false;  // by the broker, which is then the `reason`

  Instant first_connected{};  // when the first connection since startup began
  // The latest time without a connection. `reason` is that of its last failure.
  struct Outage {
    Instant begin{};
    std::optional<Instant> end = {};  // nothing while it lasts
    std::string reason = {};
  };
  std::optional<Outage> last_outage = {};

  bool missing() const { return configured && !connected && !resting; }
};

// Tracks the state of the broker connection. During an outage, logs the cause immediately, after a
// minute, then at intervals that double up to an hour. A changed cause is logged within a minute.
// Thread-safe.
class BrokerLink {
 public:
  explicit BrokerLink(bool configured = true) { state_.configured = configured; }

  void up();
  // The reason `closed` says that the node itself has ended the connection.
  void down(const Error& reason, Instant now);
  void rest();  // the node does not want a connection now
  BrokerState state() const;
  bool connected() const;

 private:
  mutable std::mutex mutex_;
  BrokerState state_;
  std::uint64_t attempts_ = 0;  // failed attempts in a row
  std::string told_;            // the last logged reason
  std::optional<Instant> told_at_;
  Duration silence_{0};  // interval until the same reason is logged again
};

}  // namespace dunlin::node
