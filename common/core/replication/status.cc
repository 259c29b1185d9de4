#include <limits>

#include "common/core/replication/origin/origin.h"
#include "common/core/replication/peers/micro_peer.h"
#include "common/core/replication/replica.h"

namespace dunlin::replication {

namespace {

constexpr std::uint64_t kLast = std::numeric_limits<std::uint64_t>::max();

// A node chooses its gaps, so the status names only this many after the first one of each log.
constexpr std::size_t kFurtherGapsMax = 1024;

std::vector<std::pair<Seq, Hash>> entries_before_gaps(const LogState& state, std::size_t& further) {
  std::vector<std::pair<Seq, Hash>> entries;
  for (const LogState::Run& run : state.runs()) {
    if (run.last >= state.head() || (!entries.empty() && further == 0)) break;
    if (!entries.empty()) further -= 1;
    entries.emplace_back(run.last, run.after);
  }
  if (state.id().track == kWithheldTrack || state.complete() >= state.head()) return entries;
  // A gap may also begin the log, or follow lost or truncated entries, whose hashes we lack.
  const IntervalSet held = state.held(), missing = state.missing();
  for (const Interval& gap : missing.intervals()) {
    if (is_kept_whole(state.id().track) || further == 0) break;
    if (held.contains(gap.first - 1)) continue;
    further -= 1;
    entries.emplace_back(gap.first - 1, Hash{});
  }
  return entries;
}

LogStatus status_of(const Moment& now, const LogId& id, const LogRecord& log, bool own,
                    const ReplicaOptions& options) {
  const LogState& state = log.state;
  LogStatus status{.log = id, .missing = {}, .behind_since = {}};
  status.head = log.known_head(now.mono - kClaimLifetime);
  // We ignore unknown logs in a Vector, so take the head of a new log from its pending write.
  if (!own && status.head == 0) status.head = log.writing().last().value_or(0);
  status.proven = state.head();
  status.proven_hash = state.head_hash();
  status.complete = state.complete();
  status.sealed = state.sealed().has_value();
  status.held_entries = state.held().count();
  if (id.track == kWithheldTrack) {
    status.head = status.complete = status.proven;
    status.withheld = state.held();
    status.reduced_readings = state.lost_readings();
    return status;
  }
  if (own) {
    IntervalSet unacked = state.held();
    unacked.erase(state.acked());
    status.acked_entries = state.acked().count();
    status.unacked_entries = unacked.count();
  }
  if (status.complete < status.head) {
    status.missing = state.missing();
    if (status.head > status.proven) status.missing.insert({status.proven + 1, status.head});
    IntervalSet absent = status.missing;
    status.missing.erase(log.let_go());
    status.missing_entries = status.missing.count();
    absent.erase(status.missing);
    if (options.in_group && !is_kept_whole(id.track)) {
      status.cut = std::move(absent);
    } else if (options.role == Role::gateway && !is_kept_whole(id.track)) {
      status.gone = std::move(absent);
    } else {
      status.released_entries = absent.count();
    }
    status.complete = status.missing.empty() ? status.head : *status.missing.first() - 1;
    if (!status.missing.empty()) status.behind_since = log.heard_of(status.complete + 1);
  }
  // The released entries of a gateway are in its history.
  if (options.in_group == Role::peer && !is_kept_whole(id.track)) {
    status.cut.insert(state.released());
    status.cut.erase(state.held());
  }
  status.released_entries += status.cut.count();
  // Lost entries of track 0 are anchors that no reading needs any more.
  if (!state.lost().empty() && id.track != kControlTrack) {
    IntervalSet lost = state.lost();
    lost.erase(state.held());
    // An author may declare entries lost that had reached another node after all. So do not count
    // entries that we once stored. The author cannot tell, because an Ack covers lost entries too.
    if (!own) lost.erase(state.released());
    status.lost_entries = lost.count();
    status.lost_readings = status.lost_entries > 0 ? state.lost_readings() : 0;
  }
  status.lost_entries += status.gone.count();
  return status;
}

// Returns whether a revocation leaves some of our entries of a node valid, but not all. It has then
// taken its ends from a gateway that had less.
bool ends_early(const Members& members, const std::vector<LogStatus>& logs) {
  bool keeps = false, hides = false;
  for (const LogStatus& each : logs) {
    const Seq last = members.end_of(each.log)->last;
    keeps = keeps || last > 0;
    hides = hides || each.proven > last;
  }
  return keeps && hides;
}

}  // namespace

bool NodeStatus::is_device() const {
  const auto has_readings = [](const LogStatus& each) {
    return !is_kept_whole(each.log.track) && each.head > 0;
  };
  return role == Role::agent || std::ranges::any_of(logs, has_readings);
}

// Returns whether we store readings of a node outside our cells (groups of nodes). A node is inside
// if we have heard it there. We cannot hear offline or revoked nodes, so a certificate for one of
// our cells also counts.
bool Replica::keeps_other_cells() const {
  const auto is_ours = [&](const NodeId& node) {
    return !context_.peers.home(node).empty() ||
           std::ranges::any_of(options_.cells, [&](const std::string& cell) {
             return cell != kBackboneName && context_.members.may_be_in(node, cell);
           });
  };
  return std::ranges::any_of(context_.table.logs, [&](const auto& item) {
    const LogId& log = item.first;
    return log.track != kControlTrack && log.node != self() && !is_ours(log.node);
  });
}

bool Replica::delivered(Track track) const {
  const LogRecord* const log = context_.table.find({self(), epoch(), track});
  if (log == nullptr || log->state.head() == 0) return false;
  return gateways_holding(log->state.id(), log->state.head()) > 0;
}

std::size_t Replica::gateways_holding(const LogId& log, Seq seq) const {
  const AckLedger& acks = uplink_.ledger();
  if (!acks.rolled_back(log, seq))
    return acks.holders(log, {seq, seq}) +
           (options_.role == Role::gateway && !options_.in_group ? 1 : 0);
  // The repair of a fork has moved the entry to a new log, and we do not know its new sequence
  // number. So count the gateways that have acknowledged all of the new log.
  const LogRecord* const present = context_.table.find({self(), epoch(), log.track});
  if (present == nullptr || present->state.head() == 0) return 0;
  return acks.holders(present->state.id(), {1, present->state.head()});
}

std::map<LogId, IntervalSet> Replica::confirmed_readings() const {
  std::map<LogId, IntervalSet> confirmed;
  for (auto it = context_.table.logs.lower_bound({self(), {}, {}});
       it != context_.table.logs.end() && it->first.node == self(); ++it) {
    if (!is_kept_whole(it->first.track)) confirmed[it->first] = it->second.state.acked();
  }
  return confirmed;
}

std::size_t Replica::peers_up_to_date() const {
  const auto has_all = [&](const NodeId& peer) {
    for (auto it = context_.table.logs.lower_bound({self(), epoch(), kControlTrack});
         it != context_.table.logs.end() && it->first.node == self() && it->first.epoch == epoch();
         ++it) {
      const Seq head = it->second.state.head();
      if (head == 0 || !context_.shares(it->first)) continue;
      // A peer need not have what we have dropped, or replaced by a snapshot.
      const IntervalSet held = it->second.state.held();
      const auto is_acked = [&](Interval each) {
        return uplink_.ledger().has_acked(peer, it->first, each);
      };
      if (!std::ranges::all_of(held.intervals(), is_acked)) return false;
    }
    return true;
  };
  const auto counts = [&](const auto& peer) {
    return peer.second.caught_up && has_all(peer.first);
  };
  return origin_->owns_epoch()
             ? static_cast<std::size_t>(std::ranges::count_if(context_.peers.all(), counts))
             : 0;
}

std::vector<NodeStatus> Replica::status(const Moment& now, const NodeId* after,
                                        std::size_t max) const {
  const std::map<NodeId, PeerRecord>& peers = context_.peers.all();
  // The maps of nodes, peers and logs are all sorted by node id, so walk through them together.
  auto record = context_.table.nodes.begin();
  auto peer = peers.begin();
  auto log = context_.table.logs.begin();
  bool self_is_due = true;
  if (after != nullptr) {
    record = context_.table.nodes.upper_bound(*after);
    peer = peers.upper_bound(*after);
    log = context_.table.logs.upper_bound({*after, Epoch{kLast}, Track{kLast}});
    self_is_due = *after < self();
  }
  std::vector<NodeStatus> out;
  while (out.size() < max) {
    const NodeId* next = self_is_due ? &self() : nullptr;
    const auto least = [&](const NodeId& node) {
      if (next == nullptr || node < *next) next = &node;
    };
    if (record != context_.table.nodes.end()) least(record->first);
    if (peer != peers.end()) least(peer->first);
    if (log != context_.table.logs.end()) least(log->first.node);
    if (next == nullptr) break;

    NodeStatus& status = out.emplace_back(NodeStatus{.node = *next, .name = {}});
    const NodeId& node = status.node;
    if (record != context_.table.nodes.end() && record->first == node) {
      status.name = record->second.name;
      status.turned_away = record->second.turned_away;
      ++record;
    }
    if (peer != peers.end() && peer->first == node) describe(now, (peer++)->second, status);
    if (node == self()) {
      describe_self(now, status);
      self_is_due = false;
    } else {
      presence_tracker_.describe(now, status);
    }
    // Other gateways of a group are ordinary peers to us, because we share no plan with them.
    if (options_.in_group) {
      status.role = node == self() ? *options_.in_group : Role::peer;
      status.cell.clear();
    }
    const NodeId* const authority = context_.members.authority();
    status.authority = authority != nullptr && node == *authority;
    status.revoked = context_.members.revoked(node);
    status.lacks_ends = context_.members.lacks_ends(node);
    status.tables_refused =
        node == self() ? context_.table_logs.full()
                       : !status.revoked && context_.table_logs.exceeded_by(node, context_.members);
    if (authority != nullptr) status.certified_class = "";
    if (const Admitted* const says = context_.members.identity_of(node)) {
      status.certified_until = says->until;
      status.certified_class = says->device_class;
      status.name = says->name;
      status.role = says->gateway ? Role::gateway : Role::agent;
      if (!status.cell.empty() && !context_.members.may_be_in(node, status.cell))
        status.cell = says->cells.front();
    }
    const auto known = context_.peers.presence.find(node);
    const UtcMicros complete_until =
        known == context_.peers.presence.end() ? 0 : known->second.complete_until;
    std::size_t further_gaps = kFurtherGapsMax;
    for (; log != context_.table.logs.end() && log->first.node == node; ++log) {
      const bool awaits_acks = node == self() && options_.role == Role::agent;
      status.logs.push_back(status_of(now, log->first, log->second, awaits_acks, options_));
      status.logs.back().complete_until = log->second.complete_until(complete_until);
      status.logs.back().before_gaps = entries_before_gaps(log->second.state, further_gaps);
      status.logs.back().forked = context_.table.forked.contains(log->first);
      // Each entry of a microcontroller is one reading, so we know how many have arrived after all.
      if (LogStatus& last = status.logs.back(); last.lost_readings > 0 && is_micro(status))
        last.lost_readings = last.lost_entries;
    }
    if (status.revoked && ends_early(context_.members, status.logs)) status.lacks_ends = true;
  }
  return out;
}

void Replica::describe(const Moment& now, const PeerRecord& peer, NodeStatus& status) const {
  status.name = peer.name;
  status.speaks = peer.speaks;
  status.last_live = peer.last_live_utc;
  status.run = peer.nonce;
  status.cloned = peer.clones.cloned() && now.mono < peer.cloned_until;
  const bool paced = peer.contact > Duration{};
  if (peer.report) {
    status.storage = peer.report->storage;
    status.inputs = peer.report->inputs;
    status.link = peer.report->link;
    // The peer reported how long each stream has had no reading; add the time since that report.
    // Stop kStaleAfter after its last message, because an unreachable node may be taking readings
    // that we cannot see. A peer that pushes quietly or by a schedule reports a stream that falls
    // silent.
    const Instant until = std::min(now.mono, peer.last_heard + kStaleAfter);
    const Instant vouched = paced ? until : std::max(peer.report->at, peer.continued_at);
    for (auto& [stream, silence] : status.inputs.silent) {
      const Instant since = silence < InputStats::kSilentSeconds ? vouched : peer.report->at;
      silence +=
          static_cast<std::uint64_t>(std::max(until - since, Duration{}) / std::chrono::seconds(1));
    }
  }
  if (peer.time) status.synchronised = peer.time->synchronised;
  status.skew = context_.skew_of(now, peer);
}

void Replica::describe_self(const Moment& now, NodeStatus& status) const {
  status.name = options_.origin.name;
  status.cell = options_.cells.front();
  status.role = options_.role;
  status.speaks =
      std::make_shared<NodeStatus::Protocol>(NodeStatus::Protocol{kProtocolMinor, capabilities()});
  status.state = PeerState::up;
  status.last_seen = now.utc;
  status.synchronised = now.synchronised();
  status.storage = context_.storage;
  status.inputs = context_.inputs.at(now.mono);
  if (const LinkReport link = context_.link_report(); link != LinkReport{}) status.link = link;
  if (context_.schedule.paced) status.silence_max = silence_max(context_.schedule.contact);
}

}  // namespace dunlin::replication
