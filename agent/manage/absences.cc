#include "agent/manage/absences.h"

#include <fcntl.h>
#include <signal.h>
#include <sys/file.h>
#include <unistd.h>

#include <atomic>
#include <cstring>

#include "common/base/os/files.h"
#include "common/base/telemetry/log.h"
#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"

namespace dunlin::agent {

namespace {

constexpr char kRecordFile[] = "last-run", kRecentLogFile[] = "recent-log";
// The record keeps its size and its place on the disk, so that a full disk does not prevent a
// change.
constexpr std::size_t kRecordBytes = 1024, kFailureBytesMax = 300;
// The gateway explains shorter stops and outages by itself, which costs the link nothing.
constexpr Duration kReportedFrom = std::chrono::minutes(1);
constexpr int kCrashSignals[] = {SIGSEGV, SIGBUS, SIGILL, SIGFPE, SIGABRT};

// The content of the file `last-run`.
struct LastRun {
  // The first byte is 'r' while the agent runs, 's' after a clean stop, and else the number of the
  // signal that has ended it.
  char end = 0;
  std::string boot = {};  // the kernel's id of the boot
  UtcMicros time = 0;     // of the start, or of the clean stop
  int crashes = 0;        // how many runs before this one have crashed, each within a day
  std::string failure_cause = {}, failure = {};  // why a later start has failed
  std::string outage = {};                       // why the broker was out of reach at the end
};

std::string boot_id() {
  const Result<std::string> id = read_small_file("/proc/sys/kernel/random/boot_id");
  return id.ok() ? id->substr(0, id->find('\n')) : "";
}

// Follows no link, because root may run the agent in a directory of the agent's user.
FileDescriptor open_own(const std::string& path, int create) {
  return FileDescriptor(::open(path.c_str(), O_RDWR | O_NOFOLLOW | O_CLOEXEC | create, 0600));
}

std::string read_start_of(const FileDescriptor& file, std::size_t size_max) {
  std::string text(size_max, '\0');
  const ssize_t size = ::pread(file.get(), text.data(), size_max, 0);
  text.resize(static_cast<std::size_t>(std::max<ssize_t>(size, 0)));
  return text;
}

void replace_text(int file, std::string_view text) {
  if (::pwrite(file, text.data(), text.size(), 0) == std::ssize(text))
    (void)!::ftruncate(file, std::ssize(text));
}

LastRun read_record(const FileDescriptor& file) {
  const std::string text = read_start_of(file, kRecordBytes);
  if (text.size() < kRecordBytes) return {};
  fleet::Settings lines = fleet::settings_from(text.substr(2));
  return {text[0],
          lines["boot"],
          std::atoll(lines["time"].c_str()),
          std::atoi(lines["crashes"].c_str()),
          lines["failure_cause"],
          lines["failure"],
          lines["outage"]};
}

void write_record(const FileDescriptor& file, const LastRun& run) {
  std::string text =
      std::string{run.end, '\n'} + fleet::settings_text({{"boot", run.boot},
                                                         {"time", std::to_string(run.time)},
                                                         {"crashes", std::to_string(run.crashes)},
                                                         {"failure_cause", run.failure_cause},
                                                         {"failure", run.failure},
                                                         {"outage", run.outage}});
  text.resize(kRecordBytes, '\n');
  replace_text(file.get(), text);
  (void)::fdatasync(file.get());
}

std::atomic<int> record_in_crash = -1, log_in_crash = -1;
struct sigaction former_actions[NSIG];

void on_crash(int signal) {
  const auto number = static_cast<char>(signal);
  (void)!::pwrite(record_in_crash, &number, 1, 0);
  replace_text(log_in_crash, telemetry::saved_lines_in_crash());
  ::sigaction(signal, &former_actions[signal], nullptr);
  ::raise(signal);
}

// Returns the data directory, even if the configuration has a syntax error.
std::string data_dir_despite_errors(const std::string& config_file) {
  if (Result<std::string> named = daemon::data_dir_of(config_file); named.ok()) return *named;
  const Result<std::string> text = read_small_file(config_file);
  const std::size_t key = text.ok() ? text->find("\ndata_dir") : std::string::npos;
  if (key == std::string::npos) return environment_variable("STATE_DIRECTORY");
  const std::size_t begin = text->find_first_of("\"'", key) + 1;
  const std::string path = text->substr(begin, text->find_first_of("\"'\n", begin) - begin);
  return path.starts_with('/') ? path : config_file.substr(0, config_file.rfind('/') + 1) + path;
}

std::string short_line(std::string text) {
  std::ranges::replace(text, '\n', ' ');
  return text.substr(0, kFailureBytesMax);
}

std::string length_text(Duration length) {
  using namespace std::chrono;
  return length < hours(2)  ? count_of(floor<minutes>(length).count(), "minute")
         : length < days(2) ? count_of(floor<hours>(length).count(), "hour")
                            : count_of(floor<days>(length).count(), "day");
}

}  // namespace

Absences::~Absences() {
  if (record_.get() < 0) return;
  for (const int signal : kCrashSignals) ::sigaction(signal, &former_actions[signal], nullptr);
  replace_text(log_.get(), telemetry::saved_lines());
}

void Absences::note_stop() {
  if (record_.get() < 0) return;
  LastRun run = read_record(record_);
  run.end = 's';
  run.time = utc_now();
  write_record(record_, run);
}

void Absences::note_failed_start(const std::string& config_file, const Error& error) {
  const FileDescriptor file = open_own(data_dir_despite_errors(config_file) + "/" + kRecordFile, 0);
  // The lock fails while another agent runs in this directory.
  if (file.get() < 0 || ::flock(file.get(), LOCK_EX | LOCK_NB) != 0) return;
  LastRun run = read_record(file);
  const std::string failure = short_line(error.context);
  if (std::exchange(run.failure, failure) == failure) return;
  run.failure_cause = error.code == Errc::config ? "misconfigured" : "start_failed";
  write_record(file, run);
}

void Absences::report(const std::string& cause, const std::string& sentence,
                      const std::string& data) {
  if (device_.config().managed)
    return device_.report({fleet::kAbsence, cause, "ended", sentence, utc_now(), data});
  telemetry::info("was_away", {{"cause", cause}, {"detail", sentence}});
}

void Absences::begin() {
  record_ = open_own(device_.file(kRecordFile), O_CREAT);
  log_ = open_own(device_.file(kRecentLogFile), O_CREAT);
  if (record_.get() < 0) return;
  (void)::flock(record_.get(), LOCK_EX | LOCK_NB);
  static bool restored = false;  // a reload keeps the lines in memory
  if (!std::exchange(restored, true)) telemetry::restore_lines(read_start_of(log_, 16 * 1024));

  const LastRun last = read_record(record_);
  LastRun run{'r', boot_id(), utc_now()};
  const bool same_boot = last.boot == run.boot, has_signal = last.end > 0 && last.end < NSIG;
  const Duration since(last.time > kEarliestPlausibleUtc ? run.time - last.time : 0);
  const bool crashed = has_signal || (last.end == 'r' && same_boot);
  if (crashed) run.crashes = 1 + (since < std::chrono::days(1) ? last.crashes : 0);
  record_in_crash = record_.get();
  log_in_crash = log_.get();
  struct sigaction action{};
  action.sa_handler = on_crash;
  for (const int signal : kCrashSignals) ::sigaction(signal, &action, &former_actions[signal]);

  if (crashed) {
    report("crashed",
           has_signal ? "Dunlin crashed or hung, and ended by the signal " +
                            std::to_string(last.end) + " (" + ::strsignal(last.end) + ")."
                      : "Dunlin was killed, perhaps for lack of memory.",
           std::to_string(run.crashes));
  } else if (last.end == 'r') {
    report("unclean_shutdown", "The machine restarted without a shutdown: it lost power, or hung.");
  } else if (last.end == 's' && !same_boot) {
    report("rebooted", "The machine was shut down or rebooted.");
  } else if (last.end == 's' && last.failure.empty() && since >= kReportedFrom) {
    report("stopped", "Dunlin was stopped for " + length_text(since) + ".");
  } else if (last.end == 's' && last.crashes >= fleet::kRepeatedCrashes) {
    report("stopped", "Dunlin was restarted.");  // this ends the problem of the crashes
  }
  if (!last.failure.empty()) report(last.failure_cause, "Dunlin could not start: " + last.failure);
  if (!last.outage.empty())
    report("disconnected",
           "Before its restart, the device could not reach the broker: " + last.outage);
  write_record(record_, run);  // comes last, so that another crash cannot lose the cause
}

void Absences::note_outage(const node::BrokerState::Outage& outage) {
  const Duration length = outage.end.value_or(steady_now()) - outage.begin;
  if (outage.end && std::exchange(outage_end_, outage.end) != outage.end && length >= kReportedFrom)
    report("disconnected", "The device could not reach the broker for " + length_text(length) +
                               " or more: " + outage.reason);
  // People often switch an offline device off and on, so the next start must know of the outage.
  const bool lasts = !outage.end && length >= std::chrono::seconds(5);
  if (std::exchange(outage_noted_, lasts) == lasts) return;
  LastRun run = read_record(record_);
  run.outage = lasts ? short_line(outage.reason) : "";
  write_record(record_, run);
}

void Absences::check() {
  if (!std::exchange(begun_, true)) begin();
  // A database that has opened anew knows no outage.
  note_outage(
      device_.node().broker().last_outage.value_or(node::BrokerState::Outage{{}, Instant()}));
  const std::string lines = telemetry::saved_lines();
  const std::size_t hash = std::hash<std::string>()(lines);
  if (hash == saved_hash_ || !saves_.take(steady_now(), kSecondsForEachSave)) return;
  saved_hash_ = hash;
  replace_text(log_.get(), lines);
}

}  // namespace dunlin::agent
