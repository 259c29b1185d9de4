#pragma once

#include <algorithm>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "common/base/time/token_bucket.h"
#include "common/core/replication/io.h"
#include "common/core/replication/peers/clone_detector.h"
#include "common/core/replication/receive/interest.h"
#include "common/core/replication/send/cadence.h"
#include "common/core/replication/status.h"

namespace dunlin::replication {

// The state of fetching from one peer: which entries it can send us, and when to request them.
struct FetchState {
  // The entries of a log that the peer has and this node lacks.
  struct Offer {
    IntervalSet held;
    Seq head = 0;
    Hash hash{};  // hash of the peer's newest entry
  };
  std::optional<Instant> fetch_at = {};
  Duration backoff{};
  // The last log in our previous request. The next request starts after it, so all logs get a turn.
  std::pair<Epoch, Track> asked_last = {};
  std::map<LogId, Offer> offers = {};
  std::optional<Instant> waited_since = {};  // since when we have left the peer to another gateway
};

// The state of comparing logs with one peer, including a rate limit for the messages.
struct DigestState {
  struct Difference {
    DigestPair ours, theirs;
    int looks = 0;  // number of comparisons since the logs last changed on either side
  };
  // Limits the bytes that we send to the peer to compare logs. It starts afresh whenever either
  // side has fetched entries from the other.
  TokenBucket budget = full_budget();
  static TokenBucket full_budget() { return {16 * 1024 / 30, 64 * 1024}; }
  // For each group of nodes, our log hashes and the peer's when they last differed.
  std::map<CellIndex, Difference> differences = {};
  // The groups of nodes whose logs we compare again once the peer has sent us new entries.
  std::set<CellIndex> walked = {};
  // In a group: how far we have caught up with the peer's tables since it came up.
  enum class CatchUp : std::uint8_t { comparing, fetching, done } catch_up = CatchUp::comparing;
  bool truncated = false;  // a message of the running comparison had no room for all differences
};

struct PresenceRecord : Presence {
  bool unsaved = false;                      // it differs from the stored one
  Roster::Reach told = Roster::Reach::none;  // as in our latest Roster
};

// In-memory state about another node. It does not survive a restart.
struct PeerRecord {
  // The following fields come from the peer's last announcement (Hello).
  std::shared_ptr<const NodeStatus::Protocol> speaks = {};  // protocol version; null if unknown
  Role role = Role::agent;
  std::string name = {};
  Nonce nonce{};
  std::uint64_t counter = 0;
  Bytes public_key = {};  // a gateway's key, to verify its Acks and time replies
  // True for an agent that stores other nodes' logs. We learn this from its announcement, or from
  // its request to compare logs, which other agents never send.
  bool mirror = false;
  bool keeps_cell = false, keeps_fleet = false;
  // The longest silence of an agent with a schedule; zero for others. Its reports renew both
  // members.
  Duration contact{};
  bool sleeps = false;

  bool up = false;  // we address the peer; a retained Hello suffices for that
  // The peer is up, and a message that the broker had not retained has shown it.
  bool alive = false;
  Instant last_heard{};
  UtcMicros last_live_utc = 0;  // the same, without announcements that the broker retained
  bool live = false;            // the peer has told us where its logs end since it came up
  UtcMicros heads_at = 0;       // we know of all entries that the peer wrote before this time
  Cadence cadence = {};
  Instant hello_sent_at{};  // when we last answered its HelloQuery
  Instant up_since{};
  // The groups of nodes in which we have heard the peer. Sorted and never empty.
  std::vector<CellIndex> cells = {};
  // True for a gateway that failed to forward a segment in time, so we no longer rely on it.
  bool overdue = false;
  // In a group: we have the tables that the peer had when it last came up. It may be down by now.
  bool caught_up = false;

  struct Time {
    bool synchronised = false;
    // Bounds of the peer's UTC minus our monotonic clock. A Hello gives only the lower bound,
    // because it may have been on its way for any time. The answer to a TimeQuery gives both.
    Duration ahead{};
    std::optional<Duration> ahead_max = {};
    std::uint64_t request = 0;  // the TimeQuery that the peer has not answered yet; 0: none
    Instant asked_at{};
    Duration pause{};  // from `asked_at` until the next TimeQuery
  };
  std::optional<Time> time = {};
  CloneDetector clones = {};
  Instant cloned_until = {};  // the status shows a clone for an hour after its last sign
  // The message counter of the peer's latest acknowledgement. Reset when the peer restarts.
  std::uint64_t last_ack = 0;

  // The peer's last report on its disk usage and its sensor inputs.
  struct Report {
    Vector::Storage storage;
    Vector::Inputs inputs;
    Instant at;
    std::optional<LinkReport> link = {};
  };
  std::optional<Report> report = {};
  Instant continued_at{};  // when its last Continuation came
  void set_contact(std::uint64_t seconds) {
    contact = std::chrono::seconds(std::clamp<std::uint64_t>(seconds, 1, kContactSecondsMax));
  }

  // What a gateway's Rosters have said of each node, since that gateway came up.
  struct Listed {
    Roster::Reach reach = Roster::Reach::none;
    std::uint64_t counter = 0;
    Instant at{};
  };
  std::map<NodeId, Listed> roster = {};

  // The logs to which the peer has subscribed, and the group of nodes in which it listens for them.
  struct Subscription {
    // Rate limit: we answer four subscription requests at once, then one per this many seconds.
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
