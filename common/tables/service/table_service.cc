#include "common/tables/service/table_service.h"

#include "common/base/problems/problem_table.h"
#include "common/base/request_budget.h"
#include "common/base/telemetry/log.h"
#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"
#include "common/http/message.h"
#include "common/query/sql/statement.h"
#include "common/storage/tables_off.h"
#include "common/tables/service/recent_authors.h"

namespace dunlin::tables {

namespace {

using std::chrono::seconds;

constexpr std::size_t kJobsMax = 64;
constexpr auto kTimeout = seconds(10);  // how long a caller waits for its write
// How often we check all logs for table changes. We must poll because some changes raise no event,
// for example those that become usable when their author's certificate arrives.
constexpr auto kRescanEvery = seconds(60);

void note_author(Tables& tables, const Sql& sql, const Written& written, UtcMicros time) {
  if (!written.op || sql.user.empty()) return;
  RecentAuthors::Write write{time, sql.user};
  if (written.track != kManagementTrack) {
    if (lower(sql.text).find("fleet_replacements") == std::string::npos) return;
    const SqlResult changes = tables.describe(written);
    for (const SqlValues& row : changes.rows) {
      if (std::get<std::string>(row[0]) == "fleet_replacements")
        write.replaced += std::get<std::string>(row[1]);
    }
  }
  RecentAuthors::of_process().note(std::move(write));
}

}  // namespace

std::unique_ptr<TableService> TableService::start(node::ChangeLog& log, const std::string& data_dir,
                                                  const StartAgreement& agreement,
                                                  OnEvent observer) {
  ::unlink(storage::off_mark_of(tables_file_in(data_dir)).c_str());
  std::unique_ptr<TableService> service(new TableService(log, data_dir, std::move(observer)));
  const auto run_step = [s = service.get()](TableStep step) -> Result<Written> {
    DUNLIN_ASSIGN(const Outcome outcome, s->submit(std::move(step), false));
    return outcome.written;
  };
  if (agreement) service->agreement_ = agreement(run_step);
  log.on_event([s = service.get()](const Event& event) { s->on_node_event(event); });
  service->thread_ =
      std::jthread([s = service.get()](const std::stop_token& stop) { s->run(stop); });
  service->version_.wait(0);  // the first round opens tables.db, so the caller can read at once
  return service;
}

TableService::~TableService() {
  log_.on_event({});
  events_.set({});
  agreement_.reset();
  thread_.request_stop();
  thread_.join();
  for (const std::shared_ptr<Job>& job : jobs_)
    job->finish({Errc::closed, "the program is stopping; nothing was written"});
}

void TableService::Job::finish(Result<Outcome> outcome) {
  if (transaction)
    transaction->end(outcome.ok() ? Transaction::Answer(outcome->written) : outcome.error());
  done.set_value(std::move(outcome));
}

Result<TableService::Outcome> TableService::execute(const std::string& user,
                                                    const std::string& text,
                                                    const SqlValues& values, bool administers,
                                                    bool dry) {
  const auto sql = std::make_shared<Sql>(sql_of(text, values));
  sql->user = user;
  sql->administers = administers;
  const bool defines = query::kind_of_statement(sql->text) == query::StatementKind::defines;
  const auto step = [sql, defines, dry](Tables& tables) {
    const RequestBudget::Scope scope;
    const UtcMicros now = utc_now();
    Result<tables::Written> written = defines ? tables.define(*sql, now) : tables.write(*sql, now);
    if (written.ok() && !dry) note_author(tables, *sql, *written, now);
    return written;
  };
  Result<Outcome> outcome = submit(step, dry);
  if (!outcome.ok() && outcome.error().reason == kNeedsConsensus && agreement_)
    outcome = agreement_->write(*sql, dry);
  if (!outcome.ok() && !dry)
    publish({Event::Kind::refused, log_.tables_log().node.to_string(), outcome.error().context});
  return outcome;
}

Result<TableService::Outcome> TableService::submit(TableStep step, bool dry) {
  const auto job = std::make_shared<Job>(Job{std::move(step), dry});
  std::future<Result<Outcome>> done = job->done.get_future();
  {
    const std::lock_guard lock(mutex_);
    if (jobs_.size() == kJobsMax)
      return {Errc::backpressure, "too many writes to the tables wait; try again"};
    jobs_.push_back(job);
  }
  wake_.notify_all();
  if (done.wait_for(kTimeout) == std::future_status::ready) return done.get();
  const std::lock_guard lock(mutex_);
  if (std::erase(jobs_, job) > 0)
    return {Errc::backpressure, "the tables are busy; nothing was written"};
  return {Errc::timeout,
          "the disk is slow or full; the write may still happen, unless the program stops first"};
}

Result<SharedTables::Written> TableService::write(const std::string& sql, const SqlValues& values) {
  return write_as("", sql, values);
}

Result<SharedTables::Written> TableService::write_as(const std::string& user,
                                                     const std::string& sql,
                                                     const SqlValues& values, bool administers) {
  DUNLIN_ASSIGN(const Outcome outcome, execute(user, sql, values, administers, false));
  return outcome.written;
}

Result<SqlResult> TableService::dry_run(const std::string& sql, const SqlValues& values) {
  return dry_run_as("", sql, values);
}

Result<SqlResult> TableService::dry_run_as(const std::string& user, const std::string& sql,
                                           const SqlValues& values, bool administers) {
  DUNLIN_ASSIGN(Outcome outcome, execute(user, sql, values, administers, true));
  return std::move(outcome.changes);
}

Result<SharedTables::Written> TableService::transact(Step step) {
  std::unique_lock lock(mutex_);
  if (step.kind != Step::Kind::begin) {
    const std::shared_ptr<Transaction> open = transaction_;
    lock.unlock();
    if (open && open->id == step.transaction) return open->send(std::move(step), kTimeout);
    return step.kind == Step::Kind::roll_back ? Result<Written>(Written()) : Transaction::ended();
  }
  // A client that waited here would take a thread of the server from the open transaction.
  if ((transaction_ && !transaction_->has_ended()) || jobs_.size() == kJobsMax)
    return Error{Errc::backpressure, "another transaction is open; try again", http::kBusy};
  transaction_ = std::make_shared<Transaction>(step.transaction);
  const auto run = [this, open = transaction_](Tables& tables) {
    return open->run(tables, thread_.get_stop_token());
  };
  jobs_.push_back(std::make_shared<Job>(Job{run, false, transaction_}));
  wake_.notify_all();
  return Written();
}

Result<std::size_t> TableService::gateways_holding(const Written& written) {
  return log_.gateways_holding(written);
}

bool TableService::is_catching_up() {
  const std::lock_guard lock(mutex_);
  return caught_up_.has_value();
}

Result<void> TableService::on_event(OnEvent callback) {
  events_.set(std::move(callback));
  return {};
}

void TableService::on_node_event(const Event& event) {
  if (event.kind != Event::Kind::change && event.kind != Event::Kind::caught_up)
    return publish(event);
  {
    const std::lock_guard lock(mutex_);
    changed_ = true;
    if (event.kind == Event::Kind::caught_up) caught_up_ = event;
  }
  wake_.notify_all();
}

void TableService::publish(const Event& event) {
  events_.push(event);
  if (observer_) observer_(event);
}

void TableService::warn(std::string_view name, const Error& error) {
  const auto repeated = warnings_.pass(std::string(name), steady_now());
  if (!repeated) return;
  telemetry::warn(name, {{"reason", error.message()}, {"repeated", *repeated}});
  publish({Event::Kind::error, "", error.context});
}

// ---- the thread ----

void TableService::run(const std::stop_token& stop) {
  next_rescan_ = steady_now() + kRescanEvery;
  while (!stop.stop_requested()) {
    const Result<bool> more = apply(stop);
    if (version_++ == 0) version_.notify_all();
    if (!more.ok() || !*more) note_problems(more);
    if (!more.ok()) {
      warn("tables_behind", more.error());
      feed_.reset();
    }
    const bool busy = more.ok() && ((feed_->is_built() && compact(stop)) || *more);
    if (const std::shared_ptr<Job> job = next_job(stop, busy)) {
      Result<Outcome> outcome = run_job(*job, stop);
      version_ += 1;
      job->finish(std::move(outcome));
    }
  }
}

void TableService::note_problems(const Result<bool>& applied) {
  const Result<std::vector<Problem>> found = applied.ok() ? feed_->problems() : applied.error();
  if (found.ok()) return log_.problems().set("tables", *found);
  if (found.error().code == Errc::closed) return;
  log_.problems().set("tables",
                      make_problem("tables_behind",
                                   "The tables are not kept up to date: " + found.error().context));
}

// Applies the next batch of logged changes to the tables. Returns false when nothing is left.
Result<bool> TableService::apply(const std::stop_token& stop) {
  bool changed = false;
  {
    const std::lock_guard lock(mutex_);
    changed = std::exchange(changed_, false);
  }
  if (!feed_) DUNLIN_TRY(open_feed());
  if (damage_) DUNLIN_TRY(feed_->begin_anew(*damage_));
  if (std::exchange(damage_, {}) || changed) DUNLIN_TRY(feed_->poll());
  DUNLIN_ASSIGN(const bool applies, feed_->step());
  DUNLIN_ASSIGN(const bool repeats, repeat(stop));
  const bool more = applies || repeats;
  const std::lock_guard lock(mutex_);
  if (!more && !changed_ && caught_up_) {
    publish(*std::exchange(caught_up_, std::nullopt));
    if (!std::exchange(seeks_room_, true)) wrote_ = true;
  }
  return more;
}

// Logs what Tables::repeat() has, so that the next write sees those rows. Returns whether more may
// follow.
Result<bool> TableService::repeat(const std::stop_token& stop) {
  constexpr int kChangesEachRound = 50;
  if (!feed_->tables().may_repeat()) return false;
  DUNLIN_TRY(feed_->complete_own(stop));
  for (int i = 0; i < kChangesEachRound; ++i) {
    const Result<tables::Written> written = feed_->tables().repeat();
    if (written.ok() && !written->op) return false;
    const Result<Seq> entry =
        written.ok() ? append(*written, Purpose::repeat, stop) : written.error();
    if (entry.ok()) continue;
    if (entry.error().code == Errc::revoked) {
      DUNLIN_TRY(open_feed());  // the node has switched to a new log
      return true;
    }
    if (entry.error().code == Errc::corrupt) damage_ = entry.error();
    if (entry.error().code != Errc::closed) warn("tables_behind", entry.error());
    return false;
  }
  return true;
}

Result<void> TableService::open_feed() {
  const LogId self = log_.tables_log();
  if (self == LogId{}) return {Errc::closed, "the node has stopped"};
  feed_.reset();  // close tables.db before opening it again
  const auto on_event = [this](const Event& event) {
    // The drops, deletes and updates of other nodes make this node's changes outdated, too.
    wrote_ = wrote_ || event.kind == Event::Kind::schema || event.kind == Event::Kind::change;
    const auto repeated = event.kind == Event::Kind::refused
                              ? warnings_.pass(event.subject, steady_now())
                              : std::nullopt;
    if (repeated)
      telemetry::warn("change_refused",
                      {{"node", event.subject}, {"reason", event.detail}, {"repeated", *repeated}});
    publish(event);
  };
  const auto may_rebuild = [this] { return rebuilds_.take(steady_now(), kRebuildCost); };
  DUNLIN_ASSIGN(feed_, TableFeed::open({.data_dir = data_dir_,
                                        .self = self,
                                        .gateway = log_.is_gateway(),
                                        .on_event = on_event,
                                        .limits = log_.table_limits(),
                                        .may_rebuild = may_rebuild}));
  return feed_->poll();
}

// Dequeues the next write request, or returns null. Unless `busy`, first waits for new work.
std::shared_ptr<TableService::Job> TableService::next_job(const std::stop_token& stop, bool busy) {
  std::unique_lock lock(mutex_);
  const auto has_work = [this] { return changed_ || !jobs_.empty(); };
  if (!busy) wake_.wait_for(lock, stop, next_rescan_ - steady_now(), has_work);
  if (steady_now() >= next_rescan_) {
    next_rescan_ = steady_now() + kRescanEvery;
    changed_ = wrote_ = true;  // a log may have ended, which is a reason for a snapshot, too
    seeks_room_ = true;
    if (feed_) feed_->rescan();
  }
  if (jobs_.empty()) return nullptr;
  std::shared_ptr<Job> job = std::move(jobs_.front());
  jobs_.pop_front();
  return job;
}

Result<TableService::Outcome> TableService::run_job(const Job& job, const std::stop_token& stop) {
  if (!job.dry) await_room(stop);
  if (job.transaction) {  // it cannot be repeated for a new log, as other writes are below
    log_.expect_change();
    if (feed_ && feed_->self() != log_.tables_log()) feed_.reset();
  }
  bool rebuilt = false;
  while (true) {
    if (!feed_) DUNLIN_TRY(open_feed());
    if (const Result<void> applied = feed_->complete_own(stop); !applied.ok()) {
      feed_.reset();
      return applied.error();
    }
    const Result<tables::Written> written = job.step(feed_->tables());
    if (!written.ok() && written.error().code == Errc::corrupt && !std::exchange(rebuilt, true)) {
      // tables.db is damaged. Rebuild it now, because the background work may never read the
      // damaged page and so would never start a rebuild.
      Result<void> begun = feed_->begin_anew(written.error());
      if (begun.ok()) begun = feed_->poll();
      if (!begun.ok()) {
        damage_ = begun.error();
        feed_.reset();
        return begun.error();
      }
      continue;
    }
    if (!written.ok()) return written.error();
    if (job.dry) {
      Outcome outcome{{}, feed_->tables().describe(*written)};
      feed_->tables().roll_back();
      return outcome;
    }
    if (!written->op) return Outcome{{.returned = written->returned}};
    const Result<Seq> entry = append(*written, Purpose::statement, stop);
    if (entry.ok()) {
      if (feed_->tables().defined()) rescan();  // changes of others may wait for these definitions
      return Outcome{{written->rows, *entry, feed_->self().epoch.value, written->track.value,
                      written->returned}};
    }
    if (entry.error().code != Errc::revoked) return entry.error();
    DUNLIN_TRY(open_feed());  // the node has switched to a new log, so redo the write for that log
  }
}

// Does one step of compacting this node's log of table changes (Tables::compact()), if needed.
// Returns whether more steps follow.
bool TableService::compact(const std::stop_token& stop) {
  if (!wrote_) return false;
  if (!feed_->tables().compacting()) full_ = log_.is_full(stop);
  const CompactionPolicy policy{.full = full_ && seeks_room_};
  const auto step = [&]() -> Result<void> {
    DUNLIN_ASSIGN(const tables::Written written, feed_->tables().compact(policy));
    if (written.op) DUNLIN_TRY(append(written, Purpose::snapshot, stop));
    return {};
  }();
  if (!step.ok() && step.error().code == Errc::revoked) {
    feed_.reset();  // the node has switched to a new log, so begin again there
    return true;
  }
  if (!step.ok()) {
    warn("tables_not_compacted", step.error());
    seeks_room_ = false;
  }
  wrote_ = step.ok() && feed_->tables().compacting();
  return wrote_;
}

// Gives a full log the time to shrink, so that a write works right after the deletes that make room
// for it. The node releases the replaced entries a moment after the snapshot, or after its Ack.
void TableService::await_room(const std::stop_token& stop) {
  constexpr auto kSnapshotTimeMax = seconds(5);
  constexpr auto kLookEvery = std::chrono::milliseconds(5);
  constexpr int kLooksMax = 400;
  if (!full_ || !feed_ || !feed_->is_built() || !(full_ = log_.is_full(stop))) return;
  wrote_ = true;
  const Instant deadline = steady_now() + kSnapshotTimeMax;
  while (feed_ && !stop.stop_requested() && steady_now() < deadline && compact(stop)) {
  }
  if (!std::exchange(freed_, false)) return;
  for (int i = 0; i < kLooksMax && (full_ = log_.is_full(stop)); ++i)
    std::this_thread::sleep_for(kLookEvery);
}

// Appends a change durably to this node's log, then commits the open transaction of tables.db.
// Rolls the transaction back if the append fails.
Result<Seq> TableService::append(const tables::Written& written, Purpose purpose,
                                 const std::stop_token& stop) {
  const LogId log{feed_->self().node, feed_->self().epoch, written.track};
  const bool of_snapshot = purpose == Purpose::snapshot;
  const Result<Seq> entry = log_.change(
      {log, *written.op, of_snapshot, written.frees || purpose == Purpose::repeat}, stop);
  if (!entry.ok()) {
    feed_->tables().roll_back();
    if (entry.error().code == Errc::storage_full && !of_snapshot) wrote_ = true;
    return entry;
  }
  freed_ = of_snapshot;
  wrote_ = true;
  if (const Result<void> done = feed_->tables().commit(*entry); !done.ok()) {
    // The write is durable in the log, but committing it to tables.db failed. It will be applied
    // from the log later.
    warn("tables_behind", done.error());
    rescan();
  }
  return entry;
}

void TableService::rescan() {
  feed_->rescan();
  const std::lock_guard lock(mutex_);
  changed_ = true;
}

}  // namespace dunlin::tables
