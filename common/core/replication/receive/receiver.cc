#include "common/core/replication/receive/receiver.h"

#include <algorithm>

#include "common/base/check.h"
#include "common/base/text/text.h"
#include "common/core/codec/entry_codec.h"
#include "common/core/codec/table_ops.h"
#include "common/core/log/chain.h"
#include "common/core/log/limits.h"
#include "common/core/replication/peers/micro_peer.h"
#include "common/core/replication/repair/former_logs.h"

namespace dunlin::replication {

namespace {

constexpr std::size_t kQuarantineLimitsMax = 1024;
// A peer acknowledges changes of tables after this time, because their writer may be waiting.
constexpr Duration kPeerAckDelay = std::chrono::milliseconds(50);

// Returns an upper bound of the memory that a segment takes until it is durable. For metadata
// segments we also keep the decoded entries, which take up to 16 times their encoded size.
std::size_t memory_of(const DecodedSegment& segment, std::size_t bytes) {
  const std::size_t sum = bytes + segment.info.streams.size() * sizeof(segment.info.streams[0]);
  if (segment.info.log.track != kControlTrack) return sum;
  std::size_t entries = 16 * segment.canonical_bytes;
  for (const Entry& entry : segment.entries)
    entries += sizeof(Entry) + entry.ops.size() * sizeof(Op);
  return sum + entries;
}

// Returns `log` and all logs that `entries` refer to, by closing them or by reporting lost entries.
std::set<LogId> named_by(const LogId& log, const std::vector<Entry>& entries) {
  std::set<LogId> named{log};
  if (log.track != kControlTrack) return named;
  for (const Entry& entry : entries) {
    for (const Op& op : entry.ops) {
      if (const auto* lost = std::get_if<Lost>(&op))
        named.insert({log.node, lost->epoch, lost->track});
      if (const auto* seal = std::get_if<Seal>(&op))
        named.insert({log.node, seal->epoch, seal->track});
    }
  }
  return named;
}

// Keeps the entries after `last` from having any effect. They are stored all the same.
void ignore_after(Seq last, DecodedSegment& decoded) {
  std::erase_if(decoded.entries, [&](const Entry& entry) { return entry.seq > last; });
  if (!std::exchange(decoded.info.snapshot, {})) return;
  for (const Entry& entry : decoded.entries) {
    if (snapshot_ended_by(entry)) decoded.info.snapshot = snapshot_ended_by(entry);
  }
}

// Returns whether a microcontroller has asked for an Ack, and none of its entries is being written.
bool is_ready_for_ack(Context& c, const NodeId& origin) {
  const PeerRecord* const peer = c.peers.find(origin);
  if (c.role != Role::gateway || peer == nullptr || !peer->report || !peer->report->link ||
      !peer->report->link->wants_ack || !is_micro(c.peers, origin))
    return false;
  const auto [begin, end] = c.table.of(origin);
  return std::all_of(begin, end, [](const auto& log) { return log.second.writing().empty(); });
}

// Charges a stored segment to its device. Gateways have no quota, because their logs hold imports
// and the readings of many tokens.
void charge_device(Context& c, const SegmentRecord& segment) {
  const NodeId& node = segment.info.log.node;
  if (!c.quota.charge || c.in_group || holds_tables(segment.info.log.track) || node == c.self() ||
      c.members.is_authority(node) || c.members.is_gateway(node) || c.peers.is_gateway(node))
    return;
  std::uint64_t bytes = segment.bytes->size();
  // The store also keeps metadata uncompressed.
  for (const Entry& entry : segment.control) bytes += encode_entry(entry).size();
  c.quota.charge(node, bytes);
}

Imported imported(const WriteFinished& finished) {
  if (!finished.outcomes.ok()) return {finished.outcomes.error()};
  const WriteOutcome::Kind kind = finished.outcomes->front().kind;
  if (kind == WriteOutcome::Kind::fork)
    return {Error{Errc::bad_hash, "the gateway has another branch of this log"}};
  return {kind != WriteOutcome::Kind::duplicate};
}

}  // namespace

// ---- segments that arrive ----

void Receiver::on_segments(const Moment& now, const NodeId& peer, CellIndex cell,
                           const Segments& segments, const Prepared& prepared, bool quiet) {
  Batch batch;
  batch.quiet = quiet;
  batch.lane = segments.lane;
  batch.cell = cell;
  batch.from = peer;
  introduce(now, peer, segments);
  const bool answer = fetcher_.on_answer(now, peer, segments);
  if (answer) batch.request = segments.request;
  std::uint64_t received = 0;
  for (const auto& bytes : segments.segments) received += bytes->size();
  for (const auto& bytes : segments.segments) {
    if (!c_.members.is_authority(peer) &&
        writing_bytes_ + batch.memory > options_.writing_bytes_max) {
      c_.refuse(peer, {Errc::backpressure, "the disk is too slow for the received segments"});
      break;
    }
    if (batch.decoded > kDecodedMax) {
      c_.refuse(peer, {Errc::too_large, "the message is larger than 2 MiB when decoded"});
      break;
    }
    const Result<void> taken = take(now, bytes, segments.request, prepared, batch);
    if (!taken.ok()) refuse(now, peer, bytes, taken.error());
  }
  const std::uint64_t useless = received - batch.bytes;
  const bool writes = !batch.segments.empty();
  if (writes) write(std::move(batch));
  if (answer) fetcher_.on_taken(now, peer, useless, writes);
  // An agent receives table changes only through gateways, so it asks the gateway to fill gaps.
  if (segments.request != 0 || c_.role != Role::agent || !c_.peers.is_gateway(peer)) return;
  for (const auto& bytes : segments.segments) {
    const Result<SegmentHeader> header = parse_segment(*bytes);
    if (header.ok() && holds_tables(header->log.track))
      fetcher_.on_relayed(now, peer, header->log, header->last);
  }
}

std::shared_ptr<const Bytes> Receiver::complete(const NodeId& origin, const Continuation& message) {
  const auto [begin, end] = c_.table.of(origin);
  for (auto it = begin; it != end; ++it) {
    const auto& [log, record] = *it;
    const Seq previous = message.first - 1;
    const Hash* before = record.state.head() == previous ? &record.state.head_hash()
                                                         : record.state.hash_after(previous);
    for (auto write = writes_.rbegin();
         before == nullptr && write != writes_.rend() && record.writing().contains(previous);
         ++write) {
      for (const SegmentRecord& segment : write->second.segments) {
        if (segment.info.log == log && segment.info.last == previous) before = &segment.info.after;
      }
    }
    if (before == nullptr ||
        !std::equal(message.before.begin(), message.before.end(), before->begin()))
      continue;
    const bool compressed = message.payload_size > 0;
    return std::make_shared<const Bytes>(
        encode_segment({log, message.first, message.last, *before, message.needs,
                        compressed ? PayloadCodec::columns_zstd : PayloadCodec::columns,
                        compressed ? message.payload_size : message.payload.size(), message.payload,
                        message.signature}));
  }
  return nullptr;
}

void Receiver::on_import(const Moment& now, const Import& brought) {
  Batch batch;
  batch.lane = Lane::bulk;
  batch.imported = true;
  Result<void> taken{Errc::closed, "only a gateway imports segments"};
  if (c_.role == Role::gateway) {
    if (!brought.certificate.empty())
      introduce(now, batch.from,
                {.segments = {brought.segment}, .certificates = {brought.certificate}});
    taken = take(now, brought.segment, 0, {}, batch);
  }
  if (!batch.segments.empty()) return write(std::move(batch));
  c_.outputs.push_back(Imported{taken.ok() ? Result<bool>(false) : taken.error()});
}

// Adds a segment to `batch`. Ignores a duplicate, and returns an error for a refused segment. If
// the segment arrived before its author's key or stream definitions, the Fetcher buffers it.
Result<void> Receiver::take(const Moment& now, const std::shared_ptr<const Bytes>& bytes,
                            std::uint64_t request, const Prepared& prepared, Batch& batch) {
  DUNLIN_ASSIGN(const SegmentHeader header, parse_segment(*bytes));
  const LogId& id = header.log;
  if (!c_.receives(id)) return {};  // ignore our own segment, which a gateway has forwarded
  // Members must not keep their revocation out by filling the table of logs.
  if (!c_.members.is_authority(id.node))
    DUNLIN_TRY(c_.table.check_room(now.mono, {id}, options_.logs_max));
  const auto wait = [&]() -> Result<void> {
    if (batch.imported)
      return {Errc::not_found, "entries of " + id.control().to_string() + " must come first"};
    fetcher_.wait_for_control(now, {id.node, batch.from, batch.cell, request, bytes});
    return {};
  };
  // A peer may relay a segment of a node that we do not know. Buffer it instead of refusing it, and
  // fetch the node's first entries, which come with its certificate.
  const PeerRecord* const from = c_.peers.find(batch.from);
  const bool brings_others =
      from != nullptr && from->up &&
      (c_.peers.keeps_others(batch.from) || (request != 0 && is_kept_whole(id.track)));
  const bool own = id.node == c_.self();
  if (!own && brings_others && !c_.members.knows(id.node)) return wait();
  const std::optional<Revoke::End> end = c_.members.end_of(id);
  const bool spans_end = end && header.first <= end->last && end->last < header.last;
  if (spans_end && valid_news(header, *end).empty()) return {};
  if (!own && !spans_end) DUNLIN_TRY(c_.members.check(id, header.last));
  if (!own && lacks_control(header)) return wait();
  const bool exempt = batch.imported && !holds_tables(id.track);
  if (!exempt && !c_.has_room_for(id))
    return {Errc::backpressure, "a quota leaves no room for more of " + id.to_string()};

  const Prepared::Segment* const ahead = prepared.find(bytes);
  Result<DecodedSegment> read = ahead != nullptr ? ahead->decoded : decode_segment(header);
  batch.decoded += decoding_cost(read);
  c_.stats.decoded_bytes += decoding_cost(read);
  DUNLIN_ASSIGN(DecodedSegment decoded, std::move(read));
  if (spans_end) ignore_after(end->last, decoded);
  const std::set<LogId> named = named_by(id, decoded.entries);
  const Result<bool> fresh = verify(now, header, decoded, named, bytes, prepared);
  // A relayed segment of a revoked node may repeat stored entries, or overtake the segment that
  // proves it. Neither is a sign of a forgery, and we fetch again what we lack.
  const bool relayed = request != 0 || c_.peers.is_gateway(batch.from);
  if (!fresh.ok() && fresh.error().code == Errc::revoked && relayed && header.last < end->last)
    return {};
  if (!fresh.ok()) return fresh.error();
  if (*fresh) {
    accept(now, std::move(decoded), named, bytes, request, batch);
  } else {
    c_.stats.duplicates += 1;
  }
  return {};
}

// Returns whether a segment must wait for its author's key, certificate or stream definitions.
bool Receiver::lacks_control(const SegmentHeader& header) const {
  const LogId& id = header.log;
  const LogRecord* const control = c_.table.find(id.control());
  const bool early = header.needs > (control == nullptr ? 0 : control->state.complete());
  if (holds_tables(id.track)) {
    // The key from any epoch will do. A gateway also waits for the lineage while it can get it.
    const PeerRecord* const author = c_.peers.find(id.node);
    if (early && c_.role == Role::gateway && author != nullptr && author->up &&
        author->role == Role::agent && header.needs > 1)
      return true;
    return !has_key(id.node) || !c_.members.has_certificate(id.node);
  }
  if (early) return true;
  // A revocation proves a log from its end backwards, so the key arrives last.
  const bool keyless = id == id.control() && (header.first == 1 || c_.members.revoked(id.node));
  return !keyless && !has_key(id.node);
}

// Returns the entries of a revoked node's segment that count, and that we lack.
IntervalSet Receiver::valid_news(const SegmentHeader& header, const Revoke::End& end) const {
  IntervalSet known;
  known.insert({end.last + 1, kSeqMax});
  if (const LogRecord* const log = c_.table.find(header.log)) {
    known.insert(log->state.held());
    known.insert(log->writing());
  }
  return known.complement({header.first, header.last});
}

// Returns whether a hash within a revoked node's segment proves all that the segment brings. Nodes
// merge segments in their own ways, so one may reach into stored entries or beyond the log's end.
bool Receiver::proven_within(const SegmentHeader& header) const {
  const std::optional<Revoke::End> end = c_.members.end_of(header.log);
  const std::optional<Seq> newest = end ? valid_news(header, *end).last() : std::nullopt;
  if (!newest || *newest == header.last) return false;
  const Result<EntryHashes> hashes = entry_hashes(header);
  if (!hashes.ok()) return false;
  const Hash& hash = hashes->at(*newest);
  return *newest == end->last ? hash == end->hash : vouched_for(header.log, *newest, hash);
}

// Returns false for a duplicate, and an error for a segment that must not be stored.
Result<bool> Receiver::verify(const Moment& now, const SegmentHeader& header,
                              const DecodedSegment& decoded, const std::set<LogId>& named,
                              const std::shared_ptr<const Bytes>& bytes, const Prepared& prepared) {
  const SegmentInfo& info = decoded.info;
  const LogId& id = header.log;
  const bool vouched = vouched_for(id, info.last, info.after);
  if (!proven_within(header)) DUNLIN_TRY(c_.members.check(info, vouched));
  DUNLIN_ASSIGN(const Bytes* const key, key_of(header, decoded));
  if (!c_.members.is_authority(id.node))
    DUNLIN_TRY(c_.table.check_room(now.mono, named, options_.logs_max));
  DUNLIN_TRY(check_lost(id, decoded.entries));
  if (const LogRecord* const known = c_.table.find(id)) {
    const Hash* const same = known->state.hash_after(info.last);
    const bool held =
        same != nullptr && *same == info.after && known->state.fit(info) == LogState::Fit::covered;
    if (held || known->writing().contains(info.interval())) return false;
    DUNLIN_TRY(check_pieces(*known, info));
  }
  if (!vouched && key != nullptr) {
    const Result<void>* const checked = prepared.signature(bytes, *key);
    DUNLIN_TRY(checked != nullptr
                   ? *checked
                   : c_.verifier.verify(*key, head_statement(id, info.last, info.after),
                                        header.signature));
    c_.stats.signatures_verified += 1;
  }
  return true;
}

void Receiver::accept(const Moment& now, DecodedSegment decoded, const std::set<LogId>& named,
                      const std::shared_ptr<const Bytes>& bytes, std::uint64_t request,
                      Batch& batch) {
  const SegmentInfo& info = decoded.info;
  const LogId id = info.log;
  if (!has_key(id.node) && id == id.control() && info.first == 1) {
    const auto& open = std::get<Open>(decoded.entries.front().ops.front());
    c_.table.nodes[id.node].public_key = open.public_key;
    // Store the node's certificate now. If a peer relayed it, we may never receive the node's
    // Hello, which normally brings the certificate.
    if (const Bytes* certificate = c_.members.certificate_of(id.node))
      batch.members.push_back({id.node, open.public_key, c_.name_of(id.node), *certificate});
  }
  // Register new logs before the commit, so that they already count against our limit on the number
  // of logs when the next segment arrives.
  for (const LogId& other : named) (void)c_.table.log(other);
  LogRecord& log = c_.table.log(id);
  const Seq proven = std::max(log.state.head(), log.writing().last().value_or(0));
  if (info.first > proven + 1) {
    const bool pushed = request == 0;
    fetcher_.schedule(now, pushed ? id.node : batch.from, pushed ? Fetcher::kGapGrace : Duration{},
                      !c_.table.forked.contains(id));
  }
  log.begin_write(info.interval(), now.mono);
  if (const auto time = c_.time_of(now, id.node, info.hlc_last)) log.date(info.last, *time);
  if (request == 0 && batch.from == id.node && info.last > proven)
    note_push(now, info, batch.quiet);
  arriving_.insert_or_assign({id, info.first}, info.before);
  batch.bytes += bytes->size();
  if (holds_tables(id.track)) c_.table_logs.add(id.node, bytes->size());
  batch.memory += memory_of(decoded, bytes->size());
  c_.stats.unknown.operations += decoded.unknown_operations;
  // Apply revocations immediately, so that they take effect even if the write fails.
  for (const Entry& entry : decoded.entries) {
    for (const Op& op : entry.ops) {
      const auto* const revoke = std::get_if<Revoke>(&op);
      if (revoke == nullptr || !c_.members.is_authority(id.node)) continue;
      c_.members.revoke(entry.hlc, *revoke);
      c_.table.touch(revoke->node);  // rehash the node's logs without the revoked entries
    }
  }
  batch.segments.push_back({std::move(decoded.info), bytes, {}});
  if (id.track == kControlTrack) {
    batch.segments.back().control = std::move(decoded.entries);
    // Write keys and stream definitions with priority: they are small, and new readings need them.
    batch.lane = Lane::live;
  }
}

// Notes what an agent's push says about its next message, and about its other logs.
void Receiver::note_push(const Moment& now, const SegmentInfo& info, bool quiet) {
  PeerRecord* const peer = c_.peers.find(info.log.node);
  if (peer == nullptr || peer->role != Role::agent) return;
  const Instant before = std::exchange(c_.table.log(info.log).pushed_at, now.mono);
  if (!quiet) {
    peer->cadence.pushed();
  } else if (before != Instant{}) {
    peer->cadence.pushed_quietly(now.mono - before);
  }
  // With a schedule, urgent entries overtake those that wait for a round.
  if (peer->live && (quiet || peer->contact == Duration{}))
    peer->heads_at =
        std::max(peer->heads_at, c_.time_of(now, info.log.node, info.hlc_last).value_or(now.utc));
}

// ---- keys and certificates ----

bool Receiver::has_key(const NodeId& node) const {
  const auto known = c_.table.nodes.find(node);
  return known != c_.table.nodes.end() && !known->second.public_key.empty();
}

// Returns the public key of the segment's author. If the segment begins the author's metadata log,
// the key comes from the segment itself. Returns null while the key of a revoked node is unknown.
Result<const Bytes*> Receiver::key_of(const SegmentHeader& header,
                                      const DecodedSegment& decoded) const {
  const bool starts = header.log.track == kControlTrack && header.first == 1;
  if (!starts)
    return has_key(header.log.node) ? &c_.table.nodes.at(header.log.node).public_key : nullptr;
  const Entry& first = decoded.entries.front();
  const Open* open = first.ops.empty() ? nullptr : std::get_if<Open>(&first.ops.front());
  if (open == nullptr)
    return {Errc::malformed, "log " + header.log.to_string() + " does not start with Open"};
  if (node_id_of(open->public_key) != header.log.node)
    return {Errc::bad_signature, "log " + header.log.to_string() + " has the key of another node"};
  return &open->public_key;
}

// Verifies the certificates attached to a message. This is expensive, so it is skipped unless the
// message has a segment from an unknown node, or changes of tables with another certificate.
void Receiver::introduce(const Moment& now, const NodeId& peer, const Segments& segments) {
  if (segments.certificates.empty()) return;
  const bool news = std::ranges::any_of(segments.segments, [&](const auto& bytes) {
    const Result<SegmentHeader> header = parse_segment(*bytes);
    if (!header.ok()) return false;
    const NodeId& author = header->log.node;
    const auto held = [&](const Bytes& each) { return c_.members.holds(author, each); };
    return !c_.members.has_certificate(author) ||
           (holds_tables(header->log.track) && std::ranges::none_of(segments.certificates, held));
  });
  if (!news) return;
  for (const Bytes& certificate : segments.certificates) {
    const Result<std::optional<NodeId>> met = c_.members.introduce(certificate);
    if (!met.ok()) c_.refuse(peer, met.error());
    if (!met.ok() || !*met || !has_key(**met) || **met == c_.self()) continue;
    // We have stored this node's key, but with an older certificate or with none.
    const auto node = c_.table.nodes.find(**met);
    keep({node->first, node->second.public_key, c_.name_of(node->first), certificate});
    retry_waiting(now, node->first);
  }
}

void Receiver::keep(KnownNode member) {
  Batch batch;
  batch.members.push_back(std::move(member));
  write(std::move(batch));
}

// Retries the buffered segments that were waiting for the key or stream definitions of the node
// `origin`. The work per call is limited; the remaining segments are retried after the next commit.
void Receiver::retry_waiting(const Moment& now, const NodeId& origin) {
  std::size_t decoded = 0;
  for (Fetcher::Waiting& item : fetcher_.take_waiting(origin)) {
    if (decoded >= kDecodedMax / 4) {
      fetcher_.put_back(std::move(item));
      continue;
    }
    Batch one;
    one.lane = item.request == 0 ? Lane::live : Lane::bulk;
    one.cell = item.cell;
    one.from = item.from;
    const Result<void> taken = take(now, item.bytes, item.request, {}, one);
    if (!taken.ok()) refuse(now, origin, item.bytes, taken.error());
    decoded += one.decoded;
    if (!one.segments.empty()) write(std::move(one));
  }
}

// ---- checking received segments ----

// Returns whether a verified segment continues the log after the entry `last` with this hash. That
// proves the entries up to `last` too, so their signature needs no check.
bool Receiver::vouched_for(const LogId& log, Seq last, const Hash& hash) const {
  const LogRecord* known = c_.table.find(log);
  const Hash* successor = known == nullptr ? nullptr : known->state.hash_before(last + 1);
  if (successor != nullptr && *successor == hash) return true;
  const auto arriving = arriving_.find({log, last + 1});
  return arriving != arriving_.end() && arriving->second == hash;
}

// Returns `backpressure` if the segment would add a gap to a log that has too many already, because
// each gap costs memory and time. The segment is fetched again when some gaps are closed.
Result<void> Receiver::check_pieces(const LogRecord& log, const SegmentInfo& info) const {
  const std::size_t pieces = log.state.pieces() + log.writing().intervals().size();
  const bool joins =
      log.state.joins(info.interval()) || log.writing().intersects({info.first - 1, info.last + 1});
  if (joins || pieces < options_.pieces_max) return {};
  return {Errc::backpressure, "log " + info.log.to_string() + " has too many gaps"};
}

// Refuses a segment that reports so many separate ranges of lost entries that a log would exceed
// our limit on such ranges.
Result<void> Receiver::check_lost(const LogId& id, const std::vector<Entry>& entries) const {
  if (id.track != kControlTrack) return {};
  std::map<LogId, IntervalSet> lost;
  for (const Entry& entry : entries) {
    for (const Op& op : entry.ops) {
      const auto* said = std::get_if<Lost>(&op);
      if (said == nullptr) continue;
      const LogId log{id.node, said->epoch, said->track};
      const auto [at, fresh] = lost.try_emplace(log);
      IntervalSet& all = at->second;
      if (const LogRecord* known = c_.table.find(log); known && fresh) all = known->state.lost();
      for (const LostRange& range : said->ranges) all.insert({range.first, range.last});
      if (all.intervals().size() > options_.pieces_max)
        return {Errc::too_large, "log " + log.to_string() + " has too many lost ranges"};
    }
  }
  return {};
}

// ---- writing to storage ----

void Receiver::write(Batch batch) {
  const Token token = c_.next_token();
  for (KnownNode& member : std::exchange(unkept_, {})) batch.members.push_back(std::move(member));
  writing_bytes_ += batch.memory;
  Write out{{.segments = batch.segments,
             .members = batch.members,
             .refused = batch.refused,
             .settled = std::exchange(batch.settled, {})},
            token,
            batch.lane};
  for (const OldSegment& old : batch.retire.segments) out.releases.push_back(old.release);
  c_.outputs.push_back(std::move(out));
  writes_.emplace(token, std::move(batch));
}

bool Receiver::on_write_finished(const Moment& now, const WriteFinished& finished) {
  const auto it = writes_.find(finished.token);
  if (it == writes_.end()) return false;
  const Batch done = std::move(it->second);
  writes_.erase(it);
  DUNLIN_CHECK(writing_bytes_ >= done.memory);
  writing_bytes_ -= done.memory;
  for (const SegmentRecord& segment : done.segments) {
    c_.table.log(segment.info.log).end_write(segment.info.interval(), now.mono);
    arriving_.erase({segment.info.log, segment.info.first});
  }
  const bool ok = finished.outcomes.ok();
  std::vector<SegmentRecord> news;
  std::map<NodeId, Committed> origins;
  if (ok) {
    news = on_stored(now, done, *finished.outcomes);
    for (const SegmentRecord& segment : done.segments) {
      Committed& durable = origins[segment.info.log.node];
      durable.bytes += segment.bytes->size();
      durable.logs.insert(segment.info.log);
    }
  } else {
    on_failed(now, done, finished.outcomes.error());
  }
  if (done.imported) c_.outputs.push_back(imported(finished));
  forwarder_.stored(now, news, done.cell, done.lane);
  if (c_.in_group) {
    for (const SegmentRecord& segment : news) news_[segment.info.log] = done.from;
  }
  for (const auto& [origin, durable] : origins) {
    c_.check_complete(origin);
    if (!done.quiet) acknowledge(now, done.from, origin, durable);
  }
  if (done.request != 0)
    fetcher_.on_written(now, done.from, done.request, ok ? done.bytes : 0, !news.empty());
  for (const auto& [origin, durable] : origins) {
    retry_waiting(now, origin);
    if (is_ready_for_ack(c_, origin)) sign_soon(now, origin);
  }
  return true;
}

// Applies a successful write to the in-memory state. Returns the newly stored segments.
std::vector<SegmentRecord> Receiver::on_stored(const Moment& now, const Batch& batch,
                                               const std::vector<WriteOutcome>& outcomes) {
  DUNLIN_CHECK(outcomes.size() == batch.segments.size());
  std::vector<SegmentRecord> news;
  for (std::size_t i = 0; i < batch.segments.size(); ++i) {
    const SegmentRecord& segment = batch.segments[i];
    const WriteOutcome& outcome = outcomes[i];
    const bool won = outcome.kind == WriteOutcome::Kind::won;
    const bool duplicate = outcome.kind == WriteOutcome::Kind::duplicate;
    // Storage has the segment but our state does not: an earlier commit succeeded despite reporting
    // an error.
    const bool unheard = duplicate && c_.table.log(segment.info.log).state.fit(segment.info) !=
                                          LogState::Fit::covered;
    if (won || outcome.kind == WriteOutcome::Kind::fork) on_branch(segment.info, outcome);
    if (outcome.kind == WriteOutcome::Kind::stored || won || unheard) {
      admit(now, segment);
      if (!batch.imported) charge_device(c_, segment);
      if (!outcome.name.empty()) c_.table.nodes[segment.info.log.node].name = outcome.name;
      news.push_back(segment);
    } else if (duplicate) {
      c_.stats.duplicates += 1;
    }
  }
  for (const Quarantined& refused : batch.refused)
    c_.stats.quarantined[to_string(refused.reason)] += 1;
  retired(batch.retire);
  return news;
}

// Handles a failed write of received segments. We have not acknowledged them, so their author still
// has them and we can fetch them again.
void Receiver::on_failed(const Moment& now, const Batch& batch, const Error& error) {
  c_.notice(Notice::Kind::storage_failed, c_.self(), error.message());
  for (const SegmentRecord& segment : batch.segments) {
    // A microcontroller retries by itself, and a request for a report would end its back-off.
    if (!is_micro(c_.peers, segment.info.log.node))
      fetcher_.schedule(now, segment.info.log.node, Fetcher::kBackoffFirst, false);
  }
  // A node sends its certificate only once, so retry storing it with the next write.
  unkept_.insert(unkept_.end(), batch.members.begin(), batch.members.end());
  // Do not retry writing a refused segment to quarantine, because that could block valid segments.
  for (const Quarantined& refused : batch.refused)
    c_.notice(Notice::Kind::storage_failed, refused.peer,
              "a refused segment was lost, because writing it to the quarantine failed");
}

void Receiver::on_branch(const SegmentInfo& info, const WriteOutcome& outcome) {
  c_.table.forked.insert(info.log);
  if (outcome.kind == WriteOutcome::Kind::won)
    c_.table.log(info.log).state.roll_back(info.first - 1, info.before);
  if (outcome.known) return;  // this fork was reported before
  c_.stats.forks += 1;
  c_.notice(
      Notice::Kind::fork, info.log.node,
      info.log.to_string() + " has two different entries " + std::to_string(outcome.fork_seq));
}

// Updates our in-memory state for a committed segment. Also applies any metadata in it: the node's
// name, and which of its logs are closed or have lost entries.
void Receiver::admit(const Moment& now, const SegmentRecord& segment) {
  const SegmentInfo& info = segment.info;
  c_.clock.heard(now, info.hlc_last);
  LogRecord& log = c_.table.log(info.log);
  log.state.admit(info);
  for (const Entry& entry : segment.control) {
    for (const Op& op : entry.ops) {
      if (const auto* open = std::get_if<Open>(&op)) {
        NodeRecord& node = c_.table.nodes[info.log.node];
        if (c_.members.authority() == nullptr || c_.members.is_authority(info.log.node))
          node.name = open->name;
        // Another gateway may deliver a former epoch, which must not displace the present one from
        // a short Ack.
        if (!max_message_of(c_.peers, info.log.node)) node.present = info.log.epoch;
      } else if (const auto* seal = std::get_if<Seal>(&op)) {
        c_.table.log({info.log.node, seal->epoch, seal->track}).state.seal(seal->last, seal->hash);
      } else if (const auto* lost = std::get_if<Lost>(&op)) {
        LogRecord& target = c_.table.log({info.log.node, lost->epoch, lost->track});
        target.state.declare_lost(lost->ranges);
        target.settle(now.mono);
      }
    }
  }
  log.settle(now.mono);
  if (const auto time = c_.time_of(now, info.log.node, info.hlc_last)) {
    log.date(info.last, *time);
    // If nobody has told us of the node, only its entries show when it was alive.
    PresenceRecord& presence = c_.peers.presence[info.log.node];
    if (presence.cell.empty() && *time > presence.last_seen) {
      presence.last_seen = *time;
      presence.unsaved = true;
    }
  }
  const Seq entries = info.last - info.first + 1;
  c_.stats.entries_received += entries;
  c_.stats.readings_received += info.readings;
  const UtcMicros earliest = info.readings > 0 && info.boots.empty() ? info.time_min : 0;
  c_.outputs.push_back(
      Replicated{info.log, info.hlc_last, info.last, entries, info.readings, earliest});
  // A revocation may take back changes of tables.
  if (holds_tables(info.log.track) || c_.members.is_authority(info.log.node))
    c_.outputs.push_back(TablesBehind{});
}

// ---- replies to the authors of logs ----

// Tells a node that its segments are stored, and schedules a signed acknowledgement. Skips an
// offline node, which asks for the acknowledgement when it reconnects.
void Receiver::acknowledge(const Moment& now, const NodeId& from, const NodeId& origin,
                           const Committed& durable) {
  const PeerRecord* const peer = c_.peers.find(origin);
  const bool in_reach = (peer != nullptr && peer->up) || from == origin;
  if (!options_.archives || !in_reach || c_.members.is_authority(origin)) return;
  if (c_.in_group) {
    unacked_[origin].insert(durable.logs.begin(), durable.logs.end());
    const bool tables = std::ranges::any_of(durable.logs, holds_tables, &LogId::track);
    return ack_schedule_.durable(origin, 0, now.mono, tables ? kPeerAckDelay : AckSchedule::kDelay);
  }
  // Acknowledge another gateway's table changes too, because the program that made them may be
  // waiting for that.
  if (c_.peers.gateways().contains(origin)) {
    if (std::ranges::any_of(durable.logs, holds_tables, &LogId::track)) sign_soon(now, origin);
    return;
  }
  // The signed acknowledgement comes with a delay. So that the author learns of the arrival sooner,
  // the gateway that is responsible for it also sends an unsigned report now. A microcontroller
  // uses only Acks.
  if (!is_micro(c_.peers, origin) && c_.peers.rank(origin, c_.peers.inbox_cell(origin)) == 0)
    send_vector(origin, &durable.logs);
  sign_soon(now, origin, durable.bytes);
}

void Receiver::send_vector(const NodeId& origin, const std::set<LogId>* changed) {
  c_.send(TopicClass::inbox, origin, Lane::live, c_.vector_of(origin, changed));
}

void Receiver::sign_soon(const Moment& now, const NodeId& origin, std::size_t more_bytes) {
  // A microcontroller keeps its radio on until the Ack comes, so make the Ack due at once.
  if (is_ready_for_ack(c_, origin)) more_bytes = AckSchedule::kBytes;
  ack_schedule_.durable(origin, more_bytes, now.mono);
}

void Receiver::acknowledge_offer(const Moment& now, const NodeId& agent, std::set<LogId> logs) {
  if (logs.empty() || !options_.archives) return;
  offered_[agent] = std::move(logs);
  sign_soon(now, agent);
}

void Receiver::acknowledge_epoch(const Moment& now, const NodeId& origin, Epoch epoch) {
  const auto [begin, end] = c_.table.of(origin);
  for (auto it = begin; it != end; ++it) {
    // Beyond its default limit, a peer keeps its readings of all epochs until it has their Acks.
    if (it->first.epoch == epoch || !is_kept_whole(it->first.track))
      unacked_[origin].insert(it->first);
  }
  ack_schedule_.durable(origin, 0, now.mono, kPeerAckDelay);
}

void Receiver::sign_acks(Instant due_by) {
  for (const NodeId& origin : ack_schedule_.take_due(due_by)) {
    const auto offered = offered_.extract(origin), unacked = unacked_.extract(origin);
    PeerRecord* const peer = c_.peers.find(origin);
    if (peer == nullptr || !peer->up) continue;  // an offline node asks again when it returns
    // Each write of a group causes an Ack from every peer, so these name only the changed logs.
    if (c_.in_group) {
      while (!unacked.empty() && !unacked.mapped().empty()) {
        std::set<LogId> part, &left = unacked.mapped();
        while (part.size() < kVectorLogsMax && !left.empty())
          part.insert(left.extract(left.begin()));
        send_ack(c_, origin, c_.vector_of(origin, &part).logs);
      }
      continue;
    }
    if (is_ready_for_ack(c_, origin)) peer->report->link->wants_ack = false;
    // A short Ack must name an epoch. The node's next report tells us which.
    if (max_message_of(c_.peers, origin) &&
        !(c_.table.nodes.contains(origin) && c_.table.nodes.at(origin).present))
      continue;
    // An Ack that is overtaken does not count, and the agent repeats an offer anyway.
    if (!offered.empty()) {
      std::vector<Vector::Item> logs = c_.vector_of(origin, &offered.mapped()).logs;
      for (const LogId& id : offered.mapped()) {
        const LogRecord* const log = c_.table.find(id);
        if (log == nullptr || log->state.head() == 0) logs.push_back({id, 0, {}, {}});
      }
      std::ranges::sort(logs, {}, &Vector::Item::log);
      send_ack(c_, origin, std::move(logs));
    }
    send_ack(c_, origin, c_.vector_of(origin).logs);
  }
}

// ---- entries that peers announce, and deleting old entries ----

Result<void> Receiver::on_claim(const Moment& now, const LogId& id, Seq head) {
  if (id.node == c_.self() || head == 0) return {};
  DUNLIN_TRY(c_.table.check_room(now.mono, {id}, options_.logs_max));
  LogRecord& log = c_.table.log(id);
  const bool news = head > log.known_head() && !c_.table.forked.contains(id);
  log.claim(head, now.mono);
  if (log.wanted().empty()) {
    c_.stats.vectors_equal += 1;
  } else {
    c_.stats.vectors_different += 1;
    fetcher_.schedule(now, id.node, Duration{}, news);
  }
  return {};
}

void Receiver::on_retire(Retire retire) {
  Batch batch;
  batch.lane = Lane::bulk;
  batch.retire = std::move(retire);
  write(std::move(batch));
}

// Records segments that retention has deleted. A segment may be reported more than once, so its
// readings are counted only the first time.
void Receiver::retired(const Retire& retire) {
  std::uint64_t readings = 0;
  for (const OldSegment& old : retire.segments) {
    const Release& release = old.release;
    LogState& state = c_.table.log(release.log).state;
    if (state.held().contains(release.interval)) readings += old.readings;
    state.release(release.interval, release.before, release.after);
  }
  if (retire.reason == Retire::Reason::compacted) return;
  constexpr std::string_view kReasons[] = {"age", "bytes", "purge"};
  c_.stats.retired_readings[kReasons[static_cast<std::size_t>(retire.reason)]] += readings;
}

// ---- quarantine ----

void Receiver::refuse(const Moment& now, const NodeId& peer,
                      const std::shared_ptr<const Bytes>& bytes, const Error& error) {
  constexpr std::int64_t kRow = 2048;  // bytes that storage adds to each refused segment
  c_.refuse(peer, error);
  // Do not quarantine a segment that we refused only for overload. We will fetch it again.
  if (error.code == Errc::backpressure) return;
  // The same holds for a segment that has overtaken its sender's Hello, which has the certificate.
  const PeerRecord* const sender = c_.peers.find(peer);
  const bool greeted = (sender != nullptr && sender->up) || c_.members.was_turned_down(peer);
  if (error.code == Errc::untrusted && !greeted) return;
  if (quarantine_limit(peer).take(now.mono, kRow + static_cast<std::int64_t>(bytes->size())))
    quarantine(now, peer, bytes, error);
}

TokenBucket& Receiver::quarantine_limit(const NodeId& peer) {
  const bool room = quarantine_limits_.size() < kQuarantineLimitsMax;
  const NodeId whose = room || quarantine_limits_.contains(peer) ? peer : NodeId{};
  return quarantine_limits_
      .try_emplace(whose, options_.quarantine_per_second, options_.quarantine_burst)
      .first->second;
}

void Receiver::quarantine(const Moment& now, const NodeId& peer,
                          const std::shared_ptr<const Bytes>& bytes, const Error& error) {
  Batch batch;
  batch.lane = Lane::bulk;
  batch.refused.push_back({peer, error.code, error.context, now.utc, bytes});
  write(std::move(batch));
}

// A segment leaves the quarantine in the commit that stores it. It stays there if it is refused
// again, or waits for its author's key or stream definitions.
void Receiver::reconsider(const Moment& now, const std::vector<Quarantined>& refused) {
  for (const Quarantined& item : refused) {
    Batch batch;
    batch.lane = Lane::bulk;
    batch.from = item.peer;
    const Result<void> taken = take(now, item.bytes, 0, {}, batch);
    if (!taken.ok()) {
      c_.refuse(item.peer, taken.error());
      quarantine(now, item.peer, item.bytes, taken.error());
    } else if (!batch.segments.empty() || is_stored(*item.bytes)) {
      batch.settled.push_back(item.id);
      write(std::move(batch));
    }
  }
}

bool Receiver::is_stored(const Bytes& segment) const {
  const Result<SegmentHeader> header = parse_segment(segment);
  const LogRecord* log = header.ok() ? c_.table.find(header->log) : nullptr;
  return log != nullptr && log->state.held().contains({header->first, header->last});
}

}  // namespace dunlin::replication
