#include "gateway/feature.h"

#include <unistd.h>

#include <atomic>
#include <condition_variable>
#include <cstdlib>

#include "common/base/os/background_thread.h"
#include "common/base/problems/problem_table.h"
#include "common/base/telemetry/log.h"
#include "common/base/time/wall_clock.h"
#include "common/node/group/close_mark.h"
#include "common/node/node.h"
#include "common/series/scan/head_index.h"
#include "common/series/shared_for_file.h"
#include "common/storage/logs/log_file.h"
#include "gateway/history/compactor.h"
#include "gateway/history/peer_link.h"
#include "gateway/history/scrubber.h"
#include "gateway/retention/quota_keeper.h"
#include "gateway/retention/rules.h"

namespace dunlin::gateway {

namespace {

// tests/system/queries names a file, to choose which readings are compacted. The gateway then
// compacts only when that file appears, merges no chunks, and removes the file.
const char* test_pack_file() {
  return std::getenv("DUNLIN_TEST_PACK_FILE");
}

// Keeps the index of the head current, so that a query has to add only the last few segments.
class HeadIndexer {
 public:
  explicit HeadIndexer(Context& context)
      : path_(context.log_path()),
        thread_(background_thread(std::bind_front(&HeadIndexer::run, this))) {
    context.on_readings([this](const NodeId&, UtcMicros) {
      if (++arrived_ % kBatch == 0) wake_.notify_one();  // again, if the thread has missed it
    });
  }

 private:
  static constexpr int kBatch = 16;  // fewer arrivals are not worth a transaction

  void run(const std::stop_token& stop) {
    constexpr Duration kPruneEvery = std::chrono::seconds(10);
    const auto index = series::shared_for_file<series::SharedHeadIndex>(path_);
    Result<storage::Connection> db = Error{Errc::closed, ""};
    std::mutex mutex;
    std::unique_lock lock(mutex);
    for (Instant prune_at{}; !stop.stop_requested();) {
      if (!db.ok()) db = storage::open_log_file(path_);
      const Instant began = steady_now();
      const bool prunes = arrived_.exchange(0) > 0 && began >= prune_at;
      if (prunes) prune_at = began + kPruneEvery;
      // Queries are right without the index, and they report errors of the database themselves.
      if (db.ok()) (void)index->update(*db, prunes);
      if (db.ok()) sqlite3_db_release_memory(db->raw());
      const auto rest = 4 * (steady_now() - began) + std::chrono::milliseconds(50);
      wake_.wait_for(lock, stop, rest, [] { return false; });
      wake_.wait_for(lock, stop, kPruneEvery, [this] { return arrived_ >= kBatch; });
    }
  }

  const std::string path_;
  std::atomic<int> arrived_ = 0;
  std::condition_variable_any wake_;
  std::jthread thread_;
};

// Runs the compactor on a thread of its own.
class Compaction {
 public:
  Compaction(Context& context, series::OnRewrite on_rewrite)
      : context_(context),
        on_rewrite_(std::move(on_rewrite)),
        rules_(*context.find<retention::Rules>()),
        series_quota_(context.find<retention::QuotaKeeper>()->series()),
        thread_(start()) {}
  std::size_t pending() const { return pending_; }

 private:
  // A bound on the disk must hold on a busy machine, too.
  std::jthread start() {
    const auto work = std::bind_front(&Compaction::run, this);
    return context_.disk().options().retain_bytes > 0 ? std::jthread(work)
                                                      : background_thread(work);
  }

  Result<void> open() {
    node::Disk& disk = context_.disk();
    history::Options options{.bytes_max = disk.options().retain_bytes,
                             .writer_series = series_quota_,
                             .merges = test_pack_file() == nullptr};
    for (const TrackOptions& track : context_.config().database.tracks) {
      if (track.bytes_max > 0)
        options.raw_bytes_max[replication::track_of(track.name)] = track.bytes_max;
    }
    // Compaction frees more than it takes, so it may use the reserve of the disk.
    options.use_store = [&disk](const auto& task) { return disk.use_store(task, false); };
    if (!peers_) {
      DUNLIN_ASSIGN(peers_, history::PeerLink::open(context_));
    }
    options.may_truncate = std::bind_front(&history::Copier::may_truncate, &peers_->copier());
    // Peers get readings only from logs. So these wait for absent ones for as long as they may.
    if (group::is_peer_folder(context_.config().database.data_dir))
      options.may_truncate = [](const LogId&, const Interval&) { return false; };
    options.release = std::bind_front(&node::Disk::truncate, &disk);
    options.may_expire = context_.config().database.may_expire;
    options.on_rewrite = on_rewrite_;
    options.is_gateway = [this, self = disk.options().node](const NodeId& node) {
      return node == self || peers_->copier().is_peer(node);
    };
    // A stalled request waits twice as long, so none fails for this.
    if (test_pack_file() == nullptr) options.warning_time = std::chrono::seconds(10);
    options.on_split = [this](const std::string& stream) {
      context_.problems().set(
          "points",
          make_notice(
              "points_split",
              "Some points of " + foreign_text(stream) +
                  " show as several rows, because separate writes have brought their fields."));
    };
    DUNLIN_ASSIGN(compactor_, history::Compactor::open(context_.log_path(), std::move(options)));
    return {};
  }

  // A failed step is repeated, and must not hold up compaction.
  void scrub() {
    const Result<void> done = scrubber_.tick(*compactor_, steady_now(), utc_now());
    std::vector<Problem> problems = scrubber_.problems(utc_now());
    if (!done.ok() && done.error().code == Errc::io) {
      problems.push_back(make_problem("storage_failed",
                                      "Dunlin cannot check its database: " + done.error().context));
    }
    context_.problems().set("salvage", std::move(problems));  // replaces the warning of the start
  }

  void follow_rules() {
    // After an error, the former rules are not current, so nothing expires by them.
    Result<series::RetentionRules> present = rules_.get();
    if (!present.ok() || (compactor_->retention().keep && *present == followed_)) return;
    followed_ = *std::move(present);
    compactor_->set_retention({.keep = std::bind_front(&series::RetentionRules::keep, &followed_),
                               .shortest = followed_.shortest(),
                               .is_current = [this] { return rules_.are_current(followed_); }});
  }

  Result<void> tick(const std::stop_token& stop) {
    if (!compactor_) DUNLIN_TRY(open());
    scrub();
    follow_rules();
    const char* const file = test_pack_file();
    if (file == nullptr) return compactor_->tick(steady_now(), utc_now(), stop);
    if (::access(file, F_OK) != 0) return {};
    DUNLIN_TRY(compactor_->compact_all(utc_now()));
    ::unlink(file);
    return {};
  }

  void run(const std::stop_token& stop) {
    constexpr int kRetriesMax = 60;
    std::mutex mutex;
    std::condition_variable_any wake;
    int retries = 0;
    for (bool failed = false; !stop.stop_requested();) {
      const Result<void> done = tick(stop);
      if (stop.stop_requested()) return;
      std::vector<Problem> problems = compactor_ ? compactor_->problems() : std::vector<Problem>();
      retries = done.ok() ? 0 : retries + 1;
      const bool fails =
          !done.ok() && (done.error().code != Errc::backpressure || retries > kRetriesMax);
      if (fails) {
        if (!failed) telemetry::warn("compaction_failed", {{"error", done.error().message()}});
        problems.push_back(make_problem(
            "storage_failed", "Dunlin cannot compact or delete readings: " + done.error().context));
      }
      failed = fails;
      context_.problems().set("history", std::move(problems));
      pending_ = compactor_ ? compactor_->pending() : 0;
      Duration pause = std::chrono::seconds(failed ? 10 : 1) +
                       node::routine_pause(compactor_ ? compactor_->logs() / 4 : 0);
      if (done.ok() && compactor_->is_behind()) pause = {};
      if (compactor_) {
        peers_->serve(*compactor_, pause, stop);
        continue;
      }
      std::unique_lock lock(mutex);
      wake.wait_for(lock, stop, pause, [] { return false; });
    }
  }

  Context& context_;
  const series::OnRewrite on_rewrite_;
  std::unique_ptr<history::PeerLink> peers_;
  history::Scrubber scrubber_{context_.log_path(), [this](const auto& task) {
                                return context_.disk().use_store(task, false);
                              }};
  retention::Rules& rules_;
  const std::uint64_t series_quota_;
  series::RetentionRules followed_;
  std::optional<history::Compactor> compactor_;
  std::atomic<std::size_t> pending_ = 1;
  std::jthread thread_;
};

}  // namespace

// Stores readings by series and time (docs/internals/history.md).
Feature history_feature(config::Table&) {
  const auto on_rewrite = std::make_shared<series::OnRewrite>();
  const auto start = [on_rewrite](Context& context) -> Result<void> {
    Compaction& compaction = context.keep(std::make_unique<Compaction>(context, *on_rewrite));
    context.keep(std::make_unique<HeadIndexer>(context));
    context.on_metrics([&compaction](telemetry::MetricsPage& page) {
      page.gauge("dunlin_compaction_pending", "Logs whose readings wait to be compacted.")
          .add(compaction.pending());
    });
    return {};
  };
  return {[on_rewrite](Setup& setup) { setup.on_rewrite = on_rewrite.get(); }, start};
}

}  // namespace dunlin::gateway
