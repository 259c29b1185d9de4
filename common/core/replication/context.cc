#include "common/core/replication/context.h"

#include <algorithm>

#include "common/core/log/limits.h"
#include "common/core/replication/peers/micro_peer.h"

namespace dunlin::replication {

namespace {

constexpr std::size_t kGapsMax = 256;  // maximum number of gaps to report for one log

// Describes a log to a peer by its newest entry and its gaps. `room` is the number of gaps that
// still fit into the message. If the log has more gaps, the description ends before the first one
// that does not fit. Otherwise the peer would think that we store the entries in that gap.
Vector::Item describe(const LogId& log, const LogState& state, std::size_t& room) {
  Vector::Item item{log, state.head(), state.head_hash(), state.missing()};
  const std::size_t gaps_max = std::min(kGapsMax, room);
  if (item.missing.intervals().size() > gaps_max) {
    const LogState::Run* run = state.last_run_before(item.missing.intervals()[gaps_max].first);
    item.head = run == nullptr ? 0 : run->last;
    if (run != nullptr) item.hash = run->after;
    item.missing.erase({item.head + 1, state.head()});
  }
  if (item.head > 0) room -= item.missing.intervals().size();
  return item;
}

std::size_t gaps_of(const Vector::Item& item) {
  return item.missing.intervals().size();
}

// Merges the oldest gaps into one, so that at most `gaps_max` remain. The item then claims fewer
// entries, but keeps the head by which the origin checks its branch.
void merge_oldest_gaps(Vector::Item& item, std::size_t gaps_max) {
  const std::vector<Interval>& gaps = item.missing.intervals();
  if (gaps.size() > gaps_max)
    item.missing.insert(Interval{gaps.front().first, gaps[gaps.size() - gaps_max].last});
}

// Returns an upper bound of the size of an Ack or a Vector with these logs.
std::size_t ack_bytes(const std::vector<Vector::Item>& logs) {
  constexpr std::uint64_t kLongest = ~std::uint64_t{0};
  return encode_envelope({Nonce{kLongest}, kLongest, Ack{{}, Nonce{kLongest}, logs, {}}}).size();
}

// Describes the logs of the origin's present epoch in at most `bytes_max`. Lists none while that
// epoch is unknown.
Vector limited_vector(LogTable& table, const NodeId& origin, std::size_t bytes_max) {
  constexpr std::size_t kTracksMax = 8;
  Vector vector{{}, true};
  const auto node = table.nodes.find(origin);
  if (node == table.nodes.end() || !node->second.present) return vector;
  const auto [begin, end] = table.of(origin);
  for (auto it = begin; it != end && vector.logs.size() < kTracksMax; ++it) {
    if (it->first.epoch != node->second.present) continue;
    const LogState& state = it->second.state;
    if (it->second.writing().last().value_or(0) > state.head()) vector.whole = false;
    if (state.head() == 0) continue;
    vector.logs.push_back({it->first, state.head(), state.head_hash(), state.missing()});
    merge_oldest_gaps(vector.logs.back(), kGapsMax);
  }
  // Track 0 shows the origin which epoch we mean.
  const LogId control{origin, *node->second.present, kControlTrack};
  if (vector.logs.empty() || vector.logs.front().log != control)
    vector.logs.insert(vector.logs.begin(), Vector::Item{control, 0, {}, {}});
  while (ack_bytes(vector.logs) > bytes_max) {
    Vector::Item& longest = *std::ranges::max_element(vector.logs, {}, gaps_of);
    if (gaps_of(longest) > 1) {
      merge_oldest_gaps(longest, gaps_of(longest) * 3 / 4);
    } else {
      vector.logs.pop_back();
    }
  }
  return vector;
}

}  // namespace

bool Context::receives(const LogId& log) const {
  if (!shares(log)) return false;
  if (log.node != self()) return true;
  if (in_group) return log.epoch != epoch;  // a peer may continue its epoch after a restart
  // A gateway may fetch its own logs back from peers. This is safe, because it starts new logs
  // before its first write after a restart, and never appends to the old ones.
  if (role == Role::gateway) return holds_tables(log.track) || log.epoch != epoch;
  if (!holds_tables(log.track) || log.epoch == epoch) return false;
  const LogRecord* const record = table.find(log);
  const LogRecord* const control = table.find(log.control());
  const bool written_here = control != nullptr && control->state.head() > 0;
  return !written_here || (record != nullptr && record->state.sealed());
}

bool Context::has_room_for(const LogId& log) const {
  if (log.node == self()) return true;
  if (!holds_tables(log.track)) return in_group || quota.admits(log.node);
  if (table_logs.exceeded_by(log.node, members)) return false;
  // Other tables must not stop the management of the fleet, in which devices have no say.
  if (log.track == kManagementTrack)
    return !members.has_certificate(log.node) || members.is_privileged(log.node);
  // The peers of a group fill together, and only the snapshots of others can then free their room.
  if (in_group ? table_logs.has_room_for_snapshots() : !table_logs.full()) return true;
  // Any full node takes the snapshot that will free entries which it still stores.
  for (auto at = table_logs.floors.lower_bound({log.node, {}, {}});
       at != table_logs.floors.end() && at->first.node == log.node; ++at) {
    const LogRecord* const stored = table.find(at->first);
    if (stored != nullptr && stored->state.held().first().value_or(kSeqMax) < at->second)
      return table_logs.has_room_to_replace();
  }
  return false;
}

Seq Context::summarised(const LogId& log) const {
  const std::map<Epoch, Seq>& open = budget.memory().summarised;
  if (const auto found = open.find(log.epoch); found != open.end()) return found->second;
  return log.epoch == epoch ? 0 : kSeqMax;
}

IntervalSet Context::released(const LogId& log) const {
  const LogRecord* const record = table.find(log);
  if (record == nullptr) return {};
  IntervalSet entries = record->state.held();
  if (!budget.limited()) return entries;
  const auto ordered = budget.memory().released.find(log.epoch);
  if (ordered == budget.memory().released.end()) return {};
  entries.erase(ordered->second.complement({1, kSeqMax}));
  return entries;
}

LinkReport Context::link_report() const {
  const auto seconds = [](Duration length) {
    return static_cast<std::uint64_t>(std::chrono::ceil<std::chrono::seconds>(length).count());
  };
  LinkReport report = budget.report();
  report.contact_seconds = seconds(schedule.contact);
  report.summary_seconds = seconds(schedule.summary_period);
  report.sleeps = schedule.sleeps;
  return report;
}

std::optional<Duration> Context::skew_of(const Moment& now, const PeerRecord& peer) const {
  if (!now.synchronised() || !peer.time || !peer.time->synchronised) return std::nullopt;
  const Duration own = Duration(now.utc) - now.mono.time_since_epoch();
  const Duration least = peer.time->ahead - own;
  if (least >= -kSkewUnchecked) return least;
  if (!peer.time->ahead_max) return std::nullopt;
  return std::min(*peer.time->ahead_max - own, Duration());
}

std::optional<UtcMicros> Context::time_of(const Moment& now, const NodeId& node, Hlc stamp) const {
  auto time = static_cast<UtcMicros>(stamp.millis() * 1000);
  if (!now.plausible() || time < kEarliestPlausibleUtc) return std::nullopt;
  const PeerRecord* const peer = peers.find(node);
  const std::optional<Duration> skew = peer == nullptr ? std::nullopt : skew_of(now, *peer);
  if (skew && std::chrono::abs(*skew) > kSkewUnchecked) {
    // A retained Hello of unknown age shows that a clock is ahead, but not how far.
    if (peer->last_live_utc == 0) return std::nullopt;
    time -= skew->count();
  }
  // While a clock is unchecked, trust no stamp from before the node's logs were last complete.
  constexpr UtcMicros kTolerance = 60'000'000;
  const auto known = peers.presence.find(node);
  if (!skew && peer != nullptr && peer->alive && known != peers.presence.end() &&
      time < known->second.complete_until - kTolerance)
    return std::nullopt;
  if (time < kEarliestPlausibleUtc || time > now.utc + kTolerance) return std::nullopt;
  return std::min(time, now.utc);
}

void Context::check_complete(const NodeId& node) {
  const PeerRecord* const peer = peers.find(node);
  if (peer == nullptr || peer->heads_at < kEarliestPlausibleUtc || table.lacks_entries_of(node))
    return;
  PresenceRecord& presence = peers.presence[node];
  // Another gateway may have heard the node since it left.
  if (!peer->alive && peer->heads_at <= presence.complete_until) return;
  presence.complete_until = peer->heads_at;
  presence.unsaved = true;
}

Vector Context::vector_of(const NodeId& origin, const std::set<LogId>* only) {
  if (const std::optional<std::size_t> bytes_max = max_message_of(peers, origin)) {
    Vector limited = limited_vector(table, origin, *bytes_max);
    limited.whole = limited.whole && only == nullptr;
    return limited;
  }
  std::size_t room = 8 * kGapsMax;
  Vector vector{{}, only == nullptr};
  const auto add = [&](const LogId& log, const LogRecord& record) {
    // Newer entries are still being written. Mark the report as incomplete, so that the receiver
    // does not mistake the newest reported entry for the end of the log.
    if (record.writing().last().value_or(0) > record.state.head()) vector.whole = false;
    if (record.state.head() == 0) return;
    Vector::Item item = describe(log, record.state, room);
    if (item.head == 0 || vector.logs.size() == kVectorLogsMax) {
      vector.whole = false;
      return;
    }
    vector.logs.push_back(std::move(item));
  };
  if (only != nullptr) {
    for (const LogId& log : *only) {
      if (const LogRecord* record = table.find(log)) add(log, *record);
    }
    return vector;
  }
  // List the logs that the node currently writes first, then as many of its older logs as fit. The
  // report counts as complete even if older logs are left out, because they no longer grow.
  const auto node = table.nodes.find(origin);
  const std::optional<Epoch> present = origin == self()            ? std::optional(epoch)
                                       : node != table.nodes.end() ? node->second.present
                                                                   : std::nullopt;
  const auto [begin, end] = table.of(origin);
  for (const bool former : {false, true}) {
    for (auto it = begin; it != end; ++it) {
      if ((present && it->first.epoch != *present) != former) continue;
      // The message is full. List the old logs of one database generation either all or not at all.
      if (former && vector.logs.size() == kVectorLogsMax) {
        std::erase_if(vector.logs,
                      [&](const Vector::Item& item) { return item.log.epoch == it->first.epoch; });
        break;
      }
      add(it->first, it->second);
    }
  }
  std::ranges::sort(vector.logs, {}, &Vector::Item::log);
  return vector;
}

}  // namespace dunlin::replication
