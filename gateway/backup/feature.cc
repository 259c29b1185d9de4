#include "gateway/feature.h"

#include <poll.h>
#include <sys/wait.h>
#include <unistd.h>

#include <condition_variable>
#include <filesystem>

#include "common/base/os/background_thread.h"
#include "common/base/os/child_program.h"
#include "common/base/os/files.h"
#include "common/base/problems/problem_table.h"
#include "common/base/text/json.h"
#include "common/daemon/backup_request.h"
#include "common/feature/credential_backups.h"
#include "common/http/json_text.h"
#include "common/node/local_socket.h"

namespace dunlin::gateway {

namespace {

namespace fs = std::filesystem;
using daemon::BackupRequest;
using nlohmann::json;

// Sends the request, and waits for the answer. Returns `closed` if there is none.
Result<json> exchange(const FileDescriptor& socket, BackupRequest request,
                      const std::stop_token& stop) {
  (void)::send(socket.get(), &request, 1, MSG_NOSIGNAL);
  const StopEvent stopped(stop);
  std::string text;
  while (!stop.stop_requested()) {
    pollfd both[] = {{socket.get(), POLLIN, 0}, {stopped.fd(), POLLIN, 0}};
    if (::poll(both, 2, stopped.timeout_ms()) <= 0 || both[0].revents == 0) continue;
    char part[1024];
    const ssize_t size = ::read(socket.get(), part, sizeof part);
    if (size <= 0) break;
    text.append(part, static_cast<std::size_t>(size));
  }
  json answer = parse_json(text);
  if (answer.is_object()) return answer;
  return {Errc::closed, "`dunlin __backup` has ended without an answer; see the log"};
}

// Returns an empty path if the gateway must start `dunlin __backup` itself.
fs::path backup_socket() {
  return environment_variable(daemon::kBackupSocketVariable);
}

fs::path data_dir_of(const Context& context) {
  return fs::path(context.log_path()).parent_path();
}

// Even without nightly backups, the console's button may have made some.
bool may_have_saved(const Context& context) {
  std::error_code ignored;
  return !backup_socket().empty() || fs::exists(data_dir_of(context) / "backups", ignored);
}

Result<json> ask_for_backup(const Context& context, BackupRequest request,
                            const std::stop_token& stop) {
  const fs::path path = backup_socket();
  if (!path.empty()) {
    DUNLIN_ASSIGN(const FileDescriptor socket,
                  node::LocalSocket::connect(path.parent_path(), path.filename(), SOCK_STREAM));
    return exchange(socket, request, stop);
  }
  int ends[2];
  if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0) return os_error("socket");
  FileDescriptor ours(ends[0]), theirs(ends[1]);
  std::error_code unknown;
  const fs::path program = fs::read_symlink("/proc/self/exe", unknown).replace_filename("dunlin");
  DUNLIN_ASSIGN(
      const pid_t child,
      spawn({.command = {program, "__backup", data_dir_of(context), context.config().file},
             .environment = own_environment(),
             .in = theirs.get(),
             .err = STDERR_FILENO}));
  theirs.reset();
  Result<json> answer = exchange(ours, request, stop);
  ::kill(child, SIGKILL);
  ::waitpid(child, nullptr, 0);
  return answer;
}

// Has the backups updated after changes of credentials. It has its own thread, because a backup may
// take long.
class CredentialUpdates {
 public:
  CredentialUpdates(Context& context, bool nightly)
      : context_(context),
        nightly_(nightly),
        thread_(std::bind_front(&CredentialUpdates::run, this)) {}

  // With `waits`, returns after the first attempt that has begun since the call.
  void update(bool waits) {
    if (!nightly_ && !may_have_saved(context_)) return;
    std::unique_lock lock(mutex_);
    const std::uint64_t mine = ++wanted_;
    changed_.notify_all();
    if (waits)
      changed_.wait_for(lock, context_.stopping(), std::chrono::seconds(15),
                        [&] { return tried_ >= mine; });
  }

 private:
  void run(const std::stop_token& stop) {
    constexpr int kFailuresTolerated = 3;  // the program may be starting, or replacing a backup
    const auto is_wanted = [this] { return wanted_ > tried_; };
    std::unique_lock lock(mutex_);
    for (int failures = 0;;) {
      if (failures == 0) {
        changed_.wait(lock, stop, is_wanted);
      } else {
        const std::chrono::seconds delay(failures > kFailuresTolerated ? 60 : 1);
        changed_.wait_for(lock, stop, delay, is_wanted);
      }
      if (stop.stop_requested()) return;
      const std::uint64_t trying = wanted_;
      lock.unlock();
      const Result<json> answer = ask_for_backup(context_, BackupRequest::credentials, stop);
      if (stop.stop_requested()) return;
      const std::string error = answer.ok() ? text_of(*answer, "error") : answer.error().context;
      failures = error.empty() ? 0 : failures + 1;
      if (failures == 0) context_.problems().clear("backup credentials");
      if (failures > kFailuresTolerated)
        context_.problems().set(
            "backup credentials",
            make_problem(
                "backup_failed",
                "The backups may lack the latest revocations, users and tokens: " + error + "."));
      lock.lock();
      tried_ = trying;
      changed_.notify_all();
    }
  }

  Context& context_;
  const bool nightly_;
  std::mutex mutex_;                      // guards the next two members
  std::uint64_t wanted_ = 0, tried_ = 0;  // count the calls of update()
  std::condition_variable_any changed_;
  std::jthread thread_;
};

// Decides when a backup is due, and asks for it. The gateway itself never opens a backup.
class BackupSchedule {
 public:
  BackupSchedule(Context& context, bool nightly)
      : context_(context),
        nightly_(nightly),
        thread_(background_thread(std::bind_front(&BackupSchedule::run, this))) {}

  // With `start`, first begins a backup unless one is running.
  http::Response describe(bool start) {
    const std::lock_guard lock(mutex_);
    wanted_ = wanted_ || start;
    wake_.notify_all();
    const json state{{"nightly", nightly_},
                     {"running", wanted_},
                     {"saved", saved_ * 1'000'000},
                     {"folder", place_},
                     {"error", error_}};
    return {.status = start ? 202 : 200, .body = state.dump() + "\n"};
  }

  void add_metrics(telemetry::MetricsPage& page) {
    const std::lock_guard lock(mutex_);
    page.gauge("dunlin_backup_timestamp_seconds", "When the newest backup was saved; 0: never.")
        .add(saved_);
    page.counter("dunlin_backup_failures_total", "Backups that failed.").add(failures_);
  }

 private:
  // Returns whether the request has succeeded.
  bool take(BackupRequest request, const Result<json>& answer) {
    const std::lock_guard lock(mutex_);
    if (answer.ok()) saved_ = answer->value("saved", std::int64_t{0});
    if (answer.ok()) place_ = text_of(*answer, "folder");
    if (request == BackupRequest::now) wanted_ = false;
    const std::string error = answer.ok() ? text_of(*answer, "error") : answer.error().context;
    if (error.empty() && request == BackupRequest::prune) return true;
    error_ = error;
    if (error.empty()) {
      context_.problems().clear("backup");
      return true;
    }
    failures_ += 1;
    telemetry::warn("backup_failed", {{"error", error}});
    const std::string last =
        saved_ == 0 ? "No backup was found."
                    : "The last backup is from " + utc_second_text(saved_ * 1'000'000) + ".";
    if (nightly_)
      context_.problems().set(
          "backup", make_problem("backup_failed", "The backup has failed: " + error + ". " + last));
    return false;
  }

  void run(const std::stop_token& stop) {
    const std::uint64_t low = context_.config().database.disk_free_min + daemon::kRecordingBytes;
    std::error_code ignored;
    // The first answer tells of the backups that the button has made.
    bool first = may_have_saved(context_);
    std::uint64_t most_free = UINT64_MAX;  // since the last request
    Instant retry_at{};
    int unanswered = 0;
    for (std::string done; !stop.stop_requested();) {
      const std::string date = daemon::backup_date();
      const std::uint64_t free = fs::space(data_dir_, ignored).available;
      most_free = std::max(most_free, free);
      std::optional<BackupRequest> request;
      if (first || (saved_ != 0 && free < low && most_free - free >= 1 << 20))
        request = BackupRequest::prune;
      if (nightly_ && date != done && steady_now() >= retry_at) request = BackupRequest::nightly;
      if (const std::lock_guard lock(mutex_); wanted_) request = BackupRequest::now;
      const Result<json> answer = request ? ask_for_backup(context_, *request, stop) : json();
      // The program may be starting.
      unanswered = answer.ok() || unanswered == 5 ? 0 : unanswered + 1;
      if (request && unanswered == 0 && !stop.stop_requested()) {
        first = false;
        if (!take(*request, answer)) {
          done.clear();
          retry_at = steady_now() + std::chrono::hours(1);
        } else if (request != BackupRequest::prune) {
          done = date;
        }
        // Another program may already have taken the room that the request has freed.
        most_free = std::max<std::uint64_t>(free, fs::space(data_dir_, ignored).available);
      }
      std::unique_lock lock(mutex_);
      wake_.wait_for(lock, stop, std::chrono::seconds(unanswered > 0 ? 1 : 5),
                     [&] { return wanted_ && unanswered == 0; });
    }
  }

  Context& context_;
  const bool nightly_;
  const fs::path data_dir_ = data_dir_of(context_);
  std::mutex mutex_;  // guards the next five members; only `thread_` writes the last four
  bool wanted_ = false;
  std::int64_t saved_ = 0, failures_ = 0;
  std::string place_, error_;
  std::condition_variable_any wake_;
  std::jthread thread_;
};

}  // namespace

// Asks for a backup each night, and when a user wants one (docs/guides/operate.md).
Feature backup_feature(config::Table& root) {
  config::Table table = root.table("backup");
  // Without the key, `dunlin __backup` uses its default folder.
  const bool nightly = !table.has("folder") || !table.path("folder").empty();
  (void)table.integer("keep", 7, 1, 10'000);  // `dunlin __backup` applies it
  return {.start = [nightly](Context& context) -> Result<void> {
    BackupSchedule& schedule = context.keep(std::make_unique<BackupSchedule>(context, nightly));
    context.route("GET", "/v1/backup", Permission::read,
                  [&schedule](const http::Request&) { return schedule.describe(false); });
    context.route("POST", "/v1/backup", Permission::admin,
                  [&schedule](const http::Request&) { return schedule.describe(true); });
    CredentialUpdates& updates =
        context.keep(std::make_unique<CredentialUpdates>(context, nightly));
    context.keep(std::make_unique<feature::CredentialBackups>()).update = [&updates](bool waits) {
      updates.update(waits);
    };
    updates.update(false);  // a crash may have come between a change and its update
    if (nightly) context.on_metrics(std::bind_front(&BackupSchedule::add_metrics, &schedule));
    return {};
  }};
}

}  // namespace dunlin::gateway
