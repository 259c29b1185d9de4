#include "common/core/replication/repair/former_logs.h"

#include <algorithm>

#include "common/core/codec/lineage.h"
#include "common/core/codec/segment_codec.h"
#include "common/core/log/limits.h"

namespace dunlin::replication {

namespace {

constexpr std::size_t kComparedLogsMax = 16;  // each costs a signature

// A run that the card does not know, and that begins within the card's entries, is another branch.
void note_later_runs(const Entry& entry, std::vector<Fetch::Want>& wants) {
  for (const Op& op : entry.ops) {
    const std::optional<Lineage> lineage = lineage_in(op);
    if (!lineage || lineage->track == kControlTrack) continue;
    for (Fetch::Want& want : wants) {
      const Seq head = *want.wanted.first();
      if (want.log.track == lineage->track && lineage->first <= head)
        want.wanted.insert({head, head + 1});
    }
  }
}

// Acknowledges what we have of a log up to the card's head.
void acknowledge_up_to(Context& c, const NodeId& agent, const LogId& log, Seq head,
                       const AckedHead& found) {
  const std::set<LogId> only{log};
  for (Vector::Item item : c.vector_of(log.node, &only).logs) {
    item.head = item.missing.complement({1, std::min(head, item.head)}).last().value_or(0);
    const bool applies = item.head == head || found == AckedHead(AckVerdict::other_lineage);
    set_acked_head(item, applies ? found : AckVerdict::same_lineage);
    item.missing.erase({item.head + 1, kSeqMax});
    send_ack(c, agent, {item});
  }
}

}  // namespace

AckedHead acked_head(const Vector::Item& item) {
  const std::uint8_t first = item.hash[0];
  if (first >= 1 && first <= 3 && item.hash == Hash{first}) return AckVerdict{first};
  return item.hash;
}

void set_acked_head(Vector::Item& item, const AckedHead& head) {
  const AckVerdict* const verdict = std::get_if<AckVerdict>(&head);
  item.hash = verdict != nullptr ? Hash{static_cast<std::uint8_t>(*verdict)} : std::get<Hash>(head);
}

IntervalSet unacknowledged(const LogState& state) {
  IntervalSet entries = state.held();
  entries.erase(state.acked());
  return entries;
}

bool has_conflict(const Context& c, const NodeId& former) {
  return std::ranges::any_of(
      c.same_branch, [&](const auto& each) { return each.first.node == former && !each.second; });
}

bool may_extend(const Context& c, const LogId& log) {
  if (!c.former_nodes.contains(log.node)) return true;
  if (const auto known = c.same_branch.find(log); known != c.same_branch.end())
    return known->second;
  const LogRecord* const record = c.table.find(log);
  return record == nullptr || unacknowledged(record->state).empty();
}

NodeId comparison_key(NodeId node) {
  node.bytes[0] ^= 1;
  return node;
}

std::optional<Fetch> plan_comparison(Context& c, const NodeId& agent, const Digest::Leaf& offer) {
  std::map<LogId, Seq> heads;
  std::vector<LogId> longer;
  for (const Digest::Log& offered : offer.logs) {
    const Vector::Item& item = offered.item;
    const LogRecord* const log = c.table.find(item.log);
    if (item.log.node == agent || item.head == 0 || log == nullptr) continue;
    if (heads.emplace(item.log, item.head).second && log->state.head() > item.head)
      longer.push_back(item.log);
  }
  if (longer.empty()) return std::nullopt;
  const LogId control = longer[static_cast<std::size_t>(c.random.below(longer.size()))].control();
  Fetch fetch{.request = kComparison, .credit = kSegmentBytesMax, .wants = {}};
  const auto want = [&](const LogId& log, Interval entries) {
    fetch.wants.push_back({log, {}});
    fetch.wants.back().wanted.insert(entries);
  };
  bool described = false;
  if (heads.contains(control)) {
    const LogState& state = c.table.find(control)->state;
    const Interval later{heads[control], state.head()};
    described = later.first <= later.last && state.held().contains(later);
    if (described) want(control, later);
    if (!described && later.first < later.last) {
      // A living original fills the gap. Otherwise the copy must report that nobody can tell.
      const PeerRecord* const original = c.peers.find(control.node);
      if (original != nullptr && original->up) return std::nullopt;
      want(control, {later.first, later.first});
    }
  }
  for (const LogId& log : longer) {
    if (log != control && log.control() == control && fetch.wants.size() < kComparedLogsMax)
      want(log, {heads[log], heads[log] + (described ? 0 : 1)});
  }
  return fetch;
}

Result<void> continue_comparison(Context& c, const NodeId& agent, std::vector<Fetch::Want>& wants,
                                 const std::vector<StoredSegment>& segments) {
  Fetch::Want& want = wants.front();
  const bool control = want.log.track == kControlTrack;
  const Seq head = *want.wanted.first();
  const bool lacks_head = c.table.log(want.log).state.missing().contains(head);
  std::optional<AckedHead> found;
  if (!control && !want.wanted.contains(head + 1)) found = AckVerdict::same_lineage;
  Seq lowest = kSeqMax;
  for (const StoredSegment& segment : segments) {
    DUNLIN_ASSIGN(const SegmentHeader header, parse_segment(segment.bytes));
    DUNLIN_ASSIGN(const EntryHashes hashes, entry_hashes(header));
    if (hashes.covers(head) && !lacks_head) found = hashes.at(head);
    lowest = std::min(lowest, header.first);
    if (!control) continue;
    DUNLIN_ASSIGN(const std::vector<Entry> entries, decode_entries(header));
    for (const Entry& entry : entries) {
      if (entry.seq > head) note_later_runs(entry, wants);
    }
  }
  if (control && !found && want.wanted.contains(lowest)) {
    want.wanted.erase({lowest, kSeqMax});
    return {};
  }
  want.wanted = {};
  acknowledge_up_to(c, agent, want.log, head, found.value_or(AckVerdict::other_lineage));
  return {};
}

void send_ack(Context& c, const NodeId& agent, std::vector<Vector::Item> logs) {
  const PeerRecord* const peer = c.peers.find(agent);
  if (peer == nullptr || !peer->up) return;
  Envelope envelope{c.nonce, ++c.last_counter, {}};
  Ack ack{agent, peer->nonce, std::move(logs), {}};
  const Result<Signature> signature = c.signer.sign(ack_statement(c.self(), ack, envelope));
  if (!signature.ok())
    return c.notice(Notice::Kind::storage_failed, c.self(), signature.error().message());
  ack.signature = *signature;
  envelope.message = std::move(ack);
  c.send(TopicClass::inbox, agent, Lane::live, envelope);
}

}  // namespace dunlin::replication
