// dunlin-updater installs a release that the agent has downloaded, and decides which slot starts.
// The unit of the packages, and scripts of the images and archives, call it
// (docs/internals/updates.md).
#include <signal.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cstdio>
#include <filesystem>

#include "agent/updater/folder_slots.h"
#include "agent/updater/image_slots.h"
#include "agent/updater/installer.h"
#include "agent/updater/package_slots.h"
#include "common/base/os/child_program.h"
#include "common/base/os/files.h"
#include "common/base/time/wall_clock.h"
#include "common/base/version.h"
#include "common/daemon/node_config.h"
#include "common/daemon/service_manager.h"

namespace {

using namespace dunlin;
using namespace dunlin::updater;

constexpr Duration kStopTakesMax = std::chrono::seconds(10);

// Replaces this process with the agent of a slot. Returns only after a failure.
void become_agent(const std::string& folder, std::vector<std::string> arguments) {
  const std::string program = folder + "/bin/dunlin-agent";
  arguments.insert(arguments.begin(), program);
  ::setenv("DUNLIN_UPDATER", (folder + "/bin/dunlin-updater").c_str(), 1);
  sigset_t none;
  sigemptyset(&none);
  sigprocmask(SIG_SETMASK, &none, nullptr);
  ::execv(program.c_str(), c_strings(arguments).data());
  std::fprintf(stderr, "updater: %s: %s\n", program.c_str(), last_os_error().c_str());
}

// Runs the newly installed agent as a child process, so that the guard can watch and stop it.
class Child {
 public:
  Child(const std::string& folder, const std::vector<std::string>& arguments) {
    sigemptyset(&signals_);
    for (const int each : {SIGCHLD, SIGTERM, SIGINT, SIGHUP, SIGUSR1, SIGUSR2})
      sigaddset(&signals_, each);
    ::signal(SIGCHLD, SIG_DFL);
    sigprocmask(SIG_BLOCK, &signals_, nullptr);
    pid_ = ::fork();
    if (pid_ < 0) end_ = "could not start: " + last_os_error();
    if (pid_ != 0) return;
    (void)::prctl(PR_SET_PDEATHSIG, SIGKILL, 0, 0, 0);  // an orphan would lock the database
    ::setenv("DUNLIN_LAUNCHER", (folder + "/bin/dunlin-agent").c_str(), 1);
    ::unsetenv("NOTIFY_SOCKET");  // systemd listens only to the guard
    become_agent(folder, arguments);
    ::_exit(127);
  }

  // Says how the agent has ended; empty while it runs.
  const std::string& end() const { return end_; }
  bool must_stop() const { return must_stop_; }

  // Waits for a moment, and passes signals on to the agent.
  void wait() {
    const timespec moment{0, 200'000'000};
    const int received = ::sigtimedwait(&signals_, nullptr, &moment);
    if (received == SIGTERM || received == SIGINT) must_stop_ = true;
    if (received > 0 && received != SIGCHLD) ::kill(pid_, received);
    int status = 0;
    if (::waitpid(pid_, &status, WNOHANG) != pid_) return;
    end_ = WIFSIGNALED(status) ? "ended by signal " + std::to_string(WTERMSIG(status))
                               : "ended with code " + std::to_string(WEXITSTATUS(status));
  }

  void stop() {
    const Instant deadline = steady_now() + kStopTakesMax;
    if (end_.empty()) {
      ::kill(pid_, SIGTERM);
      ::kill(pid_, SIGCONT);
    }
    for (; end_.empty(); wait()) {
      if (steady_now() >= deadline) ::kill(pid_, SIGKILL);
    }
  }

 private:
  sigset_t signals_;
  pid_t pid_ = -1;
  std::string end_;
  bool must_stop_ = false;
};

// Gives a newly installed version its trial run, if there is such a version. Sets `stopped` if a
// signal asks this process to end.
Result<void> run_trial(FolderSlots& slots, Installer& installer,
                       const std::vector<std::string>& arguments, bool& stopped) {
  DUNLIN_ASSIGN(FileDescriptor lock, slots.lock());
  const update::Status before = slots.status();
  // If we already run from the new slot, the update was accepted. The power failed after the link
  // `current` was switched and before the state "kept" was recorded, so record that state now.
  if (before.state == "trying" && before.slot == slots.running()) {
    update::Status kept = before;
    kept.state = "kept";
    return slots.record(kept);
  }
  if (before.state == "installed") {
    const Result<void> sound = slots.check(slots.other());
    if (!sound.ok()) return installer.give_up(sound.error().context);
  }
  DUNLIN_TRY(installer.start(before.state == "installed" ? slots.other() : slots.running()));
  if (slots.status().state != "trying") return slots.record(slots.status());
  lock.reset();
  const Instant deadline = steady_now() + before.rollback_after;
  Child agent(slots.top() + "/" + slots.other(), arguments);
  const ServiceManager manager = ServiceManager::from_environment();
  (void)manager.ready();
  while (agent.end().empty() && !agent.must_stop() && steady_now() < deadline &&
         slots.status().state == "trying") {
    (void)manager.watchdog();
    agent.wait();
  }
  const std::string end = agent.end();
  agent.stop();
  stopped = agent.must_stop();
  if (!stopped) (void)manager.reloading();
  DUNLIN_ASSIGN(lock, slots.lock());
  if (stopped) return installer.give_up("Dunlin was stopped during the trial");
  return end.empty() ? installer.expire() : installer.give_up("the new version " + end);
}

// Starts the agent of a package, or that of an archive while an update is unfinished.
//
// The guard is a program of the old version. It runs the new agent as a child process until the
// update is accepted, the child exits, or the trial times out. Then the guard replaces itself with
// the agent of the chosen slot, so a service manager sees one process throughout. Returns an exit
// code after a signal to stop, or if it cannot start any agent. `arguments` are those of the agent.
int guard(FolderSlots& slots, Installer& installer, std::vector<std::string> arguments) {
  bool stopped = false;
  const bool unfinished = ::access((slots.top() + "/trial").c_str(), F_OK) == 0;
  const Result<void> done =
      unfinished ? run_trial(slots, installer, arguments, stopped) : Result<void>();
  if (!done.ok()) {
    std::fprintf(stderr, "updater: %s\n", done.error().context.c_str());
    ::unsetenv("DUNLIN_UPDATE_STATUS");  // otherwise the agent would act on an outdated state
  }
  if (stopped) return 0;
  become_agent(slots.choose_folder(), std::move(arguments));
  return 1;
}

const Error kUsage{Errc::invalid_argument,
                   "usage: dunlin-updater run|check --config FILE\n"
                   "       SLOT/bin/dunlin-updater step DATA_DIR\n"
                   "       dunlin-updater image start|step|expire|authority\n"
                   "       dunlin-updater folder SLOT step DATA_DIR\n"
                   "       dunlin-updater folder SLOT guard ARGUMENT..."};

Result<void> on_image(const std::string& verb) {
  DUNLIN_ASSIGN(ImageSlots slots, ImageSlots::open());
  Installer installer(slots, kVersion, "/data/agent");
  if (verb == "start") return installer.start(slots.running());
  if (verb == "step") return installer.step();
  if (verb == "expire") return installer.expire();
  if (verb != "authority") return kUsage;
  DUNLIN_ASSIGN(const NodeId authority, slots.authority());
  std::puts(authority.to_string().c_str());
  return {};
}

Result<void> in_folder(const std::string& own, const std::vector<std::string>& words) {
  if (words[0] == "guard") {
    const Result<std::string> data_dir = read_small_file(own + "/../trial");
    const FolderSlots::Paths paths{own, data_dir.ok() ? *data_dir : ""};
    FolderSlots slots(paths);
    Installer installer(slots, kVersion, paths.data_dir);
    std::exit(guard(slots, installer, {words.begin() + 1, words.end()}));
  }
  if (words[0] != "step" || words.size() != 2) return kUsage;
  FolderSlots slots({own, words[1]});
  DUNLIN_ASSIGN(const FileDescriptor lock, slots.lock());
  return Installer(slots, kVersion, words[1]).step();
}

// The unit of the packages runs this in place of `dunlin-agent`, with the same arguments.
Result<void> start_package(const std::vector<std::string>& words) {
  // Root must not run a slot, which the agent's user can write.
  const std::string state = environment_variable("STATE_DIRECTORY");
  std::error_code error;
  const std::filesystem::path self = std::filesystem::read_symlink("/proc/self/exe", error);
  const std::string prefix = self.parent_path().parent_path();
  if (::geteuid() == 0 || state.empty()) {
    become_agent(prefix, words);
    std::exit(1);
  }
  const std::string top = state.substr(0, state.find(':')) + "/slots";
  const Result<std::string> named = daemon::data_dir_of(words[2]);
  const FolderSlots::Paths paths{PackageSlots::current_in(top), named.ok() ? *named : top + "/.."};
  PackageSlots slots(paths, {prefix, kVersion, update::kAuthorityFile});
  if (words[0] == "check") {
    become_agent(slots.check(slots.running()).ok() ? paths.own : prefix, words);
    std::exit(1);
  }
  ::setenv("DUNLIN_LAUNCHER", self.c_str(), 1);
  ::setenv("DUNLIN_UPDATE_STATUS", (top + "/update-status").c_str(), 1);
  ::setenv("DUNLIN_TARGET", slots.target().value().c_str(), 1);
  Installer installer(slots, kVersion, paths.data_dir);
  std::exit(guard(slots, installer, words));
}

// The agent calls this program by its path in the slot, which may lead through a link.
Result<void> step_in_package(const std::filesystem::path& program, const std::string& data_dir) {
  const std::filesystem::path own = program.parent_path().parent_path();
  if (own.filename() != "a" && own.filename() != "b")
    return {Errc::io, "the agent cannot write its folder slots; see the device's journal"};
  PackageSlots slots({own, data_dir}, {{}, {}, update::kAuthorityFile});
  DUNLIN_ASSIGN(const FileDescriptor lock, slots.lock());
  return Installer(slots, kVersion, data_dir).step();
}

Result<void> carry_out(const std::string& program, const std::vector<std::string>& words) {
  const std::size_t count = words.size();
  if (count == 2 && words[0] == "image") return on_image(words[1]);
  if (count > 2 && words[0] == "folder")
    return in_folder(words[1], {words.begin() + 2, words.end()});
  if (count == 2 && words[0] == "step") return step_in_package(program, words[1]);
  if (count == 3 && (words[0] == "run" || words[0] == "check") && words[1] == "--config")
    return start_package(words);
  return kUsage;
}

}  // namespace

int main(int argc, char** argv) {
  const std::vector<std::string> words(argv + 1, argv + argc);
  // Lower our priority. Installing takes many seconds of CPU time, and must not delay sampling.
  if (std::ranges::count(words, "step") > 0) (void)::setpriority(PRIO_PROCESS, 0, 10);
  const Result<void> done = carry_out(argv[0], words);
  if (!done.ok()) std::fprintf(stderr, "updater: %s\n", done.error().context.c_str());
  return done.ok() ? 0 : 1;
}
