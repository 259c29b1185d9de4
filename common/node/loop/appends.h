#pragma once

#include <condition_variable>
#include <deque>
#include <memory>
#include <mutex>
#include <optional>
#include <stop_token>
#include <vector>

#include "common/node/journal.h"
#include "common/node/loop/core.h"

namespace dunlin::node {

// Takes a node's own readings to the replica and the journal, in the order of their tickets, and
// tells their writers when they are durable.
class Appends {
 public:
  Appends(Core& core, std::unique_ptr<Journal> journal)
      : core_(core), journal_(std::move(journal)) {}

  // Any thread may call these functions; see Node.
  Result<void> append(StreamSchema schema, Rows rows, AppendOptions options,
                      const std::stop_token& stop);
  Result<void> try_append(const StreamSchema& schema, const Rows& rows, AppendOptions options);
  Result<void> flush(std::chrono::milliseconds timeout);
  void when_durable(std::stop_token stop, Node::OnDurable done);
  std::uint64_t journal_id() const { return journal_->id(); }

  // Stores what the journal has kept from the last run, and waits for the commit.
  void replay(std::vector<replication::Append> appends);
  void close();  // refuses new appends
  bool closed() const;
  void end();  // answers all who still wait; call it after the loop has stopped
  void close_journal() { journal_->close(); }

  // The remaining functions need the turn.

  // Offers the waiting appends to the replica, up to the first one for which it has no room.
  void offer(const Moment& now);
  void before_flush(const Moment& now);  // call it before the replica gets a Flush
  void on_write(const replication::Write& write) { journal_->on_write(write); }
  void on_written(const replication::WriteFinished& done) { journal_->on_write_finished(done); }
  void on_durable(replication::Ticket ticket);
  // Gives up on callers of when_durable() that have waited for too long.
  void expire(Instant now);
  Instant next_wake() const;

 private:
  struct Pending {
    replication::Input append;
    enum class Kind : std::uint8_t { plain, journalled, replayed } kind = Kind::plain;
    // Whether the caller must wait for the commit. Guarded by mutex_.
    std::optional<Result<bool>> result = {};
  };
  struct Waiter {
    replication::Ticket ticket = 0;
    Instant since;
    std::stop_token stop;
    Node::OnDurable done;
  };

  Result<void> await_commit(const std::stop_token& stop);
  void answer_first(const Result<void>& result);

  Core& core_;
  const std::unique_ptr<Journal> journal_;
  bool flush_wanted_ = false;  // a Flush has come while appends waited for room; needs the turn

  mutable std::mutex mutex_;
  std::condition_variable taken_, durable_changed_;
  std::deque<std::shared_ptr<Pending>> pending_;  // only the thread with the turn removes any
  replication::Ticket last_ticket_ = 0, durable_ticket_ = 0;
  std::deque<Waiter> waiters_;  // the oldest comes first
  std::size_t unflushed_ = 0;   // waiters since the last Flush
  std::size_t expected_ = 0;    // how many waiters the next commit should have
  Instant expire_at_{};         // expire() does nothing before this time
  bool closed_ = false, ended_ = false;
};

}  // namespace dunlin::node
