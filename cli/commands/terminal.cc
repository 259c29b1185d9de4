#include "cli/commands/terminal.h"

#include <poll.h>
#include <signal.h>
#include <unistd.h>

#include <cmath>
#include <condition_variable>
#include <cstdio>
#include <mutex>
#include <optional>

#include "common/formats/format_table.h"

namespace dunlin::cli {

namespace {

std::mutex progress_mutex;
std::optional<std::string> progress_text = "";  // empty while progress output is paused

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

std::jthread show_progress() {
  if (::isatty(STDERR_FILENO) == 0) return {};
  // The new thread must not receive the signals that a command waits for.
  sigset_t all, before;
  sigfillset(&all);
  pthread_sigmask(SIG_BLOCK, &all, &before);
  std::jthread thread(print_progress);
  pthread_sigmask(SIG_SETMASK, &before, nullptr);
  return thread;
}

void report_progress(std::string text) {
  const std::lock_guard lock(progress_mutex);
  progress_text = query::printable(text);
}

void pause_progress() {
  const std::lock_guard lock(progress_mutex);
  progress_text.reset();
}

}  // namespace dunlin::cli
