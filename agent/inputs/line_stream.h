#pragma once

#include <cstdint>
#include <stop_token>
#include <string>

#include "agent/inputs/line_intake.h"
#include "common/formats/lines.h"

namespace dunlin::agent {

enum class ReadState { some, nothing, end };

// Passes the result of one read(2) to `lines`; the last line of the input needs no newline. Returns
// `io` with a text that starts with `place`.
Result<ReadState> read_lines(int fd, const std::string& place, LineSplitter& lines,
                             const LineSplitter::OnLine& on_line);

// Reads lines from a descriptor and turns them into readings. Lines are limited to 64 KiB; the rest
// of a longer one is discarded and reported. For one thread.
class LineStream {
 public:
  // `place` identifies the input in error messages.
  LineStream(LineFormat format, std::string place, InputSink& sink)
      : intake_(std::move(format), sink), place_(std::move(place)) {}
  LineStream(const LineStream&) = delete;

  // Skips the first line, which may be incomplete.
  void begin_in_the_middle() { skip_ = true; }

  // Reads once from `fd` and turns the complete lines into readings. Returns `io` if the read
  // fails, or `closed` when the agent stops.
  Result<ReadState> read_some(int fd);

  // Gives up on a quote of CSV that has been open for too long, and takes the lines after it. Call
  // it after each poll(2), and pass that call's timeout through limit_wait().
  Result<void> release_overdue();
  int limit_wait(int wait_ms) const;

  // Reads until the end of the input or until `stop`.
  Result<void> read_all(int fd, const std::stop_token& stop);

 private:
  // Returns a function that takes lines until one fails, and puts that error into `state`.
  LineSplitter::OnLine taker(Result<void>& state);

  LineIntake intake_;
  std::string place_;
  bool skip_ = false;
  LineSplitter lines_{kLineBytesMax, std::bind_front(&LineIntake::csv_delimiter, &intake_)};
};

}  // namespace dunlin::agent
