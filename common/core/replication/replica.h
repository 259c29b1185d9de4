#pragma once

#include <limits>
#include <memory>
#include <optional>

#include "common/core/replication/link/pacer.h"
#include "common/core/replication/origin/origin_options.h"
#include "common/core/replication/origin/seal_schedule.h"
#include "common/core/replication/origin/time_sync.h"
#include "common/core/replication/peers/authority_relay.h"
#include "common/core/replication/peers/hello_requests.h"
#include "common/core/replication/peers/presence_tracker.h"
#include "common/core/replication/receive/anti_entropy.h"
#include "common/core/replication/receive/receiver.h"
#include "common/core/replication/receive/subscriber.h"
#include "common/core/replication/repair/branch_repair.h"
#include "common/core/replication/send/responder.h"
#include "common/core/replication/send/table_access.h"
#include "common/core/replication/status.h"

namespace dunlin::replication {

class Origin;

// The defaults suit no role fully: set `uplink.pushes` only on agents, and `receiver.archives` only
// on gateways.
struct ReplicaOptions {
  Role role = Role::agent;  // agent or gateway; set_group() makes a peer
  // The cells (groups of nodes that share MQTT topics) to join. An agent belongs to the first one,
  // and a gateway serves all. The cell named kBackboneName links the gateways with each other.
  std::vector<std::string> cells{"default"};
  Interest interest = {};  // for agents: which other nodes' logs to replicate
  OriginOptions origin;
  UplinkOptions uplink = {};
  ReceiverOptions receiver;
  std::shared_ptr<Admission> admission = {};  // checks certificates; null if the fleet has none
  Bytes certificate = {};                     // this node's certificate, if the fleet uses them
  std::uint64_t seed = 1;
  std::string version = {};  // the program's version, announced to peers; may be empty
  std::vector<std::string> capabilities = {};  // further features to announce to peers
  LinkOptions link = {};                       // for agents
  // For a copy of an agent: the nodes that wrote to this database under earlier keys.
  std::set<NodeId> former_nodes = {};
  // Set in a group, to the role that the status shows: `gateway` with history, and else `peer`.
  std::optional<Role> in_group = {};
  // For a gateway: no device gets the shared tables before the first Replica::grant_tables().
  bool awaits_table_grants = false;

  // Makes the node a member of a group (docs/internals/groups.md). All members replicate as
  // gateways do in the backbone. But each hears only its neighbours, and none is an archive.
  void set_group(Role shown) {
    in_group = shown;
    role = Role::gateway;
    cells = {std::string(kBackboneName)};
    interest = {};
    uplink.pushes = false;
    receiver.archives = true;
  }
};

// The persistent state from which a replica starts.
struct ReplicaStart {
  Epoch epoch;
  std::vector<LogState> logs;
  std::map<NodeId, NodeRecord> nodes;
  std::vector<Define> own_streams;
  std::vector<Lost> own_lost;
  Hlc own_hlc;
  std::vector<UnanchoredBoot> unanchored = {};  // oldest first
  std::vector<LogId> forked = {};               // logs of which two conflicting versions exist
  std::vector<std::pair<Hlc, Revoke>> revocations = {};
  std::map<NodeId, Bytes> certificates = {};
  Bytes link = {};                        // an encoded LinkMemory; empty if none is stored
  std::map<NodeId, Bytes> presence = {};  // each is an encoded Presence
};

// One node's part in replication: a state machine without I/O. Agents, gateways and simulations use
// the same class.
//
// A driver calls step(now, input) for each event. It then calls poll() until nothing is left and
// carries out every output. It sleeps until next_deadline() and calls step(DeadlinePassed).
//
// The same options, start, seed and inputs give the same outputs, byte for byte. A replica pushes
// and acknowledges a segment only after its WriteFinished. Not thread-safe.
class Replica {
 public:
  // `signer` and `verifier` must outlive the replica.
  Replica(ReplicaOptions options, Nonce nonce, Signer& signer, Verifier& verifier);
  ~Replica();

  // Call it once, before the first step().
  Result<void> start(const Moment& now, ReplicaStart start);

  // Processes one input. An error concerns only that input, and the replica remains usable. A
  // refused Append stores nothing. A peer's invalid message is not an error, but gives a Notice.
  Result<void> step(const Moment& now, Input input);
  // Does the same without copying the append, which the caller may then retry or journal.
  Result<void> step(const Moment& now, const Append& append);
  std::optional<Output> poll();
  std::optional<Instant> next_deadline() const { return context_.timers.next(); }

  // Returns the MQTT last will: a Hello message that announces this node as offline.
  Bytes will() const { return will_; }

  // Returns what the transport should do with the connection. Check it after start() and each step.
  LinkMode link_mode() const { return pacer_.mode(); }
  LinkTrouble link_trouble() const { return pacer_.trouble(); }
  // Returns whether an Ack is due. It is not while entries wait for a round, or went out quietly.
  bool awaits_ack() const { return uplink_.awaits_ack(); }
  bool round_runs() const { return pacer_.round_runs(); }

  const Stats& stats() const { return context_.stats; }
  // Adds readings that a sensor input rejected to this node's count of refused readings.
  void count_refused(std::uint64_t readings) { context_.inputs.refused(readings); }
  // Stops reporting the silence of a stream, until its next reading.
  void excuse_silence(const std::string& stream) { context_.inputs.forget(stream); }
  // Sets which sensor inputs are failing now, by type name and at most 32. Reports them to
  // gateways.
  void set_failing(const Moment& now, std::vector<std::string> types) {
    context_.inputs.failing(std::move(types));
    uplink_.say_soon(now);
    after_step(now);
  }
  // Sets the problems that this node reports to gateways, within the limits of messages.h.
  void set_problems(const Moment& now, std::vector<Vector::Problem> problems) {
    context_.inputs.problems(std::move(problems));
    uplink_.say_soon(now);
    after_step(now);
  }
  // Replaces the further capabilities that begin with `prefix` by `capability`, or by none if that
  // is "", and tells the peers. will() keeps the capabilities of the start.
  void announce(const Moment& now, const std::string& prefix, const std::string& capability);
  // Sets which devices get the shared tables from this gateway. Takes effect at once, also for
  // running requests.
  void grant_tables(const Moment& now, TableGrants grants);
  const TableAccess& table_access() const { return table_access_; }
  const NodeId& self() const { return context_.self(); }
  Epoch epoch() const { return context_.epoch; }
  bool revoked(const NodeId& node) const { return context_.members.revoked(node); }
  // Returns whether the log has this stream, or may get it within the inputs' share.
  bool admits(const std::string& stream, bool may_be_new) const;
  // Returns how many gateways are known to store an entry that this node wrote. A gateway includes
  // itself. In a group, counts the other peers.
  std::size_t gateways_holding(const LogId& log, Seq seq) const;
  // Returns the entries of this node's readings that another node has acknowledged.
  std::map<LogId, IntervalSet> confirmed_readings() const;
  // Returns how many other peers of a group have acknowledged all logs of the present epoch. It
  // counts only those whose tables this node has caught up with.
  std::size_t peers_up_to_date() const;
  // Returns whether the next start may continue the present epoch, if nothing changes the database.
  bool owns_epoch() const;
  // Returns whether a gateway has acknowledged the newest entry of this node's log on `track`.
  bool delivered(Track track) const;
  // Returns the public key of a peer that is up, else null.
  const Bytes* key_of(const NodeId& node) const;
  // Returns the nodes known to be in `cell` (a group of nodes).
  std::vector<NodeId> met_in(CellIndex cell) const { return context_.peers.nodes_in(cell); }
  // Returns the class of MQTT topic on which this node announces itself.
  TopicClass presence() const {
    return presence_topic(options_.role == Role::gateway || options_.interest.any());
  }
  // Returns whether this node stores readings of nodes outside the cells (groups of nodes) that it
  // has joined.
  bool keeps_other_cells() const;
  // Returns up to `max` nodes in the order of their ids, beginning after the node `after`.
  std::vector<NodeStatus> status(const Moment& now, const NodeId* after = nullptr,
                                 std::size_t max = std::numeric_limits<std::size_t>::max()) const;

 private:
  // Defined in replica.cc: the handling of inputs and timers.
  Result<void> on_input(const Moment& now, const Input& input);
  void on_deadline(const Moment& now);
  void after_step(const Moment& now);  // passes results between the parts, in a fixed order
  void set_timers();
  void on_retire(const Moment& now, const Retire& retire);

  // Defined in replica_presence.cc: announcing this node, and tracking which peers are online.
  std::vector<std::string> capabilities() const;
  Result<Bytes> make_hello(const Moment& now, NodeState state);
  void publish_hello(const Moment& now);
  void send_hello(const Moment& now, TopicClass topic, const NodeId& target, CellIndex cell);
  Result<void> on_hello_query(const Moment& now, const Received& received);
  void clear_hello(const NodeId& node, TopicClass topic);
  void on_link_up(const Moment& now);
  void on_link_down(const Moment& now);
  Result<void> on_hello(const Moment& now, const Received& received, const Hello& hello,
                        const LaterFields& later);
  void on_will(const Moment& now, const Hello& will, PeerRecord& peer);
  bool update_peer(const Moment& now, const Received& received, const Hello& hello,
                   PeerRecord& peer, bool same_instance);
  Result<void> greet(const Moment& now, const Received& received, const Hello& hello, bool fresh);
  void heard(const Moment& now, const Received& received, Nonce instance);
  void on_peer_up(const Moment& now, const NodeId& node, CellIndex cell);
  void introduce_self(const Moment& now, const NodeId& neighbour);
  void on_peer_down(const Moment& now, const NodeId& node);
  void meet(const Moment& now, const NodeId& node, CellIndex cell);
  void expel(const Moment& now, const NodeId& node);

  // Defined in replica_messages.cc: the other messages, and access control for logs.
  Result<void> on_received(const Moment& now, const Received& received);
  Result<void> dispatch(const Moment& now, const Received& received, const Envelope& envelope);
  Result<void> on_vector(const Moment& now, const Received& received, const Vector& vector,
                         Nonce instance);
  Result<void> on_digest(const Moment& now, const Received& received, const Digest& digest,
                         const Envelope& envelope);
  Result<void> on_roster(const Moment& now, const Received& received, const Roster& roster,
                         const Envelope& envelope);
  Result<void> on_ack(const Moment& now, const NodeId& sender, const Ack& ack,
                      const Envelope& envelope);
  Result<void> on_time_reply(const Moment& now, const NodeId& sender, const TimeReply& reply,
                             const LaterFields& later);
  Result<void> on_fetch(const Moment& now, const NodeId& requester, const Fetch& fetch);
  Result<void> on_segments(const Moment& now, const Received& received, const Segments& segments,
                           Nonce instance, bool quiet = false);
  Result<void> on_continuation(const Moment& now, const Received& received,
                               const Continuation& continuation, Nonce instance);
  Result<void> on_follow(const Moment& now, const Received& received, const Follow& follow);
  void send_followed(const NodeId& agent, CellIndex cell, const std::vector<Followed>& follows);
  void offer(const NodeId& gateway, const std::vector<LogId>& logs);
  void offer_former_logs(const Moment& now);
  void answer_origin(const NodeId& node);
  bool keeps_others() const {
    const Interest& interest = options_.interest;
    return options_.role == Role::gateway || interest.any() || interest.tables;
  }
  bool wants(const LogId& log) const;
  bool takes(const Received& received, const LogId& log) const;
  bool may_have(const NodeId& requester, const LogId& log) const;
  void complete_key_request(Fetch::Want& want);
  std::vector<LogId> tables_of_epoch(const LogId& log) const;

  // Defined in status.cc: status reports for monitoring.
  void describe(const Moment& now, const PeerRecord& peer, NodeStatus& status) const;
  void describe_self(const Moment& now, NodeStatus& status) const;

  ReplicaOptions options_;
  Context context_;
  TableAccess table_access_{context_.peers, context_.members, options_.awaits_table_grants};
  Uplink uplink_;
  std::unique_ptr<Origin> origin_;  // apart, so that its parts stay out of this header
  BranchRepair branch_repair_;
  SealSchedule seal_schedule_;
  Forwarder forwarder_;
  Fetcher fetcher_;
  Receiver receiver_;
  Subscriber subscriber_;
  AntiEntropy anti_entropy_;
  AuthorityRelay authority_relay_;
  Responder responder_;
  TimeSync time_sync_;
  Pacer pacer_;
  PresenceTracker presence_tracker_{context_};
  HelloRequests hello_requests_{context_};
  TokenBucket hellos_to_strangers_{100, 100};
  Bytes will_;
  Duration offer_pause_{};
  // In a group: a copy of this node has written entries, perhaps with another name. The next start
  // then begins an epoch, which states our name again.
  bool has_twin_ = false;
};

}  // namespace dunlin::replication
