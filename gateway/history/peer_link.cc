#include "gateway/history/peer_link.h"

#include "common/base/problems/problem_table.h"
#include "common/base/telemetry/log.h"
#include "common/base/time/wall_clock.h"
#include "common/node/control_channel.h"
#include "common/node/disk.h"
#include "common/node/history_topic.h"

namespace dunlin::gateway::history {

PeerLink::PeerLink(feature::Context& context)
    : context_(context),
      copier_(security::random_u64()),
      verifier_(security::make_openssl_verifier()) {}

Result<std::unique_ptr<PeerLink>> PeerLink::open(feature::Context& context) {
  std::unique_ptr<PeerLink> self(new PeerLink(context));
  const LogDatabaseOptions& options = context.config().database;
  DUNLIN_ASSIGN(self->membership_, security::load_membership(options.data_dir));
  DUNLIN_ASSIGN(const auto key,
                security::NodeKey::load_or_create(security::key_file(options.data_dir)));
  DUNLIN_ASSIGN(self->signer_, security::make_openssl_signer(*key));
  self->topics_ = node::history_topics(options.fleet);
  self->filter_ = self->topics_ + key->node().to_string() + "/+";
  context.control_channel().subscribe(self->filter_,
                                      std::bind_front(&PeerLink::on_message, self.get()));
  self->find_peers();
  return self;
}

PeerLink::~PeerLink() {
  if (!filter_.empty()) context_.control_channel().subscribe(filter_, {});
}

void PeerLink::on_message(std::string_view topic, ByteView payload) {
  constexpr std::ptrdiff_t kOfPeerMax = 6, kInboxMax = 64;
  // The broker's plugin reports here, because other brokers might refuse a topic of its own.
  if (membership_ && topic.ends_with("/broker") && payload.size() <= 2 * kNameBytesMax) {
    const std::string text(payload.begin(), payload.end());
    const std::size_t line = text.find('\n');
    context_.problems().share_exceeded({text.substr(0, line),
                                        "the broker's " + text.substr(line + 1),
                                        "Revoke the device if its key may be stolen."});
  }
  const Result<NodeId> sender = NodeId::from_string(topic.substr(topic.rfind('/') + 1));
  const std::lock_guard lock(mutex_);
  if (!sender.ok() || payload.size() > 2 * kMessageBytesMax || std::ssize(inbox_) >= kInboxMax ||
      std::ranges::count(inbox_, *sender, &PeerMessage::peer) >= kOfPeerMax)
    return;
  inbox_.push_back({*sender, Bytes(payload.begin(), payload.end())});
  wake_.notify_one();
}

void PeerLink::find_peers() {
  if (steady_now() < find_at_ || context_.config().database.broker_url.empty()) return;
  const node::NodeReport report = context_.node().gaps_report();
  if (report.nodes.empty()) return;  // the node is stopping
  std::vector<Copier::Gateway> gateways;
  for (const replication::NodeStatus& each : report.nodes) {
    if (each.role == Role::gateway && each.node != report.self && !each.revoked && !each.authority)
      gateways.push_back({each.node, each.name, each.state == replication::PeerState::up});
  }
  copier_.set_peers(gateways);
  has_peers_ = !gateways.empty();
  find_at_ =
      steady_now() + std::chrono::milliseconds(900) + node::routine_pause(report.nodes.size());
}

Result<void> PeerLink::step(Compactor& compactor, const std::vector<PeerMessage>& unverified) {
  find_peers();
  if (!has_peers_ && steady_now() < step_at_) return {};
  step_at_ = steady_now() + std::chrono::seconds(10);
  const CopyRecipient self{signer_->node(), membership_ ? &membership_->authority : nullptr,
                           *verifier_};
  std::vector<PeerMessage> received, replies;
  for (const PeerMessage& each : unverified) {
    Result<PeerMessage> message = verify_copy_message(each.body, each.peer, self);
    if (message.ok()) {
      received.push_back(*std::move(message));
    } else {
      telemetry::debug("history_message_refused", {{"error", message.error().message()}});
    }
  }
  // Unlike compaction, a copy must not use the reserve of the disk.
  copier_.set_room(!has_peers_ ||
                   context_.disk().use_store([](auto&) { return Result<void>(); }, true).ok());
  const auto work = [&](Job& job) -> Result<void> {
    DUNLIN_ASSIGN(replies, copier_.step(job, steady_now(), received));
    return {};
  };
  DUNLIN_TRY(compactor.with_job(utc_now(), work));
  const ByteView certificate = membership_ ? ByteView(membership_->certificate.der()) : ByteView();
  for (const PeerMessage& each : replies) {
    DUNLIN_ASSIGN(const Bytes bytes, sign_copy_message(each, *signer_, certificate));
    // Requests are repeated, so a message may be lost.
    (void)context_.control_channel().publish(
        topics_ + each.peer.to_string() + "/" + self.self.to_string(), bytes, {});
  }
  return {};
}

void PeerLink::serve(Compactor& compactor, Duration pause, const std::stop_token& stop) {
  const auto end = std::chrono::steady_clock::now() + pause;
  std::unique_lock lock(mutex_);
  do {
    const std::vector<PeerMessage> received = std::exchange(inbox_, {});
    lock.unlock();
    const Result<void> done = step(compactor, received);
    if (!done.ok() && done.error().code != Errc::backpressure && !stop.stop_requested()) {
      if (!failure_) telemetry::warn("history_copy_failed", {{"error", done.error().message()}});
      failure_ = {steady_now() + std::chrono::seconds(70), done.error()};
    }
    if (failure_ && steady_now() >= failure_->first) failure_.reset();
    std::vector<Problem> problems = copier_.problems();
    if (failure_ && has_peers_) {
      problems.push_back(make_problem(
          "storage_failed", "This gateway cannot exchange history: " + failure_->second.context));
    }
    context_.problems().set("history copies", std::move(problems));
    lock.lock();
  } while (wake_.wait_until(lock, stop, end, [this] { return !inbox_.empty(); }) &&
           !stop.stop_requested() && std::chrono::steady_clock::now() < end);
}

}  // namespace dunlin::gateway::history
