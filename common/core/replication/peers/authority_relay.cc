#include "common/core/replication/peers/authority_relay.h"

#include <algorithm>

#include "common/base/time/backoff.h"
#include "common/core/codec/segment_codec.h"
#include "common/core/log/chain.h"
#include "common/core/log/limits.h"

namespace dunlin::replication {

namespace {

using std::chrono::seconds;

constexpr Duration kPublishDelay = seconds(5);  // minimum wait before publishing the log
// A random extra wait keeps the gateways from all publishing the log at the same time.
constexpr Duration kPublishSpread = seconds(5);
// Every agent pays for the retained message of its cell at each connect.
constexpr std::size_t kShortTailBytes = 4096, kFullTailBytes = 1024;
constexpr std::uint64_t kAuthorityRequest = 2;  // the Fetcher's requests are odd
constexpr std::uint64_t kAuthorityAnswerBytes = 16 * 1024;
constexpr Duration kAuthorityAskDelay = std::chrono::milliseconds(100);
constexpr Backoff kAuthorityBackoff{seconds(3), seconds(1800)};

// A copy of the authority's folder begins further logs. The low half of the epoch tells their kind.
LogId authority_kind(LogId log) {
  log.epoch.value &= 0xffff'ffff;
  return log;
}

void ask_authority_soon(Context& context, const Moment& now) {
  context.timers.pull_forward(Timer::ask_authority,
                              now.mono + Duration(context.random.below(kGreetingSpread)));
}

// Cuts a segment down to its last entry, which is the one that the signature covers.
Result<SegmentRecord> last_entry_of(const Bytes& segment) {
  DUNLIN_ASSIGN(const SegmentHeader header, parse_segment(segment));
  DUNLIN_ASSIGN(const EntryHashes hashes, entry_hashes(header));
  DUNLIN_ASSIGN(std::vector<Entry> entries, decode_entries(header));
  const Hash& before = hashes.at(header.last - 1);
  Chain chain;
  DUNLIN_TRY(chain.add(std::move(entries.back()), before));
  return build_signed_segment(header.log, before, 0, chain, header.signature);
}

}  // namespace

Result<Segments> authority_message(const AuthoritySegments& logs, bool backbone) {
  Segments message{Lane::live, 0, true, {}};
  // The short log ends up in front, because it more often has the entry with the key.
  for (const bool full : {true, false}) {
    for (const auto& [log, segments] : logs) {
      if ((authority_kind(log).epoch == kFullAuthorityEpoch) != full || segments.empty()) continue;
      std::size_t room = backbone ? kAuthorityTailBytes : full ? kFullTailBytes : kShortTailBytes;
      if (segments.front().bytes.size() > room) {
        DUNLIN_ASSIGN(const SegmentRecord last, last_entry_of(segments.front().bytes));
        message.segments.push_back(last.bytes);
      }
      Seq oldest = kSeqMax;
      for (const StoredSegment& segment : segments) {
        if (segment.interval.first >= oldest) continue;  // a merged segment has its entries
        if (segment.bytes.size() > room) break;
        room -= segment.bytes.size();
        oldest = segment.interval.first;
        message.segments.push_back(std::make_shared<const Bytes>(segment.bytes));
      }
    }
  }
  std::ranges::reverse(message.segments);
  return message;
}

// ---- receiving ----

const Bytes* AuthorityRelay::key() const {
  const auto node = c_.table.nodes.find(*c_.members.authority());
  if (node == c_.table.nodes.end() || node->second.public_key.empty()) return nullptr;
  return &node->second.public_key;
}

Result<std::set<LogId>> AuthorityRelay::take(const Moment& now, CellIndex cell,
                                             const Segments& segments) {
  const NodeId& authority = *c_.members.authority();
  Segments needed{Lane::live, 0, true, {}};
  std::map<LogId, std::pair<SegmentInfo, Signature>> newest;
  std::size_t decoded_bytes = 0;
  for (const auto& bytes : segments.segments) {
    DUNLIN_ASSIGN(const SegmentHeader header, parse_segment(*bytes));
    if (header.log != LogId{authority, header.log.epoch, kControlTrack})
      return {Errc::untrusted, header.log.to_string() + " is not the authority's log"};
    if (!needs(authority_kind(header.log))) continue;
    DUNLIN_ASSIGN(const DecodedSegment decoded, decode_segment(header));
    c_.stats.decoded_bytes += decoded.canonical_bytes;
    decoded_bytes += decoded.canonical_bytes;
    if (decoded_bytes > kSegmentDecodedBytesMax)
      return {Errc::too_large, "the authority's message is larger than 1 MiB when decoded"};
    needed.segments.push_back(bytes);
    newest[header.log] = {decoded.info, header.signature};
    unverified_ = header.log;
  }
  receiver_.on_segments(now, authority, cell, needed);
  std::set<LogId> current;
  if (c_.role != Role::gateway || key() == nullptr) return current;
  for (const auto& [log, shown] : newest) {
    const auto& [info, signature] = shown;
    const LogRecord* const known = c_.table.find(log);
    // The Receiver does not verify a duplicate, but a new node would refuse a bad signature.
    if (known != nullptr &&
        (info.last > known->state.head() || info.after == known->state.head_hash()) &&
        c_.verifier.verify(*key(), head_statement(log, info.last, info.after), signature).ok())
      current.insert(log);
  }
  return current;
}

Result<void> AuthorityRelay::on_retained(const Moment& now, const Received& received,
                                         const Segments& segments) {
  if (!c_.members.is_authority(received.topic_node))
    return {Errc::untrusted, "another fleet's authority"};
  DUNLIN_ASSIGN(const std::set<LogId> current, take(now, received.cell, segments));
  const auto [begin, end] = c_.table.of(received.topic_node);
  const bool stale = std::any_of(begin, end, [&](const auto& log) {
    return log.second.state.head() > 0 && !current.contains(log.first);
  });
  if (stale) publish_soon(now);
  if (missing()) ask_authority_soon(c_, now);
  return {};
}

// ---- fetching older entries ----

// Returns the newest range of entries that we lack, in the short log if that has one.
std::optional<Fetch::Want> AuthorityRelay::missing() const {
  if (c_.members.authority() == nullptr) return std::nullopt;
  if (unverified_ && key() == nullptr)
    return Fetch::Want{*unverified_, IntervalSet().complement({1, 1})};
  std::optional<Fetch::Want> want;
  const auto [begin, end] = c_.table.of(*c_.members.authority());
  for (auto it = begin; it != end; ++it) {
    IntervalSet have = it->second.state.held();
    have.insert(it->second.writing());
    if (!needs(authority_kind(it->first)) || have.empty()) continue;
    const IntervalSet gaps = have.complement({1, *have.last()});
    if (!gaps.empty() && (!want || authority_kind(it->first).epoch != kFullAuthorityEpoch))
      want = Fetch::Want{it->first, IntervalSet().complement(gaps.intervals().back())};
  }
  return want;
}

void AuthorityRelay::on_gateway_up(const Moment& now) {
  if (missing()) ask_authority_soon(c_, now);
  // That gateway and the authority may have been restored from an older backup.
  if (c_.members.authority() != nullptr && key() != nullptr) publish_soon(now);
}

void AuthorityRelay::ask(const Moment& now) {
  c_.timers[Timer::ask_authority].reset();
  const std::set<NodeId>& gateways = c_.peers.gateways();
  if (gateways.empty()) return;
  std::uint64_t held = 0;
  const auto [begin, end] = c_.table.of(*c_.members.authority());
  for (auto it = begin; it != end; ++it) {
    held += it->second.state.held().count();
    if (it->second.writing().empty()) continue;
    c_.timers[Timer::ask_authority] = now.mono + kAuthorityAskDelay;  // go at the pace of the disk
    return;
  }
  const std::optional<Fetch::Want> want = missing();
  if (!want) return;
  // Stay with a gateway while its answers bring new entries.
  const bool progressed = held > std::exchange(held_when_asked_, held);
  if (!progressed || !gateways.contains(asked_)) {
    const auto next = gateways.upper_bound(asked_);
    asked_ = next == gateways.end() ? *gateways.begin() : *next;
  }
  back_off_ = progressed ? kAuthorityBackoff.first : kAuthorityBackoff.after(back_off_);
  c_.timers[Timer::ask_authority] = now.mono + back_off_;
  c_.send(TopicClass::inbox, asked_, Lane::bulk,
          Fetch{kAuthorityRequest, kAuthorityAnswerBytes, {*want}});
}

bool AuthorityRelay::is_answer(const Received& received, const Segments& segments) const {
  if (segments.request != kAuthorityRequest || segments.segments.empty() ||
      !c_.peers.is_gateway(received.topic_node))
    return false;
  const Result<SegmentHeader> header = parse_segment(*segments.segments.front());
  return header.ok() && c_.members.is_authority(header->log.node);
}

Result<void> AuthorityRelay::on_answer(const Moment& now, const Received& received,
                                       const Segments& segments) {
  DUNLIN_TRY(take(now, received.cell, segments));
  // After useless answers or failed writes, the back-off applies.
  if (back_off_ == kAuthorityBackoff.first)
    c_.timers.pull_forward(Timer::ask_authority, now.mono + kAuthorityAskDelay);
  return {};
}

// The Responder has one request for each peer, and a long backlog must not delay a revocation.
bool AuthorityRelay::on_fetch(const NodeId& requester, const Fetch& fetch) {
  if (c_.role != Role::gateway || fetch.request != kAuthorityRequest || fetch.wants.size() != 1)
    return false;
  const Fetch::Want& want = fetch.wants.front();
  if (!c_.members.is_authority(want.log.node) || want.wanted.empty()) return false;
  const Token token = answers_[requester] = c_.next_token();
  c_.outputs.push_back(
      Read{token, want.log, want.wanted.intervals().back(), kAuthorityAnswerBytes, Lane::bulk});
  return true;
}

// ---- publishing ----

void AuthorityRelay::on_link_down() {
  c_.timers[Timer::authority].reset();
  c_.timers[Timer::ask_authority].reset();
  reads_.clear();
  answers_.clear();
}

void AuthorityRelay::publish_soon(const Moment& now) {
  if (c_.role != Role::gateway || c_.timers[Timer::authority] || c_.members.authority() == nullptr)
    return;
  const auto spread = static_cast<std::uint64_t>(kPublishSpread.count());
  c_.timers[Timer::authority] =
      now.mono + kPublishDelay + Duration(static_cast<Duration::rep>(c_.random.below(spread)));
}

void AuthorityRelay::publish() {
  c_.timers[Timer::authority].reset();
  reads_.clear();
  read_.clear();
  const auto [begin, end] = c_.table.of(*c_.members.authority());
  for (auto it = begin; it != end; ++it) {
    if (it->first.track != kControlTrack || it->second.state.head() == 0) continue;
    const Token token = c_.next_token();
    reads_.emplace(token, it->first);
    // Stored segments may overlap, so read more than fits.
    c_.outputs.push_back(
        Read{token, it->first, {1, it->second.state.head()}, 4 * kAuthorityTailBytes, Lane::live});
  }
}

bool AuthorityRelay::on_read_finished(const ReadFinished& finished) {
  const auto failed = [&](const Error& error) {
    c_.notice(Notice::Kind::storage_failed, c_.self(), error.message());
    reads_.clear();
    return true;
  };
  const auto answer = std::ranges::find_if(
      answers_, [&](const auto& each) { return each.second == finished.token; });
  if (answer != answers_.end()) {
    const NodeId requester = answer->first;
    answers_.erase(answer);
    if (!finished.segments.ok()) return failed(finished.segments.error());
    Segments message{Lane::bulk, kAuthorityRequest, true, {}};
    for (const StoredSegment& segment : *finished.segments)
      message.segments.push_back(std::make_shared<const Bytes>(segment.bytes));
    if (!message.segments.empty())
      c_.send(TopicClass::inbox, requester, Lane::bulk, std::move(message));
    return true;
  }
  const auto read = reads_.find(finished.token);
  if (read == reads_.end()) return false;
  if (!finished.segments.ok()) return failed(finished.segments.error());
  std::vector<StoredSegment>& segments = read_[read->second] = *finished.segments;
  reads_.erase(read);
  std::ranges::sort(segments, [](const StoredSegment& a, const StoredSegment& b) {
    return std::pair(b.interval.last, a.interval.first) <
           std::pair(a.interval.last, b.interval.first);
  });
  if (!reads_.empty()) return true;
  const AuthoritySegments logs = std::exchange(read_, {});
  for (CellIndex cell = 0; cell < c_.peers.cells(); ++cell) {
    Result<Segments> message = authority_message(logs, cell == c_.peers.backbone());
    if (!message.ok()) return failed(message.error());
    c_.send_in(cell, TopicClass::authority, *c_.members.authority(), Lane::live,
               {c_.nonce, ++c_.last_counter, *std::move(message)});
  }
  // Our broker lets no gateway replace the operator's message, even that of a restored authority.
  Result<Segments> direct = authority_message(logs, true);
  if (!direct.ok()) return failed(direct.error());
  direct->request = kAuthorityRequest;
  direct->lane = Lane::bulk;
  for (const NodeId& gateway : c_.peers.gateways())
    c_.send(TopicClass::inbox, gateway, Lane::bulk, Segments(*direct));
  return true;
}

}  // namespace dunlin::replication
