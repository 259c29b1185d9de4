// The part of Replica that handles peers' messages and controls access to logs.
#include <algorithm>

#include "common/base/time/backoff.h"
#include "common/core/log/chain.h"
#include "common/core/log/limits.h"
#include "common/core/log/repeat_marks.h"
#include "common/core/replication/origin/origin.h"
#include "common/core/replication/peers/micro_peer.h"
#include "common/core/replication/repair/former_logs.h"
#include "common/core/replication/replica.h"

namespace dunlin::replication {

namespace {

// A push carries the head of only one log. We assume that an agent has pushed all its logs once it
// has been online for this long.
constexpr Duration kAllLogsPushedAfter = std::chrono::seconds(10);
// A microcontroller gets another Vector if it has not reported after this time.
constexpr Duration kRepeatVectorAfter = std::chrono::seconds(3);

// Returns false if an unsigned report contradicts the Hello of a node with short Acks. Without a
// Hello, the report decides which epoch the Acks list.
bool accept_epoch(Context& c, const NodeId& node, Epoch reported) {
  const auto record = c.table.nodes.find(node);
  if (record == c.table.nodes.end() || !max_message_of(c.peers, node)) return true;
  const PeerRecord* const peer = c.peers.find(node);
  if (!record->second.present || peer == nullptr || !peer->speaks)
    record->second.present = reported;
  return record->second.present == reported;
}

// A microcontroller may report `clock_wrong` only once. Keep it until the timeline has seen it.
void keep_clock_warning(const PeerRecord::Report& former, PeerRecord::Report& next) {
  const auto is_of_clock = [](const Vector::Problem& each) { return each.code == "clock_wrong"; };
  const auto said = std::ranges::find_if(former.inputs.problems, is_of_clock);
  if (said == former.inputs.problems.end() || next.at > former.at + std::chrono::minutes(1) ||
      std::ranges::any_of(next.inputs.problems, is_of_clock))
    return;
  next.inputs.problems.push_back(*said);
  next.at = former.at;
}

// Returns whether a copy has data of a former key that it expects a gateway to acknowledge.
bool has_former_backlog(const Context& c) {
  if (c.former_nodes.empty()) return false;
  return std::ranges::any_of(c.table.logs, [&](const auto& item) {
    const LogId& id = item.first;
    if (!c.former_nodes.contains(id.node) || id.track == kControlTrack ||
        (id.track == kWithheldTrack && c.budget.limited()))
      return false;
    IntervalSet unsent = unacknowledged(item.second.state);
    if (const auto end = c.members.end_of(id)) unsent.erase({end->last + 1, kSeqMax});
    return !unsent.empty() && c.members.has_certificate(id.node) && !has_conflict(c, id.node);
  });
}

void report_former_backlog(Context& c, bool late) {
  if (c.former_nodes.empty()) return;
  c.notice(late ? Notice::Kind::former_backlog_late : Notice::Kind::former_backlog_settled,
           *c.former_nodes.begin(),
           late ? "entries of a former key still await an acknowledgement" : "");
}

// Returns whether the protocol allows this type of message on this class of topic.
bool belongs_on(TopicClass topic, const Message& message, bool in_group) {
  if (std::holds_alternative<UnknownMessage>(message)) return topic != TopicClass::authority;
  switch (topic) {
    case TopicClass::hello:
    case TopicClass::gate:
      return std::holds_alternative<Hello>(message);
    case TopicClass::gossip:
      return std::holds_alternative<Vector>(message) || std::holds_alternative<Digest>(message) ||
             std::holds_alternative<Roster>(message);
    case TopicClass::live:
      return std::holds_alternative<Segments>(message) ||
             std::holds_alternative<Continuation>(message);
    case TopicClass::authority:
    case TopicClass::bulk:
      return std::holds_alternative<Segments>(message);
    case TopicClass::inbox:
      return (in_group || !std::holds_alternative<Roster>(message)) &&
             !std::holds_alternative<Continuation>(message);
  }
  return false;
}

Lane lane_of(const Message& message) {
  if (const auto* segments = std::get_if<Segments>(&message)) return segments->lane;
  return std::holds_alternative<Fetch>(message) ? Lane::bulk : Lane::live;
}

// Tells a gateway which of the readings that it wants we have deleted after an Ack, or lost through
// damage. Leaves out those that are still acknowledged, because then another gateway has them.
void name_deleted(Context& c, const NodeId& gateway, const Fetch& fetch) {
  constexpr std::size_t kRangesMax = 64;
  Digest::Leaf leaf{{}, true, {}};
  for (const Fetch::Want& want : fetch.wants) {
    const LogRecord* const log = c.table.find(want.log);
    if (log == nullptr || want.log.node != c.self() || is_kept_whole(want.log.track) ||
        want.log.track == kWithheldTrack)
      continue;
    const LogState& state = log->state;
    IntervalSet deleted = state.released();
    deleted.insert(state.missing());
    for (const IntervalSet& other : {state.held(), state.acked(), state.lost()})
      deleted.erase(other);
    if (std::ranges::none_of(want.wanted.intervals(),
                             [&](Interval each) { return deleted.intersects(each); }))
      continue;
    if (deleted.intervals().size() > kRangesMax)
      deleted.erase({deleted.intervals()[kRangesMax].first, kSeqMax});
    leaf.logs.push_back({{want.log, state.head(), state.head_hash(), {}}, 1, std::move(deleted)});
  }
  if (!leaf.logs.empty()) c.send(TopicClass::inbox, gateway, Lane::live, Digest{{}, {}, {leaf}});
}

}  // namespace

Result<void> Replica::on_received(const Moment& now, const Received& received) {
  if (received.payload.empty()) {  // an empty payload deletes a retained MQTT message
    if (received.topic == TopicClass::authority) authority_relay_.publish_soon(now);
    return {};
  }
  // Ignore our own segments, which the broker delivers back because we subscribe to their topic.
  if (received.topic_node == self() &&
      (received.topic == TopicClass::live || received.topic == TopicClass::bulk))
    return {};
  const Result<Envelope> envelope = decode_envelope(received.payload);
  Result<void> result;
  if (!envelope.ok()) {
    result = envelope.error();
  } else {
    Stats::Traffic& traffic =
        context_.stats.traffic[{true, lane_of(envelope->message), message_name(envelope->message)}];
    traffic.messages += 1;
    traffic.bytes += received.payload.size();
    result = dispatch(now, received, *envelope);
    if (!std::holds_alternative<UnknownMessage>(envelope->message))
      hello_requests_.on_message(now, received, envelope->nonce);
    if (result.ok()) context_.stats.unknown.fields += envelope->later.items;
  }
  // Count and log an invalid message, but do not fail step(): the fault is the peer's.
  if (!result.ok()) context_.refuse(received.topic_node, result.error());
  // Garbage may have replaced the retained revocations.
  if (!result.ok() && received.topic == TopicClass::authority) authority_relay_.publish_soon(now);
  return {};
}

Result<void> Replica::dispatch(const Moment& now, const Received& received,
                               const Envelope& envelope) {
  if (!belongs_on(received.topic, envelope.message, context_.in_group))
    return {Errc::malformed, "the message came on the wrong topic"};
  const NodeId& sender = received.topic_node;
  const Message& message = envelope.message;
  if (const auto* hello = std::get_if<Hello>(&message)) {
    if (hello->nonce != envelope.nonce)
      return {Errc::bad_signature, "the Hello is in the envelope of another instance"};
    return on_hello(now, received, *hello, envelope.later);
  }
  if (const auto* digest = std::get_if<Digest>(&message))
    return on_digest(now, received, *digest, envelope);
  if (const auto* vector = std::get_if<Vector>(&message))
    return on_vector(now, received, *vector, envelope.nonce);
  if (const auto* ack = std::get_if<Ack>(&message)) return on_ack(now, sender, *ack, envelope);
  if (const auto* query = std::get_if<TimeQuery>(&message)) {
    DUNLIN_TRY(context_.members.check(sender));
    return time_sync_.on_query(now, sender, *query);
  }
  if (const auto* reply = std::get_if<TimeReply>(&message))
    return on_time_reply(now, sender, *reply, envelope.later);
  if (const auto* fetch = std::get_if<Fetch>(&message)) return on_fetch(now, sender, *fetch);
  if (const auto* segments = std::get_if<Segments>(&message))
    return on_segments(now, received, *segments, envelope.nonce);
  if (const auto* continuation = std::get_if<Continuation>(&message))
    return on_continuation(now, received, *continuation, envelope.nonce);
  if (const auto* follow = std::get_if<Follow>(&message)) return on_follow(now, received, *follow);
  if (std::holds_alternative<HelloQuery>(message)) return on_hello_query(now, received);
  if (const auto* roster = std::get_if<Roster>(&message))
    return on_roster(now, received, *roster, envelope);
  if (const auto* backlog = std::get_if<Backlog>(&message)) {
    DUNLIN_TRY(context_.members.check(sender));
    if (backlog->log.node == sender || context_.peers.keeps_others(sender))
      presence_tracker_.on_backlog(now, *backlog);
    return {};
  }
  context_.stats.unknown.messages += 1;  // this message type is from a newer protocol version
  return {};
}

// ---- reports and comparisons of logs ----

Result<void> Replica::on_vector(const Moment& now, const Received& received, const Vector& vector,
                                Nonce instance) {
  const NodeId& sender = received.topic_node;
  if (sender == self()) return {};
  DUNLIN_TRY(context_.members.check(sender));
  heard(now, received, instance);
  const Peers& peers = context_.peers;
  const bool names_own_logs = std::ranges::any_of(
      vector.logs, [&](const Vector::Item& item) { return item.log.node == sender; });
  PeerRecord* const peer = context_.peers.find(sender);
  if (peer != nullptr && names_own_logs) peer->live = true;
  if (peer != nullptr && received.topic == TopicClass::gossip) peer->cadence.reported();
  if (peer != nullptr && vector.storage) {
    PeerRecord::Report report{*vector.storage, vector.inputs.value_or(Vector::Inputs{}), now.mono,
                              vector.link};
    if (peer->report && is_micro(peers, sender)) keep_clock_warning(*peer->report, report);
    peer->report = std::move(report);
    if (vector.link && vector.link->contact_seconds > 0) {
      peer->set_contact(vector.link->contact_seconds);
      peer->sleeps = vector.link->sleeps;
      presence_tracker_.on_alive(now, sender, *peer);
    }
  }
  // While no gateway is online, an agent that stores our logs takes its place. Use that agent's
  // report to check our logs for forks and to learn which entries arrived.
  const bool stands_in =
      peers.gateways().empty() && received.topic == TopicClass::inbox && peers.keeps_others(sender);
  if (peers.is_gateway(sender) || stands_in) {
    uplink_.on_vector(now, sender, vector);
    return {};
  }
  if (!keeps_others()) return {};
  // A direct report without logs of its sender is an answer, from a gateway whose Hello we missed.
  // If we answered it, the two of us could go on for ever.
  if (received.topic == TopicClass::inbox && !names_own_logs) return {};
  if (names_own_logs && !accept_epoch(context_, sender, vector.logs.front().log.epoch)) {
    // The report is forged, or we have missed a Hello.
    if (options_.role == Role::gateway)
      context_.send(TopicClass::inbox, sender, Lane::live, HelloQuery{});
    return {};
  }
  // An agent has reported its newest entries, so reply with the entries that we store. If it sent
  // the report directly to us instead of broadcasting it, it also wants a signed acknowledgement.
  // The Ack alone answers a report that asks for one.
  const bool wants_ack = vector.link && vector.link->wants_ack;
  if (!wants_ack) answer_origin(sender);
  if (options_.role == Role::gateway && (received.topic == TopicClass::inbox || wants_ack))
    receiver_.sign_soon(now, sender);
  bool all_known = true;
  for (const Vector::Item& item : vector.logs) {
    if (item.log.node != sender || !wants(item.log)) continue;
    // Ignore logs that we do not know yet, because this report is unsigned and could be forged.
    // Only signed messages may introduce a log.
    const bool known = context_.table.find(item.log) != nullptr;
    if (known) DUNLIN_TRY(receiver_.on_claim(now, item.log, item.head));
    all_known = all_known && known;
  }
  // The Ack tells a microcontroller of our gaps, so cancel the Fetcher's request for a report.
  if (wants_ack && peer != nullptr && peer->fetch && is_micro(peers, sender)) {
    fetcher_.on_peer_down(sender);
    peer->fetch->backoff = {};
    // A microcontroller never delivers the entries that it has announced in a former epoch.
    const auto [begin, end] = context_.table.of(sender);
    for (auto it = begin; names_own_logs && it != end; ++it) {
      if (it->first.epoch != vector.logs.front().log.epoch) it->second.forget_claim(Instant::max());
    }
  }
  if (peer != nullptr && names_own_logs && all_known) {
    peer->heads_at = now.utc;
    context_.check_complete(sender);
  }
  return {};
}

Result<void> Replica::on_roster(const Moment& now, const Received& received, const Roster& roster,
                                const Envelope& envelope) {
  const NodeId& sender = received.topic_node;
  if (sender == self()) return {};
  DUNLIN_TRY(context_.members.check(sender));
  heard(now, received, envelope.nonce);
  if (options_.role == Role::gateway && context_.peers.is_gateway(sender) &&
      context_.peers.find(sender)->nonce == envelope.nonce)
    presence_tracker_.on_roster(now, sender, roster, envelope.counter);
  return {};
}

// Reports to `node` which of its entries we store. A gateway always does. While no gateway is up,
// each of the N agents that store the node's logs does so with probability 2/N, so that about two
// reply.
void Replica::answer_origin(const NodeId& node) {
  if (is_micro(context_.peers, node)) return;  // it would only report again
  if (options_.role == Role::gateway) return receiver_.send_vector(node);
  if (!options_.interest.keeps_cell() || !context_.peers.gateways().empty()) return;
  if (context_.random.below(1 + context_.peers.replicas(0).size()) < 2) receiver_.send_vector(node);
}

Result<void> Replica::on_digest(const Moment& now, const Received& received, const Digest& digest,
                                const Envelope& envelope) {
  const NodeId& sender = received.topic_node;
  if (sender != self()) {
    DUNLIN_TRY(context_.members.check(sender));
    heard(now, received, envelope.nonce);
    if (max_message_of(context_.peers, sender))
      return {Errc::malformed, "a node with max_message cannot offer or compare logs"};
    PeerRecord* const peer = context_.peers.find(sender);
    if (context_.peers.is_gateway(sender)) {
      meet(now, sender, received.cell);
      // The Digest message has two uses. With all-zero hashes, it is the gateway's list of the logs
      // that match our subscription. Otherwise it asks us to compare logs.
      const bool lists = received.topic == TopicClass::inbox && digest.roots == DigestPair{};
      // A peer that has no logs yet has these hashes, too.
      if (lists && context_.in_group && !digest.leaves.empty() && !digest.leaves[0].logs.empty())
        return anti_entropy_.on_relayed(now, sender, digest);
      if (lists && !context_.in_group) {
        offer(sender, subscriber_.on_answer(now, sender, digest));
        return {};
      }
    } else if (options_.role == Role::gateway && digest.roots == DigestPair{} &&
               digest.leaves.size() == 1 && digest.leaves[0].last) {
      // The agent offers logs that this gateway lacks, for example after losing its database. It
      // also offers the withheld readings that it has released, and the logs of its former keys.
      std::set<LogId> of_others;
      std::vector<Vector::Item> excluded;
      for (const Digest::Log& log : digest.leaves[0].logs) {
        const LogId& id = log.item.log;
        if (is_kept_whole(id.track) || id.track == kWithheldTrack || id.node != sender) {
          fetcher_.on_offer(now, sender, log);
        } else {
          fetcher_.on_deleted(now, log);
        }
        if (id.node != sender && of_others.size() < kFollowAnswerLogs) of_others.insert(id);
        const auto end = context_.members.end_of(id);
        if (end && id.track != kControlTrack && log.item.head > end->last)
          excluded.assign(1, log.item);
      }
      if (!excluded.empty()) {
        set_acked_head(excluded[0], AckVerdict::beyond_revocation);
        send_ack(context_, sender, std::move(excluded));
      }
      if (peer == nullptr || !options_.receiver.archives) return {};
      receiver_.acknowledge_offer(now, sender, std::move(of_others));
      const std::optional<Fetch> comparison = plan_comparison(context_, sender, digest.leaves[0]);
      return comparison ? responder_.on_fetch(now, comparison_key(sender), *comparison)
                        : Result<void>();
    }
    // Only agents that store other nodes' logs ask to compare logs. Record that this agent is one
    // of them, in case we missed its announcement.
    if (peer != nullptr && !context_.peers.keeps_others(sender) &&
        context_.members.may_keep_cell(sender)) {
      peer->mirror = peer->keeps_cell = true;
      on_peer_up(now, sender, received.cell);
    }
  }
  return anti_entropy_.on_digest(now, received, digest, envelope.counter);
}

// ---- acknowledgements and time replies ----

Result<void> Replica::on_ack(const Moment& now, const NodeId& sender, const Ack& ack,
                             const Envelope& envelope) {
  // Silently ignore an acknowledgement that is meant for another node or for our previous run, or
  // that comes from a gateway that we are not configured to rely on.
  if (ack.origin != self() || ack.nonce != context_.nonce || !uplink_.ledger().counts(sender))
    return {};
  if (!context_.peers.is_gateway(sender))
    return {Errc::bad_signature, "the sender of the Ack is not a gateway"};
  PeerRecord& peer = *context_.peers.find(sender);
  // Ignore an acknowledgement that a newer one has overtaken, because the gateway may have lost
  // entries in between. Also ignore one from a restarted gateway until it has announced itself.
  if (envelope.nonce != peer.nonce || envelope.counter <= peer.last_ack) return {};
  DUNLIN_TRY(context_.verifier.verify(peer.public_key, ack_statement(sender, ack, envelope),
                                      ack.signature));
  peer.last_ack = envelope.counter;
  if (ack.logs.size() == 1 && acked_head(ack.logs[0]) == AckedHead(AckVerdict::beyond_revocation)) {
    // At the first two offers, the ends that an approval has added may still be on their way.
    const LogId& log = ack.logs[0].log;
    if (offer_pause_ > std::chrono::seconds(4) && context_.former_nodes.contains(log.node))
      context_.notice(Notice::Kind::fork, log.node,
                      "a revocation excludes unsent entries of " + log.to_string());
    return {};
  }
  const std::size_t compared = context_.same_branch.size();
  const bool had_backlog = has_former_backlog(context_);
  uplink_.on_ack(now, sender, ack);
  if (had_backlog && !has_former_backlog(context_)) report_former_backlog(context_, false);
  if (context_.same_branch.size() > compared) {
    offer_pause_ = {};
    subscriber_.on_gateway_up(now, sender);  // we took no segments of those logs until now
  }
  // Empty the former logs of tables that are of a dead branch, and then fetch the gateway's.
  for (auto& [id, same] : context_.same_branch) {
    if (same || !holds_tables(id.track) || !context_.table.log(id).writing().empty()) continue;
    // Nothing else would tell of the dropped changes after a restart.
    if (!unacknowledged(context_.table.log(id).state).empty()) {
      Rows mark(repeat_marks_schema().fields.size());
      mark.begin_row(now.utc);
      mark.add_text(kCountersInDoubt);
      mark.add_integer(now.utc);
      if (!origin_->append(now, {repeat_marks_schema(), std::move(mark)}).ok()) continue;
      origin_->flush(now);
    }
    same = true;
    context_.table.log(id).state.roll_back(0, chain_start(id));
    uplink_.rolled_back(id, 0);
    context_.outputs.push_back(
        Write{{.rollbacks = {{id, 0, chain_start(id)}}}, context_.next_token() | kFormerRollback});
  }
  return {};
}

Result<void> Replica::on_time_reply(const Moment& now, const NodeId& sender, const TimeReply& reply,
                                    const LaterFields& later) {
  const PeerRecord* const peer = context_.peers.find(sender);
  const bool gateway = context_.peers.is_gateway(sender);
  if (peer != nullptr && peer->time && peer->time->request == reply.request && reply.request != 0) {
    const Bytes* const key = gateway ? &peer->public_key : key_of(sender);
    return key == nullptr ? Result<void>()
                          : time_sync_.on_clock_reply(now, sender, reply, later, *key);
  }
  // An agent's answer to a check of its clock may come twice, or after the next check.
  if (!gateway && options_.role == Role::gateway) return {};
  if (!gateway) return {Errc::bad_signature, "the sender of the time is not a gateway"};
  return time_sync_.on_reply(now, sender, reply, later, context_.peers.find(sender)->public_key);
}

// ---- segments ----

Result<void> Replica::on_fetch(const Moment& now, const NodeId& requester, const Fetch& fetch) {
  DUNLIN_TRY(context_.members.check(requester));
  if (fetch.request == kComparison) return {Errc::malformed, "the Fetch has a reserved id"};
  if (authority_relay_.on_fetch(requester, fetch)) return {};
  Fetch allowed = fetch;
  std::erase_if(allowed.wants,
                [&](const Fetch::Want& want) { return !may_have(requester, want.log); });
  if (allowed.wants.empty() && !fetch.wants.empty()) return {};
  for (Fetch::Want& want : allowed.wants) {
    if (want.log.track == kControlTrack && want.wanted.contains(1)) complete_key_request(want);
  }
  if (options_.role == Role::agent && context_.peers.is_gateway(requester))
    name_deleted(context_, requester, allowed);
  return responder_.on_fetch(now, requester, allowed);
}

// Adapts a request for the first entry of a metadata log, which brings its author's key.
void Replica::complete_key_request(Fetch::Want& want) {
  const auto has_key = [&](const LogId& log) {
    const LogRecord* const record = context_.table.find(log);
    const std::optional<Revoke::End> end = context_.members.end_of(log);
    return log.track == kControlTrack && record != nullptr && record->state.held().contains(1) &&
           (!end || end->last > 0);
  };
  // Changes of tables may have outlived the metadata log of their epoch. Send another one then.
  if (!has_key(want.log) && want.log.node != self() && !tables_of_epoch(want.log).empty()) {
    const auto [begin, end] = context_.table.of(want.log.node);
    const auto other =
        std::find_if(begin, end, [&](const auto& log) { return has_key(log.first); });
    if (other != end) want.log = other->first;
  }
  // Only the entries up to the end that a revocation names can prove the first one.
  if (const auto end = context_.members.end_of(want.log); end && end->last > 0)
    want.wanted.insert({1, end->last});
}

// Returns the stored logs with changes of tables that have the node and epoch of `log`.
std::vector<LogId> Replica::tables_of_epoch(const LogId& log) const {
  std::vector<LogId> logs;
  for (const Track track : {kTablesTrack, kManagementTrack}) {
    const LogRecord* const record = context_.table.find({log.node, log.epoch, track});
    if (record != nullptr && record->state.head() > 0) logs.push_back(record->state.id());
  }
  return logs;
}

Result<void> Replica::on_segments(const Moment& now, const Received& received,
                                  const Segments& segments, Nonce instance, bool quiet) {
  if (received.topic == TopicClass::authority)
    return authority_relay_.on_retained(now, received, segments);
  if (authority_relay_.is_answer(received, segments))
    return authority_relay_.on_answer(now, received, segments);
  if (options_.role == Role::agent && received.topic == TopicClass::inbox)
    branch_repair_.on_segments(now, segments);
  if (!keeps_others()) return {};
  // Backlog waits in a queue of its own, so the sender's last will may have overtaken it.
  PeerRecord* const sender = context_.peers.find(received.topic_node);
  if (segments.lane == Lane::live || sender == nullptr || sender->up)
    heard(now, received, instance);
  // The broker may have dropped the Hello and the Vector with the agent's heads.
  if (sender != nullptr && received.topic == TopicClass::live &&
      now.mono >= sender->up_since + kAllLogsPushedAfter)
    sender->live = true;
  Segments fresh = segments;
  if (options_.role == Role::gateway && received.topic != TopicClass::inbox &&
      context_.peers.is_gateway(received.topic_node)) {
    forwarder_.heard(received.topic_node, received.cell, fresh);
    // A gateway takes another gateway's forwarded segments only from the topics that link gateways.
    // On other topics, they are meant for subscribed agents.
    if (received.cell != context_.peers.backbone()) return {};
  }
  if (options_.role == Role::agent) {
    std::erase_if(fresh.segments, [&](const auto& bytes) {
      const Result<SegmentHeader> header = parse_segment(*bytes);
      if (!header.ok()) return false;
      const LogId& log = header->log;
      if (!takes(received, log) || !may_extend(context_, log)) return true;
      // A snapshot by another copy of this database may have other totals for our present log.
      if (log.node == self() && !uplink_.may_serve({self(), context_.epoch, log.track}))
        return true;
      if (context_.former_nodes.contains(log.node)) context_.same_branch.try_emplace(log, true);
      return false;
    });
  }
  receiver_.on_segments(now, received.topic_node, received.cell, fresh, received.prepared, quiet);
  return {};
}

Result<void> Replica::on_continuation(const Moment& now, const Received& received,
                                      const Continuation& continuation, Nonce instance) {
  const NodeId& sender = received.topic_node;
  if (!keeps_others()) return {};
  DUNLIN_TRY(context_.members.check(sender));
  heard(now, received, instance);
  PeerRecord* const peer = context_.peers.find(sender);
  if (peer != nullptr) peer->continued_at = now.mono;
  if (auto segment = receiver_.complete(sender, continuation))
    return on_segments(now, received, {.segments = {std::move(segment)}}, instance, true);
  // The Vector makes the sender report its logs, and we then fetch what we lack. A mirror gets it
  // from a gateway instead.
  if (options_.role != Role::gateway) return {};
  if (peer != nullptr) peer->live = false;
  receiver_.send_vector(sender);
  if (is_micro(context_.peers, sender)) fetcher_.schedule(now, sender, kRepeatVectorAfter, true);
  return {};
}

// ---- subscriptions ----

Result<void> Replica::on_follow(const Moment& now, const Received& received, const Follow& follow) {
  const NodeId& agent = received.topic_node;
  DUNLIN_TRY(context_.members.check(agent));
  if (options_.role != Role::gateway || context_.in_group) return {};
  const PeerRecord* const peer = context_.peers.find(agent);
  const bool only_tables = std::ranges::all_of(follow.follows, is_for_tables);
  if (peer == nullptr || !peer->up || !(only_tables || context_.peers.keeps_others(agent)))
    return {Errc::untrusted, "node " + agent.to_string() + " sent a Follow, but is not a mirror"};
  std::vector<Followed> allowed = follow.follows;
  if (!context_.members.may_keep_fleet(agent))
    std::erase_if(allowed, [](const Followed& each) { return !is_for_tables(each); });
  // An answer before the grants are known would tell the agent that it has caught up.
  if (context_.peers.subscribe(now.mono, agent, received.cell, std::move(allowed)) &&
      (!table_access_.waits() || table_access_.allows(agent)))
    send_followed(agent, received.cell, follow.follows);
  return {};
}

void Replica::grant_tables(const Moment& now, TableGrants grants) {
  const TableAccess before = table_access_;
  table_access_.set(std::move(grants));
  for (const NodeId& requester : responder_.requesters()) {
    if (before.allows(requester) && !table_access_.allows(requester)) responder_.cancel(requester);
  }
  for (const NodeId& agent : context_.peers.table_agents()) {
    if (before.allows(agent) || !(before.waits() || table_access_.allows(agent))) continue;
    const PeerRecord::Subscription& its = *context_.peers.find(agent)->subscription;
    send_followed(agent, its.cell, its.follows);
  }
  after_step(now);
}

// Answers an agent's subscription request (Follow) by listing the stored logs that match it and
// that the agent may read.
void Replica::send_followed(const NodeId& agent, CellIndex cell,
                            const std::vector<Followed>& follows) {
  Digest::Leaf leaf{{}, true, {}};
  const auto answer = [&] {
    context_.send_in(cell, TopicClass::inbox, agent, Lane::live,
                     {context_.nonce, ++context_.last_counter, Digest{{}, {}, {leaf}}});
    leaf.logs.clear();
  };
  const bool tables = std::ranges::any_of(follows, is_for_tables);
  for (const auto& [node, record] : context_.table.nodes) {
    const std::string& name = context_.name_of(node);
    if (!tables && !covers(follows, name, kControlTrack)) continue;
    const auto [begin, end] = context_.table.of(node);
    for (auto it = begin; it != end; ++it) {
      const LogId& log = it->first;
      const bool wanted = (tables && holds_tables(log.track)) || covers(follows, name, log.track);
      if (it->second.state.head() == 0 || !wanted || !may_have(agent, log)) continue;
      leaf.logs.push_back(anti_entropy_.log_of(log));
      if (leaf.logs.size() == kFollowAnswerLogs) answer();
    }
  }
  if (tables || !leaf.logs.empty()) answer();
}

// Sends a gateway a list of logs that this agent stores, so that the gateway can fetch them.
void Replica::offer(const NodeId& gateway, const std::vector<LogId>& logs) {
  Digest::Leaf leaf{{}, true, {}};
  for (const LogId& log : logs) {
    Digest::Log described = anti_entropy_.log_of(log);
    if (described.item.head > 0) leaf.logs.push_back(std::move(described));
  }
  if (!leaf.logs.empty())
    context_.send(TopicClass::inbox, gateway, Lane::live, Digest{{}, {}, {leaf}});
}

// Offers the logs of former keys until gateways have acknowledged them. Their entries keep their
// places and signatures, so they count once even if the original delivers them, too.
void Replica::offer_former_logs(const Moment& now) {
  constexpr Duration kFirstPause = std::chrono::seconds(2);
  constexpr std::uint64_t kBytesOfLog = 200;  // in the offer and its Ack
  context_.timers[Timer::offer].reset();
  if (!context_.link_up || context_.peers.gateways().empty()) return;
  const Backoff pauses{kFirstPause, std::chrono::minutes(context_.schedule.paced ? 16 * 60 : 5)};
  // The pauses double, so the first one of over a minute ends two minutes after the first offer.
  if (const bool waits = has_former_backlog(context_);
      !waits || offer_pause_ > std::chrono::minutes(1))
    report_former_backlog(context_, waits);
  offer_pause_ = pauses.after(offer_pause_);
  context_.timers[Timer::offer] = now.mono + offer_pause_;
  const std::map<LogId, bool>& same = context_.same_branch;
  std::set<LogId> logs;
  for (const auto& [id, log] : context_.table.logs) {
    if (!context_.former_nodes.contains(id.node)) continue;
    IntervalSet unsent = unacknowledged(log.state);
    if (const auto end = context_.members.end_of(id)) {
      // The ends may arrive after the name of the revoked node.
      const bool settled = !context_.members.lacks_ends(id.node) || offer_pause_ > 8 * kFirstPause;
      if (settled && id.track != kControlTrack && unsent.last().value_or(0) > end->last)
        context_.notice(Notice::Kind::fork, id.node,
                        "a revocation excludes unsent entries of " + id.to_string());
      unsent.erase({end->last + 1, kSeqMax});
    }
    if (unsent.empty() || logs.size() + 2 > kFollowAnswerLogs ||
        !context_.members.has_certificate(id.node) || (same.contains(id) && !same.at(id)) ||
        (id.track == kWithheldTrack && context_.budget.limited()))
      continue;
    logs.insert(id);
    if (context_.table.find(id.control()) != nullptr) logs.insert(id.control());  // the lineage
  }
  // The original may have been restored, and have moved our entries to any other log. So we only
  // ask for the gateway's branches until all logs of a key have matched.
  std::set<NodeId> in_doubt;
  Digest::Leaf leaf{{}, true, {}};
  for (const LogId& id : logs) {
    Digest::Log offered = anti_entropy_.log_of(id);
    if (offered.item.head == 0) continue;
    if (!same.contains(id) || has_conflict(context_, id.node)) in_doubt.insert(id.node);
    leaf.logs.push_back(std::move(offered));
  }
  for (Digest::Log& offered : leaf.logs) {
    if (in_doubt.contains(offered.item.log.node)) offered = {offered.item, offered.item.head + 1};
  }
  if (leaf.logs.empty() ||
      !context_.budget.affords(Budget::Use::backlog, leaf.logs.size() * kBytesOfLog))
    return;
  if (offer_pause_ <= 2 * kFirstPause) context_.offer_open_until = now.mono + offer_pause_;
  for (const NodeId& gateway : context_.peers.gateways())
    context_.send(TopicClass::inbox, gateway, Lane::live, Digest{{}, {}, {leaf}});
}

// ---- access to logs ----

// Returns whether this node is configured to replicate the log.
bool Replica::wants(const LogId& log) const {
  const Interest& interest = options_.interest;
  if (!context_.shares(log)) return false;
  if (options_.role == Role::gateway || interest.scope == Interest::Scope::fleet) return true;
  return (interest.keeps_cell() && !context_.peers.is_gateway(log.node)) ||
         subscriber_.follows(log);
}

// Returns whether this agent accepts a received segment of `log`. It must filter, because it also
// receives segments that gateways publish for other agents on the same topics.
bool Replica::takes(const Received& received, const LogId& log) const {
  if (received.cell == context_.peers.backbone() || subscriber_.follows(log)) return true;
  // An agent with shared tables accepts every node's metadata log, because that log holds the key
  // that verifies the node's table changes.
  if (options_.interest.tables && log.track == kControlTrack) return true;
  if (!options_.interest.keeps_cell()) return false;
  if (received.topic_node == log.node) return true;  // the log's author sent it to us directly
  // Accept segments that another replica sends directly to us, even if we have no request running.
  // They may be a late answer to an earlier request.
  return received.topic == TopicClass::inbox && context_.peers.keeps_others(received.topic_node);
}

// Returns whether `requester` may fetch `log` from this node. A gateway may fetch any log, and
// every node may fetch its own. An agent that stores others' logs may fetch those of its group, or
// all logs if its certificate allows that.
bool Replica::may_have(const NodeId& requester, const LogId& log) const {
  const Peers& peers = context_.peers;
  if (!context_.shares(log) || (log.node == self() && !uplink_.may_serve(log))) return false;
  if (peers.is_gateway(requester) || log.node == requester) return true;
  // A node with access to the tables may fetch their changes, except those that manage the fleet.
  // It may also fetch their author's metadata log, which holds the key to verify them.
  const bool manages = log.track == kManagementTrack;
  if (options_.role == Role::gateway && is_kept_whole(log.track) && !tables_of_epoch(log).empty() &&
      (!manages || context_.members.is_privileged(requester)) && table_access_.allows(requester))
    return true;
  if (!peers.keeps_others(requester)) return false;
  if (context_.members.may_keep_fleet(requester)) return true;
  // A mirror of one cell gets such changes only if the operator's agent made them in that cell.
  if (manages &&
      (options_.role == Role::agent ? log.node != self()
                                    : log.node == self() || context_.members.is_gateway(log.node)))
    return false;
  if (options_.role == Role::agent && (log.node == self() || !options_.interest.beyond_cell()))
    return true;
  for (CellIndex cell = 0; cell < peers.cells(); ++cell) {
    if (cell != peers.backbone() && peers.in_cell(log.node, cell) && peers.in_cell(requester, cell))
      return true;
  }
  return false;
}

}  // namespace dunlin::replication
