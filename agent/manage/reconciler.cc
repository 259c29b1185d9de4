#include "agent/manage/reconciler.h"

#include <sys/eventfd.h>

#include "common/base/os/files.h"
#include "common/base/telemetry/log.h"
#include "common/base/time/wall_clock.h"
#include "common/fleet/problems.h"
#include "common/security/bundle.h"
#include "common/security/private_file.h"

namespace dunlin::agent {

namespace {

constexpr char kDesiredFile[] = "desired";
constexpr std::size_t kArrivedMax = 4;
constexpr Duration kTryAgain = std::chrono::seconds(10);

}  // namespace

Duration Reconciler::work() {
  eventfd_t wakes = 0;
  (void)::eventfd_read(device_.wake_fd(), &wakes);
  if (!device_.config().managed) return Handler::kIdle;
  if (const Result<void> begun = self_ ? Result<void>() : begin(); !begun.ok()) {
    telemetry::error("not_managed", {{"error", begun.error().message()}});
    return kTryAgain;
  }
  std::unique_lock lock(mutex_);
  const std::deque<Bytes> arrived = std::exchange(arrived_, {});
  const std::deque<Bytes> questions = std::exchange(questions_, {});
  lock.unlock();
  for (const Bytes& bytes : arrived) {
    const Result<void> taken = receive(bytes);
    if (!taken.ok() && refusals_.pass(std::string(to_string(taken.error().code)), steady_now()))
      report_received(taken.error().context);
  }
  for (const Bytes& bytes : questions) {
    const Result<void> passed = pass_question(bytes);
    if (!passed.ok() && refusals_.pass("question", steady_now()))
      telemetry::warn("question_refused", {{"error", passed.error().message()}});
  }
  Duration pause = device_.store_reports() ? Handler::kIdle : kTryAgain;
  if (desired_) {
    // Repeat all reports as soon as the device learns the time. Gateways order reports by their
    // time, so they may have ignored the reports that were made before.
    const bool learned_time = !knew_time_ && (knew_time_ = device_.utc().has_value());
    if (!knew_time_) pause = kTryAgain;
    if (learned_time || steady_now() >= repeat_at_) {
      repeat_at_ = steady_now() + std::chrono::hours(24);
      report_received();
      for (Handler* const handler : handlers_) handler->repeat_reports();
    }
  }
  // Only work() starts a command or an update, so check the signer right before it.
  if (signer_newly_revoked()) disown_state();
  device_.show("signer", disowned_ ? std::optional(fleet::signer_problem()) : std::nullopt);
  for (Handler* const handler : handlers_) pause = std::min(pause, handler->work());
  return pause;
}

void Reconciler::tick() {
  if (signer_newly_revoked()) device_.wake();
}

bool Reconciler::signer_newly_revoked() {
  return desired_ && !disowned_ && self_->authority && device_.node().revoked(desired_->signer);
}

void Reconciler::disown_state() {
  disowned_ = true;
  fleet::DesiredMessage rest = *desired_;
  rest.state.commands.clear();
  rest.state.update.reset();
  for (Handler* const handler : handlers_) handler->desire(rest);
  report_received();
}

// Loads the stored desired state, and subscribes to new ones.
Result<void> Reconciler::begin() {
  const LogDatabaseOptions& options = device_.config().node.database;
  DUNLIN_ASSIGN(const auto membership, security::load_membership(options.data_dir));
  DUNLIN_ASSIGN(const NodeId node, NodeId::from_string(device_.database().node_id()));
  self_ = {node, options.cells[0], {}};
  if (membership) self_->authority = membership->authority;
  const Result<std::string> stored = read_small_file(device_.file(kDesiredFile));
  const Result<fleet::DesiredMessage> desired =
      stored.ok() ? fleet::open_message(as_bytes(*stored), *self_) : stored.error();
  if (desired.ok()) {
    desired_ = *desired;
    for (Handler* const handler : handlers_) handler->desire(*desired_);
  } else if (desired.error().code != Errc::not_found) {
    telemetry::warn("stored_desired_state_ignored", {{"error", desired.error().message()}});
    // A copy has the state of its original. The report makes a gateway send even an empty one.
    if (membership) report_received();
  }
  const auto take = [this](std::string_view, ByteView payload) {
    if (payload.empty() || payload.size() > fleet::kDesiredBytesMax) return;
    const std::lock_guard lock(mutex_);
    std::deque<Bytes>& queue = fleet::is_question(payload) ? questions_ : arrived_;
    if (queue.size() == kArrivedMax) queue.pop_front();
    queue.emplace_back(payload.begin(), payload.end());
    device_.wake();
  };
  device_.subscribe(fleet::kDesiredTopic + node.to_string(), take);
  return {};
}

Result<void> Reconciler::pass_question(ByteView bytes) {
  DUNLIN_ASSIGN(const auto key, security::NodeKey::load_or_create(
                                    security::key_file(device_.config().node.database.data_dir)));
  DUNLIN_ASSIGN(const fleet::Question question, fleet::open_question(bytes, *self_, *key));
  if (self_->authority && device_.node().revoked(question.signer))
    return {Errc::revoked, "the signer of the question was revoked"};
  for (Handler* const handler : handlers_) handler->answer(question);
  return {};
}

Result<void> Reconciler::receive(ByteView bytes) {
  DUNLIN_ASSIGN(fleet::DesiredMessage message, fleet::open_message(bytes, *self_));
  node::Node& node = device_.node();
  if (self_->authority && node.revoked(message.signer))
    return {Errc::revoked, "the signer of the desired state was revoked"};
  if (message.revision > fleet::highest_revision_after(desired_ ? desired_->revision : 0))
    return {Errc::malformed, "the revision of the desired state is too far ahead"};
  const bool differs = !desired_ || disowned_ || desired_->state != message.state;
  // Ignore a message whose revision is not above the stored one, unless the signer of the stored
  // one was revoked. A thief of that key could have chosen a very high revision.
  if (desired_ && message.revision <= desired_->revision && !node.revoked(desired_->signer)) {
    // Report our revision, so that a gateway whose clock is behind can choose a higher one.
    if (differs && refusals_.pass(std::to_string(desired_->revision), steady_now()))
      report_received();
    return {};
  }
  DUNLIN_TRY(security::write_private_file(device_.file(kDesiredFile), as_text(bytes)));
  const bool first = !desired_;
  desired_ = std::move(message);
  disowned_ = false;
  if (!differs) return {};
  for (Handler* const handler : handlers_) handler->desire(*desired_);
  if (!first) report_received();  // work() reports the first desired state
  return {};
}

void Reconciler::report_received(const std::string& refusal) {
  // Without a digest, the report confirms no state. So a gateway also signs an equal state anew.
  if (disowned_) return device_.report({"received", "", "revoked", refusal, desired_->revision});
  device_.report({"received", "", refusal.empty() ? "ok" : "refused", refusal,
                  desired_ ? desired_->revision : 0,
                  fleet::digest_of(desired_ ? desired_->state : fleet::DesiredState())});
}

}  // namespace dunlin::agent
