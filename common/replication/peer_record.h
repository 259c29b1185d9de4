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
    Hash hash{};  // of entry `head`
  };
  std::optional<Instant> fetch_at = {};
  Duration backoff{};
  std::pair<Epoch, Track> asked_last = {};  // the last of the peer's logs in the last Fetch
  std::map<LogId, Offer> offers = {};
};

// AntiEntropy's state for one peer: a rate limit and the progress of log comparisons.
struct DigestState {
  struct Difference {
    DigestPair ours, theirs;
    int looks = 0;  // Digests since `ours` or `theirs` last changed
  };
  TokenBucket budget;                                // bytes of Digests that the peer may still get
  std::map<CellIndex, Difference> differences = {};  // the last one in each cell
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
  Bytes public_key = {};  // of a gateway, to verify its Acks and the time that it tells
  // `keeper` normally comes from the peer's Hello. A Digest from an agent sets it too, because only
  // agents that replicate their cell send Digests.
  bool keeper = false;  // an agent that keeps logs of other nodes
  bool keeps_cell = false, keeps_fleet = false;

  bool up = false;
  Instant last_heard{};
  UtcMicros last_heard_utc = 0;
  std::vector<CellIndex> cells = {};  // in which it was heard, ascending; never empty
  bool overdue = false;               // a gateway that did not forward in time; it now comes last

  struct Time {
    bool synchronised = false;
    Duration ahead{};  // its UTC minus our monotonic clock
  };
  std::optional<Time> time = {};
  CloneDetector clones = {};
  std::uint64_t last_ack = 0;  // counter of its latest Ack; starts again with each instance

  // The peer's last report about its disk and its inputs.
  struct Report {
    Vector::Storage storage;
    Vector::Inputs inputs;
    Instant at;
  };
  std::optional<Report> report = {};

  // The logs to which the peer has subscribed, and the cell into which to forward them.
  struct Subscription {
    static constexpr std::int64_t kAnswerSeconds = 5;  // per answer to a Follow, after four
    CellIndex cell = 0;
    std::vector<Followed> follows = {};
    TokenBucket answers{1, 4 * kAnswerSeconds};
  };
  std::optional<Subscription> subscription = {};

  // Used only on nodes that replicate other nodes' logs. Peers::set_down() resets both.
  std::unique_ptr<FetchState> fetch = {};
  std::unique_ptr<DigestState> digests = {};  // null unless the peer is in Peers::replicas()
};

}  // namespace dunlin::replication
