#include "common/core/replication/send/responder.h"

#include <algorithm>

#include "common/base/check.h"
#include "common/core/log/limits.h"
#include "common/core/replication/repair/former_logs.h"
#include "common/core/replication/send/repack.h"

namespace dunlin::replication {

namespace {
// Size limit of one answer message; a single segment may exceed it. Answers are small, because new
// readings may have to wait on the connection while an answer is being sent.
constexpr std::uint64_t kAnswerBytes = 16 * 1024;
static_assert(kAnswerBytes + kSegmentBytesMax + 1024 <= kMessageBytesMax);
// Answers normally send the newest entries first. If the oldest entries will soon be deleted, we
// send one byte of those for every three bytes of the newest.
constexpr std::uint64_t kOldestShare = 3;
constexpr std::int64_t kOwedMax = kSegmentBytesMax;
}  // namespace

Result<void> Responder::on_fetch(const Moment& now, const NodeId& requester, const Fetch& fetch) {
  auto it = requests_.find(requester);
  if (it == requests_.end()) {
    if (requests_.size() >= kRequestsMax) {
      std::erase_if(requests_, [&](const auto& r) {
        return r.second.id == 0 || r.second.heard_at + kForgetAfter < now.mono;
      });
    }
    if (requests_.size() >= kRequestsMax) return {Errc::backpressure, "too many requests"};
    it = requests_.emplace(requester, Request{}).first;
  }
  Request& request = it->second;
  request.heard_at = now.mono;
  if (!fetch.wants.empty()) {
    request.id = fetch.request;
    request.credit = 0;
    request.wants = fetch.wants;
    request.backlog = {};
    request.dating.reset();
    std::stable_sort(request.wants.begin(), request.wants.end(), [](const auto& a, const auto& b) {
      return (a.log.track == kControlTrack) > (b.log.track == kControlTrack);
    });
    request.reading.reset();  // ignore the result of a storage read for the previous request
  } else if (request.id != fetch.request) {
    // The peer refers to a request that has ended or that we have forgotten. Tell it that the
    // request is done, so that it sends a new one.
    send_empty(requester, fetch.request, true);
    return {};
  } else if (fetch.credit == 0) {
    // The peer has heard nothing for a while. Our answer arrives behind all that we have sent, so a
    // new request would ask only for what is really lost. Without credit, we need such a request.
    send_empty(requester, fetch.request, request.credit == 0);
    if (request.credit == 0) request.id = 0;
    // The driver may have dropped the read.
    if (!c_.timers[Timer::respond]) request.reading.reset();
  }
  request.credit = std::min(kCreditMax, request.credit + fetch.credit);
  serve(requester, request);
  return {};
}

void Responder::send_empty(const NodeId& requester, std::uint64_t request, bool done) {
  c_.send(TopicClass::inbox, requester, Lane::bulk,
          Segments{.lane = Lane::bulk, .request = request, .done = done, .segments = {}});
}

void Responder::on_deadline() {
  c_.timers[Timer::respond].reset();
  for (auto& [requester, request] : requests_) serve(requester, request);
}

std::vector<NodeId> Responder::requesters() const {
  std::vector<NodeId> all;
  for (const auto& [requester, request] : requests_) all.push_back(requester);
  return all;
}

bool Responder::busy() const {
  return std::ranges::any_of(requests_, [](const auto& each) { return each.second.id != 0; });
}

void Responder::serve(const NodeId& requester, Request& request) {
  if (request.reading || request.id == 0) return;
  // Check before each read, because a free link may end during a request.
  for (Fetch::Want& want : request.wants) {
    if (want.log.track == kWithheldTrack && want.log.node == c_.self())
      want.wanted.erase(c_.released(want.log).complement({1, kSeqMax}));
  }
  std::erase_if(request.wants, [](const Fetch::Want& want) { return want.wanted.empty(); });
  if (request.wants.empty()) {
    if (request.id != kComparison) send_empty(requester, request.id, true);
    request.id = 0;
    return;
  }
  if (request.credit == 0 || c_.timers[Timer::respond]) return;
  const std::optional<Interval> oldest = share_of_oldest(request);
  request.oldest = oldest.has_value();
  if (oldest) {
    request.asked = *oldest;
  } else {
    request.log = request.wants.front().log;
    request.asked = request.wants.front().wanted.intervals().back();
  }
  request.reading = c_.next_token();
  c_.outputs.push_back(Read{*request.reading, request.log, request.asked,
                            std::min(request.credit, kAnswerBytes), Lane::bulk});
}

// Picks the oldest requested entry of a log that is running out of space, so that we send the entry
// before deleting it. Returns nothing if such entries have already had their quarter of the bytes
// sent.
std::optional<Interval> Responder::share_of_oldest(Request& request) {
  if (request.owed <= 0 || request.wants.front().log.track == kControlTrack) return std::nullopt;
  for (const Fetch::Want& want : request.wants) {
    if (!c_.running_out.contains(want.log)) continue;
    IntervalSet here = want.wanted;
    here.erase(c_.table.log(want.log).state.held().complement({1, kSeqMax}));
    if (here.empty()) continue;
    request.log = want.log;
    return Interval{*here.first(), *here.first()};
  }
  return std::nullopt;
}

IntervalSet& Responder::wanted_of(Request& request) {
  const auto want = std::ranges::find(request.wants, request.log, &Fetch::Want::log);
  // The log is still among the requested ones, because a new request cancels the pending read.
  DUNLIN_CHECK(want != request.wants.end());
  return want->wanted;
}

bool Responder::on_read_finished(const Moment& now, const ReadFinished& finished) {
  for (auto& [requester, request] : requests_) {
    if (request.dating == finished.token) {
      send_backlog(requester, request.backlog, finished);
      return true;
    }
    if (request.reading != finished.token) continue;
    request.reading.reset();
    if (request.id == kComparison) {
      const Result<void> compared = finished.segments.ok()
                                        ? continue_comparison(c_, comparison_key(requester),
                                                              request.wants, *finished.segments)
                                        : Result<void>(finished.segments.error());
      if (!compared.ok()) {
        c_.notice(Notice::Kind::storage_failed, c_.self(), compared.error().message());
        request.wants.clear();
      }
    } else if (finished.segments.ok()) {
      answer(now, requester, request, *finished.segments);
    } else {
      c_.notice(Notice::Kind::storage_failed, requester, finished.segments.error().message());
      wanted_of(request).erase(request.asked);
    }
    serve(requester, request);
    return true;
  }
  return false;
}

void Responder::answer(const Moment& now, const NodeId& requester, Request& request,
                       const std::vector<StoredSegment>& stored) {
  IntervalSet& wanted = wanted_of(request);
  // An agent that pays for its bytes sends no entry and no header that it can spare.
  const bool repacks = c_.schedule.paced && request.log.node == c_.self() && !request.oldest &&
                       !is_kept_whole(request.log.track);
  const std::vector<StoredSegment> repacked =
      repacks ? repack(stored, request.asked, c_.signer, c_.verifier)
              : std::vector<StoredSegment>();
  const std::vector<StoredSegment>& found = repacks ? repacked : stored;
  if (found.empty()) return wanted.erase(request.asked);
  std::uint64_t bytes = 0;
  for (const StoredSegment& segment : found) bytes += segment.bytes.size();
  if (!c_.budget.affords(c_.schedule.use_of(request.log.track, Budget::Use::backlog), bytes))
    return void(wanted = {});
  c_.budget.spend(Budget::Use::backlog, bytes);
  if (bytes_per_second_ > 0 && !c_.budget.free()) {
    std::optional<Instant>& pause = c_.timers[Timer::respond];
    pause = pause.value_or(now.mono) + Duration(bytes * 1'000'000 / bytes_per_second_);
  }
  Segments message{.lane = Lane::bulk, .request = request.id, .segments = {}};
  Seq lowest = request.asked.last;
  for (const StoredSegment& segment : found) {
    wanted.erase(segment.interval);
    lowest = std::min(lowest, segment.interval.first);
    const std::uint64_t size = segment.bytes.size();
    request.credit -= std::min(request.credit, size);
    if (request.oldest) {
      request.owed -= static_cast<std::int64_t>(size);
    } else if (!c_.running_out.empty()) {
      request.owed =
          std::min(request.owed + static_cast<std::int64_t>(size / kOldestShare), kOwedMax);
    }
    message.segments.push_back(std::make_shared<const Bytes>(segment.bytes));
  }
  // Attach the author's certificate to the segment that holds its key, in case the requester does
  // not know the author.
  const Bytes* certificate = c_.members.certificate_of(request.log.node);
  const bool others = request.log.node != c_.self() && request.log.node != requester;
  if (certificate != nullptr && others && c_.needs_certificate(request.log, lowest, true))
    message.certificates.push_back(*certificate);
  // Mark the whole range as answered, including gaps between the segments that storage returned.
  // This node does not have the entries in those gaps.
  if (lowest <= request.asked.last) wanted.erase({lowest, request.asked.last});
  c_.send(TopicClass::inbox, requester, Lane::bulk, std::move(message));
  // A peer that catches up compares again at once, and needs our lists of further logs.
  if (PeerRecord* const peer = c_.peers.find(requester); peer != nullptr && peer->digests)
    peer->digests->budget = DigestState::full_budget();
  // The answer to a few small gaps is over before their age matters.
  if (bytes >= kAnswerBytes / 4 || request.credit == 0 || c_.timers[Timer::respond])
    read_oldest(request);
}

// Reads the oldest entry that the answer will have of the present log, once for each request.
void Responder::read_oldest(Request& request) {
  const LogRecord* const log = c_.table.find(request.log);
  if (log == nullptr || request.oldest || request.backlog.log == request.log ||
      request.log.track == kWithheldTrack)
    return;
  IntervalSet rest = wanted_of(request);
  rest.erase(log->state.held().complement({1, kSeqMax}));
  if (rest.empty()) return;
  const Seq oldest = *rest.first();
  request.backlog = {request.log, oldest, {}};
  request.dating = c_.next_token();
  c_.outputs.push_back(Read{*request.dating, request.log, {oldest, oldest}, 0, Lane::bulk});
}

// Ignores a failed read, because the answer reads the same segment later and reports it then.
void Responder::send_backlog(const NodeId& requester, Backlog backlog,
                             const ReadFinished& finished) {
  if (!finished.segments.ok() || finished.segments->empty()) return;
  const Result<SegmentHeader> header = parse_segment(finished.segments->front().bytes);
  if (!header.ok()) return;
  const Result<DecodedSegment> decoded = decode_segment(*header);
  if (!decoded.ok()) return;
  const auto entry = std::ranges::find(decoded->entries, backlog.oldest, &Entry::seq);
  if (entry == decoded->entries.end()) return;
  backlog.written = entry->hlc;
  c_.send(TopicClass::inbox, requester, Lane::live, backlog);
}

}  // namespace dunlin::replication
