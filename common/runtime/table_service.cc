#include "common/runtime/table_service.h"

#include "common/base/wall_clock.h"
#include "common/query/statement.h"
#include "common/telemetry/log.h"

namespace dunlin::runtime {

namespace {

using std::chrono::seconds;

constexpr std::size_t kJobsMax = 64;
constexpr auto kPatience = seconds(10);  // of a caller
// The thread then looks at all logs, because nobody reports new certificates and moved entries.
constexpr auto kLookAgain = seconds(60);

table::Value value_of(const query::Value& value) {
  if (const auto* integer = std::get_if<std::int64_t>(&value)) return *integer;
  if (const auto* real = std::get_if<double>(&value)) return table::Value::real(*real);
  if (const auto* text = std::get_if<std::string>(&value)) return *text;
  if (const auto* blob = std::get_if<Bytes>(&value)) return table::Value::blob(*blob);
  return {};
}

}  // namespace

std::unique_ptr<TableService> TableService::start(ChangeLog& log, const std::string& data_dir) {
  std::unique_ptr<TableService> service(new TableService(log, data_dir));
  log.on_changes([s = service.get()] {
    {
      const std::lock_guard lock(s->mutex_);
      s->changed_ = true;
    }
    s->wake_.notify_all();
  });
  service->thread_ =
      std::jthread([s = service.get()](const std::stop_token& stop) { s->run(stop); });
  Result<std::unique_ptr<TableSocket>> socket = TableSocket::listen(*service, data_dir);
  if (!socket.ok()) log::warn("no_table_socket", {{"error", socket.error().message()}});
  if (socket.ok()) service->socket_ = *std::move(socket);
  return service;
}

TableService::~TableService() {
  log_.on_changes({});
  socket_.reset();
  thread_.request_stop();
  thread_.join();
  for (const std::shared_ptr<Job>& job : jobs_)
    job->done.set_value({Errc::closed, "the program stops; nothing was written"});
}

Result<SharedTables::Written> TableService::write(const std::string& sql,
                                                  std::span<const query::Value> values) {
  const auto job = std::make_shared<Job>(Job{{sql, {}}});
  for (const query::Value& value : values) job->sql.values.push_back(value_of(value));
  std::future<Result<Written>> done = job->done.get_future();
  {
    const std::lock_guard lock(mutex_);
    if (jobs_.size() == kJobsMax)
      return {Errc::backpressure, "too many writes to the tables wait; try again"};
    jobs_.push_back(job);
  }
  wake_.notify_all();
  if (done.wait_for(kPatience) == std::future_status::ready) return done.get();
  const std::lock_guard lock(mutex_);
  if (std::erase(jobs_, job) > 0)
    return {Errc::backpressure, "the tables are busy; nothing was written"};
  return {Errc::timeout,
          "the disk is slow or full; the write may still happen, unless the program stops first"};
}

Result<RowEvents> TableService::watch(const std::string& table, const std::string& cursor) {
  const std::lock_guard lock(reading_);
  return reader_.read(table, cursor);
}

void TableService::on_change(std::function<void()> callback) {
  const std::lock_guard lock(mutex_);
  on_change_ = std::move(callback);
}

void TableService::tell_watchers() {
  const std::lock_guard lock(mutex_);
  if (on_change_) on_change_();
}

// ---- the thread ----

void TableService::run(const std::stop_token& stop) {
  while (!stop.stop_requested()) {
    const Result<bool> more = fold();
    if (!more.ok()) {
      log::warn("tables_behind", {{"reason", more.error().message()}});
      feed_.reset();
    }
    if (more.ok() && *more) tell_watchers();
    const bool busy = more.ok() && (restate(stop) || *more);
    if (const std::shared_ptr<Job> job = next_job(stop, busy)) {
      job->done.set_value(write(job->sql, stop));
      tell_watchers();
    }
  }
}

// Folds one step. Returns false when nothing is left.
Result<bool> TableService::fold() {
  bool changed = false;
  {
    const std::lock_guard lock(mutex_);
    changed = std::exchange(changed_, false);
  }
  if (!feed_) DUNLIN_TRY(open_feed(log_.tables_log()));
  if (changed) DUNLIN_TRY(feed_->look());
  return feed_->step();
}

Result<void> TableService::open_feed(const LogId& self) {
  if (self == LogId{}) return {Errc::closed, "the node has stopped"};
  feed_.reset();  // closes tables.db first
  DUNLIN_ASSIGN(feed_, TableFeed::open({data_dir_, self}));
  return feed_->look();
}

// Returns the next write, or null. Waits for one unless the thread has other work.
std::shared_ptr<TableService::Job> TableService::next_job(const std::stop_token& stop, bool busy) {
  std::unique_lock lock(mutex_);
  if (!busy &&
      !wake_.wait_for(lock, stop, kLookAgain, [this] { return changed_ || !jobs_.empty(); })) {
    changed_ = true;
    if (feed_) feed_->look_at_all();
  }
  if (jobs_.empty()) return nullptr;
  std::shared_ptr<Job> job = std::move(jobs_.front());
  jobs_.pop_front();
  return job;
}

Result<SharedTables::Written> TableService::write(const table::Sql& sql,
                                                  const std::stop_token& stop) {
  while (true) {
    const LogId log = log_.tables_log();
    if (!feed_ || feed_->self() != log) DUNLIN_TRY(open_feed(log));
    DUNLIN_TRY(feed_->complete_own(stop));
    table::Tables& tables = feed_->tables();
    const UtcMicros now = utc_now();
    const query::Statement statement = query::statement_of(sql.text);
    const bool defines = statement.kind == query::Statement::Kind::defines;
    const Result<table::Written> made =
        defines ? tables.define(statement.text, now) : tables.write(sql, now);
    if (!made.ok() && made.error().code == Errc::corrupt) {  // folding may never read that page
      DUNLIN_TRY(feed_->begin_anew(made.error()));
      DUNLIN_TRY(feed_->look());
      continue;
    }
    if (!made.ok()) return made.error();
    const table::Written& written = *made;
    if (!written.op) return Written{written.rows, 0};
    const Result<Seq> entry = append(*written.op, stop);
    if (entry.ok()) return Written{written.rows, *entry};
    if (entry.error().code != Errc::revoked) return entry.error();
    // A new epoch has begun, so make the write again in its log.
  }
}

// Does one step of a restatement, if one is due. Returns whether more steps follow.
bool TableService::restate(const std::stop_token& stop) {
  if (!wrote_) return false;
  const auto step = [&]() -> Result<void> {
    DUNLIN_ASSIGN(const table::Written written, feed_->tables().restate({}));
    if (written.op) DUNLIN_TRY(append(*written.op, stop));
    return {};
  }();
  if (!step.ok()) log::warn("tables_not_restated", {{"reason", step.error().message()}});
  wrote_ = step.ok() && feed_->tables().restating();
  return wrote_;
}

// Makes an operation durable in the own log, and ends the open transaction of the tables.
Result<Seq> TableService::append(const UnknownOp& op, const std::stop_token& stop) {
  const Result<Seq> entry = log_.change(feed_->self(), op, stop);
  if (!entry.ok()) return feed_->tables().roll_back(), entry;
  wrote_ = true;
  if (const Result<void> done = feed_->tables().commit(*entry); !done.ok()) {
    // The write counts, because the log has it. Fold it.
    log::warn("tables_behind", {{"reason", done.error().message()}});
    feed_->look_at_all();
    const std::lock_guard lock(mutex_);
    changed_ = true;
  }
  return entry;
}

}  // namespace dunlin::runtime
