#include "common/node/loop/inbound.h"

#include <algorithm>
#include <set>
#include <utility>

#include "common/base/problems/problem_table.h"
#include "common/base/telemetry/log.h"
#include "common/base/text/utf8.h"
#include "common/base/time/wall_clock.h"
#include "common/core/replication/envelope.h"

namespace dunlin::node {

namespace {

using namespace replication;

// To ignore a peer that floods it, a node subscribes to each other peer separately. It does so only
// if that takes at most this many subscriptions.
constexpr std::size_t kNamedFiltersMax = 4096;
// For this long after a segment with new readings arrives, the loop spends at most half of its time
// on backlog (bulk) messages.
constexpr Duration kLiveComes = std::chrono::milliseconds(200);
// A background thread decodes up to this many messages with backlog in advance. While new readings
// are arriving, the limit is one message, so that the backlog does not delay them.
constexpr std::size_t kBulkAhead = 4;
// The event loop processes messages for this long before it checks for completed disk requests.
constexpr Duration kReadingTime = std::chrono::milliseconds(2);
// Many lone readings wait this long for each other, and then share a wake-up and a commit.
constexpr Duration kGatherTime = std::chrono::milliseconds(250);

}  // namespace

Inbound::Inbound(Core& core, const ControlChannel& control, std::string servers_topic,
                 std::unique_ptr<Verifier> ahead)
    : core_(core),
      control_channel_(control),
      servers_topic_(std::move(servers_topic)),
      mailbox_(core.options.mailbox_bytes_max),
      bulk_(core.options.mailbox_bytes_max / 2),
      muted_(core.options.muted_for),
      ahead_(std::move(ahead)) {}

void Inbound::on_message(std::string_view topic, const ParsedTopic& parsed, ByteView payload,
                         bool retained) {
  telemetry::debug("received", {{"topic", topic}, {"bytes", payload.size()}});
  if (parsed.topic == TopicClass::inbox && parsed.reader != core_.replica.self()) return;
  const std::vector<std::string>& cells = core_.options.replica.cells;
  const auto cell = std::ranges::find(cells, parsed.cell);
  if (cell == cells.end()) return;
  const std::size_t size = payload.size() + 128;
  const bool bulk = peek_lane(payload) == Lane::bulk;
  const auto task = [&]() -> Task {
    return [this, lane = bulk ? Lane::bulk : Lane::live,
            message = Received{parsed.topic, parsed.node, Bytes(payload.begin(), payload.end()),
                               retained, static_cast<CellIndex>(cell - cells.begin())}](
               const Moment&) mutable { read_ahead(lane, std::move(message)); };
  };
  std::unique_lock lock(mutex_);
  const Instant current = steady_now();
  const bool was_empty = mailbox_.empty();
  if (!(bulk ? bulk_ : mailbox_).push(parsed.node, size, current, std::ref(task))) {
    // Dropping a message is safe: nodes compare their logs later and fetch the missing entries.
    messages_dropped_ += 1;
    const Muted::Writer writer{static_cast<CellIndex>(cell - cells.begin()), parsed.node};
    if (!muted_.refused(writer, size, current)) return;
    read_at_ = std::min(read_at_, current);
    lock.unlock();
    core_.loop.post([this, writer, on = std::string(topic)](const Moment&) { mute(writer, on); });
    return;
  }
  if (parsed.topic == TopicClass::live) live_at_ = current;
  const bool lone = is_continuation(payload);
  if (lone && !lone_pushes_.take(current)) gathers_until_ = current + std::chrono::seconds(1);
  const bool gathers = lone && current < gathers_until_;
  if (gathers && !was_empty) return;
  const Instant due = read_at_ = gathers ? current + kGatherTime : std::min(read_at_, current);
  lock.unlock();
  core_.loop.wake_at(due);
}

void Inbound::read() {
  std::vector<Task> bulk;
  std::unique_lock lock(mutex_);
  const Instant current = steady_now();
  if (muted_.lift(current)) listens_anew_ = true;
  const bool live_comes = current < live_at_ + kLiveComes;
  const std::size_t room = ahead_.has_thread() && !live_comes ? kBulkAhead : 1;
  while (!bulk_.empty() && ahead_.size(Lane::bulk) + bulk.size() < room)
    bulk.push_back(bulk_.take());
  lock.unlock();
  for (Task& task : bulk) task(Node::now());
  read_live();
  if (ahead_.size(Lane::bulk) > 0 && steady_now() >= bulk_at_) {
    const Moment begin = Node::now();
    read_message(begin, ahead_.take(Lane::bulk));
    const Instant end = steady_now();
    bulk_at_ = live_comes ? end + (end - begin.mono) : end;
  }
  if (std::exchange(listens_anew_, false)) listen();
}

Instant Inbound::next_wake() const {
  const std::lock_guard lock(mutex_);
  Instant at = muted_.deadline().value_or(Instant::max());
  if (!bulk_.empty() || ahead_.size(Lane::bulk) > 0) at = std::min(at, bulk_at_);
  return mailbox_.empty() ? at : std::min(at, read_at_);
}

// Reads messages in rounds until the mailbox is empty or kReadingTime has passed.
void Inbound::read_live() {
  const Instant began = steady_now();
  bool gathered = false;
  {
    const std::lock_guard lock(mutex_);
    if (mailbox_.empty() || began < read_at_) return;
    gathered = began < gathers_until_;
  }
  if (gathered) core_.disk->hold(true);
  const Instant end = began + (gathered ? 10 : 1) * kReadingTime;
  do {
    std::deque<Task> round;
    {
      const std::lock_guard lock(mutex_);
      if (mailbox_.empty()) break;
      mailbox_.take_round(round);
    }
    for (Task& task : round) {
      task(Node::now());
      task = nullptr;
    }
    while (ahead_.size(Lane::live) > 0) read_message(Node::now(), ahead_.take(Lane::live));
  } while (steady_now() < end);
  if (gathered) core_.disk->hold(false);
}

// Queues a received message, which a background thread may decode and verify in advance. Passing no
// key skips that work. We skip it for topics that carry no segments, and for messages that gateways
// forward to each other, where the work might be wasted.
void Inbound::read_ahead(Lane lane, Received message) {
  const bool pushed = message.topic == TopicClass::live || message.topic == TopicClass::bulk;
  const bool handed_on = pushed && core_.options.replica.cells[message.cell] == kBackboneName;
  const bool wanted = (pushed && !handed_on) || message.topic == TopicClass::inbox;
  const Bytes* const key = wanted ? core_.replica.key_of(message.topic_node) : nullptr;
  ahead_.add(lane, std::move(message), key);
}

void Inbound::read_message(const Moment& now, Received message) {
  if (message.topic == TopicClass::hello || message.topic == TopicClass::gate)
    note_protocol(message);
  const NodeId sender = message.topic_node;
  // The cost of decoding counts against the sender's rate limit only if the sender pushed new
  // readings. It does not count for older data that we asked for.
  const bool live = message.topic == TopicClass::live;
  const std::size_t bytes = message.payload.size();
  const std::uint64_t prepared = message.prepared.cost();
  const std::uint64_t refused = refused_, decoded = core_.replica.stats().decoded_bytes;
  core_.step(now, std::move(message));
  const std::uint64_t used = core_.replica.stats().decoded_bytes - decoded;
  const std::uint64_t in_vain = prepared - std::min(prepared, used);
  const std::size_t cost = cost_besides(bytes, (live ? used : 0) + in_vain, refused_ != refused);
  if (cost == 0) return;
  const std::lock_guard lock(mutex_);
  mailbox_.charge(sender, cost);
  bulk_.charge(sender, cost);
}

// Lists online peers of another major version in the status. The replica refuses their messages.
void Inbound::note_protocol(const Received& message) {
  constexpr std::size_t kListedMax = 20;
  const NodeId& peer = message.topic_node;
  const Result<HelloStart> hello = peek_hello(message.payload);
  const bool refused =
      hello.ok() && hello->up && hello->version != kProtocolVersion && peer != core_.replica.self();
  if (other_protocols_.erase(peer) == 0 && !refused) return;
  if (refused && other_protocols_.size() < kListedMax) {
    other_protocols_.emplace(
        peer,
        make_problem("version_mismatch",
                     "The device " + foreign_text(hello->name) + " (" + peer.to_string() +
                         ") speaks protocol " + std::to_string(hello->version) + " instead of " +
                         std::to_string(kProtocolVersion) + ", so no data is exchanged with it."));
  }
  std::vector<Problem> listed;
  listed.reserve(other_protocols_.size());
  for (const auto& each : other_protocols_) listed.push_back(each.second);
  core_.problems.set("protocols", std::move(listed));
}

void Inbound::forget_protocols() {
  if (!std::exchange(other_protocols_, {}).empty()) core_.problems.clear("protocols");
}

void Inbound::on_notice(const Notice& notice) {
  if (notice.kind == Notice::Kind::refused) refused_ += 1;
  if (notice.kind == Notice::Kind::peer_up && listens_narrowly_) listens_anew_ = true;
}

void Inbound::add_to(NodeReport& report) const {
  report.mutes = mutes_;
  const std::lock_guard lock(mutex_);
  report.messages_dropped = messages_dropped_;
  report.messages_waiting = mailbox_.messages() + bulk_.messages();
  report.messages_waiting_bytes = mailbox_.bytes() + bulk_.bytes();
}

std::vector<Transport::Subscription> Inbound::all_subscriptions() const {
  const ReplicaOptions& replica = core_.options.replica;
  std::vector<Transport::Subscription> all = subscriptions(
      core_.options.fleet, replica.cells, replica.role, core_.replica.self(),
      replica.interest.any(), replica.admission ? &replica.admission->authority() : nullptr);
  if (!servers_topic_.empty()) all.push_back({servers_topic_, 0});
  return all;
}

void Inbound::mute(const Muted::Writer& writer, const std::string& topic) {
  mutes_ += 1;
  telemetry::event(telemetry::Level::warn, "node_muted",
                   {{"node", writer.node.to_string()}, {"topic", topic}});
  listens_anew_ = true;
}

// Subscribes to the topics of all peers except those muted for flooding. MQTT wildcards cannot
// exclude a peer, so wildcards that match a muted peer are replaced with per-peer subscriptions.
void Inbound::listen() {
  if (core_.transport == nullptr) return;
  std::set<Muted::Writer> muted;
  {
    const std::lock_guard lock(mutex_);
    muted = muted_.writers();
  }
  std::vector<Transport::Subscription> all = all_subscriptions();
  const std::vector<std::string>& cells = core_.options.replica.cells;
  for (CellIndex cell = 0; cell < cells.size(); ++cell) {
    const auto here = [&](const Muted::Writer& writer) { return writer.cell == cell; };
    if (std::ranges::none_of(muted, here)) continue;
    std::vector<NodeId> writers = core_.replica.met_in(cell);
    std::erase_if(writers, [&](const NodeId& node) { return muted.contains({cell, node}); });
    all = narrowed(std::move(all), core_.options.fleet, cells[cell], writers);
  }
  // Fall back to wildcards if there are too many topic filters, since the broker might reject them.
  listens_narrowly_ = !muted.empty() && all.size() <= kNamedFiltersMax;
  if (!listens_narrowly_) all = all_subscriptions();
  control_channel_.add_to(all);
  core_.transport->listen(std::move(all));
}

}  // namespace dunlin::node
