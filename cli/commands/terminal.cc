#include "cli/commands/terminal.h"

#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <termios.h>
#include <unistd.h>

#include <algorithm>
#include <cmath>
#include <condition_variable>
#include <cstdio>
#include <mutex>
#include <optional>

#include "common/base/os/file_descriptor.h"
#include "common/query/output/format_table.h"
#include "common/security/private_file.h"

namespace dunlin::cli {

namespace {

std::mutex progress_mutex;
std::optional<std::string> progress_text = "";  // empty while progress output is paused
std::jthread progress_thread;

void print_progress(std::stop_token stop) {
  std::condition_variable_any stopped;
  std::unique_lock lock(progress_mutex);
  for (int seconds = 1;; ++seconds) {
    stopped.wait_for(lock, stop, std::chrono::seconds(1), [] { return false; });
    if (stop.stop_requested()) return;
    // Show no progress while the output pipe is full, because a pager is then waiting for the user.
    pollfd out{STDOUT_FILENO, POLLOUT, 0};
    if (!progress_text || ::poll(&out, 1, 0) == 0) seconds = 0;
    if (seconds % 5 == 2)
      std::fprintf(stderr, "Still working after %d s%s%s\n", seconds,
                   progress_text->empty() ? "" : ": ", progress_text->c_str());
  }
}

Result<std::string> line_of(const std::string& file) {
  DUNLIN_ASSIGN(std::string text, security::read_private_file(file));
  text.resize(std::min(text.find_first_of("\r\n"), text.size()));
  if (text.empty()) return {Errc::invalid_argument, file + " has no passphrase in its first line"};
  return text;
}

// The terminal of this process. Disables echo while the object exists.
class Terminal {
 public:
  Terminal() : fd_(::open("/dev/tty", O_RDWR | O_CLOEXEC | O_NOCTTY)) {
    if (::tcgetattr(fd_.get(), &before_) != 0) return;
    termios unseen = before_;
    unseen.c_lflag &= ~static_cast<tcflag_t>(ECHO);
    pause_progress();
    is_one_ = ::tcsetattr(fd_.get(), TCSAFLUSH, &unseen) == 0;
  }
  ~Terminal() {
    if (is_one_) ::tcsetattr(fd_.get(), TCSAFLUSH, &before_);
  }
  Terminal(const Terminal&) = delete;
  Terminal& operator=(const Terminal&) = delete;

  bool exists() const { return is_one_; }
  Result<std::string> ask(const std::string& what) {
    if (!is_one_)
      return {Errc::invalid_argument,
              "cannot ask for the passphrase without a terminal; use --passphrase-file or "
              "DUNLIN_PASSPHRASE_FILE"};
    say(what);
    std::string line;
    for (char c = 0; ::read(fd_.get(), &c, 1) == 1 && c != '\n';) line += c;
    say("\n");
    if (line.empty()) return {Errc::invalid_argument, "the passphrase is empty"};
    return line;
  }

 private:
  void say(const std::string& text) const { (void)!::write(fd_.get(), text.data(), text.size()); }

  FileDescriptor fd_;
  termios before_{};
  bool is_one_ = false;
};

}  // namespace

std::string coloured(Colour colour, const std::string& text) {
  const char *const off = std::getenv("NO_COLOR"), *const kind = std::getenv("TERM");
  const bool plain =
      (off != nullptr && *off != 0) || (kind != nullptr && std::string_view(kind) == "dumb");
  if (plain || ::isatty(STDOUT_FILENO) == 0) return text;
  return "\x1b[" + std::to_string(static_cast<int>(colour)) + "m" + text + "\x1b[0m";
}

std::string age_text(double seconds) {
  for (const auto& [length, unit] : {std::pair{86'400, "d"}, {3600, "h"}, {60, "m"}}) {
    if (seconds >= 2 * length) return std::to_string(std::llround(seconds / length)) + unit;
  }
  return std::to_string(std::llround(std::max(seconds, 0.0))) + "s";
}

bool output_ended(int wait_ms) {
  pollfd out{STDOUT_FILENO, 0, 0};
  return std::fflush(stdout) != 0 || ::poll(&out, 1, wait_ms) > 0;
}

void show_progress() {
  if (::isatty(STDERR_FILENO) == 0) return;
  // The new thread must not receive the signals that a command waits for.
  sigset_t all, before;
  sigfillset(&all);
  pthread_sigmask(SIG_BLOCK, &all, &before);
  progress_thread = std::jthread(print_progress);
  pthread_sigmask(SIG_SETMASK, &before, nullptr);
}

void end_progress() {
  progress_thread = {};
}

void report_progress(std::string text) {
  const std::lock_guard lock(progress_mutex);
  progress_text = query::printable(text);
}

void pause_progress() {
  const std::lock_guard lock(progress_mutex);
  progress_text.reset();
}

ProgressBar::~ProgressBar() {
  if (drawn_) std::fputs("\r\x1b[K", stderr);
}

void ProgressBar::draw(std::optional<double> fraction, const std::string& text) {
  constexpr std::size_t kWidth = 30;
  const auto now = std::chrono::steady_clock::now();
  if ((drawn_ && now - *drawn_ < std::chrono::milliseconds(100)) || ::isatty(STDERR_FILENO) == 0)
    return;
  drawn_ = now;
  std::string bar;
  if (fraction) {
    const auto percent = static_cast<std::size_t>(std::clamp(*fraction, 0.0, 1.0) * 100);
    const std::size_t filled = percent * kWidth / 100;
    bar = "[" + std::string(filled, '#') + std::string(kWidth - filled, '.') + "] " +
          std::to_string(percent) + "%  ";
  }
  std::fprintf(stderr, "\r%s%s\x1b[K", bar.c_str(), text.c_str());
}

Result<bool> confirms(const char* question) {
  std::fflush(stdout);
  if (::isatty(STDIN_FILENO) == 0)
    return Error{Errc::invalid_argument,
                 "nothing was changed: cannot ask for confirmation without a terminal; use --yes"};
  pause_progress();
  std::fprintf(stderr, "%s [y/N] ", question);
  char answer[8] = "";
  return std::fgets(answer, sizeof answer, stdin) != nullptr && (answer[0] | 0x20) == 'y';
}

std::function<Result<std::string>()> passphrase_from(const std::string& file) {
  return [file]() -> Result<std::string> {
    if (!file.empty()) return line_of(file);
    return Terminal().ask("passphrase of the authority's key: ");
  };
}

Result<std::string> new_passphrase(const std::string& file) {
  if (!file.empty()) return line_of(file);
  Terminal terminal;
  DUNLIN_ASSIGN(std::string first, terminal.ask("new passphrase of the authority's key: "));
  DUNLIN_ASSIGN(const std::string second, terminal.ask("repeat the passphrase: "));
  if (first != second) return {Errc::invalid_argument, "the two passphrases differ"};
  return first;
}

Result<std::string> read_password(const std::string& file, bool is_new) {
  if (file == "-") {
    char line[1024] = "";
    const std::string text = std::fgets(line, sizeof line, stdin) != nullptr ? line : "";
    return text.substr(0, text.find_first_of("\r\n"));
  }
  if (!file.empty()) return line_of(file);
  Terminal terminal;
  if (!terminal.exists())
    return {Errc::invalid_argument,
            "cannot ask for the password without a terminal; use --password-file"};
  DUNLIN_ASSIGN(std::string first, terminal.ask(is_new ? "new password: " : "password: "));
  if (!is_new) return first;
  DUNLIN_ASSIGN(const std::string second, terminal.ask("repeat the password: "));
  if (first != second) return {Errc::invalid_argument, "the two passwords differ"};
  return first;
}

}  // namespace dunlin::cli
