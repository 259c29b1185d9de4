#pragma once

#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "common/base/token_bucket.h"
#include "common/replication/clone_detector.h"
#include "common/replication/interest.h"
#include "common/replication/io.h"
#include "common/replication/status.h"

namespace dunlin::replication {

// The Fetcher's state for one peer: the entries on offer, and when to request them.
struct FetchState {
  // The entries of a log that the peer has and this node lacks.
  struct Offer {
    IntervalSet held;
    Seq head = 0;
    Hash hash{};  // hash of entry `head`
  };
  std::optional<Instant> fetch_at = {};
  Duration backoff{};
  // The last log that the previous Fetch requested. The next Fetch continues after it.
  std::pair<Epoch, Track> asked_last = {};
  std::map<LogId, Offer> offers = {};
};

// AntiEntropy's state for one peer: a rate limit and the progress of log comparisons.
struct DigestState {
  struct Difference {
    DigestPair ours, theirs;
    int looks = 0;  // number of comparisons since the logs last changed on either side
  };
  TokenBucket budget;  // limits the bytes of Digest messages sent to the peer
  std::map<CellIndex, Difference> differences = {};  // the last mismatch of root hashes, by cell
  std::set<CellIndex> walked = {};  // cells to compare again when the peer has sent new entries
};

// In-memory state about another node. It does not survive a restart.
struct PeerRecord {
  // From the peer's last Hello.
  std::shared_ptr<const NodeStatus::Protocol> speaks = {};  // null: no Hello came yet
  Role role = Role::agent;
  std::string name = {};
  Nonce nonce{};
  std::uint64_t counter = 0;
  Bytes public_key = {};  // a gateway's key, to verify its Acks and time replies
  // True for an agent that stores other nodes' logs. We learn this from the agent's Hello, or when
  // it asks to compare logs (a Digest), which only such agents do.
  bool keeper = false;
  bool keeps_cell = false, keeps_fleet = false;

  bool up = false;
  Instant last_heard{};
  UtcMicros last_heard_utc = 0;
  std::vector<CellIndex> cells = {};  // cells in which we heard the peer; sorted, never empty
  bool overdue = false;  // this gateway failed to forward in time, so it now ranks last

  struct Time {
    bool synchronised = false;
    Duration ahead{};  // the peer's UTC minus our monotonic clock
  };
  std::optional<Time> time = {};
  CloneDetector clones = {};
  std::uint64_t last_ack = 0;  // counter of the peer's latest Ack; resets when the peer restarts

  // The peer's last report about its disk and its inputs.
  struct Report {
    Vector::Storage storage;
    Vector::Inputs inputs;
    Instant at;
  };
  std::optional<Report> report = {};

  // The logs to which the peer has subscribed, and the cell into which to forward them.
  struct Subscription {
    // After a burst of four, answer one subscription request every this many seconds.
    static constexpr std::int64_t kAnswerSeconds = 5;
    CellIndex cell = 0;
    std::vector<Followed> follows = {};
    TokenBucket answers{1, 4 * kAnswerSeconds};
  };
  std::optional<Subscription> subscription = {};

  // The state of fetching from this peer and of comparing logs with it. Only nodes that replicate
  // other nodes' logs have this state, and they drop it when the peer goes offline.
  std::unique_ptr<FetchState> fetch = {};
  std::unique_ptr<DigestState> digests = {};  // null unless we compare logs with the peer
};

}  // namespace dunlin::replication
