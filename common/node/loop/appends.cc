#include "common/node/loop/appends.h"

#include <algorithm>
#include <utility>

#include "common/base/telemetry/log.h"
#include "common/base/time/wall_clock.h"

namespace dunlin::node {

namespace {

// A commit costs far more than a request. So it waits this long for most of the busy writers.
constexpr Duration kCommitGather = std::chrono::milliseconds(1);
// A full agent first deletes old readings, and then repeats the write.
constexpr Duration kFullDiskPatience = std::chrono::seconds(2);
constexpr Duration kCommitPatience = std::chrono::seconds(20);
constexpr auto kWaiterPoll = std::chrono::milliseconds(100);

replication::Append append_of(StreamSchema schema, Rows rows, AppendOptions options) {
  return {.schema = std::move(schema),
          .rows = std::move(rows),
          .provisional = options.provisional,
          .since = steady_now(),
          .import = options.import,
          .token = std::move(options.token)};
}

Error waits_in_memory() {
  return {Errc::storage_full,
          "the disk is full or cannot be written; the readings wait in memory, and may still be "
          "stored",
          kOutcomeUnknown};
}

}  // namespace

Result<void> Appends::append(StreamSchema schema, Rows rows, AppendOptions options,
                             const std::stop_token& stop) {
  const bool journalled = !options.flushes && !rows.empty() && rows.source().empty();
  // Callers block until their batch is accepted, so at most one batch per thread is queued.
  const auto pending = std::make_shared<Pending>(
      Pending{append_of(std::move(schema), std::move(rows), std::move(options)),
              journalled ? Pending::Kind::journalled : Pending::Kind::plain});
  std::unique_lock lock(mutex_);
  if (closed_) return {Errc::closed, "the node is stopping"};
  std::get<replication::Append>(pending->append).ticket = ++last_ticket_;
  pending_.push_back(pending);
  lock.unlock();
  core_.loop.run_or_post([this](const Moment& now) { offer(now); });
  lock.lock();
  // An append cannot be cancelled, so after a stop it gets one more period.
  for (bool stops = false;
       !taken_.wait_for(lock, kWaiterPoll, [&] { return pending->result.has_value(); });
       stops = stop.stop_requested()) {
    if (stops) return {Errc::closed, "the node stopped while it waited for the disk"};
  }
  lock.unlock();
  DUNLIN_ASSIGN(const bool needs_commit, pending->result.value_or(false));
  return needs_commit ? await_commit(stop) : Result<void>();
}

Result<void> Appends::try_append(const StreamSchema& schema, const Rows& rows,
                                 AppendOptions options) {
  std::optional<Result<void>> taken;
  const auto take = [&](const Moment& now) {
    // The lock keeps the ticket free, because a flush would wait for ever for an unused one.
    std::unique_lock lock(mutex_);
    if (closed_ || !pending_.empty()) return;
    replication::Append append = append_of(schema, rows, std::move(options));
    append.ticket = last_ticket_ + 1;
    taken = core_.replica.step(now, append);
    if (taken->ok() || taken->error().code != Errc::backpressure) last_ticket_ += 1;
    lock.unlock();
    core_.carry_out_later();
  };
  core_.loop.try_run(std::ref(take));
  return taken ? *std::move(taken) : Error{Errc::backpressure, "the node is busy"};
}

void Appends::replay(std::vector<replication::Append> appends) {
  std::size_t readings = 0;
  {
    const std::lock_guard lock(mutex_);
    for (replication::Append& append : appends) {
      append.ticket = ++last_ticket_;
      readings += append.rows.size();
      pending_.push_back(
          std::make_shared<Pending>(Pending{std::move(append), Pending::Kind::replayed}));
    }
  }
  telemetry::info("journal_replayed", {{"readings", readings}});
  (void)await_commit({});
}

void Appends::offer(const Moment& now) {
  std::unique_lock lock(mutex_);
  while (!pending_.empty()) {
    const std::shared_ptr<Pending> next = pending_.front();
    lock.unlock();
    auto& append = std::get<replication::Append>(next->append);
    const bool journalled = next->kind == Pending::Kind::journalled;
    if (journalled) append.first_row = journal_->next_row();
    const Result<void> taken = core_.replica.step(now, next->append);
    const bool needs_commit =
        taken.ok() && journalled && !journal_->add(append, core_.options.replica.origin.boot);
    core_.carry_out(now);
    if (!taken.ok() && taken.error().code == Errc::backpressure) return;
    if (!taken.ok() && next->kind == Pending::Kind::replayed)
      journal_->refused(append, taken.error());
    lock.lock();
    next->result = taken.ok() ? Result<bool>(needs_commit) : taken.error();
    pending_.pop_front();
    taken_.notify_all();
  }
  lock.unlock();
  if (!std::exchange(flush_wanted_, false)) return;
  (void)core_.replica.step(now, replication::Flush{});
  core_.carry_out(now);
}

void Appends::before_flush(const Moment& now) {
  offer(now);
  const std::lock_guard lock(mutex_);
  flush_wanted_ = !pending_.empty();
  unflushed_ = 0;
}

Result<void> Appends::flush(std::chrono::milliseconds timeout) {
  std::unique_lock lock(mutex_);
  const replication::Ticket ticket = last_ticket_;
  lock.unlock();
  core_.loop.run_or_post([this](const Moment& now) { core_.step(now, replication::Flush{}); });
  lock.lock();
  if (!durable_changed_.wait_for(lock, timeout,
                                 [&] { return durable_ticket_ >= ticket || ended_; }))
    return {Errc::timeout, "readings are not on the disk yet"};
  if (durable_ticket_ < ticket) return {Errc::closed, "the node stopped"};
  return {};
}

Result<void> Appends::await_commit(const std::stop_token& stop) {
  for (int tries = 1;; ++tries) {
    Result<void> flushed = flush(kWaiterPoll);
    if (flushed.ok() || flushed.error().code != Errc::timeout) return flushed;
    if (stop.stop_requested())
      return {Errc::closed, "the node stopped while it waited for the disk"};
    if (tries * kWaiterPoll >= kFullDiskPatience && !core_.disk->state().writable)
      return waits_in_memory();
  }
}

// The disk's thread asks for the Flush when it is ready to commit. So all writers that have come
// during one commit share an entry, a signature and the next commit.
void Appends::when_durable(std::stop_token stop, Node::OnDurable done) {
  std::unique_lock lock(mutex_);
  if (const bool durable = durable_ticket_ >= last_ticket_; durable || ended_) {
    lock.unlock();
    return done(durable ? Result<void>() : Error{Errc::closed, "the node stopped"});
  }
  const Instant now = steady_now();
  waiters_.push_back({last_ticket_, now, std::move(stop), std::move(done)});
  const bool is_first = ++unflushed_ == 1, is_complete = unflushed_ >= expected_;
  lock.unlock();
  core_.loop.wake_at(now + kFullDiskPatience);
  if (is_first || is_complete) core_.disk->flush_after(is_complete ? Duration() : kCommitGather);
}

// Needs mutex_ and the turn.
void Appends::answer_first(const Result<void>& result) {
  core_.loop.after_task([done = std::move(waiters_.front().done), result] { done(result); });
  waiters_.pop_front();
}

void Appends::on_durable(replication::Ticket ticket) {
  std::unique_lock lock(mutex_);
  durable_ticket_ = std::max(durable_ticket_, ticket);
  const std::size_t writers = waiters_.size();
  while (!waiters_.empty() && waiters_.front().ticket <= durable_ticket_) answer_first({});
  const bool answered = waiters_.size() < writers;
  if (answered) expected_ = writers * 3 / 4;
  const bool awaits_answered = answered && unflushed_ > 0 && unflushed_ < expected_;
  lock.unlock();
  durable_changed_.notify_all();
  if (awaits_answered) core_.disk->flush_after(kCommitGather);
}

void Appends::expire(Instant now) {
  if (now < next_wake()) return;
  const bool writable = core_.disk->state().writable;
  const std::lock_guard lock(mutex_);
  expire_at_ = now + kWaiterPoll;
  while (!waiters_.empty() && now - waiters_.front().since >= kFullDiskPatience) {
    const Waiter& first = waiters_.front();
    if (writable && now - first.since < kCommitPatience && !first.stop.stop_requested()) return;
    answer_first(
        writable ? Error{Errc::timeout, "the readings are not on the disk yet, but may get there"}
                 : waits_in_memory());
  }
}

Instant Appends::next_wake() const {
  const std::lock_guard lock(mutex_);
  if (waiters_.empty()) return Instant::max();
  return std::max(waiters_.front().since + kFullDiskPatience, expire_at_);
}

void Appends::close() {
  const std::lock_guard lock(mutex_);
  closed_ = true;
}

bool Appends::closed() const {
  const std::lock_guard lock(mutex_);
  return closed_;
}

void Appends::end() {
  std::unique_lock lock(mutex_);
  ended_ = true;
  for (const auto& pending : std::exchange(pending_, {}))
    pending->result = Error{Errc::closed, "the node is stopping"};
  const std::deque<Waiter> waiters = std::exchange(waiters_, {});
  lock.unlock();
  taken_.notify_all();
  durable_changed_.notify_all();
  for (const Waiter& waiter : waiters) waiter.done(Error{Errc::closed, "the node stopped"});
}

}  // namespace dunlin::node
