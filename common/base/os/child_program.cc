#include "common/base/os/child_program.h"

#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <sys/ioctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <termios.h>
#include <unistd.h>

#include <cctype>
#include <cerrno>
#include <cstdlib>
#include <map>
#include <mutex>
#include <string_view>
#include <system_error>
#include <utility>

#include "common/base/os/files.h"

namespace dunlin {

namespace {

constexpr int kEndsWithinMs = 100;  // time that a program gets to exit after a signal

std::mutex hidden_variables_mutex;
// Maps each hidden NAME=value to its original. The environment points to the keys until the process
// ends, so the map is never destroyed.
std::map<std::string, std::string>& hidden_variables() {
  static auto* const hidden = new std::map<std::string, std::string>;
  return *hidden;
}

struct Pipe {
  FileDescriptor out, in;
  std::string terminal = {};  // the path of `in`, if that is a terminal

  static Result<Pipe> make() {
    int ends[2] = {-1, -1};
    if (pipe2(ends, O_CLOEXEC) != 0)
      return Error{Errc::io, "cannot make a pipe: " + last_os_error()};
    Pipe pipe{FileDescriptor(ends[0]), FileDescriptor(ends[1])};
    fcntl(ends[0], F_SETFL, O_NONBLOCK);
    return pipe;
  }

  // Falls back to a pipe, as in a chroot without /dev/pts.
  static Result<Pipe> make_terminal() {
    constexpr int kFlags = O_RDWR | O_NOCTTY | O_CLOEXEC;
    FileDescriptor master(posix_openpt(kFlags | O_NONBLOCK));
    char path[64];
    if (unlockpt(master.get()) != 0 || ptsname_r(master.get(), path, sizeof path) != 0)
      return make();
    FileDescriptor slave(::open(path, kFlags));
    termios mode{};
    if (tcgetattr(slave.get(), &mode) != 0) return make();
    cfmakeraw(&mode);
    mode.c_cc[VMIN] = 0;  // a prompt for a password fails, and does not wait for ever
    if (tcsetattr(slave.get(), TCSANOW, &mode) != 0) return make();
    const winsize size{.ws_col = 4096};  // some programs cut their lines at this width
    ioctl(slave.get(), TIOCSWINSZ, &size);
    return Pipe{std::move(master), std::move(slave), path};
  }
};

// Turns off colours and pagers. Python's variable also works within a pipeline.
void ask_for_plain_lines(std::vector<std::string>& environment) {
  for (const std::string_view setting :
       {"TERM=dumb", "NO_COLOR=1", "PAGER=cat", "PYTHONUNBUFFERED=1"}) {
    const std::string_view name = setting.substr(0, setting.find('=') + 1);
    std::erase_if(environment, [name](const std::string& each) { return each.starts_with(name); });
    environment.emplace_back(setting);
  }
  // Do what `stdbuf -oL` does, so that grep, sed and programs in C flush within a pipeline, too.
  const std::string library = "/usr/libexec/coreutils/libstdbuf.so";
  if (std::getenv("LD_PRELOAD") == nullptr && ::access(library.c_str(), R_OK) == 0)
    environment.insert(environment.end(), {"LD_PRELOAD=" + library, "_STDBUF_O=L"});
}

// Returns whether to hide an environment variable from child programs. DUNLIN_* settings may
// contain secrets. With systemd's variables, a child could report status in the agent's name.
// The archive's GCONV_PATH has modules for our own C library.
bool is_ours(std::string_view variable) {
  return variable.starts_with("DUNLIN_") || variable.starts_with("NOTIFY_SOCKET=") ||
         variable.starts_with("WATCHDOG_") || variable.starts_with("GCONV_PATH=");
}

std::string in_words(const siginfo_t& info) {
  if (info.si_code != CLD_EXITED) return "killed by signal " + std::to_string(info.si_status);
  return info.si_status == 0 ? "" : "exit code " + std::to_string(info.si_status);
}

}  // namespace

std::vector<std::string> own_environment() {
  std::vector<std::string> all;
  const std::lock_guard lock(hidden_variables_mutex);
  for (char** each = environ; each != nullptr && *each != nullptr; ++each) {
    all.emplace_back(*each);
    for (const auto& [renamed, original] : hidden_variables()) {
      if (*each == renamed.c_str()) all.back() = original;
    }
  }
  return all;
}

std::string own_variable(const std::string& name) {
  for (const std::string& each : own_environment()) {
    if (each.starts_with(name + "=")) return each.substr(name.size() + 1);
  }
  return "";
}

void hide_variable(const std::string& name) {
  const std::lock_guard lock(hidden_variables_mutex);
  for (char** each = environ; each != nullptr && *each != nullptr; ++each) {
    std::string renamed = *each;
    if (!renamed.starts_with(name + "=")) continue;
    for (std::size_t i = 0; i < name.size(); ++i)
      renamed[i] = static_cast<char>(std::toupper(name[i]));
    *each = const_cast<char*>(hidden_variables().emplace(renamed, *each).first->first.c_str());
  }
}

std::vector<char*> c_strings(const std::vector<std::string>& texts) {
  std::vector<char*> all;
  for (const std::string& each : texts) all.push_back(const_cast<char*>(each.c_str()));
  all.push_back(nullptr);
  return all;
}

Result<pid_t> spawn(const Spawn& how) {
  // The calls that build these settings fail only when out of memory.
  posix_spawn_file_actions_t files{};
  posix_spawn_file_actions_init(&files);
  int stream = STDIN_FILENO;
  for (const int fd : {how.in, how.out, how.err}) {
    if (fd < 0) posix_spawn_file_actions_addopen(&files, stream, "/dev/null", O_RDWR, 0);
    if (fd >= 0) posix_spawn_file_actions_adddup2(&files, fd, stream);
    ++stream;
  }
  // The first terminal that a new session opens becomes its controlling terminal.
  if (!how.terminal.empty())
    posix_spawn_file_actions_addopen(&files, STDOUT_FILENO, how.terminal.c_str(), O_RDWR, 0);
  // Close all other descriptors in the child: some libraries open sockets without close-on-exec.
  posix_spawn_file_actions_addclosefrom_np(&files, STDERR_FILENO + 1);

  sigset_t none, all;
  sigemptyset(&none);
  sigfillset(&all);
  posix_spawnattr_t attributes{};
  posix_spawnattr_init(&attributes);
  const int group = !how.terminal.empty() ? POSIX_SPAWN_SETSID
                    : how.own_group       ? POSIX_SPAWN_SETPGROUP
                                          : 0;
  posix_spawnattr_setflags(
      &attributes, static_cast<short>(POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF | group));
  posix_spawnattr_setsigmask(&attributes, &none);
  posix_spawnattr_setsigdefault(&attributes, &all);

  pid_t pid = -1;
  const int error = posix_spawnp(&pid, how.command.at(0).c_str(), &files, &attributes,
                                 c_strings(how.command).data(), c_strings(how.environment).data());
  posix_spawn_file_actions_destroy(&files);
  posix_spawnattr_destroy(&attributes);
  if (error == 0) return pid;
  return {error == ENOENT ? Errc::not_found : Errc::io,
          how.command[0] + ": " + std::generic_category().message(error)};
}

ChildProgram::ChildProgram(pid_t pid, FileDescriptor out, FileDescriptor err)
    : pid_(pid),
      out_(std::move(out)),
      err_(std::move(err)),
      end_(static_cast<int>(syscall(SYS_pidfd_open, pid, 0))) {}

ChildProgram::ChildProgram(ChildProgram&& other) noexcept
    : pid_(std::exchange(other.pid_, -1)),
      out_(std::move(other.out_)),
      err_(std::move(other.err_)),
      end_(std::move(other.end_)),
      killed_(other.killed_) {}

ChildProgram::~ChildProgram() {
  (void)kill();
}

Result<ChildProgram> ChildProgram::start(const std::vector<std::string>& command, Output output) {
  DUNLIN_ASSIGN(Pipe out, output == Output::terminal ? Pipe::make_terminal() : Pipe::make());
  DUNLIN_ASSIGN(Pipe err, Pipe::make());
  Spawn how{command, own_environment(), -1, out.in.get(), err.in.get(), true, out.terminal};
  std::erase_if(how.environment, is_ours);
  if (output == Output::terminal) ask_for_plain_lines(how.environment);
  DUNLIN_ASSIGN(const pid_t pid, spawn(how));
  return ChildProgram(pid, std::move(out.out), std::move(err.out));
}

std::optional<std::string> ChildProgram::ended() {
  if (pid_ < 0) return "gone";
  siginfo_t info{};
  const auto id = static_cast<id_t>(pid_);
  if (waitid(P_PID, id, &info, WEXITED | WNOHANG | WNOWAIT) == 0 && info.si_pid == 0) {
    return std::nullopt;
  }
  // The process id stays reserved until we reap the program, so the signal cannot hit another
  // process group.
  ::kill(-pid_, SIGKILL);
  waitid(P_PID, id, &info, WEXITED);
  pid_ = -1;
  killed_ = info.si_code != CLD_EXITED;
  return in_words(info);
}

Result<void> ChildProgram::kill() {
  for (const int signal : {SIGTERM, SIGKILL}) {
    if (pid_ >= 0) ::kill(-pid_, signal);
    for (int waited_ms = 0; pid_ >= 0 && waited_ms < kEndsWithinMs && !ended(); ++waited_ms) {
      pollfd wait{end_.get(), POLLIN, 0};
      poll(&wait, 1, 1);
    }
  }
  if (pid_ < 0) return {};
  return {Errc::timeout, "the program was killed, but still hangs in the kernel"};
}

}  // namespace dunlin
