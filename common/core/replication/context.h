#pragma once

#include <algorithm>
#include <deque>
#include <functional>
#include <set>

#include "common/base/random.h"
#include "common/core/replication/envelope.h"
#include "common/core/replication/io.h"
#include "common/core/replication/link/budget.h"
#include "common/core/replication/log_table.h"
#include "common/core/replication/origin/clock.h"
#include "common/core/replication/peers/members.h"
#include "common/core/replication/peers/peers.h"
#include "common/core/replication/receive/table_log_quota.h"
#include "common/core/replication/stats.h"
#include "common/core/replication/timers.h"

namespace dunlin::replication {

// A gateway's daily quota for the logs of each device. Changes of tables have their own quota.
struct DeviceQuota {
  std::function<bool(const NodeId&)> admits = [](const NodeId&) { return true; };
  std::function<void(const NodeId&, std::uint64_t bytes)> charge = {};  // may be empty
};

// The longest random delay before sending to a newly seen peer, in microseconds.
inline constexpr std::uint64_t kGreetingSpread = 2'000'000;
// A Hello whose time is behind by no more than this gives the peer's skew without a check.
inline constexpr Duration kSkewUnchecked = std::chrono::seconds(2);

// When an agent sends its readings. The Pacer sets it.
struct Schedule {
  bool paced = false;
  std::set<Track> urgent = {};
  Duration contact{};         // gateways expect a message within this time
  Duration summary_period{};  // zero while the agent sends raw readings
  bool sleeps = false;        // the agent disconnects between its sends

  // Returns whether new entries of the track wait for a round.
  bool holds(Track track) const {
    return paced && !is_kept_whole(track) && !urgent.contains(track);
  }
  // Returns which part of the budget pays for entries of the track. `usual` is that of readings.
  Budget::Use use_of(Track track, Budget::Use usual) const {
    if (track == kControlTrack || urgent.contains(track)) return Budget::Use::urgent;
    return track == kWithheldTrack || holds_tables(track) ? Budget::Use::routine : usual;
  }
};

// State shared by the components of a Replica, which owns it.
struct Context {
  Signer& signer;
  Verifier& verifier;
  Random random;
  Nonce nonce;
  Members members;
  Peers peers;
  Role role = Role::agent;
  bool in_group = false;  // see ReplicaOptions::set_group()
  Epoch epoch = {};
  LogTable table = {};
  Stats stats = {};
  std::deque<Output> outputs = {};
  Timers timers = {};
  Token last_token = 0;
  std::uint64_t last_counter = 0;
  bool link_up = false;
  Clock clock = {};
  std::optional<Vector::Storage> storage = {};  // this node's disk usage, as last measured
  InputStats inputs = {};                       // statistics of this node's sensor inputs
  std::set<LogId> running_out = {};  // our logs that will soon drop entries for lack of space
  TableLogQuota table_logs = {};
  DeviceQuota quota = {};
  Budget budget = Budget();
  Schedule schedule = {};
  std::set<NodeId> former_nodes = {};  // see ReplicaOptions
  // Whether a gateway's Ack has shown the same branch of such a node's log as we have.
  std::map<LogId, bool> same_branch = {};
  Instant offer_open_until = {};  // a gateway may still fetch what we offered of their logs

  const NodeId& self() const { return signer.node(); }
  // Returns whether this node must keep the log's entries until gateways acknowledge them.
  bool delivers(const LogId& log) const {
    return log.node == self() || former_nodes.contains(log.node);
  }
  // Returns whether other nodes may have the log. Each member of a group keeps the tables that
  // manage a fleet to itself, so that nobody else can give it settings or commands.
  bool shares(const LogId& log) const { return !in_group || log.track != kManagementTrack; }
  Token next_token() { return ++last_token; }

  // Returns the node's name: from its certificate in a fleet with an authority, else from its log.
  // Returns an empty string if the name is unknown.
  const std::string& name_of(const NodeId& node) {
    static const std::string kNobody;
    if (const Admitted* const says = members.identity_of(node)) return says->name;
    const auto known = table.nodes.find(node);
    return known == table.nodes.end() ? kNobody : known->second.name;
  }

  void send(TopicClass topic, const NodeId& target, Lane lane, Message message) {
    send(topic, target, lane, Envelope{nonce, ++last_counter, std::move(message)});
  }
  // Queues a message for sending. A direct message goes to the MQTT topics of the recipient's cell
  // (group of nodes). A broadcast goes to the topics of the first cell that this node has joined.
  void send(TopicClass topic, const NodeId& target, Lane lane, const Envelope& envelope) {
    send_in(topic == TopicClass::inbox ? peers.inbox_cell(target) : 0, topic, target, lane,
            envelope);
  }
  void send_in(CellIndex cell, TopicClass topic, const NodeId& target, Lane lane,
               const Envelope& envelope) {
    const std::string_view name = message_name(envelope.message);
    Bytes payload = encode_envelope(envelope);
    Stats::Traffic& sent = stats.traffic[{false, lane, name}];
    sent.messages += 1;
    sent.bytes += payload.size();
    outputs.push_back(Send{topic, target, std::move(payload), lane, name, cell});
  }
  // Returns whether this node accepts entries of `log` from peers. It always does for other nodes'
  // logs. It also accepts its own logs of table changes once it has stopped appending to them, so
  // that it can recover them after losing its database. A gateway also accepts its own control logs
  // of former epochs.
  bool receives(const LogId& log) const;
  // Returns whether the author's certificate travels with a segment that begins at entry `first`.
  // It does so with the author's key. It also does so with changes of tables by a node that
  // manages, because a renewal may have given it that right: in the first push, and in each answer.
  bool needs_certificate(const LogId& log, Seq first, bool answer) const {
    if (log.track == kControlTrack) return first == 1;
    return holds_tables(log.track) && (answer || first == 1) && members.manages(log.node);
  }
  // Returns false if storing more of `log` would exceed a quota.
  bool has_room_for(const LogId& log) const;
  // Returns a report (Vector) of which entries we store of the logs that the node `origin` wrote.
  // If `only` is given, the report covers just those logs.
  Vector vector_of(const NodeId& origin, const std::set<LogId>* only = nullptr);
  // Returns the last entry of one of our logs of withheld readings that needs no more summaries.
  Seq summarised(const LogId& log) const;
  // Returns the stored entries of one of our logs of withheld readings that peers may have.
  IntervalSet released(const LogId& log) const;
  LinkReport link_report() const;
  // Returns the peer's clock minus ours, as far as the messages prove it; nothing if unknown.
  std::optional<Duration> skew_of(const Moment& now, const PeerRecord& peer) const;
  // Converts the stamp of a node's entry to our clock. Returns nothing if a clock was not set.
  std::optional<UtcMicros> time_of(const Moment& now, const NodeId& node, Hlc stamp) const;
  // Advances the peer's Presence::complete_until, unless we lack some of its entries.
  void check_complete(const NodeId& node);
  void notice(Notice::Kind kind, const NodeId& node, std::string detail) {
    outputs.push_back(Notice{kind, node, std::move(detail)});
  }
  void refuse(const NodeId& peer, const Error& error) {
    stats.refused[to_string(error.code)] += 1;
    notice(Notice::Kind::refused, peer, error.message());
  }
};

}  // namespace dunlin::replication
