#include "common/core/replication/send/forwarder.h"

#include "common/base/check.h"
#include "common/core/codec/segment_codec.h"

namespace dunlin::replication {

std::vector<std::pair<CellIndex, CellIndex>> Forwarder::goals(const LogId& log,
                                                              CellIndex cell) const {
  std::vector<std::pair<CellIndex, CellIndex>> goals;
  const std::optional<CellIndex> backbone = c_.peers.backbone();
  if (backbone && cell != *backbone && c_.peers.any_beyond(cell))
    goals.emplace_back(*backbone, cell);
  if (!c_.peers.any_subscription()) return goals;
  for (const CellIndex to : c_.peers.subscribed_cells(c_.name_of(log.node), log.track)) {
    if (to != cell) goals.emplace_back(to, to);
  }
  return goals;
}

void Forwarder::stored(const Moment& now, const std::vector<SegmentRecord>& segments,
                       CellIndex cell, Lane lane) {
  if (c_.role != Role::gateway) return;
  check_suspension(now);
  send_to_table_agents(segments, lane);
  std::vector<Waiting> due;
  for (const SegmentRecord& segment : segments) {
    const SegmentInfo& info = segment.info;
    for (const auto& [to, served] : goals(info.log, cell)) {
      const Key key{to, info.log, info.first, info.last};
      const bool heard = early_.erase(key) > 0;
      std::size_t rank = c_.peers.rank(info.log.node, served);
      if (now.mono < late_until_ && c_.peers.any_serves(served))
        rank = std::max<std::size_t>(rank, 1);
      const Instant until = now.mono + kTakeOver * static_cast<Duration::rep>(rank);
      const bool begins = c_.needs_certificate(info.log, info.first, false);
      Waiting item{until, info.log.node, begins, segment.bytes, to, served, lane};
      if (rank == 0) {
        due.push_back(std::move(item));
      } else if (!heard && waiting_bytes_ + segment.bytes->size() <= kWaitingBytesMax &&
                 waiting_.try_emplace(key, std::move(item)).second) {
        waiting_bytes_ += segment.bytes->size();
        c_.timers.pull_forward(Timer::forward, until);
      }
    }
  }
  if (!due.empty()) {
    forwarded_ = now.mono;
    if (!c_.timers[Timer::stall]) c_.timers[Timer::stall] = now.mono + kLook;
  }
  forward(due);
}

void Forwarder::written(const std::vector<SegmentRecord>& segments) {
  send_to_table_agents(segments, Lane::live);
  if (!c_.peers.any_beyond(kEveryCell)) return;
  std::vector<Waiting> changes;
  for (const SegmentRecord& segment : segments) {
    // Gateways fetch what they need of track 0. In a group, too many peers would ask for it.
    if ((segment.info.log.track == kControlTrack && !c_.in_group) || !c_.shares(segment.info.log))
      continue;
    changes.push_back({.origin = c_.self(), .bytes = segment.bytes, .to = *c_.peers.backbone()});
  }
  forward(changes);
}

// Sends table changes to the subscribed agents for which this gateway is responsible. An agent
// fetches any change that it misses.
void Forwarder::send_to_table_agents(const std::vector<SegmentRecord>& segments, Lane lane) {
  const auto is_change = [](const SegmentRecord& s) { return holds_tables(s.info.log.track); };
  if (!c_.link_up || std::ranges::none_of(segments, is_change)) return;
  for (const NodeId& agent : c_.peers.table_agents()) {
    if (c_.peers.rank(agent, c_.peers.inbox_cell(agent)) > 0 || !tables_.allows(agent)) continue;
    Segments message{.lane = lane, .segments = {}};
    std::size_t bytes = 0;
    const auto send = [&] {
      if (bytes == 0) return;
      c_.send(TopicClass::inbox, agent, lane,
              std::exchange(message, {.lane = lane, .segments = {}}));
      bytes = 0;
    };
    for (const SegmentRecord& segment : segments) {
      if (!is_change(segment) || segment.info.log.node == agent) continue;
      if (segment.info.log.track == kManagementTrack && !c_.members.is_privileged(agent)) continue;
      if (bytes + segment.bytes->size() > kMessageBytes) send();
      message.segments.push_back(segment.bytes);
      bytes += segment.bytes->size();
      if (!c_.needs_certificate(segment.info.log, segment.info.first, false) ||
          message.certificates.size() == kSegmentCertificatesMax)
        continue;
      message.certificates.push_back(*c_.members.certificate_of(segment.info.log.node));
      bytes += message.certificates.back().size();
    }
    send();
  }
}

void Forwarder::check_suspension(const Moment& now) {
  std::optional<Instant>& look_at = c_.timers[Timer::stall];
  if (!look_at) return;
  const Duration passed = now.mono - *look_at + kLook;
  if (passed > 2 * kLook) late_until_ = now.mono + passed;
  look_at = now.mono + kLook;
  if (forwarded_ + kLookWhile < now.mono) look_at.reset();
}

void Forwarder::forward(const std::vector<Waiting>& segments) {
  if (!c_.link_up) return;
  Segments message{.lane = Lane::live, .segments = {}};
  std::size_t bytes = 0;
  std::set<NodeId> shown;
  CellIndex to = 0;
  const auto send = [&] {
    if (message.segments.empty()) return;
    const Lane lane = message.lane;
    const TopicClass topic = lane == Lane::live ? TopicClass::live : TopicClass::bulk;
    c_.send_in(to, topic, c_.self(), lane,
               {c_.nonce, ++c_.last_counter, std::exchange(message, {.segments = {}})});
    bytes = 0;
    shown.clear();
  };
  for (const Waiting& item : segments) {
    if (bytes + item.bytes->size() > kMessageBytes || message.lane != item.lane || to != item.to)
      send();
    message.lane = item.lane;
    to = item.to;
    message.segments.push_back(item.bytes);
    bytes += item.bytes->size();
    // Attach the author's certificate to the segment that holds its key, because the receiving
    // gateway may not know the author yet.
    if (!item.begins || message.certificates.size() == kSegmentCertificatesMax) continue;
    const Bytes* certificate = c_.members.certificate_of(item.origin);
    if (certificate == nullptr || !shown.insert(item.origin).second) continue;
    message.certificates.push_back(*certificate);
    bytes += certificate->size();
  }
  send();
}

void Forwarder::heard(const NodeId& gateway, CellIndex cell, Segments& segments) {
  if (PeerRecord* const peer = c_.peers.find(gateway)) peer->overdue = false;
  std::erase_if(segments.segments, [&](const std::shared_ptr<const Bytes>& bytes) {
    const Result<SegmentHeader> header = parse_segment(*bytes);
    if (!header.ok()) return false;
    const Key key{cell, header->log, header->first, header->last};
    const auto same = waiting_.find(key);
    if (same == waiting_.end()) {
      const LogRecord* log = c_.table.find(header->log);
      const bool writing = log != nullptr && log->writing().contains({header->first, header->last});
      // Another gateway has forwarded this segment. If we are still storing it, note that we need
      // not forward it afterwards. A failed write leaves its note behind, so clear the notes when
      // full.
      if (early_.size() == kEarlyMax) early_.clear();
      if (writing) early_.insert(key);
      return false;
    }
    if (*same->second.bytes != *bytes) return false;
    waiting_bytes_ -= bytes->size();
    waiting_.erase(same);
    return true;
  });
}

void Forwarder::on_link_down() {
  waiting_.clear();
  waiting_bytes_ = 0;
  early_.clear();
  c_.timers[Timer::forward].reset();
}

// Handles a gateway that went offline. Recomputes which gateway is responsible for each queued
// segment, and forwards those that now fall to this one.
void Forwarder::on_gateway_down(const Moment& now) {
  for (auto& [key, item] : waiting_) {
    const auto rank = static_cast<Duration::rep>(c_.peers.rank(item.origin, item.served));
    item.until = std::min(item.until, now.mono + kTakeOver * rank);
  }
  check_suspension(now);
  on_deadline(now);
}

void Forwarder::on_deadline(const Moment& now) {
  c_.timers[Timer::forward].reset();
  std::vector<Waiting> due;
  // After a suspension, the copies of another gateway lie in one long queue, which we read slower
  // than the short queues of the agents. So wait while that gateway's messages keep coming.
  if (now.mono < late_until_) {
    for (const NodeId& gateway : c_.peers.gateways()) {
      const Instant silent_at = c_.peers.find(gateway)->last_heard + kTakeOver;
      for (auto& [key, item] : waiting_) {
        if (item.until <= now.mono && c_.peers.in_cell(gateway, item.served))
          item.until = silent_at;
      }
    }
  }
  std::erase_if(waiting_, [&](const auto& each) {
    const Waiting& item = each.second;
    if (item.until > now.mono) {
      c_.timers.pull_forward(Timer::forward, item.until);
      return false;
    }
    DUNLIN_CHECK(waiting_bytes_ >= item.bytes->size());
    waiting_bytes_ -= item.bytes->size();
    due.push_back(item);
    return true;
  });
  for (const Waiting& item : due) {
    const NodeId* const first = c_.peers.first(item.origin, item.served);
    if (first != nullptr) c_.peers.find(*first)->overdue = true;
  }
  forward(due);
}

}  // namespace dunlin::replication
