#include "gateway/feature.h"

#include <sys/stat.h>

#include <atomic>
#include <condition_variable>
#include <ctime>

#include "common/base/background_thread.h"
#include "common/base/data_files.h"
#include "common/base/problem_table.h"
#include "common/base/telemetry/log.h"
#include "common/base/wall_clock.h"
#include "gateway/backup/backups.h"
#include "gateway/enrolment/authority_link.h"

namespace dunlin::gateway {

namespace {

// Returns the local date, where a day begins at 03:00.
std::string backup_date() {
  const std::time_t now = std::time(nullptr);
  std::tm local{};
  ::localtime_r(&now, &local);
  return utc_second_text(utc_now() + (UtcMicros{local.tm_gmtoff} - 3 * 3600) * 1'000'000)
      .substr(0, 10);
}

class NightlyBackup {
 public:
  NightlyBackup(Context& context, Backups backups)
      : context_(context),
        backups_(std::move(backups)),
        thread_(background_thread(std::bind_front(&NightlyBackup::run, this))) {}

  void add_metrics(telemetry::MetricsPage& page) const {
    page.gauge("dunlin_backup_timestamp_seconds", "When the newest backup was saved; 0: never.")
        .add(saved_.load());
    page.counter("dunlin_backup_failures_total", "Nightly backups that failed.")
        .add(failures_.load());
  }

 private:
  void find_newest() {
    const std::vector<std::filesystem::path> all = backups_.list();
    struct stat file {};
    saved_ = !all.empty() && ::stat((all[0] / kLogFile).c_str(), &file) == 0 ? file.st_mtime : 0;
  }

  void report(const Error& error) {
    failures_ += 1;
    telemetry::warn("backup_failed", {{"error", error.message()}});
    const std::string last =
        saved_ == 0 ? "No backup was found."
                    : "The last backup is from " + utc_second_text(saved_ * 1'000'000) + ".";
    context_.problems().set(
        "backup", make_problem("backup_failed",
                               "The nightly backup has failed: " + error.context + ". " + last));
  }

  void run(const std::stop_token& stop) {
    std::mutex mutex;
    std::condition_variable_any wake;
    find_newest();
    Instant retry_at{};
    for (std::string done; !stop.stop_requested();) {
      const std::string date = backup_date();
      Result<void> outcome = backups_.prune();
      const bool lost_last = !outcome.ok() && outcome.error().code == Errc::storage_full;
      if (lost_last || ((date != done || !outcome.ok()) && steady_now() >= retry_at)) {
        if (outcome.ok()) outcome = backups_.save(date, stop);
        if (stop.stop_requested()) return;
        find_newest();
        done = outcome.ok() ? date : "";
        if (outcome.ok()) {
          context_.problems().clear("backup");
        } else {
          report(outcome.error());
          retry_at = steady_now() + std::chrono::hours(1);
        }
      }
      std::unique_lock lock(mutex);
      wake.wait_for(lock, stop, std::chrono::seconds(5), [] { return false; });
    }
  }

  Context& context_;
  const Backups backups_;
  std::atomic<std::int64_t> saved_ = 0, failures_ = 0;
  std::jthread thread_;
};

}  // namespace

// Saves a snapshot each night (docs/guides/operate.md).
Feature backup_feature(config::Table& root) {
  config::Table table = root.table("backup");
  const std::string folder = table.path("folder");
  const auto keep = static_cast<std::size_t>(table.integer("keep", 7, 1, 10'000));
  if (folder.empty() && table.has("keep")) table.add_error("keep", "needs a folder");
  return {.start = [folder, keep](Context& context) -> Result<void> {
    if (folder.empty()) return {};
    if (auto* const authority = context.find<AuthorityLink>()) authority->expect_backup();
    const Backups backups{std::filesystem::path(context.log_path()).parent_path(), folder,
                          "dunlin-" + context.database().node_id().substr(0, 8) + "-", keep,
                          context.config().database.disk_free_min};
    NightlyBackup& nightly = context.keep(std::make_unique<NightlyBackup>(context, backups));
    context.on_metrics(std::bind_front(&NightlyBackup::add_metrics, &nightly));
    return {};
  }};
}

}  // namespace dunlin::gateway
