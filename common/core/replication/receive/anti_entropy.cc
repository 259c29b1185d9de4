#include "common/core/replication/receive/anti_entropy.h"

#include <algorithm>

#include "common/base/time/backoff.h"
#include "common/core/log/limits.h"

namespace dunlin::replication {

namespace {

using std::chrono::seconds;

// Interval at which this node broadcasts hashes of its logs, so that peers can detect differences.
// The interval doubles while no log changes.
constexpr Backoff kDigestPeriod{seconds(30), seconds(300)};
// A gateway broadcasts its hashes within this time after it has met another gateway. It repeats
// them once after the same time, because a new connection may lose its first messages.
constexpr Duration kDigestRetry = seconds(1);
// After this node has broadcast the hashes of its logs, it accepts peers' replies for this long.
constexpr Duration kAsked = seconds(10);
constexpr std::size_t kMessageBytes = 16 * 1024;
// A node compares logs more often while a peer's copies differ from its own. It slows down again
// after this many comparisons without progress.
constexpr int kLooksMax = 8;
// To compare a subtree of the hash trie with a peer, a node lists the subtree's logs if there are
// at most this many. Otherwise it sends the hashes of the subtree's children.
constexpr std::size_t kListedMax = 8;
// The maximum number of logs that we list when we reply to a peer's list for one subtree of the
// hash trie. For a larger subtree we send the hashes of its children instead.
constexpr std::size_t kCountedMax = 64;
// The maximum number of gaps that a message lists for one log.
constexpr std::size_t kListedGapsMax = 64;
// A peer compares when it has written nothing for this long. That is longer than the usual flush
// interval, so sensors cause no comparisons; their next push reveals a gap anyway.
constexpr Duration kQuietAfter = seconds(10);
// A peer collects new entries for this long before it offers them.
constexpr Duration kOfferDelay = std::chrono::milliseconds(20);
constexpr std::size_t kOfferedLogsMax = 64;  // in one message

// Returns whether the sender of a Digest expects an answer to it.
bool asks(const Digest& digest) {
  return !digest.places.empty() || !std::ranges::all_of(digest.leaves, &Digest::Leaf::last);
}

std::size_t size_of(const Digest& digest) {
  std::size_t bytes = 64 + digest.places.size() * 170;
  for (const Digest::Leaf& leaf : digest.leaves) {
    bytes += 16;
    for (const Digest::Log& log : leaf.logs)
      bytes += 80 + 10 * (log.item.missing.intervals().size() + log.deleted.intervals().size());
  }
  return bytes;
}

bool has_room(const Digest& digest) {
  return size_of(digest) < kMessageBytes && digest.places.size() < kDigestPlacesMax &&
         digest.leaves.size() < kDigestPlacesMax;
}

}  // namespace

AntiEntropy::AntiEntropy(Context& context, Fetcher& fetcher, Role role, bool only_cell)
    : c_(context), fetcher_(fetcher), role_(role), only_cell_(only_cell) {}

void AntiEntropy::keep(CellIndex cell) {
  scopes_[cell];
  c_.table.watched = true;
  for (const auto& [id, log] : c_.table.logs) c_.table.touched.insert(id);
}

// Returns whether `log` is among the logs that peers compare in `cell` (a group of nodes). An
// ordinary group compares the logs of its own agents. The gateways' group compares all logs.
bool AntiEntropy::belongs(CellIndex cell, const LogId& log) const {
  // Never compare the log of the certificate authority, because AuthorityRelay distributes that
  // log.
  if (c_.members.is_authority(log.node) || !c_.shares(log)) return false;
  if (cell == c_.peers.backbone() || only_cell_) return true;
  if (log.track == kManagementTrack && c_.members.is_gateway(log.node)) return false;
  if (log.node == c_.self()) return role_ == Role::agent;
  return c_.peers.in_cell(log.node, cell) && !c_.peers.gateways().contains(log.node);
}

void AntiEntropy::refresh() {
  for (const LogId& id : std::exchange(c_.table.touched, {})) {
    const Vector::Item item = counted(id);
    for (auto& [cell, scope] : scopes_) {
      if (item.head > 0 && belongs(cell, id)) {
        scope.trie.set(id, log_digest(id, item.head, item.hash, item.missing));
      } else {
        scope.trie.erase(id);
      }
    }
  }
}

// ---- peers that come and go ----

void AntiEntropy::on_replica_up(const Moment& now, const NodeId& node, CellIndex cell) {
  const auto scope = scopes_.find(cell);
  if (scope == scopes_.end() || !c_.peers.add_replica(node, cell)) return;
  std::unique_ptr<DigestState>& state = c_.peers.find(node)->digests;
  if (!state) state = std::make_unique<DigestState>();
  if (c_.in_group) {
    c_.peers.find(node)->caught_up = false;
    if (c_.peers.replicas(cell).size() == 1) rest(now, scope->second, false);
    refresh();
    // One side is enough, because a comparison finds what either side lacks.
    if (c_.self() < node) send(now, cell, &node, {scope->second.trie.roots(), {}, {}});
    return;
  }
  // Compare logs soon, because the peer or this node may have missed entries while they were apart.
  // The random delay keeps all nodes from sending their hashes at the same moment.
  const bool gateways = role_ == Role::gateway && c_.peers.is_gateway(node);
  const std::uint64_t spread = gateways ? kDigestRetry.count() : kGreetingSpread;
  const Instant soon = now.mono + Duration(c_.random.below(spread));
  if (c_.peers.replicas(cell).size() == 1) scope->second.due = soon;
  scope->second.due = std::min(scope->second.due, soon);
  scope->second.period = gateways ? kDigestRetry : kDigestPeriod.first;
}

void AntiEntropy::on_link_down() {
  for (auto& [cell, scope] : scopes_) {
    scope.answer_at.reset();
    scope.asked_at.reset();
  }
  echo_.reset();
}

// ---- sending ----

// Schedules the next broadcast of our log hashes, at a random time 1 to 1.5 periods from now.
void AntiEntropy::rest(const Moment& now, Scope& scope, bool same) {
  scope.period = same ? kDigestPeriod.after(scope.period) : kDigestPeriod.first;
  const auto spread = static_cast<std::uint64_t>(scope.period.count()) / 2;
  scope.due =
      now.mono + scope.period + Duration(static_cast<Duration::rep>(c_.random.below(spread)));
}

void AntiEntropy::leave_answer(Scope& scope) {
  if (std::exchange(scope.answer_at, std::nullopt)) c_.stats.suppressed += 1;
}

void AntiEntropy::say(const Moment& now, CellIndex cell, Scope& scope) {
  const DigestPair roots = scope.trie.roots();
  if (scope.period == kDigestRetry) {
    scope.period = Duration{};  // the usual periods begin after the repetition
    scope.due = now.mono + kDigestRetry;
  } else {
    rest(now, scope, roots == scope.said);
  }
  scope.said = roots;
  scope.asked_at = now.mono;
  send(now, cell, nullptr, {roots, {}, {}});
}

void AntiEntropy::send(const Moment& now, CellIndex cell, const NodeId* to, Digest digest) {
  if (!c_.link_up) return;
  if (to != nullptr) {
    // The budget protects a shared broker and paid links, which a group does not have.
    if (c_.in_group ||
        state_of(*to).budget.take(now.mono, static_cast<std::int64_t>(size_of(digest))))
      c_.send_in(cell, TopicClass::inbox, *to, Lane::live,
                 {c_.nonce, ++c_.last_counter, std::move(digest)});
    return;
  }
  c_.send_in(cell, TopicClass::gossip, c_.self(), Lane::live,
             {c_.nonce, ++c_.last_counter, std::move(digest)});
  echo_ = {c_.last_counter, now.mono};
}

// Leaves out the entries of a revoked node that its revocation declares invalid. A gateway may have
// stored such entries before it learned of the revocation.
Vector::Item AntiEntropy::counted(const LogId& log) const {
  const LogRecord* record = c_.table.find(log);
  if (record == nullptr) return {log, 0, {}, {}};
  const LogState& state = record->state;
  Vector::Item item{log, state.head(), state.head_hash(), state.missing()};
  const std::optional<Revoke::End> end = c_.members.end_of(log);
  if (!end || item.head <= end->last) return item;
  item.missing.erase({end->last + 1, item.head});
  return {log, end->last, end->hash, std::move(item.missing)};
}

Digest::Log AntiEntropy::log_of(const LogId& log) const {
  const LogState& state = c_.table.find(log)->state;
  IntervalSet gone = state.released();
  gone.insert(state.lost());
  if (c_.in_group && !is_kept_whole(log.track)) gone.insert(c_.table.find(log)->let_go());
  gone.erase(state.held());
  Digest::Log out{counted(log)};
  out.floor = std::min(gone.prefix(), out.item.head) + 1;
  // If the log has more gaps than fit into the message, leave out the oldest gaps. A peer may then
  // ask us for entries that we lack, and simply receives none.
  IntervalSet& gaps = out.item.missing;
  if (const std::size_t n = gaps.intervals().size(); n > kListedGapsMax)
    gaps.erase({1, gaps.intervals()[n - kListedGapsMax - 1].last});
  // Truncation and copied history can leave holes in the middle of a log.
  if (is_kept_whole(log.track) || out.floor > out.item.head) return out;
  IntervalSet deleted = state.released();
  deleted.erase(state.held());
  for (const Interval& hole : deleted.intervals()) {
    if (out.deleted.intervals().size() == kListedGapsMax || hole.first > out.item.head) break;
    if (hole.first >= out.floor)
      out.deleted.insert({hole.first, std::min(hole.last, out.item.head)});
  }
  return out;
}

void AntiEntropy::show(const Scope& scope, const TriePath& path, Digest& out) const {
  if (scope.trie.count(path) > kListedMax && path.depth() < TriePath::kDepthMax) {
    out.places.push_back({path, *scope.trie.children(path)});
    return;
  }
  Digest::Leaf leaf{path, false, {}};
  for (const LogId& log : scope.trie.logs(path)) leaf.logs.push_back(log_of(log));
  out.leaves.push_back(std::move(leaf));
}

// ---- receiving ----

Result<void> AntiEntropy::on_digest(const Moment& now, const Received& received,
                                    const Digest& digest, std::uint64_t counter) {
  const NodeId& peer = received.topic_node;
  if (peer == c_.self()) {
    if (echo_ && echo_->counter == counter) {
      timer_.echoed(now.mono - echo_->sent);
      echo_.reset();
    }
    return {};
  }
  const auto found = scopes_.find(received.cell);
  if (found == scopes_.end()) return {};
  Scope& scope = found->second;
  const std::set<NodeId>& replicas = c_.peers.replicas(received.cell);
  if (!replicas.contains(peer)) return {};
  refresh();
  const DigestPair roots = scope.trie.roots();
  const bool bare = digest.places.empty() && digest.leaves.empty();
  const bool to_all = received.topic == TopicClass::gossip && !c_.in_group;
  const auto end_comparison = [&] {
    DigestState& state = state_of(peer);
    if (!c_.in_group || state.catch_up != DigestState::CatchUp::comparing) return;
    if (std::exchange(state.truncated, false) && digest.roots != roots) return;
    state.catch_up = DigestState::CatchUp::fetching;
    catching_up_.insert(peer);
  };
  // The first comparison of a link ends with a message that asks nothing, so both sides know it.
  const bool is_first = c_.in_group && state_of(peer).catch_up == DigestState::CatchUp::comparing;
  const Digest::Leaf nothing_more{{}, true, {}};
  // The peer has the same gaps as we have, so no walk may ever list these logs.
  if (digest.roots.missing == roots.missing) {
    for (const LogId& log : fetcher_.logs_with_deleted()) {
      Vector::Item item = counted(log);
      if (digest.roots != roots) item.head = kSeqMax;
      if (belongs(received.cell, log)) fetcher_.on_compared(now, peer, item);
    }
  }
  if (digest.roots == roots) {
    c_.stats.vectors_equal += 1;
    // The peer's hashes equal ours, so cancel our pending reply, which would only repeat them.
    leave_answer(scope);
    if (is_first && (bare || asks(digest)))
      send(now, received.cell, &peer, {roots, {}, {nothing_more}});
    end_comparison();
    if (!to_all || !bare) return {};
    if (roots.missing == Digest16{}) {
      rest(now, scope, roots == scope.said);
      c_.stats.suppressed += 1;
    }
    scope.said = roots;
    scope.asked_at = now.mono;
    return {};
  }
  c_.stats.vectors_different += 1;
  // Two replicas may differ for ever if one lacks entries that no reachable node has. So stop
  // comparing at short intervals once kLooksMax comparisons have made no progress.
  DigestState::Difference& difference = state_of(peer).differences[received.cell];
  if (difference.ours != roots || difference.theirs != digest.roots)
    difference = {roots, digest.roots};
  if (bare && received.topic == TopicClass::gossip) difference.looks += 1;
  if (difference.looks <= kLooksMax) {
    scope.period = kDigestPeriod.first;
    scope.due = std::min(scope.due, now.mono + 3 * kDigestPeriod.first / 2);
  }
  if (to_all && !bare) leave_answer(scope);
  if (bare && to_all) {
    if (!scope.answer_at)
      scope.answer_at =
          now.mono + timer_.draw(c_.random, replicas.size() + 1, role_ == Role::gateway);
    return {};
  }
  // This message replies to a broadcast of log hashes, and every replica receives it. Continue the
  // comparison only if that broadcast had our hashes, whether we or an identical replica sent it.
  if (to_all && (!scope.asked_at || *scope.asked_at + kAsked < now.mono)) return {};
  settle(received.cell, digest);
  if (!bare) state_of(peer).walked.insert(received.cell);
  Digest reply{roots, {}, {}};
  if (bare) {
    show(scope, {}, reply);
  } else {
    walk(now, scope, peer, digest, reply);
  }
  if (is_first && asks(digest) && reply.places.empty() && reply.leaves.empty())
    reply.leaves.push_back(nothing_more);
  if (!has_room(digest) || !has_room(reply)) state_of(peer).truncated = true;
  if (!asks(reply)) end_comparison();
  if (!reply.places.empty() || !reply.leaves.empty())
    send(now, received.cell, &peer, std::move(reply));
  return {};
}

// The reply may not have room for all differing subtrees. Starting at a random child lets later
// comparisons find the subtrees that this reply leaves out.
void AntiEntropy::walk(const Moment& now, Scope& scope, const NodeId& peer, const Digest& theirs,
                       Digest& out) {
  for (const Digest::Leaf& leaf : theirs.leaves) compare(now, scope, peer, leaf, out);
  for (const Digest::Place& place : theirs.places) {
    const std::vector<TriePath> paths = scope.trie.differing(place.path, place.children);
    if (paths.empty()) continue;
    auto at = static_cast<std::size_t>(c_.random.below(paths.size()));
    for (std::size_t left = paths.size(); left > 0 && has_room(out); --left)
      show(scope, paths[at++ % paths.size()], out);
  }
}

// A peer that compares the logs of `cell` (a group of nodes) lists only logs of that group. So
// assign their authors to the group, if we know no group for them and their certificates allow it.
void AntiEntropy::settle(CellIndex cell, const Digest& theirs) {
  if (only_cell_ || cell == c_.peers.backbone()) return;
  for (const Digest::Leaf& leaf : theirs.leaves) {
    for (const Digest::Log& log : leaf.logs) {
      const NodeId& node = log.item.log.node;
      if (c_.peers.has_cell(node) || c_.table.find(log.item.log) == nullptr ||
          !c_.members.may_be_in(node, c_.peers.cell_name(cell)))
        continue;
      c_.peers.place(node, cell);
      c_.table.touch(node);
    }
  }
  refresh();
}

// Tells the Fetcher which entries the peer has in the logs that it listed. Adds to the reply `out`
// the logs in which we may have entries that the peer lacks.
void AntiEntropy::compare(const Moment& now, const Scope& scope, const NodeId& peer,
                          const Digest::Leaf& leaf, Digest& out) {
  std::map<LogId, const Digest::Log*> theirs;
  for (const Digest::Log& log : leaf.logs) {
    if (!leaf.path.holds(trie_key(log.item.log))) continue;
    theirs.emplace(log.item.log, &log);
    fetcher_.on_offer(now, peer, log);
    fetcher_.on_compared(now, peer, log.item);
  }
  if (leaf.last) return;
  if (scope.trie.count(leaf.path) > kCountedMax && leaf.path.depth() < TriePath::kDepthMax) {
    if (has_room(out)) out.places.push_back({leaf.path, *scope.trie.children(leaf.path)});
    return;
  }
  Digest::Leaf answer{leaf.path, true, {}};
  for (const LogId& id : scope.trie.logs(leaf.path)) {
    const auto said = theirs.find(id);
    Digest::Log ours = log_of(id);
    const bool news =
        said == theirs.end() || said->second->item.head < ours.item.head ||
        !said->second->item.missing.empty() ||
        (said->second->item.head == ours.item.head && said->second->item.hash != ours.item.hash);
    if (news) answer.logs.push_back(std::move(ours));
  }
  if (!answer.logs.empty() && has_room(out)) out.leaves.push_back(std::move(answer));
}

// ---- groups ----

void AntiEntropy::compare_soon(const Moment& now) {
  for (auto& [cell, scope] : scopes_)
    scope.due = std::min(scope.due, now.mono + Duration(c_.random.below(kDigestRetry.count())));
}

void AntiEntropy::on_written(const Moment& now) {
  quiet_at_ = now.mono + kQuietAfter;
}

void AntiEntropy::relay(const Moment& now, std::map<LogId, NodeId> news) {
  if (news.empty()) return;
  news.merge(to_offer_);
  to_offer_ = std::move(news);
  if (!offer_at_) offer_at_ = now.mono + kOfferDelay;
}

// An offer is much smaller than the entries, and a neighbour with several offers fetches only once.
void AntiEntropy::send_offers(const Moment& now) {
  const std::map<LogId, NodeId> news = std::exchange(to_offer_, {});
  for (const NodeId& neighbour : c_.peers.replicas(0)) {
    const auto& roster = c_.peers.find(neighbour)->roster;
    Digest::Leaf leaf{{}, true, {}};
    const auto send_leaf = [&] {
      if (!leaf.logs.empty()) send(now, 0, &neighbour, {{}, {}, {leaf}});
      leaf.logs.clear();
    };
    for (const auto& [log, sender] : news) {
      // The author itself may lack entries, after a restore.
      const auto listed = roster.find(log.node);
      const bool hears_author =
          listed != roster.end() && listed->second.reach != Roster::Reach::none;
      if (neighbour == sender || hears_author) continue;
      leaf.logs.push_back(log_of(log));
      if (leaf.logs.size() == kOfferedLogsMax) send_leaf();
    }
    send_leaf();
  }
}

Result<void> AntiEntropy::on_relayed(const Moment& now, const NodeId& neighbour,
                                     const Digest& offer) {
  for (const Digest::Leaf& leaf : offer.leaves) {
    for (const Digest::Log& log : leaf.logs) fetcher_.on_offer(now, neighbour, log);
  }
  return {};
}

void AntiEntropy::report_caught_up() {
  std::erase_if(catching_up_, [&](const NodeId& peer) {
    if (!c_.peers.replicas(0).contains(peer) ||
        state_of(peer).catch_up != DigestState::CatchUp::fetching)
      return true;
    if (fetcher_.awaits_tables_from(peer)) return false;
    state_of(peer).catch_up = DigestState::CatchUp::done;
    c_.peers.find(peer)->caught_up = true;
    c_.notice(Notice::Kind::caught_up, peer, "");
    return true;
  });
}

// ---- timers ----

void AntiEntropy::tick(const Moment& now) {
  for (const NodeId& peer : fetcher_.take_fetched()) {
    for (auto& [cell, scope] : scopes_) {
      if (!c_.peers.replicas(cell).contains(peer) || state_of(peer).walked.erase(cell) == 0)
        continue;
      // We fetched new entries after the last comparison with this peer, so it may have more. Reset
      // the rate limit and compare again.
      state_of(peer).budget = DigestState::full_budget();
      refresh();
      send(now, cell, &peer, {scope.trie.roots(), {}, {}});
    }
  }
  report_caught_up();
}

void AntiEntropy::on_deadline(const Moment& now) {
  if (offer_at_ && *offer_at_ <= now.mono) {
    offer_at_.reset();
    send_offers(now);
  }
  if (quiet_at_ && *quiet_at_ <= now.mono) {
    quiet_at_.reset();
    compare_soon(now);
  }
  for (auto& [cell, scope] : scopes_) {
    if (c_.peers.replicas(cell).empty()) continue;
    const bool due = scope.due <= now.mono;
    const bool answers = scope.answer_at && *scope.answer_at <= now.mono;
    if (!due && !answers) continue;
    refresh();
    if (due) say(now, cell, scope);
    if (!answers) continue;
    scope.answer_at.reset();
    Digest answer{scope.trie.roots(), {}, {}};
    show(scope, {}, answer);
    send(now, cell, nullptr, std::move(answer));
  }
}

std::optional<Instant> AntiEntropy::next_deadline() const {
  std::optional<Instant> next = offer_at_;
  if (quiet_at_) next = std::min(next.value_or(*quiet_at_), *quiet_at_);
  for (const auto& [cell, scope] : scopes_) {
    if (c_.peers.replicas(cell).empty()) continue;
    next = std::min(next.value_or(scope.due), scope.due);
    if (scope.answer_at) next = std::min(*next, *scope.answer_at);
  }
  return next;
}

}  // namespace dunlin::replication
