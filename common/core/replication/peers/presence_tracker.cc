#include "common/core/replication/peers/presence_tracker.h"

#include "common/core/replication/peers/micro_peer.h"

namespace dunlin::replication {

namespace {

using Reach = Roster::Reach;

constexpr Duration kSavePresencePeriod = std::chrono::minutes(5);
constexpr Duration kSavePresenceDelay = std::chrono::seconds(5);
// A gateway looks this often for overdue nodes that other gateways do not hear.
constexpr Duration kPresenceCheckPeriod = std::chrono::seconds(10);
constexpr Duration kRosterSpacing = std::chrono::milliseconds(200);
constexpr std::size_t kRosterBytes = 16 * 1024, kPresenceRecordsMax = 65'536;
// Two gateways get the same message within this time, by their own clocks.
constexpr UtcMicros kSameMessageWithin = 10'000'000;

// Returns the silence after which a gateway gives up an agent without a schedule. If its sensors
// stop, such an agent reports after 5/3 of the time that Cadence expects for a push.
Duration agent_silence_max(const Cadence& cadence) {
  return std::clamp<Duration>(cadence.patience() * 5 / 3, std::chrono::minutes(1),
                              kIdleReport.max + std::chrono::seconds(30));
}

// Returns whether a Roster calls a node a microcontroller, although we know better. Believing that
// would end the node's management.
bool is_false_micro(Context& c, const Roster::Item& item, const Presence& ours) {
  if (std::ranges::none_of(item.presence.speaks->capabilities, is_micro_capability)) return false;
  const NodeStatus::Protocol* const known = protocol_of(c.peers, item.node);
  const Admitted* const says = c.members.identity_of(item.node);
  const auto [begin, end] = c.table.of(item.node);
  return (known != nullptr && !says_micro(known)) || ours.role == Role::gateway ||
         (says != nullptr && says->gateway) ||
         std::any_of(begin, end, [](const auto& log) { return log.first.track > kSamplesTrack; });
}

}  // namespace

void PresenceTracker::start(const Moment& now, const std::map<NodeId, Bytes>& stored) {
  started_ = now.mono;
  if (c_.role != Role::gateway) return;
  for (const auto& [node, bytes] : stored) {
    Result<Presence> presence = decode_presence(bytes);
    if (presence.ok()) {
      c_.peers.presence[node] = {*std::move(presence)};
    } else {
      c_.notice(Notice::Kind::storage_failed, node,
                "the stored presence is damaged: " + presence.error().message());
    }
  }
  c_.timers[Timer::save_presence] = save_all_at_ = now.mono + kSavePresencePeriod;
}

// ---- what we hear ourselves ----

void PresenceTracker::on_alive(const Moment& now, const NodeId& node, PeerRecord& peer) {
  peer.last_heard = now.mono;
  peer.last_live_utc = now.utc;
  // An agent has reported the peer already, because it believes a retained Hello.
  if (!std::exchange(peer.alive, true) && c_.role == Role::gateway) {
    c_.notice(Notice::Kind::peer_up, node, peer.name);
    if (peer.role == Role::gateway) tell_all(now);
  }
  PresenceRecord& record = c_.peers.presence[node];
  const Presence before = record;
  record.last_seen = now.utc;
  record.cell = c_.peers.home(node);
  record.dropped = false;
  record.unsaved = true;
  if (peer.speaks) {
    record.role = peer.role;
    record.contact = peer.contact;
    record.speaks = peer.speaks;
  }
  if (!before.same_but_times(record)) save_soon(now, node);
  if (record.told != Reach::current) tell_soon(now, node);
}

void PresenceTracker::on_old_hello(const Moment& now, const Hello& hello, const PeerRecord& peer) {
  PresenceRecord& record = c_.peers.presence[hello.node];
  if (record.speaks) return;
  record.speaks = peer.speaks;
  record.role = peer.role;
  save_soon(now, hello.node);
  if (!record.cell.empty()) return;
  record.cell = c_.peers.home(hello.node);
  record.contact = peer.contact;
  const UtcMicros sent = hello.utc.value_or(static_cast<UtcMicros>(hello.hlc.millis() * 1000));
  if (sent >= kEarliestPlausibleUtc && sent <= now.utc)
    record.last_seen = std::max(record.last_seen, sent);
}

void PresenceTracker::on_will(const Moment& now, const NodeId& node, const PeerRecord& peer) {
  PresenceRecord& record = c_.peers.presence[node];
  if (!peer.sleeps && !std::exchange(record.dropped, true)) save_soon(now, node);
  tell_soon(now, node);
}

void PresenceTracker::on_backlog(const Moment& now, const Backlog& backlog) {
  const NodeId& node = backlog.log.node;
  const std::optional<UtcMicros> time = c_.time_of(now, node, backlog.written);
  if (!time || c_.table.find(backlog.log) == nullptr) return;
  c_.table.log(backlog.log).date(backlog.oldest, *time);
  save_soon(now, node);
  tell_soon(now, node);
}

// ---- the state of a node ----

std::optional<CellIndex> PresenceTracker::served_cell(const Presence& presence) const {
  for (CellIndex cell = 0; cell < c_.peers.cells(); ++cell) {
    if (c_.peers.cell_name(cell) == presence.cell) return cell;
  }
  return std::nullopt;
}

Reach PresenceTracker::reach_of_others(const Moment& now, const NodeId& node) const {
  Reach best = Reach::none;
  for (const NodeId& gateway : c_.peers.gateways()) {
    const auto& roster = c_.peers.find(gateway)->roster;
    const auto listed = roster.find(node);
    if (listed != roster.end() && now.mono <= listed->second.at + kStaleAfter)
      best = std::max(best, listed->second.reach);
  }
  return best;
}

// Returns whether a gateway has offered entries of the node beyond the heads that we know.
bool PresenceTracker::gateway_has_more(const NodeId& node) const {
  for (const NodeId& gateway : c_.peers.gateways()) {
    const FetchState* const fetch = c_.peers.find(gateway)->fetch.get();
    if (fetch == nullptr) continue;
    for (auto offer = fetch->offers.lower_bound({node, Epoch{0}, Track{0}});
         offer != fetch->offers.end() && offer->first.node == node; ++offer) {
      const LogRecord* const log = c_.table.find(offer->first);
      if (log == nullptr || offer->second.held.last().value_or(0) >
                                std::max(log->known_head(), log->writing().last().value_or(0)))
        return true;
    }
  }
  return false;
}

PresenceTracker::Verdict PresenceTracker::judge(const Moment& now, const NodeId& node,
                                                const Presence& presence) const {
  const PeerRecord* const peer = c_.peers.find(node);
  const bool gateway = c_.role == Role::gateway, paced = presence.contact > Duration{};
  const Duration allowed = silence_max(presence.contact);
  const bool heard = peer != nullptr && (gateway ? peer->alive : peer->up);
  if (heard && now.mono <= peer->last_heard + (paced ? allowed : kStaleAfter)) {
    if (gateway && !paced && peer->role == Role::agent &&
        now.mono > peer->last_heard + agent_silence_max(peer->cadence))
      return {PeerState::stale};
    // On a free link, an agent with a schedule sends each reading at once.
    const bool waits = paced && !(peer->report && peer->report->link && peer->report->link->free);
    const bool overdue = peer->role == Role::agent && !waits &&
                         now.mono > peer->last_heard + peer->cadence.patience();
    return {PeerState::up, peer->live && !overdue};
  }
  if (const Reach reach = served_cell(presence) ? Reach::none : reach_of_others(now, node);
      reach != Reach::none)
    return {PeerState::remote, reach == Reach::current};
  if (heard) return {PeerState::stale};
  // The monotonic clock is safer, but has only what we have heard ourselves in this run.
  const bool own = peer != nullptr && peer->last_live_utc == presence.last_seen;
  const Duration silence =
      own ? now.mono - peer->last_heard : std::chrono::abs(Duration(now.utc - presence.last_seen));
  // An agent gets no Rosters, so only new entries show that a node of another cell is alive.
  if (!gateway && peer == nullptr && !c_.peers.gateways().empty())
    return {PeerState::remote, silence <= kStaleAfter};
  if (!paced || presence.dropped || presence.last_seen == 0 || silence > allowed) return {};
  // Nobody asks an agent with a schedule for a sign of life, because it pays for the answer.
  return {peer != nullptr && peer->up && !peer->sleeps ? PeerState::up : PeerState::asleep};
}

void PresenceTracker::describe(const Moment& now, NodeStatus& status) const {
  static const PresenceRecord kUnknown;
  const auto found = c_.peers.presence.find(status.node);
  const Presence& presence = found == c_.peers.presence.end() ? kUnknown : found->second;
  const Verdict verdict = judge(now, status.node, presence);
  status.state = verdict.state;
  status.live = verdict.live && !gateway_has_more(status.node);
  status.cell = presence.cell;
  status.role = presence.role;
  // After our restart, the node's retained will lacks what it has announced since its own start.
  const bool only_will =
      c_.role == Role::gateway && status.last_live == 0 && status.state == PeerState::down;
  if ((!status.speaks || (only_will && presence.speaks)) &&
      (served_cell(presence) || says_micro(presence.speaks.get())))
    status.speaks = presence.speaks;
  status.silence_max = silence_max(presence.contact);
  // A time in the future says nothing: our clock is wrong now, or was wrong then.
  status.last_seen = presence.last_seen <= now.utc ? presence.last_seen : 0;
  if (status.live && presence.contact == Duration{}) return;
  const UtcMicros since = presence.complete_until == 0 || status.role == Role::gateway
                              ? presence.last_seen
                              : presence.complete_until;
  const bool known = since >= kEarliestPlausibleUtc && since <= now.utc;
  status.unknown_for = known ? Duration(now.utc - since) : now.mono - started_;
}

// If entries are missing, sets `complete_until` to the time of the oldest. The lag then survives a
// restart, and reaches the other gateways.
Presence PresenceTracker::with_lag(const NodeId& node, Presence presence) const {
  std::optional<UtcMicros> oldest;
  const auto [begin, end] = c_.table.of(node);
  for (auto it = begin; it != end; ++it) {
    const UtcMicros time =
        it->second.lacks_entries() ? it->second.complete_until(presence.complete_until) : 0;
    if (time != 0) oldest = std::min(oldest.value_or(time), time);
  }
  presence.complete_until = oldest.value_or(presence.complete_until);
  return presence;
}

// ---- Rosters ----

void PresenceTracker::on_roster(const Moment& now, const NodeId& gateway, const Roster& roster,
                                std::uint64_t counter) {
  PeerRecord& sender = *c_.peers.find(gateway);
  const bool compared = now.mono >= sender.up_since + std::chrono::minutes(1);
  if (compared) {
    sender.heads_at = now.utc;
    c_.check_complete(gateway);
  }
  for (const Roster::Item& item : roster.nodes) {
    const bool room =
        c_.peers.presence.size() < kPresenceRecordsMax || c_.peers.presence.contains(item.node);
    if (item.node == c_.self() || !room) continue;
    const Admitted* const says = c_.members.identity_of(item.node);
    const std::string& cell = item.presence.cell;
    if (says != nullptr && ((item.presence.role == Role::gateway && !says->gateway) ||
                            (!cell.empty() && !c_.members.may_be_in(item.node, cell))))
      continue;
    PeerRecord::Listed& listed = sender.roster[item.node];
    if (counter <= listed.counter) continue;
    listed = {item.reach, counter, now.mono};
    merge(now, item, compared);
  }
}

// `compared` says that Digests have had time to show which entries of the sender we lack.
void PresenceTracker::merge(const Moment& now, const Roster::Item& item, bool compared) {
  PresenceRecord& ours = c_.peers.presence[item.node];
  // Our clock was ahead when it gave these times, so the sender's times replace them.
  if (ours.last_seen > now.utc + kSameMessageWithin && item.presence.last_seen != 0 &&
      item.presence.last_seen <= now.utc)
    ours.last_seen = ours.complete_until = 0;
  const Presence before = ours;
  const Presence& theirs = item.presence;
  const PeerRecord* const peer = c_.peers.find(item.node);
  if (peer != nullptr && peer->alive && now.mono <= peer->last_heard + kStaleAfter) return;
  const bool heard = item.reach != Reach::none;
  // A gateway whose clock is ahead must not keep a dead node young.
  const bool credible = heard || theirs.last_seen <= now.utc;
  const bool newer = heard || (credible && theirs.last_seen > ours.last_seen + kSameMessageWithin);
  if (theirs.role == Role::gateway) {
    ours.role = Role::gateway;
  } else if ((newer || ours.cell.empty()) && !theirs.cell.empty()) {
    // The Roster may be older than the node's last will. In our cell, we would see it reconnect.
    const bool crossed = theirs.cell == ours.cell && served_cell(ours) &&
                         std::abs(theirs.last_seen - ours.last_seen) <= kSameMessageWithin;
    ours.cell = theirs.cell;
    ours.contact = theirs.contact;
    ours.dropped = theirs.dropped || (crossed && ours.dropped);
  } else if (theirs.last_seen >= ours.last_seen - kSameMessageWithin) {
    ours.dropped = ours.dropped || theirs.dropped;
  }
  if (theirs.speaks && (newer || !ours.speaks) && !is_false_micro(c_, item, ours))
    ours.speaks = theirs.speaks;
  if (credible) ours.last_seen = std::max(ours.last_seen, std::min(theirs.last_seen, now.utc));
  // The sender's time holds here only if we lack no more than the sender does.
  const bool both_lack = theirs.complete_until < theirs.last_seen - kSameMessageWithin;
  const bool holds = compared && !gateway_has_more(item.node) &&
                     (both_lack || !c_.table.lacks_entries_of(item.node));
  if (credible && (holds || ours.complete_until == 0))
    ours.complete_until = std::max(ours.complete_until, std::min(theirs.complete_until, now.utc));
  if (ours.last_seen != before.last_seen || ours.complete_until != before.complete_until)
    ours.unsaved = true;
  if (!before.same_but_times(ours) || (before.complete_until == 0 && ours.complete_until != 0))
    save_soon(now, item.node);
}

Reach PresenceTracker::reach_of(Verdict verdict) {
  if (verdict.state != PeerState::up) return Reach::none;
  return verdict.live ? Reach::current : Reach::heard;
}

// Every gateway tells of the nodes that are away, so that the knowledge outlives any one gateway.
bool PresenceTracker::is_worth_telling(const Presence& presence, PeerState state) const {
  if (state == PeerState::down || state == PeerState::stale) return true;
  if (c_.in_group) return state == PeerState::up;  // neighbours relay the entries of all others
  const std::optional<CellIndex> cell = served_cell(presence);
  if (!cell || presence.role == Role::gateway) return false;
  return presence.contact > Duration{} || c_.peers.any_beyond(*cell);
}

void PresenceTracker::tell_soon(const Moment& now, const NodeId& node) {
  if (c_.role != Role::gateway || c_.peers.gateways().empty()) return;
  to_tell_.insert(node);
  c_.timers.pull_forward(Timer::roster, now.mono + kRosterSpacing);
}

void PresenceTracker::tell_all(const Moment& now) {
  if (c_.role != Role::gateway) return;
  // The links of a group are reliable, and each begins with tell_neighbour().
  if (c_.in_group) {
    if (std::exchange(tell_all_after_, kIdleReport.max) == Duration{})
      c_.timers[Timer::check_presence] = tell_all_at_ = now.mono + kIdleReport.max;
    return;
  }
  tell_all_after_ = {};
  // A gateway that knows no other one has just published its Hello, which says enough for now.
  tell_all_at_ = now.mono + (c_.peers.gateways().empty() ? kIdleReport.first : Duration{});
  c_.timers[Timer::check_presence] = tell_all_at_;
}

void PresenceTracker::check(const Moment& now) {
  c_.timers[Timer::check_presence].reset();
  if (!c_.link_up) return void(tell_all_after_ = {});
  const bool all = now.mono >= tell_all_at_;
  if (all) {
    tell_all_after_ = kIdleReport.after(tell_all_after_);
    tell_all_at_ = now.mono + tell_all_after_;
    owes_roster_ = true;
    c_.timers.pull_forward(Timer::roster, now.mono + kRosterSpacing);
  }
  for (const auto& [node, record] : c_.peers.presence) {
    if (all || reach_of(judge(now, node, record)) != record.told) tell_soon(now, node);
  }
  c_.timers[Timer::check_presence] = tell_all_at_;
  for (CellIndex cell = 0; cell < c_.peers.cells(); ++cell) {
    if (c_.peers.any_beyond(cell))
      c_.timers.pull_forward(Timer::check_presence, now.mono + kPresenceCheckPeriod);
  }
}

// Returns what a Roster says of a node, or nothing if we do not pass that node on.
std::optional<Roster::Item> PresenceTracker::item_of(const Moment& now, const NodeId& node) {
  const auto found = c_.peers.presence.find(node);
  if (found == c_.peers.presence.end() || node == c_.self() || c_.members.revoked(node) ||
      c_.members.is_authority(node))
    return std::nullopt;
  // Do not pass on a node of which we have only another gateway's word.
  if (!c_.table.nodes.contains(node) && c_.peers.find(node) == nullptr) return std::nullopt;
  const Verdict verdict = judge(now, node, found->second);
  Presence presence = with_lag(node, found->second);
  // A node that is in touch says its capabilities itself. The gateways of other cells must know a
  // microcontroller too, to count its losses.
  if ((verdict.state == PeerState::up || verdict.state == PeerState::asleep) &&
      !says_micro(presence.speaks.get()))
    presence.speaks = {};
  return Roster::Item{node, reach_of(verdict), std::move(presence)};
}

void PresenceTracker::tell_neighbour(const Moment& now, const NodeId& neighbour) {
  Roster roster;
  std::size_t bytes = 0;
  const auto send = [&] {
    c_.send(TopicClass::inbox, neighbour, Lane::live, std::exchange(roster, {}));
    bytes = 0;
  };
  for (const auto& [node, record] : c_.peers.presence) {
    std::optional<Roster::Item> item = item_of(now, node);
    if (!item) continue;
    bytes += sizeof node + encode_presence(item->presence).size();
    roster.nodes.push_back(*std::move(item));
    if (bytes >= kRosterBytes || roster.nodes.size() == kRosterNodesMax) send();
  }
  send();
}

void PresenceTracker::send_roster(const Moment& now) {
  c_.timers[Timer::roster].reset();
  if (!c_.link_up) return to_tell_.clear();
  Roster roster;
  std::size_t bytes = 0;
  while (!to_tell_.empty() && bytes < kRosterBytes && roster.nodes.size() < kRosterNodesMax) {
    const NodeId node = to_tell_.extract(to_tell_.begin()).value();
    std::optional<Roster::Item> item = item_of(now, node);
    if (!item) continue;
    PresenceRecord& record = c_.peers.presence.at(node);
    const PeerState state = judge(now, node, record).state;
    const bool withdraws = record.told != Reach::none && state != PeerState::up;
    record.told = item->reach;
    if (!withdraws && !is_worth_telling(record, state)) continue;
    bytes += sizeof node + encode_presence(item->presence).size();
    roster.nodes.push_back(*std::move(item));
  }
  if (!to_tell_.empty()) c_.timers[Timer::roster] = now.mono + kRosterSpacing;
  if (!std::exchange(owes_roster_, false) && roster.nodes.empty()) return;
  c_.send_in(c_.peers.backbone().value_or(0), TopicClass::gossip, c_.self(), Lane::live,
             {c_.nonce, ++c_.last_counter, std::move(roster)});
}

// ---- storage ----

void PresenceTracker::save_soon(const Moment& now, const NodeId& node) {
  if (c_.role != Role::gateway) return;
  to_save_.insert(node);
  c_.timers.pull_forward(Timer::save_presence, now.mono + kSavePresenceDelay);
}

void PresenceTracker::save(const Moment& now) {
  if (c_.role != Role::gateway) return;
  save_all_at_ = now.mono;
  write(now);
}

void PresenceTracker::write(const Moment& now) {
  std::set<NodeId> nodes = std::exchange(to_save_, {});
  if (now.mono >= save_all_at_) {
    save_all_at_ = now.mono + kSavePresencePeriod;
    for (const auto& [node, record] : c_.peers.presence) {
      if (record.unsaved) nodes.insert(node);
    }
  }
  c_.timers[Timer::save_presence] = save_all_at_;
  Write out;
  for (const NodeId& node : nodes) {
    const auto found = c_.peers.presence.find(node);
    if (found == c_.peers.presence.end()) continue;
    // A record waits until storage knows its node, and while a slow disk has earlier writes.
    const auto stored = c_.table.nodes.find(node);
    const bool known = (stored != c_.table.nodes.end() && !stored->second.public_key.empty()) ||
                       c_.members.identity_of(node) != nullptr;
    found->second.unsaved = !known || writes_.size() > 1;
    if (!found->second.unsaved)
      out.presence.emplace_back(node, encode_presence(with_lag(node, found->second)));
  }
  if (out.presence.empty()) return;
  out.token = c_.next_token();
  out.lane = Lane::bulk;
  writes_[out.token] = std::move(nodes);
  c_.outputs.push_back(std::move(out));
}

bool PresenceTracker::on_write_finished(const WriteFinished& finished) {
  const auto done = writes_.extract(finished.token);
  if (done.empty() || finished.outcomes.ok()) return !done.empty();
  for (const NodeId& node : done.mapped()) {
    const auto found = c_.peers.presence.find(node);
    if (found != c_.peers.presence.end()) found->second.unsaved = true;
  }
  return true;
}

void PresenceTracker::on_deadline(const Moment& now) {
  if (c_.timers.due(Timer::check_presence, now.mono)) check(now);
  if (c_.timers.due(Timer::roster, now.mono)) send_roster(now);
  if (c_.timers.due(Timer::save_presence, now.mono)) write(now);
}

}  // namespace dunlin::replication
