#include "gateway/consensus/consensus.h"

#include <condition_variable>
#include <thread>

#include "common/base/telemetry/log.h"
#include "common/base/time/wall_clock.h"
#include "common/security/keys.h"
#include "gateway/consensus/ledger.h"
#include "gateway/consensus/local_copy.h"
#include "gateway/consensus/proposal.h"

namespace dunlin::gateway {

namespace {

using tables::WriteOutcome;

constexpr auto kAskEtcdEvery = std::chrono::milliseconds(500);
// A query that wants current rows first queues a CONSENSUS REFRESH. At most this many refreshes may
// be in the queue, so that writes still find room.
constexpr std::size_t kRefreshesMax = 2;
// This error means that tables.db was reopened, or that etcd compacted a revision while we read it.
// Either way, the gateway must compare all its rows with etcd again.
constexpr Errc kStartOver = Errc::compacted;

Error nothing_written(const Error& why) {
  const bool local = why.code == Errc::backpressure || why.code == Errc::storage_full;
  return {local ? why.code : Errc::not_connected, "nothing was written: " + why.context};
}

// Runs `work`, and repeats it up to three times while it fails with kStartOver.
Result<void> with_restarts(const std::function<Result<void>()>& work) {
  Result<void> done = work();
  for (int n = 0; n < 3 && !done.ok() && done.error().code == kStartOver; ++n) done = work();
  return done;
}

Error perhaps_written(const std::string& why) {
  return {Errc::timeout, "the write may have happened, or may still happen: " + why};
}

// Writes agreed tables optimistically. A write first tries its SQL on the local tables, which hold
// the state that `head_` names. One etcd transaction then stores the changed rows, provided that
// etcd's head still equals `head_`. Otherwise the gateway applies the writes that it has missed,
// and runs the SQL again.
class Consensus final : public tables::Agreement {
 public:
  Consensus(const Etcd& etcd, const std::string& fleet, ConsensusHealth& health,
            tables::RunTableStep run_step)
      : ledger_(etcd, fleet, stop_.get_token()),
        health_(health),
        run_step_(std::move(run_step)),
        follower_([this] { follow(); }) {}
  ~Consensus() override { stop_.request_stop(); }

  Result<WriteOutcome> write(const tables::Sql& sql, bool dry) override {
    const std::optional<std::string> command = tables::consensus_command(sql.text);
    if (command && (dry || (command != "refresh" && command != "recover"))) {
      return {Errc::invalid_argument,
              "use CONSENSUS REFRESH or CONSENSUS RECOVER, without a dry run"};
    }
    const Instant deadline = steady_now() + ledger_.timeout();
    const auto in_turn = [&]() -> Result<WriteOutcome> {
      if (const Result<void> turn = wait_for_turn(deadline, command == "refresh"); !turn.ok())
        return nothing_written(turn.error());
      Result<WriteOutcome> outcome = !command               ? decide(sql, dry, deadline)
                                     : command == "recover" ? recover()
                                                            : refresh();
      end_turn();
      return outcome;
    };
    Result<WriteOutcome> outcome = in_turn();
    if (!dry && !command) health_.count(outcome.ok() ? nullptr : &outcome.error());
    return outcome;
  }

 private:
  // ---- Writers take turns in the order of their arrival. follow() runs while none waits. ----

  Result<void> wait_for_turn(Instant deadline, bool refreshes) {
    std::unique_lock lock(mutex_);
    DUNLIN_TRY(health_.reachable());
    if (writers_.size() == kWaitingMax)
      return {Errc::backpressure, "too many writes to agreed tables wait; try again"};
    if (refreshes && refreshers_.size() == kRefreshesMax)
      return {Errc::backpressure, "other current reads are under way; try again"};
    writers_.push_back(std::this_thread::get_id());
    if (refreshes) refreshers_.push_back(std::this_thread::get_id());
    const bool free = turn_ended_.wait_for(lock, deadline - steady_now(), [this] {
      return !following_ && writers_.front() == std::this_thread::get_id();
    });
    Result<void> turn = health_.reachable();
    if (turn.ok() && !free) turn = {Errc::backpressure, "etcd is slow or busy; try again"};
    if (!turn.ok()) {
      lock.unlock();
      end_turn();
    }
    return turn;
  }

  void end_turn() {
    const std::lock_guard lock(mutex_);
    std::erase(writers_, std::this_thread::get_id());
    std::erase(refreshers_, std::this_thread::get_id());
    turn_ended_.notify_all();
  }

  // Applies the writes of other gateways to the local tables. Pauses while a local write runs or
  // waits, because a write fetches the missed writes from etcd anyway.
  void follow() {
    std::unique_lock lock(mutex_);
    while (!stop_.stop_requested()) {
      if (writers_.empty()) {
        following_ = true;
        lock.unlock();
        (void)catch_up();
        lock.lock();
        following_ = false;
        turn_ended_.notify_all();
      }
      std::condition_variable_any().wait_for(lock, stop_.get_token(), kAskEtcdEvery,
                                             [] { return false; });
    }
  }

  // ---- Only the thread whose turn it is calls the functions below. ----

  // Runs `ask` on the thread that owns the tables. `ask` may outlive this call, so it must own its
  // data.
  template <typename T>
  Result<T> ask_copy(std::function<Result<T>(LocalCopy&)> ask) {
    const auto answer = std::make_shared<std::optional<T>>();
    DUNLIN_TRY(change_copy([answer, ask](LocalCopy& copy) -> Result<tables::Written> {
      DUNLIN_ASSIGN(T value, ask(copy));
      answer->emplace(std::move(value));
      return tables::Written{};
    }));
    return std::move(**answer);
  }

  Result<SharedTables::Written> change_copy(
      std::function<Result<tables::Written>(LocalCopy&)> step) {
    Result<SharedTables::Written> written =
        run_step_([step, id = copy_](tables::Tables& tables) -> Result<tables::Written> {
          LocalCopy& copy = LocalCopy::of(tables);
          if (id && copy.id() != id) return {kStartOver, "tables.db was opened again"};
          return step(copy);
        });
    if (!written.ok() && written.error().code == kStartOver) copy_.reset();
    return written;
  }

  Result<void> begin_check(bool all) {
    const auto begin = [all, from = head_.lost_from](LocalCopy& copy) -> Result<std::uint64_t> {
      copy.report_dropped_rows_from(from);
      DUNLIN_TRY(copy.begin_check(all));
      return copy.id();
    };
    DUNLIN_ASSIGN(copy_, ask_copy<std::uint64_t>(begin));
    return {};
  }

  Result<std::string> first_missing() {
    return ask_copy<std::string>([](LocalCopy& copy) { return copy.first_missing(); });
  }

  // Applies changes that were read from etcd to the local tables, and appends them to our log.
  Result<void> adopt(std::vector<tables::Change> changes) {
    const auto all = std::make_shared<const std::vector<tables::Change>>(std::move(changes));
    const auto taken = std::make_shared<std::size_t>();
    for (std::size_t next = 0; next < all->size(); next += *taken) {
      DUNLIN_ASSIGN(const SharedTables::Written written,
                    change_copy([all, next, taken](LocalCopy& copy) {
                      return copy.adopt(std::span(*all).subspan(next), *taken);
                    }));
      if (written.entry > 0) logged_ = written;
    }
    return {};
  }

  // Applies the writes in `news`, and advances `head_`. Returns false if these writes do not lead
  // from `head_` to etcd's present head, or if that head was written in another etcd cluster.
  Result<bool> advance(Ledger::News news) {
    if (!news.changes || (news.head.revision > 0 && news.head.cluster != news.cluster))
      return false;
    DUNLIN_TRY(adopt(*std::move(news.changes)));
    head_ = news.head;
    cluster_ = news.cluster;
    return true;
  }

  // Tries to store `change` in etcd as the write with the number `revision`.
  Result<Ledger::News> append(tables::Change change, std::uint64_t revision, bool halted) {
    const std::uint64_t lost_from = halted && head_.lost_from == 0 ? revision : head_.lost_from;
    return ledger_.append(head_, {{revision, security::random_u64(), cluster_, halted, lost_from},
                                  std::move(change)});
  }

  // Compares all local rows with etcd, and applies the newer ones from etcd. Returns a description
  // of the data that etcd has lost, or "".
  Result<std::string> compare_all() {
    copy_.reset();
    const auto compare = [this]() -> Result<std::string> {
      DUNLIN_TRY(begin_check(true));
      DUNLIN_ASSIGN(const Ledger::News news, ledger_.news_since(head_));
      DUNLIN_TRY(ledger_.read_state(news, std::bind_front(&Consensus::adopt, this)));
      head_ = news.head;
      cluster_ = news.cluster;
      DUNLIN_ASSIGN(const std::string missing, first_missing());
      if (!missing.empty()) return "etcd lacks " + missing;
      return std::string(head_.revision > 0 && head_.cluster != cluster_
                             ? "etcd was restored into another cluster"
                             : "");
    };
    Result<std::string> loss = compare();
    if (!loss.ok()) copy_.reset();
    return loss;
  }

  // Applies all new writes from etcd. If etcd has lost writes, halts the writes of all gateways.
  Result<void> apply_news() {
    // Check that etcd answers before a full comparison. Otherwise the gateway would list all its
    // rows again and again while etcd is down.
    if (!copy_) DUNLIN_TRY(ledger_.news_since(head_));
    if (copy_) {
      DUNLIN_TRY(begin_check(false));
      DUNLIN_ASSIGN(Ledger::News news, ledger_.news_since(head_));
      DUNLIN_ASSIGN(const bool advanced, advance(std::move(news)));
      DUNLIN_ASSIGN(const std::string missing, first_missing());
      if (advanced && (missing.empty() || head_.halted)) return {};
    }
    DUNLIN_ASSIGN(const std::string loss, compare_all());
    if (loss.empty()) return {};
    loss_ = loss;
    if (head_.halted && head_.cluster == cluster_) return {};
    // Treat the local tables as unchecked until etcd has recorded that agreed writes are halted.
    // If that request fails, the gateway must compare all rows again before it can write.
    const std::optional<std::uint64_t> compared = std::exchange(copy_, std::nullopt);
    DUNLIN_ASSIGN(const Ledger::News news, append(change_with({}), head_.revision + 1, true));
    if (!news.written || news.head.revision != head_.revision + 1) return {kStartOver, loss};
    head_ = news.head;
    copy_ = compared;
    return {};
  }

  // Like apply_news(), but also updates the health, and fails if writes are halted.
  Result<void> catch_up() {
    Result<void> done = with_restarts([this] { return apply_news(); });
    if (!done.ok()) {
      if (!stop_.stop_requested()) health_.unavailable(done.error());
      return done;
    }
    if (!head_.halted) {
      loss_.clear();
      health_.available(head_.revision);
      return done;
    }
    const Error halted{
        Errc::not_connected,
        "agreed tables are halted, because " +
            (loss_.empty() ? "a gateway found that etcd has lost writes" : loss_) +
            "; let all gateways replicate, then run `dunlin sql 'CONSENSUS RECOVER'`"};
    health_.halted(halted);
    return halted;
  }

  Result<WriteOutcome> refresh() {
    if (const Result<void> done = catch_up(); !done.ok()) return nothing_written(done.error());
    return WriteOutcome{};
  }

  // Tries the SQL on the local tables and rolls it back. Returns nothing if writes are halted, or
  // if the tables may differ from the state that `head_` names.
  std::optional<Result<Proposal>> rehearse(const tables::Sql& sql, bool dry) {
    if (!copy_ || head_.halted) return std::nullopt;
    using Rehearsed = std::optional<Result<Proposal>>;
    Result<Rehearsed> rehearsed = ask_copy<Rehearsed>(
        [sql, dry, revision = head_.revision + 1](LocalCopy& copy) -> Result<Rehearsed> {
          if (!copy.confirmed()) return Rehearsed();
          return Rehearsed(propose(copy.tables(), sql, revision, dry));
        });
    if (rehearsed.ok()) return *std::move(rehearsed);
    if (rehearsed.error().code == kStartOver) return std::nullopt;
    return Result<Proposal>(nothing_written(rehearsed.error()));
  }

  Result<WriteOutcome> decide(const tables::Sql& sql, bool dry, Instant deadline) {
    // The local tables may be outdated. So before we refuse a write, or report that it changes
    // nothing, we must have asked etcd for its head during this call. `current` records that.
    bool current = false;
    do {
      std::optional<Result<Proposal>> proposal = rehearse(sql, dry);
      // Report slow SQL as `too_large`, because `timeout` means that the write may have happened.
      if (proposal && !proposal->ok() && proposal->error().code == Errc::timeout)
        return {Errc::too_large, "nothing was written: " + proposal->error().context};
      const bool writes = proposal && proposal->ok() && !(*proposal)->empty() && !dry;
      if (proposal && !writes && current) {
        if (!proposal->ok()) return proposal->error();
        return WriteOutcome{{.returned = std::move((*proposal)->returned)},
                            std::move((*proposal)->description)};
      }
      current = true;
      if (writes) {
        Result<Ledger::News> news = append((*proposal)->change, head_.revision + 1, false);
        if (!news.ok()) {
          health_.unavailable(news.error());
          return news.error().code == Errc::timeout ? perhaps_written(news.error().context)
                                                    : nothing_written(news.error());
        }
        if (news->written) return conclude(*std::move(news), **proposal);
        if (const Result<bool> advanced = advance(*std::move(news)); advanced.ok() && *advanced)
          continue;
      }
      if (const Result<void> done = catch_up(); !done.ok()) return nothing_written(done.error());
    } while (steady_now() < deadline);
    return nothing_written(
        {Errc::backpressure, "other gateways wrote first in every attempt; try again"});
  }

  // Applies our own write locally after etcd has stored it. The write has succeeded even if this
  // gateway cannot apply it now.
  Result<WriteOutcome> conclude(Ledger::News news, const Proposal& proposal) {
    const bool same_cluster = news.cluster == cluster_;
    logged_ = {};
    if (const Result<bool> advanced = advance(std::move(news)); advanced.ok() && *advanced) {
      if (!head_.halted) health_.available(head_.revision);
    } else {
      (void)catch_up();
    }
    if (!same_cluster) return perhaps_written("etcd was restored, so agreed tables are halted");
    return WriteOutcome{
        {proposal.rows, logged_.entry, logged_.epoch, logged_.track, proposal.returned}};
  }

  Result<WriteOutcome> recover() {
    WriteOutcome outcome;
    const Result<void> done = with_restarts([&] { return write_missing(outcome.written.rows); });
    if (done.ok()) return outcome;
    if (done.error().code != kStartOver) return done.error();
    return {Errc::backpressure, done.error().context + "; run CONSENSUS RECOVER again"};
  }

  // Writes the rows and definitions that etcd has lost back to etcd, from the local tables. Adds
  // the number of rows to `rows`. Then ends the halt, so that all gateways may write again.
  Result<void> write_missing(std::size_t& rows) {
    if (catch_up().ok()) return {};
    DUNLIN_TRY(health_.reachable());
    DUNLIN_TRY(compare_all());
    // Continue with a much higher revision. Then all later writes win over the lost ones, even over
    // lost writes that this gateway has never seen.
    DUNLIN_ASSIGN(std::uint64_t revision, ask_copy<std::uint64_t>(&LocalCopy::revision_of_missing));
    revision = (std::max(revision, head_.revision) / kRevisionJump + 2) * kRevisionJump;
    while (head_.halted) {
      DUNLIN_ASSIGN(tables::Change change,
                    ask_copy<tables::Change>([next = ++revision](LocalCopy& copy) {
                      return copy.snapshot_of_missing(next);
                    }));
      for (const tables::Change::Part& part : change.parts) rows += part.rows.size();
      const bool more = !change.parts.empty() || !change.definitions.empty();
      if (!more) {
        DUNLIN_ASSIGN(const bool confirmed, ask_copy<bool>(&LocalCopy::confirmed));
        if (!confirmed) return {kStartOver, "further lost rows have arrived"};
      }
      DUNLIN_ASSIGN(Ledger::News news, append(std::move(change), revision, more));
      const bool alone = news.written && news.head.revision == revision;
      DUNLIN_ASSIGN(const bool advanced, advance(std::move(news)));
      if (!alone || !advanced)
        return {Errc::backpressure, "another gateway wrote meanwhile; run CONSENSUS RECOVER again"};
    }
    telemetry::warn("consensus_recovered", {{"rows", rows}, {"revision", revision}});
    return catch_up();
  }

  std::stop_source stop_;
  Ledger ledger_;
  ConsensusHealth& health_;
  const tables::RunTableStep run_step_;

  Head head_;            // the local tables have all writes up to this one, if `copy_` is set
  std::string cluster_;  // the id of the etcd cluster that answered last
  std::optional<std::uint64_t> copy_;  // the id of the LocalCopy that was compared with etcd
  std::string loss_;                   // what this gateway found missing in etcd
  SharedTables::Written logged_;       // the log entry that adopt() has appended last

  std::mutex mutex_;
  std::condition_variable turn_ended_;
  std::vector<std::thread::id> writers_;     // guarded by mutex_; the first one has the turn
  std::vector<std::thread::id> refreshers_;  // guarded by mutex_; the writers that only refresh
  bool following_ = false;                   // guarded by mutex_; the follower has the turn
  std::jthread follower_;
};

}  // namespace

tables::StartAgreement consensus_through(const std::optional<Etcd>& etcd, const std::string& fleet,
                                         ConsensusHealth& health) {
  if (!etcd) return {};
  return [cluster = *etcd, fleet, &health](tables::RunTableStep run_step) {
    return std::make_unique<Consensus>(cluster, fleet, health, std::move(run_step));
  };
}

}  // namespace dunlin::gateway
