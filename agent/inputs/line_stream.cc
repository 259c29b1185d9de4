#include "agent/inputs/line_stream.h"

#include <poll.h>
#include <unistd.h>

#include <cerrno>

#include "common/base/files.h"
#include "common/base/stop_event.h"
#include "common/base/wall_clock.h"

namespace dunlin::agent {

namespace {

// A sensor sends a row at once, so a quote that stays open for this long is a stray one.
constexpr Duration kSensorQuoteTimeout = std::chrono::seconds(5);
constexpr int kLookAtQuoteMs = 500;

}  // namespace

Result<ReadState> read_lines(int fd, const std::string& place, LineSplitter& lines,
                             const LineSplitter::OnLine& on_line) {
  char buffer[4096];
  const ssize_t n = read(fd, buffer, sizeof buffer);
  if (n < 0 && (errno == EINTR || errno == EAGAIN)) return ReadState::nothing;
  if (n < 0) return Error{Errc::io, place + ": " + last_os_error()};
  lines.feed(std::string_view(buffer, static_cast<std::size_t>(n)), on_line);
  if (n > 0) return ReadState::some;
  lines.finish(on_line);
  return ReadState::end;
}

LineSplitter::OnLine LineStream::taker(Result<void>& state) {
  return [this, &state](std::uint64_t number, Result<std::string_view> line) {
    if (std::exchange(skip_, false) || !state.ok()) return;
    state = intake_.take(place_, number, std::move(line));
  };
}

Result<void> LineStream::release_overdue() {
  if (!lines_.holds_lines()) return {};
  Result<void> state;
  lines_.release_overdue(steady_now(), kSensorQuoteTimeout, taker(state));
  DUNLIN_TRY(state);
  return intake_.flush();
}

int LineStream::limit_wait(int wait_ms) const {
  const bool too_long = wait_ms < 0 || wait_ms > kLookAtQuoteMs;
  return lines_.holds_lines() && too_long ? kLookAtQuoteMs : wait_ms;
}

Result<ReadState> LineStream::read_some(int fd) {
  Result<void> state;
  DUNLIN_ASSIGN(const ReadState read, read_lines(fd, place_, lines_, taker(state)));
  DUNLIN_TRY(state);
  if (read == ReadState::end) intake_.finish(place_);
  DUNLIN_TRY(intake_.flush());
  return read;
}

Result<void> LineStream::read_all(int fd, const std::stop_token& stop) {
  const StopEvent event(stop);
  while (!stop.stop_requested()) {
    pollfd waits[] = {{fd, POLLIN, 0}, {event.fd(), POLLIN, 0}};
    if (poll(waits, 2, limit_wait(event.timeout_ms())) < 0 && errno != EINTR) {
      return {Errc::io, place_ + ": " + last_os_error()};
    }
    DUNLIN_TRY(release_overdue());
    if (stop.stop_requested() || waits[0].revents == 0) continue;
    DUNLIN_ASSIGN(const ReadState read, read_some(fd));
    if (read == ReadState::end) break;
  }
  return {};
}

}  // namespace dunlin::agent
