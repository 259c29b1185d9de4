#include "common/core/replication/authority_relay.h"

#include <algorithm>

#include "common/core/log/limits.h"

namespace dunlin::replication {

namespace {

using std::chrono::seconds;

constexpr Duration kPublishDelay = seconds(5);  // minimum wait before publishing the log
// A random extra wait keeps the gateways from all publishing the log at the same time.
constexpr Duration kPublishSpread = seconds(5);

// Describes the broker's copy of a log: which entries it has, and the last hash of each segment.
struct Extent {
  IntervalSet entries;
  std::set<Hash> ends;
};

}  // namespace

Result<void> AuthorityRelay::on_segments(const Moment& now, const NodeId& topic_node,
                                         const Segments& segments) {
  const NodeId* authority = c_.members.authority();
  if (authority == nullptr || topic_node != *authority)
    return {Errc::untrusted, "another fleet's authority"};
  std::map<LogId, Extent> shown;
  std::size_t decoded_bytes = 0;
  for (const auto& bytes : segments.segments) {
    DUNLIN_ASSIGN(const SegmentHeader header, parse_segment(*bytes));
    if (header.log != LogId{*authority, header.log.epoch, kControlTrack})
      return {Errc::untrusted, header.log.to_string() + " is not the authority's log"};
    DUNLIN_ASSIGN(const DecodedSegment decoded, decode_segment(header));
    c_.stats.decoded_bytes += decoded.canonical_bytes;
    decoded_bytes += decoded.canonical_bytes;
    if (decoded_bytes > kSegmentDecodedBytesMax)
      return {Errc::too_large, "the authority's log is larger than 1 MiB when decoded"};
    Extent& log = shown[header.log];
    log.entries.insert(decoded.info.interval());
    log.ends.insert(decoded.info.after);
  }
  receiver_.on_segments(now, *authority, 0, segments);
  // The broker's copy is complete if it has all entries of our copy and ends with the same hash.
  const auto [begin, end] = c_.table.of(*authority);
  const bool complete = std::all_of(begin, end, [&](const auto& item) {
    const LogState& state = item.second.state;
    const Extent& log = shown[item.first];
    return state.head() == 0 ||
           (log.entries.contains({1, state.head()}) && log.ends.contains(state.head_hash()));
  });
  if (!complete) publish_soon(now);
  return {};
}

void AuthorityRelay::publish_soon(const Moment& now) {
  if (!publishes_ || c_.timers[Timer::authority] || c_.members.authority() == nullptr) return;
  const auto spread = static_cast<std::uint64_t>(kPublishSpread.count());
  c_.timers[Timer::authority] =
      now.mono + kPublishDelay + Duration(static_cast<Duration::rep>(c_.random.below(spread)));
}

void AuthorityRelay::on_deadline() {
  c_.timers[Timer::authority].reset();
  reads_.clear();
  read_.clear();
  const auto [begin, end] = c_.table.of(*c_.members.authority());
  for (auto it = begin; it != end; ++it) {
    if (it->first.track != kControlTrack || it->second.state.head() == 0) continue;
    const Token token = c_.next_token();
    reads_.emplace(token, it->first);
    c_.outputs.push_back(Read{
        token, it->first, {1, it->second.state.head()}, kAuthorityMessageBytesMax, Lane::live});
  }
}

// Collects segments of the authority's log from storage, and publishes them after the last read.
// Never publishes an incomplete log, because a new node needs all entries.
bool AuthorityRelay::on_read_finished(const ReadFinished& finished) {
  const auto read = reads_.find(finished.token);
  if (read == reads_.end()) return false;
  const LogState& state = c_.table.log(read->second).state;
  reads_.erase(read);
  if (!finished.segments.ok()) {
    c_.notice(Notice::Kind::storage_failed, c_.self(), finished.segments.error().message());
    reads_.clear();
    return true;
  }
  const std::vector<StoredSegment>& segments = *finished.segments;
  for (auto it = segments.rbegin(); it != segments.rend(); ++it)
    read_.push_back(std::make_shared<const Bytes>(it->bytes));
  std::size_t bytes = 0;
  for (const auto& segment : read_) bytes += segment->size();
  // Check that we read the whole log. Storage returns the newest segments first and stops at a size
  // limit, so the oldest ones may be absent.
  const bool whole = !segments.empty() && segments.back().interval.first == 1;
  if (whole && bytes <= kAuthorityMessageBytesMax) {
    if (!reads_.empty()) return true;
    c_.send_in(
        kEveryCell, TopicClass::authority, *c_.members.authority(), Lane::live,
        {c_.nonce, ++c_.last_counter, Segments{Lane::live, 0, true, std::exchange(read_, {})}});
    return true;
  }
  if (state.held().contains(1))
    c_.notice(Notice::Kind::authority_log_too_long, *c_.members.authority(),
              "the authority's log does not fit a message, so this gateway cannot publish it");
  reads_.clear();
  return true;
}

}  // namespace dunlin::replication
