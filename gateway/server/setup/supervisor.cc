#include "gateway/server/setup/supervisor.h"

#include <fcntl.h>
#include <grp.h>
#include <poll.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cstdio>

#include "common/base/os/child_program.h"
#include "common/base/os/files.h"
#include "common/base/time/backoff.h"
#include "common/base/time/wall_clock.h"

namespace dunlin::server {

namespace {

constexpr Backoff kRestarts{std::chrono::milliseconds(500), std::chrono::seconds(30)};
constexpr Duration kStopTimeout = std::chrono::seconds(30);

// Unlike spawn(), this changes the user, and lets the kernel stop the program if we are killed.
pid_t fork_program(const Supervisor::Program& program) {
  const auto variables = program.has_environment ? own_environment() : std::vector<std::string>();
  const std::vector<char*> argv = c_strings(program.command), environment = c_strings(variables);
  const pid_t parent = ::getpid(), child = ::fork();
  if (child != 0) return child;
  const auto need = [](bool done, const char* what) {
    if (done) return;
    std::perror(what);
    ::_exit(127);
  };
  ::setsid();
  ::dup2(::open("/dev/null", O_RDONLY), STDIN_FILENO);
  ::dup2(STDERR_FILENO, STDOUT_FILENO);
  ::closefrom(3);
  if (!program.passed_file.empty())
    need(::open(program.passed_file.c_str(), O_RDONLY) == 3, program.passed_file.c_str());
  const int file = ::open(argv[0], O_PATH | O_CLOEXEC);
  need(::chdir(program.folder.c_str()) == 0, program.folder.c_str());
  if (const std::optional<uid_t> user = program.user) {
    need(::setgroups(0, nullptr) == 0 && ::setgid(*user) == 0 && ::setuid(*user) == 0 &&
             ::prctl(PR_SET_NO_NEW_PRIVS, 1UL, 0UL, 0UL, 0UL) == 0,
         "cannot change the user");
  }
  ::prctl(PR_SET_PDEATHSIG, static_cast<unsigned long>(SIGTERM));
  if (::getppid() != parent) ::_exit(0);
  sigset_t none;
  sigemptyset(&none);
  ::sigprocmask(SIG_SETMASK, &none, nullptr);
  ::execve(argv[0], argv.data(), environment.data());
  if (errno == EACCES) ::fexecve(file, argv.data(), environment.data());  // a build below /root
  need(false, argv[0]);
  return -1;
}

}  // namespace

Supervisor::Supervisor(const std::vector<Program>& programs) {
  for (const Program& each : programs) children_.push_back({each});
  sigemptyset(&signals_);
  for (const int each : {SIGTERM, SIGINT, SIGHUP, SIGCHLD}) sigaddset(&signals_, each);
  ::pthread_sigmask(SIG_BLOCK, &signals_, nullptr);
  ::signal(SIGCHLD, SIG_DFL);
  // The broker needs a descriptor for each device.
  if (rlimit files{}; ::getrlimit(RLIMIT_NOFILE, &files) == 0) {
    files.rlim_cur = std::min<rlim_t>(files.rlim_max, 65536);
    ::setrlimit(RLIMIT_NOFILE, &files);
  }
}

Supervisor::~Supervisor() {
  for (auto child = children_.rbegin(); child != children_.rend(); ++child) {
    if (child->pid == 0) continue;
    ::kill(child->pid, SIGTERM);
    const Instant deadline = steady_now() + kStopTimeout;
    while (::waitpid(child->pid, nullptr, WNOHANG) == 0) {
      if (steady_now() > deadline) ::kill(child->pid, SIGKILL);
      ::poll(nullptr, 0, 10);
    }
  }
}

Error Supervisor::Child::failed(const std::string& how) {
  pid = 0;
  pause = kRestarts.after(steady_now() - start_at > kRestarts.max ? Duration{} : pause);
  start_at = steady_now() + pause;
  return {Errc::io, "the " + program.name + " " + how};
}

Result<bool> Supervisor::step(Duration most) {
  int status = 0;
  for (pid_t ended = 0; (ended = ::waitpid(-1, &status, WNOHANG)) > 0;) {
    const auto child = std::ranges::find(children_, ended, &Child::pid);
    if (child == children_.end()) continue;
    return child->failed(WIFEXITED(status)
                             ? "ended with exit code " + std::to_string(WEXITSTATUS(status))
                             : "was killed by signal " + std::to_string(WTERMSIG(status)));
  }
  for (Child& child : children_) {
    if (child.pid != 0) continue;
    if (const Instant now = steady_now(); now < child.start_at) {
      most = std::min<Duration>(most, child.start_at - now);
      continue;
    }
    child.start_at = steady_now();
    child.pid = fork_program(child.program);
    if (child.pid < 0) return child.failed("cannot start: " + last_os_error());
  }
  const auto nanos = std::chrono::nanoseconds(most).count();
  const timespec wait{static_cast<time_t>(nanos / 1'000'000'000),
                      static_cast<long>(nanos % 1'000'000'000)};
  const int received = ::sigtimedwait(&signals_, nullptr, &wait);
  for (const Child& child : children_) {
    if (received == SIGHUP && child.pid != 0 && child.program.reloads) ::kill(child.pid, SIGHUP);
  }
  return received != SIGTERM && received != SIGINT;
}

}  // namespace dunlin::server
