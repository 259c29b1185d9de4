#include "common/core/replication/peers/hello_requests.h"

namespace dunlin::replication {

namespace {

// The first query waits this long, because a message may have overtaken the Hello.
constexpr Duration kHelloGrace = std::chrono::milliseconds(500);
constexpr Backoff kHelloQueryPause{std::chrono::seconds(2), std::chrono::seconds(30)};
constexpr std::size_t kHelloQueriesAtOnce = 128, kMissedHellosMax = 4096;

}  // namespace

void HelloRequests::on_message(const Moment& now, const Received& received, Nonce instance) {
  const NodeId& node = received.topic_node;
  const PeerRecord* const peer = c_.peers.find(node);
  if ((peer != nullptr && peer->speaks && peer->nonce == instance) || node == c_.self() ||
      c_.members.revoked(node) || c_.members.was_turned_down(node))
    return void(missed_.erase(node));
  if (is_retained(received.topic) || received.retained) return;
  if (missed_.size() == kMissedHellosMax && !missed_.contains(node)) missed_.erase(missed_.begin());
  Missed& missed =
      missed_.try_emplace(node, Missed{.ask_at = now.mono + kHelloGrace}).first->second;
  missed.cell = received.cell;
  missed.heard = true;
  c_.timers.pull_forward(Timer::ask_hello, std::max(missed.ask_at, now.mono + kHelloGrace));
}

void HelloRequests::on_deadline(const Moment& now) {
  c_.timers[Timer::ask_hello].reset();
  std::size_t asked = 0;
  for (auto& [node, missed] : missed_) {
    if (!missed.heard) continue;
    if (now.mono < missed.ask_at || asked == kHelloQueriesAtOnce) {
      c_.timers.pull_forward(Timer::ask_hello, std::max(missed.ask_at, now.mono + kHelloGrace));
      continue;
    }
    asked += 1;
    missed.heard = false;
    missed.pause = kHelloQueryPause.after(missed.pause);
    missed.ask_at = now.mono + missed.pause;
    c_.send_in(missed.cell, TopicClass::inbox, node, Lane::live,
               {c_.nonce, ++c_.last_counter, HelloQuery{}});
  }
}

bool HelloRequests::has_asked(const NodeId& node) const {
  const auto missed = missed_.find(node);
  return missed != missed_.end() && missed->second.pause > Duration{};
}

}  // namespace dunlin::replication
