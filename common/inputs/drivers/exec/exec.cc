// type = "exec": reads the output of a program. Stopping the input kills the program's whole
// process group. After three consecutive failures, the input restarts with back-off.
// docs/reference/configuration.md describes the keys.
#include <poll.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <functional>

#include "common/base/os/child_program.h"
#include "common/base/os/files.h"
#include "common/base/problems/problem.h"
#include "common/formats/text.h"
#include "common/inputs/input.h"
#include "common/inputs/intake.h"
#include "common/inputs/schedule.h"

namespace dunlin::inputs {

namespace {

using Clock = std::chrono::steady_clock;

constexpr int kFailuresMax = 3;
constexpr std::size_t kErrorLineBytesMax = 1024;

// Reads available output: one read, or everything in the pipe if the program has ended. Returns
// whether more output may follow.
Result<bool> take_output(bool ended, const std::function<Result<ReadState>()>& read) {
  constexpr int kPipeReads = 64;
  for (int reads = ended ? kPipeReads : 1; reads > 0; --reads) {
    DUNLIN_ASSIGN(const ReadState state, read());
    if (state != ReadState::some) return state == ReadState::nothing;
  }
  return true;
}

// Turns a program's standard output into readings.
class ProgramOutput {
 public:
  ProgramOutput(const InputFormat& format, const std::string& place, InputSink& sink)
      : sink_(sink), lines_(format, place, streams_, sink) {}

  Intake& lines() { return lines_; }

  // Reads once. The last line needs no line feed, unless the program was `killed` while writing it.
  Result<ReadState> read_some(int fd, bool killed) {
    char buffer[4096];
    const ssize_t n = read(fd, buffer, sizeof buffer);
    if (n < 0 && (errno == EINTR || errno == EAGAIN)) return ReadState::nothing;
    if (n > 0) {
      DUNLIN_TRY(lines_.feed(without_colours({buffer, static_cast<std::size_t>(n)})));
    } else if (!killed) {
      DUNLIN_TRY(lines_.finish());
    }
    DUNLIN_TRY(streams_.flush(sink_));
    return n > 0 ? ReadState::some : ReadState::end;
  }

 private:
  // Removes sequences such as "ESC [ 1 ; 39 m". jq 1.6 prints them on any terminal.
  std::string without_colours(std::string_view bytes) {
    constexpr std::size_t kSequenceBytesMax = 64;
    std::string plain;
    for (const char c : bytes) {
      (sequence_.empty() && c != '\x1b' ? plain : sequence_) += c;
      if (sequence_.size() <= 1 || sequence_ == "\x1b[") continue;
      const bool valid = sequence_[1] == '[' && sequence_.size() < kSequenceBytesMax;
      if (valid && c >= '0' && c <= ';') continue;
      if (!valid || (c != 'm' && c != 'K')) plain += sequence_;
      sequence_.clear();
    }
    return plain;
  }

  InputSink& sink_;
  SelfDefiningStreams streams_;
  Intake lines_;
  std::string sequence_;  // an escape sequence that has begun
};

class ExecInput final : public Input {
 public:
  struct Options {
    std::vector<std::string> command;
    std::optional<std::chrono::microseconds> interval;  // empty: the program runs continuously
    std::optional<std::chrono::microseconds> timeout;
    InputFormat format;
  };
  explicit ExecInput(Options options) : options_(std::move(options)) {}

  Result<void> run(InputSink& sink, std::stop_token stop) override {
    if (!options_.interval) {
      DUNLIN_TRY(unless_closed(run_once(sink, stop)));
      if (stop.stop_requested()) return {};
      return Error{Errc::not_connected, place() + ": the program ended", kEndedCleanly};
    }
    return run_every(*options_.interval, stop, [&]() -> Result<void> {
      Result<void> done = run_once(sink, stop);
      if (done.ok()) failures_ = 0;
      if (done.ok() || done.error().code == Errc::closed) return done;
      if (++failures_ >= kFailuresMax) return done;
      sink.report(place(), done.error());
      return {};
    });
  }

  Result<void> take_sample(const Sample& sample, InputSink& sink) override {
    return parse_sample(options_.format, sample, sink);
  }

 private:
  const std::string& place() const { return options_.command.front(); }

  // Runs the program once, until it exits.
  Result<void> run_once(InputSink& sink, const std::stop_token& stop) {
    // The previous process may still be stuck in the kernel. End that process first, so that two
    // never run at once.
    if (running_) {
      DUNLIN_TRY(running_->kill());
      running_.reset();
    }
    // A program holds back its output to a pipe until it exits, or until some KiB have gathered.
    using enum ChildProgram::Output;
    DUNLIN_ASSIGN(ChildProgram started,
                  ChildProgram::start(options_.command, options_.interval ? pipe : terminal));
    running_.emplace(std::move(started));
    Result<void> done = listen(*running_, sink, stop);
    DUNLIN_TRY(running_->kill());
    running_.reset();
    return done;
  }

  Result<void> listen(ChildProgram& program, InputSink& sink, const std::stop_token& stop) {
    ProgramOutput output(options_.format, place(), sink);
    Intake& lines = output.lines();
    LineSplitter errors(kErrorLineBytesMax);
    std::string last_error;  // Python names the cause at the end of its traceback
    const LineSplitter::OnLine on_error = [&](std::uint64_t, Result<std::string_view> line) {
      if (line.ok() && !line->empty()) last_error = ": " + foreign_text(std::string(*line), 120);
      sink.report(place() + " stderr",
                  line.ok() ? Error{Errc::io, excerpt(line.value())} : line.error());
    };
    const StopEvent event(stop);
    Clock::time_point heard = Clock::now();
    bool more = true, more_errors = true;
    while (!stop.stop_requested()) {
      pollfd waits[] = {{event.fd(), POLLIN, 0},
                        {program.end(), POLLIN, 0},
                        {more ? program.out() : -1, POLLIN, 0},
                        {more_errors ? program.err() : -1, POLLIN, 0}};
      if (poll(waits, 4, lines.limit_wait(wait_ms(program, event, heard))) < 0 && errno != EINTR) {
        return {Errc::io, place() + ": " + last_os_error()};
      }
      DUNLIN_TRY(lines.release_overdue());
      // Check whether the program has ended before reading, so that we miss none of its last
      // output.
      const std::optional<std::string> end = program.ended();
      if (waits[3].revents != 0 || end) {
        DUNLIN_ASSIGN(more_errors, take_output(end.has_value(), [&] {
                        return read_lines(program.err(), place(), errors, on_error);
                      }));
      }
      if (waits[2].revents != 0 || end) {
        DUNLIN_ASSIGN(more, take_output(end.has_value(),
                                        [&] { return output.read_some(program.out(), false); }));
        if (!options_.interval) heard = Clock::now();
      }
      if (end)
        return end->empty() ? Result<void>() : Error{Errc::io, place() + ": " + *end + last_error};
      if (options_.timeout && Clock::now() - heard > *options_.timeout) {
        return {Errc::timeout,
                place() + (options_.interval
                               ? ": the program did not end in time and was killed"
                               : ": the program wrote nothing for too long and was killed")};
      }
    }
    DUNLIN_TRY(program.kill());
    DUNLIN_TRY(take_output(true, [&] { return output.read_some(program.out(), true); }));
    return {};
  }

  int wait_ms(const ChildProgram& program, const StopEvent& event, Clock::time_point heard) const {
    std::int64_t wait = -1;
    if (options_.timeout) {
      const auto left = heard + *options_.timeout - Clock::now();
      wait =
          std::max<std::int64_t>(std::chrono::ceil<std::chrono::milliseconds>(left).count() + 1, 0);
    }
    for (const int limit : {program.poll_ms(), event.timeout_ms()}) {
      if (limit >= 0 && (wait < 0 || limit < wait)) wait = limit;
    }
    return static_cast<int>(std::min<std::int64_t>(wait, 3'600'000));
  }

  const Options options_;
  std::optional<ChildProgram> running_;
  int failures_ = 0;  // consecutive failures
};

}  // namespace

Result<std::unique_ptr<Input>> make_exec_input(config::Table& table) {
  using namespace std::chrono_literals;
  std::vector<std::string> command = table.texts("command");
  const bool nothing = command.empty() || command.front().empty();
  if (nothing)
    table.reject("command",
                 "should be a program and its arguments, such as [\"/usr/bin/x\", \"-y\"]");
  std::optional<std::chrono::microseconds> interval, timeout;
  if (table.has("interval")) interval = interval_key(table, 30s);
  if (interval || table.has("timeout")) timeout = table.duration("timeout", 10s);
  if (timeout && (*timeout < 10ms || *timeout > 24h)) {
    table.reject("timeout", "should be within 10ms to 1d");
  }
  InputFormat format = InputFormat::from(table, format_key(table), "exec");
  if (nothing) return table.give_up("command", "missing");
  return std::unique_ptr<Input>(std::make_unique<ExecInput>(
      ExecInput::Options{std::move(command), interval, timeout, std::move(format)}));
}

}  // namespace dunlin::inputs
