#pragma once

#include <array>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/base/time/time.h"
#include "common/core/log/digest_trie.h"
#include "common/core/log/entry.h"
#include "common/core/log/interval_set.h"
#include "common/core/log/log_id.h"
#include "common/core/log/signer.h"
#include "common/core/replication/link/link_status.h"
#include "common/core/replication/receive/interest.h"
#include "dunlin/role.h"

namespace dunlin::replication {

// The messages of the protocol (docs/reference/wire_format.md), which envelope.h encodes. kCode is
// a message's number on the wire. The MQTT topic identifies the sender.

inline constexpr std::uint64_t kProtocolVersion = 5;  // major version; peers must match it
inline constexpr std::uint64_t kProtocolMinor = 1;    // minor version; announced, but never checked

enum class NodeState : std::uint64_t { down = 0, up = 1 };
enum class Lane : std::uint64_t { live = 0, bulk = 1 };

// Limits for one message.
inline constexpr std::size_t kHelloLogsMax = 64;
inline constexpr std::size_t kVectorLogsMax = 512;
inline constexpr std::size_t kFetchLogsMax = 64;
inline constexpr std::size_t kCertificateBytesMax = 2048;
inline constexpr std::size_t kDigestPlacesMax = 128;
inline constexpr std::size_t kSegmentCertificatesMax = 64, kFollowsMax = 16;
inline constexpr std::size_t kInputStreamsMax = 32;
inline constexpr std::size_t kRosterNodesMax = 512;
inline constexpr std::uint64_t kContactSecondsMax = 40 * 86'400;
inline constexpr std::size_t kVectorProblemsMax = 8, kProblemCauseBytesMax = 300;

// An agent with a schedule announces one of these, followed by its longest silence in seconds. The
// second one says that it disconnects between its sends.
inline constexpr std::string_view kPaced = "paced/", kSleeps = "sleeps/";
// A node announces this just before a clean stop, so that its last will does not mean a lost link.
inline constexpr char kStopping[] = "stopping";

// Announces a node's identity and the newest sequence number of each of its logs. The broker
// retains it. The node's MQTT last will is a Hello with state `down`.
struct Hello {
  static constexpr std::uint64_t kCode = 1;
  struct Head {
    Epoch epoch;
    Track track;
    Seq head = 0;
    bool operator==(const Head&) const = default;
  };
  NodeId node;
  Bytes public_key;
  std::string name;
  Role role = Role::agent;
  NodeState state = NodeState::up;
  std::vector<Head> heads;
  std::uint64_t minor = kProtocolMinor;
  std::vector<std::string> capabilities;
  Nonce nonce;
  std::uint64_t counter = 0;  // grows with each message until the node restarts
  Hlc hlc;                    // the greatest logical timestamp that the node has issued or received
  std::optional<UtcMicros> utc = {};  // the sender's clock; empty if it is not synchronised
  Bytes certificate = {};  // signed by the fleet's authority; empty if the fleet has none
  Signature signature{};   // signature of the bytes that hello_statement() returns
  bool operator==(const Hello&) const = default;
};

// Reports which entries the sender has received of each log: 1 to `head`, except `missing`. A
// gateway sends this to tell an agent which entries arrived. An agent sends it to announce its
// newest entries and to ask the gateway for such a report.
struct Vector {
  static constexpr std::uint64_t kCode = 3;
  struct Item {
    LogId log;
    Seq head = 0;
    Hash hash{};  // hash of the newest entry, which reveals a fork
    IntervalSet missing;
    bool operator==(const Item&) const = default;
  };
  // The sender's disk usage, for monitoring.
  struct Storage {
    std::uint64_t log_bytes = 0;  // size of the database
    std::uint64_t free_bytes = 0;
    std::uint64_t written_bytes = 0;  // bytes written to disk since the program started
    bool operator==(const Storage&) const = default;
  };
  struct Problem {
    std::string code, cause;
    bool warning = false;  // false for a notice
    bool operator==(const Problem&) const = default;
  };
  // The health of the sender and its sensor inputs.
  struct Inputs {
    std::uint64_t refused = 0;                    // readings refused since the program started
    std::map<std::string, std::uint64_t> silent;  // seconds since the last reading, by stream
    std::vector<std::string> failing = {};        // failed or hanging sensor inputs
    std::vector<Problem> problems = {};
    bool operator==(const Inputs&) const = default;
  };
  std::vector<Item> logs;
  bool whole = true;  // if true, the report omits none of the node's current logs
  std::optional<Storage> storage = {};
  std::optional<Inputs> inputs = {};
  std::optional<LinkReport> link = {};  // only together with `inputs`
  bool operator==(const Vector&) const = default;
};

// Lets two replicas find the logs in which they differ. The first Digest has only the root hashes
// of a DigestTrie. Replies describe the differing subtrees by their child hashes or their logs.
struct Digest {
  static constexpr std::uint64_t kCode = 2;
  struct Place {
    TriePath path;
    DigestTrie::ChildHashes children{};
    bool operator==(const Place&) const = default;
  };
  struct Log {
    Vector::Item item;
    Seq floor = 1;             // the sender has deleted or lost all entries before this one
    IntervalSet deleted = {};  // later entries that the sender has deleted
    bool operator==(const Log&) const = default;
  };
  struct Leaf {
    TriePath path;
    bool last = false;  // true if this list of logs answers the peer's list, so it needs no reply
    std::vector<Log> logs;
    bool operator==(const Leaf&) const = default;
  };
  DigestPair roots;
  std::vector<Place> places;
  std::vector<Leaf> leaves;
  bool operator==(const Digest&) const = default;
};

// Requests the entries in `wants`, and replaces the sender's previous request. For flow control,
// the peer may send only `credit` bytes. It sends the newest entries of each log first. A message
// with empty `wants` grants `credit` more bytes to the running request.
struct Fetch {
  static constexpr std::uint64_t kCode = 4;
  struct Want {
    LogId log;
    IntervalSet wanted;
    bool operator==(const Want&) const = default;
  };
  std::uint64_t request = 0;  // random id of the request; never 0
  std::uint64_t credit = 0;
  std::vector<Want> wants;
  bool operator==(const Fetch&) const = default;
};

// Carries encoded segments, either unrequested (`request` is 0) or in answer to a request. `done`
// marks the end of an answer, even if the sender lacked some of the requested entries.
struct Segments {
  static constexpr std::uint64_t kCode = 5;
  Lane lane = Lane::live;
  std::uint64_t request = 0;
  bool done = false;
  std::vector<std::shared_ptr<const Bytes>> segments;
  // Certificates of the nodes that wrote the segments, in case the receiver lacks them.
  std::vector<Bytes> certificates = {};
};

// A gateway's signed acknowledgement that it has stored entries, so their author (`origin`) may
// delete them. Entries that the gateway has since deleted for retention still count. The author
// accepts the message only if it was issued after the author's last restart.
struct Ack {
  static constexpr std::uint64_t kCode = 6;
  NodeId origin;
  Nonce nonce;  // identifies the current run of the author's process
  std::vector<Vector::Item> logs;
  Signature signature{};  // signature of the bytes that ack_statement() returns
  bool operator==(const Ack&) const = default;
};

// Asks a gateway for the time.
struct TimeQuery {
  static constexpr std::uint64_t kCode = 7;
  std::uint64_t request = 0;  // random id of the request
  bool operator==(const TimeQuery&) const = default;
};
struct TimeReply {
  static constexpr std::uint64_t kCode = 8;
  NodeId asker;
  std::uint64_t request = 0;
  UtcMicros utc = 0;       // when the gateway sent this reply
  Signature signature{};   // signature of the bytes that time_statement() returns
  bool confirmed = false;  // whether the sender's clock is confirmed (Moment)
  bool operator==(const TimeReply&) const = default;
};

// Subscribes an agent to the logs of the named nodes, and replaces its previous subscription. The
// gateway answers with a list of the matching logs.
struct Follow {
  static constexpr std::uint64_t kCode = 9;
  std::vector<Followed> follows;
  bool operator==(const Follow&) const = default;
};

// A pushed segment without the parts of its header that the receiver knows, because it has the
// entry before. The receiver does not answer unless it lacks that entry.
struct Continuation {
  static constexpr std::uint64_t kCode = 10;
  std::array<std::uint8_t, 4>
      before{};  // the start of the hash of entry `first` - 1; names the log
  Seq first = 0, last = 0, needs = 0;
  std::uint64_t payload_size = 0;  // after decompression; 0 if the payload is not compressed
  Bytes payload;
  Signature signature{};
  bool operator==(const Continuation&) const = default;
};

// Asks the recipient for its Hello.
struct HelloQuery {
  static constexpr std::uint64_t kCode = 11;
  bool operator==(const HelloQuery&) const = default;
};

// Tells the sender of a Fetch when the oldest entry of the answer was written. That entry comes
// last, and the requester needs its time for the lag.
struct Backlog {
  static constexpr std::uint64_t kCode = 12;
  LogId log;
  Seq oldest = 0;
  Hlc written;
  bool operator==(const Backlog&) const = default;
};

// The protocol version and the capabilities of a Hello.
struct Protocol {
  std::uint64_t minor = 0;
  std::vector<std::string> capabilities;
  bool operator==(const Protocol&) const = default;
};

// What remains known of a node while it is away. Gateways store it, and tell it to each other.
struct Presence {
  std::string cell = {};  // empty if unknown
  Role role = Role::agent;
  UtcMicros last_seen = 0;       // when a message of the node last arrived; 0: unknown
  UtcMicros complete_until = 0;  // all entries that it wrote earlier have arrived; 0: unknown
  Duration contact{};            // the longest silence by its schedule; zero without a schedule
  bool dropped = false;          // its connection has ended, although it does not sleep
  std::shared_ptr<const Protocol> speaks = {};  // null if unknown
  bool same_but_times(const Presence& other) const {
    return cell == other.cell && role == other.role && contact == other.contact &&
           dropped == other.dropped &&
           (speaks == other.speaks || (speaks && other.speaks && *speaks == *other.speaks));
  }
  bool operator==(const Presence& other) const {
    return same_but_times(other) && last_seen == other.last_seen &&
           complete_until == other.complete_until;
  }
};

// Tells the other gateways about some nodes. An empty one shows that its sender is alive.
struct Roster {
  static constexpr std::uint64_t kCode = 13;
  // Whether the sender hears the node. With `current`, it also knows where the node's logs end.
  enum class Reach : std::uint8_t { none = 0, heard = 1, current = 2 };
  struct Item {
    NodeId node;
    Reach reach = Reach::none;
    Presence presence;
    bool operator==(const Item&) const = default;
  };
  std::vector<Item> nodes;
  bool operator==(const Roster&) const = default;
};

struct UnknownMessage {  // a message type from a newer protocol version
  std::uint64_t code = 0;
  Bytes cbor;  // the whole message in canonical CBOR
  bool operator==(const UnknownMessage&) const = default;
};

}  // namespace dunlin::replication
