#include "common/core/replication/receive/fetcher.h"

#include <algorithm>
#include <cstring>

#include "common/base/check.h"
#include "common/base/time/backoff.h"
#include "common/core/log/limits.h"
#include "common/core/replication/peers/micro_peer.h"

namespace dunlin::replication {

namespace {

// Delay before we request entries that a peer says it has. They may already be on their way to us.
constexpr Duration kOfferGrace = std::chrono::milliseconds(500);
// An agent delays a request to a gateway by a random time below this, in microseconds. The delay is
// short, because agents have already spread the subscriptions that lead to such requests.
constexpr std::uint64_t kGatewaySpread = 250'000;
// If the peer sends nothing for this long, we remind it. A new request would make it send again
// what is still on its way over a slow link. The Fetch fails once the longest wait has passed.
constexpr Backoff kFetchPatience{std::chrono::seconds(3), std::chrono::seconds(48)};
// A request for table changes or for a gateway's metadata gets its first reminder this early,
// unless the link is paid.
constexpr Duration kShortPatience = std::chrono::seconds(1);
// A gateway waits so long before it fetches from a paced agent that another gateway serves.
constexpr Duration kLeaveToOther = std::chrono::minutes(5);
// We stop repeating a failed request to a paced agent at this back-off, because it pays for each.
constexpr Duration kPacedBackoffMax = std::chrono::seconds(4);
// If a peer delivers none of the requested entries for this long, we may ask other peers for them.
constexpr Duration kTimeout = std::chrono::seconds(10);
constexpr Backoff kFetchBackoff{Fetcher::kBackoffFirst, std::chrono::seconds(300)};
// A microcontroller reports by itself after its Hello and its backlog. We wait so long for that.
constexpr Duration kReportGrace = std::chrono::seconds(1);
// The maximum number of ranges of entries that one request asks for in one log.
constexpr std::size_t kWantIntervalsMax = 512;

// Returns at most `max` intervals: the newest ones, and the oldest one because the log's author may
// soon delete it.
IntervalSet newest(const IntervalSet& set, std::size_t max) {
  if (set.intervals().size() <= max) return set;
  IntervalSet out;
  out.insert(set.intervals().front());
  for (std::size_t i = set.intervals().size() + 1 - max; i < set.intervals().size(); ++i) {
    out.insert(set.intervals()[i]);
  }
  return out;
}

// Returns the sort key that orders the logs of one node.
std::pair<Epoch, Track> place_of(const LogId& log) {
  return {log.epoch, log.track};
}

// Returns whether we lack the key or the certificate of another node.
bool lacks_key(const Context& context, const NodeId& node) {
  if (node == context.self()) return false;
  const auto known = context.table.nodes.find(node);
  return known == context.table.nodes.end() || known->second.public_key.empty() ||
         !context.members.has_certificate(node);
}

// Returns whether the request asks for an entry that has the node's key.
bool asks_for_key(const Fetch& fetch, const NodeId& node) {
  return std::ranges::any_of(fetch.wants, [&](const Fetch::Want& want) {
    return want.log.node == node && want.log.track == kControlTrack && want.wanted.contains(1);
  });
}

}  // namespace

FetchState* Fetcher::state_of(const NodeId& peer) {
  const PeerRecord* const record = c_.peers.find(peer);
  return record == nullptr ? nullptr : record->fetch.get();
}

void Fetcher::on_peer_up(const Moment& now, const NodeId& peer) {
  PeerRecord* const record = c_.peers.find(peer);
  DUNLIN_CHECK(record != nullptr && record->up);
  if (record->fetch) fetch_at(peer, *record->fetch, std::nullopt);
  record->fetch = std::make_unique<FetchState>();
  fetch_at(peer, *record->fetch, now.mono + (is_micro(c_.peers, peer) ? kReportGrace : Duration{}));
}

void Fetcher::on_peer_down(const NodeId& peer) {
  if (FetchState* const source = state_of(peer)) fetch_at(peer, *source, std::nullopt);
  sessions_.erase(peer);
}

void Fetcher::schedule(const Moment& now, const NodeId& peer, Duration delay, bool news) {
  // If a Fetch from this peer is in progress, schedule() is called again when that Fetch ends.
  if (state_of(peer) == nullptr || sessions_.contains(peer)) return;
  FetchState& source = *state_of(peer);
  if (news) source.backoff = Duration{};
  if (is_micro(c_.peers, peer)) delay = std::max(delay, kReportGrace);
  // Several agents may lack the same entries. A random delay keeps them from all asking at once.
  const bool soon = c_.peers.is_gateway(peer) && !c_.schedule.paced;
  if (!options_.archives)
    delay += Duration(c_.random.below(soon ? kGatewaySpread : kGreetingSpread));
  const Instant at = now.mono + std::max(delay, source.backoff);
  fetch_at(peer, source, std::min(source.fetch_at.value_or(at), at));
}

void Fetcher::fetch_at(const NodeId& peer, FetchState& source, std::optional<Instant> at) {
  if (source.fetch_at) fetches_.erase({*source.fetch_at, peer});
  if (at) fetches_.emplace(*at, peer);
  source.fetch_at = at;
}

// ---- entries that peers have and we lack ----

void Fetcher::on_offer(const Moment& now, const NodeId& peer, const Digest::Log& offered) {
  const Vector::Item& item = offered.item;
  FetchState* const source = state_of(peer);
  if (source == nullptr || !c_.receives(item.log) || c_.members.is_authority(item.log.node)) return;
  IntervalSet gone = offered.deleted;
  if (offered.floor > 1) gone.insert({1, offered.floor - 1});
  if (offered.floor > 1 && holds_tables(item.log.track) && c_.table.find(item.log) != nullptr)
    c_.table_logs.floors[item.log] = offered.floor;
  // A gateway copies truncated readings from history, and lags until it has them.
  const bool copied = c_.role == Role::gateway && !c_.in_group && !is_kept_whole(item.log.track);
  // A peer may never meet the author, so the lag of its log counts from a neighbour's word.
  if (c_.in_group && item.head > 0 && !c_.table.forked.contains(item.log) &&
      c_.table.check_room(now.mono, {item.log}, options_.logs_max).ok()) {
    LogRecord& log = c_.table.log(item.log);
    log.claim(std::max(item.head, log.known_head(now.mono - kClaimLifetime)), now.mono);
  }
  if (!copied && !gone.empty() && c_.peers.gateways().contains(peer) &&
      c_.table.find(item.log) != nullptr)
    c_.table.log(item.log).say_let_go(gone);
  IntervalSet held = item.head > 0 ? gone.complement({1, item.head}) : IntervalSet();
  held.erase(item.missing);
  Offer offer{std::move(held), item.head, item.hash};
  offer.held = newest(wanted_of_offer(item.log, offer), kOfferIntervalsMax);
  std::map<LogId, Offer>& offers = source->offers;
  if (offer.held.empty()) return void(offers.erase(item.log));
  if (!offers.contains(item.log) && offers.size() == kOffersMax) return;
  offers[item.log] = std::move(offer);
  schedule(now, peer, c_.in_group ? kGapGrace : kOfferGrace, true);
}

bool Fetcher::awaits_tables_from(const NodeId& peer) {
  const FetchState* const source = state_of(peer);
  return source != nullptr && std::ranges::any_of(source->offers, [&](const auto& offer) {
           const LogRecord* const log = c_.table.find(offer.first);
           return (holds_tables(offer.first.track) || offer.first.track == kControlTrack ||
                   offer.first.node == c_.self()) &&
                  (!wanted_of_offer(offer.first, offer.second).empty() ||
                   (log != nullptr && !log->writing().empty()));
         });
}

void Fetcher::on_relayed(const Moment& now, const NodeId& gateway, const LogId& log, Seq last) {
  const FetchState* const source = state_of(gateway);
  const LogRecord* const known = c_.table.find(log);
  if (source == nullptr || known == nullptr) return;
  const auto offered = source->offers.find(log);
  if (offered != source->offers.end() && offered->second.head >= last) return;
  const Hash* const hash = known->state.hash_after(last);
  on_offer(now, gateway, {{log, last, hash != nullptr ? *hash : Hash{}, {}}});
}

// Returns those of a peer's entries that this node still needs. It does not need entries that it
// stores, is writing or has deleted, nor entries that are known to be lost or revoked.
IntervalSet Fetcher::wanted_of_offer(const LogId& id, const Offer& offer) const {
  IntervalSet wanted = c_.has_room_for(id) ? offer.held : IntervalSet();
  if (const auto end = c_.members.end_of(id)) wanted.erase({end->last + 1, kSeqMax});
  const LogRecord* log = c_.table.find(id);
  if (log == nullptr || wanted.empty()) return wanted;
  const Seq head = log->state.head();
  if (head > 0) {
    IntervalSet have;
    have.insert({1, head});
    have.erase(log->state.missing());
    wanted.erase(have);
  }
  // If the peer's last entry has a different hash than our copy, the log has forked. Fetch that
  // entry, so that storage can decide which branch to keep.
  const Hash* ours = log->state.hash_after(offer.head);
  if (ours != nullptr && *ours != offer.hash && offer.held.contains(offer.head))
    wanted.insert({offer.head, offer.head});
  wanted.erase(log->writing());
  return wanted;
}

// ---- readings that are lost for good ----

void Fetcher::on_deleted(const Moment& now, const Digest::Log& log) {
  if (log.deleted.empty() || c_.table.find(log.item.log) == nullptr ||
      log.deleted.intervals().size() > kWantIntervalsMax)
    return;
  deleted_[log.item.log].entries = log.deleted;
  review_deleted(now, log.item.log);
}

void Fetcher::on_compared(const Moment& now, const NodeId& gateway, const Vector::Item& theirs) {
  const auto found = deleted_.find(theirs.log);
  if (found == deleted_.end() || !c_.peers.is_gateway(gateway)) return;
  IntervalSet& lacking = found->second.lacking[gateway] = theirs.missing;
  if (theirs.head < kSeqMax) lacking.insert({theirs.head + 1, kSeqMax});
  review_deleted(now, theirs.log);
}

std::vector<LogId> Fetcher::logs_with_deleted() const {
  std::vector<LogId> logs;
  for (const auto& [log, deleted] : deleted_) logs.push_back(log);
  return logs;
}

// Gives up the deleted entries that every other gateway lacks, too. A gateway that is away may
// have them, however long it stays away.
void Fetcher::review_deleted(const Moment& now, const LogId& log) {
  Deleted& deleted = deleted_.at(log);
  LogRecord& record = c_.table.log(log);
  IntervalSet gone = deleted.entries;
  gone.erase(record.wanted().complement({1, kSeqMax}));
  if (gone.empty()) return void(deleted_.erase(log));
  const auto ask = [&](const NodeId& node, Role role) {
    if (role == Role::gateway && node != c_.self() && !c_.members.revoked(node))
      gone.erase(deleted.lacking[node].complement({1, kSeqMax}));
  };
  for (const auto& [node, presence] : c_.peers.presence) ask(node, presence.role);
  for (const auto& [node, peer] : c_.peers.all()) ask(node, peer.role);
  for (const auto& [node, known] : c_.table.nodes) {
    if (c_.members.is_gateway(node)) ask(node, Role::gateway);
  }
  record.set_let_go(std::move(gone), now.mono);
  c_.check_complete(log.node);
}

// ---- building a request for missing entries ----

// Returns `wanted` without the entries that we are already fetching from another peer. Disregards
// peers that are silent, or have delivered nothing new for kTimeout.
IntervalSet Fetcher::not_asked_of_others(const Moment& now, const LogId& log,
                                         IntervalSet wanted) const {
  for (const auto& [peer, session] : sessions_) {
    if (session.reminded_at || session.news_at + kTimeout < now.mono) continue;
    const auto asked = session.asked.find(log);
    if (asked == session.asked.end()) continue;
    // Any agent may offer readings of others, but must not delay them by a false offer.
    if (is_kept_whole(log.track) || peer == log.node || c_.peers.keeps_others(peer))
      wanted.erase(asked->second);
  }
  return wanted;
}

// Finds the entries that we lack in the peer's own logs, and adds them to `fetch`. A request holds
// a limited number of logs, so each call continues after the log that was requested last. Returns
// false if it left out entries because we are already fetching them from another peer.
bool Fetcher::add_wants(const Moment& now, const NodeId& peer, FetchState& source, Fetch& fetch) {
  bool all = true;
  const auto [begin, end] = c_.table.of(peer);
  auto it = std::find_if(begin, end,
                         [&](const auto& log) { return place_of(log.first) > source.asked_last; });
  for (auto left = std::distance(begin, end); left > 0; --left, ++it) {
    if (it == end) it = begin;
    if (fetch.wants.size() == kFetchLogsMax) break;
    LogRecord& log = it->second;
    log.forget_claim(now.mono - kClaimLifetime);
    const IntervalSet missing =
        wants_(it->first) && c_.has_room_for(it->first) ? log.wanted() : IntervalSet();
    const IntervalSet wanted = not_asked_of_others(now, it->first, missing);
    all = all && wanted == missing;
    if (wanted.empty()) continue;
    fetch.wants.push_back({it->first, newest(wanted, kWantIntervalsMax)});
    source.asked_last = place_of(it->first);
  }
  return all;
}

// Adds to the Fetch the entries that the peer has offered from other nodes' logs. Forgets offers
// whose entries this node no longer needs.
void Fetcher::add_offers(const Moment& now, FetchState& source, Fetch& fetch) {
  std::erase_if(source.offers, [&](const auto& offer) {
    return wanted_of_offer(offer.first, offer.second).empty();
  });
  // A thief may have left thousands of logs, so those of revoked nodes come last.
  std::vector<const std::pair<const LogId, Offer>*> ordered;
  for (const bool revoked : {false, true}) {
    for (const auto& each : source.offers) {
      if (c_.members.revoked(each.first.node) == revoked) ordered.push_back(&each);
    }
  }
  for (const auto* const each : ordered) {
    const auto& [log, offer] = *each;
    if (fetch.wants.size() == kFetchLogsMax) break;
    const IntervalSet wanted = not_asked_of_others(now, log, wanted_of_offer(log, offer));
    if (wanted.empty()) continue;
    // Ask for the author's key in the same request; the peer sends it first. Otherwise a long log
    // would overflow the buffer of segments that wait for the key.
    if (holds_tables(log.track) && lacks_key(c_, log.node) && !asks_for_key(fetch, log.node)) {
      if (fetch.wants.size() + 2 > kFetchLogsMax) break;
      fetch.wants.push_back({log.control(), IntervalSet().complement({1, 1})});
    }
    fetch.wants.push_back({log, newest(wanted, kWantIntervalsMax)});
  }
}

// Some received segments cannot be stored until we have their author's key or stream definitions.
// Requests the missing entries of the author's metadata log, which holds both.
void Fetcher::add_controls(const Moment& now, const NodeId& peer, Fetch& fetch) const {
  for (const Waiting& waiting : waiting_) {
    if (waiting.origin != peer && waiting.from != peer) continue;
    const Result<SegmentHeader> header = parse_segment(*waiting.bytes);
    if (!header.ok()) continue;
    const LogId control = header->log.control();
    const bool asked = std::any_of(fetch.wants.begin(), fetch.wants.end(),
                                   [&](const Fetch::Want& want) { return want.log == control; });
    if (asked || fetch.wants.size() == kFetchLogsMax) continue;
    const LogRecord* const known = c_.table.find(control);
    // If we lack the author's certificate, request its metadata log from entry 1, because peers
    // attach the certificate only to that entry.
    const bool whole = known == nullptr || !c_.members.has_certificate(control.node);
    const Seq understood = whole ? 0 : known->state.complete();
    IntervalSet wanted;
    const Seq needs = c_.role == Role::agent && holds_tables(header->log.track) ? 1 : header->needs;
    wanted.insert({understood + 1, std::max(needs, understood + 1)});
    wanted = not_asked_of_others(now, control, std::move(wanted));
    if (!wanted.empty()) fetch.wants.push_back({control, std::move(wanted)});
  }
}

// ---- running requests ----

// Returns whether to wait for another gateway's copy, so that an agent does not pay twice.
bool Fetcher::leaves_to_other(const Moment& now, const NodeId& peer, FetchState& source) {
  if (c_.peers.find(peer)->contact == Duration{} || c_.peers.gateways().empty() ||
      (c_.role == Role::gateway && c_.peers.rank(peer, c_.peers.inbox_cell(peer)) == 0))
    return false;
  if (!source.waited_since) source.waited_since = now.mono;
  if (now.mono >= *source.waited_since + kLeaveToOther) return false;
  fetch_at(peer, source, *source.waited_since + kLeaveToOther);
  return true;
}

// A session that waits for a silent peer takes no memory, so it does not keep others waiting.
std::size_t Fetcher::busy_sessions() const {
  return static_cast<std::size_t>(
      std::ranges::count_if(sessions_, [](const auto& each) { return !each.second.reminded_at; }));
}

void Fetcher::open_session(const Moment& now, const NodeId& peer, FetchState& source) {
  fetch_at(peer, source, std::nullopt);
  Fetch fetch{.request = 0, .credit = 2 * options_.chunk_bytes, .wants = {}};
  add_controls(now, peer, fetch);
  const bool all = add_wants(now, peer, source, fetch);
  if (is_micro(c_.peers, peer)) {
    // A whole Vector makes the peer report, and our Ack then tells it which entries to push.
    if (c_.role != Role::gateway || (fetch.wants.empty() && all && c_.peers.find(peer)->live))
      return;
    c_.send(TopicClass::inbox, peer, Lane::live, c_.vector_of(peer));
    source.backoff = kFetchBackoff.after(source.backoff);
    if (source.backoff > kPacedBackoffMax) {
      source.backoff = {};
    } else {
      fetch_at(peer, source, now.mono + kFetchPatience.first + source.backoff);
    }
    return;
  }
  if (fetch.wants.empty()) source.waited_since.reset();
  const bool leaves = !fetch.wants.empty() && leaves_to_other(now, peer, source);
  if (leaves) fetch.wants.clear();
  add_offers(now, source, fetch);
  if (fetch.wants.empty()) {
    if (leaves) return;
    // If the missing entries are being fetched from other peers, check again later in case those
    // peers fail to deliver.
    if (!all || !source.offers.empty()) fetch_at(peer, source, now.mono + kBackoffFirst);
    return;
  }
  fetch.request = c_.random.next() | 1;
  Session& session = sessions_[peer];
  session = {.request = fetch.request, .heard_at = now.mono, .news_at = now.mono};
  const auto of_tables = [](const Fetch::Want& want) { return holds_tables(want.log.track); };
  const bool paid = c_.schedule.paced || c_.peers.find(peer)->contact > Duration{};
  const auto of_metadata = [](const Fetch::Want& want) { return want.log.track == kControlTrack; };
  const bool urgent = std::ranges::any_of(fetch.wants, of_tables) ||
                      (c_.peers.is_gateway(peer) && std::ranges::all_of(fetch.wants, of_metadata));
  session.patience = urgent && !paid ? kShortPatience : kFetchPatience.first;
  fetch_at(peer, source, std::nullopt);
  for (const Fetch::Want& want : fetch.wants) session.asked[want.log].insert(want.wanted);
  c_.send(TopicClass::inbox, peer, Lane::bulk, std::move(fetch));
}

bool Fetcher::on_answer(const Moment& now, const NodeId& peer, const Segments& answer) {
  const auto session = sessions_.find(peer);
  if (answer.request == 0 || session == sessions_.end() ||
      session->second.request != answer.request)
    return false;
  const Duration pause = now.mono - std::exchange(session->second.heard_at, now.mono);
  session->second.patience = kFetchPatience.after(pause);
  session->second.reminded_at.reset();
  session->second.done = session->second.done || answer.done;
  return true;
}

void Fetcher::on_taken(const Moment& now, const NodeId& peer, std::uint64_t useless, bool writes) {
  Session& session = sessions_.at(peer);
  session.durable_bytes += useless;
  session.unwritten += writes ? 1 : 0;
  advance_session(now, peer, session);
}

void Fetcher::on_written(const Moment& now, const NodeId& peer, std::uint64_t request,
                         std::uint64_t bytes, bool progressed) {
  const auto it = sessions_.find(peer);
  // Ignore a result that belongs to a Fetch that has already ended.
  if (it == sessions_.end() || it->second.request != request) return;
  Session& session = it->second;
  DUNLIN_CHECK(session.unwritten > 0);
  session.unwritten -= 1;
  session.durable_bytes += bytes;
  session.progressed = session.progressed || progressed;
  if (progressed) session.news_at = now.mono;
  advance_session(now, peer, session);
}

void Fetcher::advance_session(const Moment& now, const NodeId& peer, Session& session) {
  if (session.done && session.unwritten == 0) return close_session(now, peer, false);
  if (session.done || session.durable_bytes < options_.chunk_bytes) return;
  c_.send(TopicClass::inbox, peer, Lane::bulk,
          Fetch{session.request, std::exchange(session.durable_bytes, 0), {}});
}

void Fetcher::close_session(const Moment& now, const NodeId& peer, bool failed) {
  const Session session = std::move(sessions_.at(peer));
  sessions_.erase(peer);
  // The peer is still online here, because on_peer_down() ends the request to an offline peer.
  DUNLIN_CHECK(state_of(peer) != nullptr);
  FetchState& source = *state_of(peer);
  if (session.progressed) {
    source.backoff = failed ? kBackoffFirst : Duration{};
    fetched_.insert(peer);
  } else {
    // A late "done" answers our reminder, so the link may have lost the request or its segments.
    const bool lost =
        !failed && source.backoff == Duration{} && now.mono >= session.news_at + kShortPatience;
    source.backoff = kFetchBackoff.after(source.backoff);
    // The peer sent nothing new, so forget which entries it claimed to have in the requested logs.
    // Table changes get a second attempt if they may have been lost.
    for (const auto& [log, wanted] : session.asked) {
      if (!lost || !holds_tables(log.track)) source.offers.erase(log);
    }
    // The budget of a paced agent may have no room for the entries. Its next report makes us ask
    // again.
    if (c_.peers.find(peer)->contact > Duration{} &&
        (!failed || source.backoff > kPacedBackoffMax)) {
      source.backoff = {};
      return;
    }
  }
  fetch_at(peer, source, now.mono + source.backoff);
}

void Fetcher::on_deadline(const Moment& now) {
  std::vector<NodeId> silent;
  for (auto& [peer, session] : sessions_) {
    if (session.unwritten > 0 || now.mono < session.deadline()) continue;
    if (session.reminded_at && session.patience == kFetchPatience.max) {
      silent.push_back(peer);
      continue;
    }
    session.reminded_at = now.mono;
    session.patience = kFetchPatience.after(session.patience);
    c_.send(TopicClass::inbox, peer, Lane::bulk, Fetch{session.request, 0, {}});
  }
  for (const NodeId& peer : silent) close_session(now, peer, true);
  while (!fetches_.empty() && fetches_.begin()->first <= now.mono &&
         busy_sessions() < options_.sessions_max) {
    const NodeId peer = fetches_.begin()->second;
    open_session(now, peer, *state_of(peer));
  }
}

std::optional<Instant> Fetcher::next_deadline() const {
  std::optional<Instant> next;
  const auto sooner = [&](Instant at) { next = std::min(next.value_or(at), at); };
  for (const auto& [peer, session] : sessions_) {
    if (session.unwritten == 0) sooner(session.deadline());
  }
  if (busy_sessions() < options_.sessions_max && !fetches_.empty()) sooner(fetches_.begin()->first);
  return next;
}

// ---- segments that wait for their author's key or stream definitions ----

void Fetcher::wait_for_control(const Moment& now, Waiting segment) {
  const NodeId origin = segment.origin, from = segment.from;
  while (!waiting_.empty() && waiting_bytes_ + segment.bytes->size() > options_.waiting_bytes_max) {
    waiting_bytes_ -= waiting_.front().bytes->size();
    waiting_.pop_front();
  }
  // A gateway has the key for each segment that it relays, so an agent need not back off.
  const bool relayed = c_.role == Role::agent && segment.request == 0 && c_.peers.is_gateway(from);
  put_back(std::move(segment));
  schedule(now, from, kGapGrace, relayed);
  if (origin != from) schedule(now, origin, kGapGrace, false);
}

std::deque<Fetcher::Waiting> Fetcher::take_waiting(const NodeId& origin) {
  std::deque<Waiting> taken;
  for (auto each = waiting_.begin(); each != waiting_.end();) {
    if (std::memcmp(&each->origin, &origin, sizeof origin) != 0) {  // inlined, unlike operator==
      ++each;
      continue;
    }
    waiting_bytes_ -= each->bytes->size();
    taken.push_back(std::move(*each));
    each = waiting_.erase(each);
  }
  return taken;
}

void Fetcher::put_back(Waiting segment) {
  waiting_bytes_ += segment.bytes->size();
  waiting_.push_back(std::move(segment));
}

}  // namespace dunlin::replication
