#include "common/inputs/drivers/file/file.h"

#include <fcntl.h>
#include <glob.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <map>
#include <ranges>
#include <tuple>

#include "common/base/os/files.h"
#include "common/base/os/stop_event.h"
#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"
#include "common/formats/csv_reader.h"
#include "common/formats/text.h"
#include "common/inputs/intake.h"
#include "common/inputs/schedule.h"
#include "common/inputs/sources/file_sources.h"
#include "common/inputs/sources/stable_hash.h"

namespace dunlin::inputs {

namespace {

using Clock = std::chrono::steady_clock;
constexpr std::chrono::seconds kFilePollEvery(1);  // how often to poll a file for new rows
// In a file that grows, a quote that stays open for this long counts as a stray one.
constexpr std::chrono::minutes kFileQuoteTimeout(1);
// Once the new file has rows, the input closes the rotated one after this many empty reads.
constexpr int kLastPolls = 5;
// Re-read this many bytes before the saved position. When daylight saving ends, an hour repeats.
// The earlier rows tell whether the next row is in the first or the second of these hours.
constexpr std::uint64_t kTimesBefore = 64 * 1024;
constexpr std::size_t kFileBatchRows = 500;
// A file was overwritten if one of this many bytes before the read position has changed.
constexpr std::size_t kFileTailBytes = 4096;

struct FileOptions {
  std::string file;
  InputFormat format;
  bool is_csv = false;
  double speed = 0;
  bool repeat = false;
  bool shift_to_now = false;
  std::chrono::microseconds interval{1'000'000};
  bool follow = false;
  std::uint64_t meaning = 0;  // hash of the settings; a change makes the input read the file again

  // Returns whether the input replays the file with shifted timestamps.
  bool is_played() const { return repeat || shift_to_now; }
};

// Returns whether a file still has the bytes of `tail` before the offset `end`.
bool still_has(int file, const std::string& tail, std::uint64_t end) {
  std::string found(tail.size(), '\0');
  const ssize_t n = pread(file, found.data(), found.size(), static_cast<off_t>(end - tail.size()));
  return n < 0 || (n == std::ssize(tail) && found == tail);  // the next read reports an error
}

bool was_just_written(const std::string& path) {
  struct stat file{};
  return ::stat(path.c_str(), &file) == 0 && utc_now() / 1'000'000 - file.st_mtime < 60;
}

// Returns whether a file has neighbours such as FILE.2.gz or FILE-20270102.
bool has_rotated_files(const std::filesystem::path& file) {
  const std::string name = file.filename();
  std::error_code error;
  for (std::filesystem::directory_iterator it(file.parent_path() / ".", error), end;
       !error && it != end; it.increment(error)) {
    const std::string other = it->path().filename();
    if ((other.starts_with(name + ".") || other.starts_with(name + "-")) &&
        other.find_first_of("0123456789", name.size()) == name.size() + 1)
      return true;
  }
  return false;
}

// One run of the input, or its visit to one file of a pattern.
class Replay {
 public:
  // With `leaves`, it reads only one file, and follows it until that function returns true.
  Replay(const FileOptions& options, InputSink& sink, std::stop_token stop,
         std::function<bool()> leaves = {})
      : options_(options),
        leaves_(std::move(leaves)),
        sink_(sink),
        stop_(std::move(stop)),
        start_(sink.now()),
        now_(start_),
        streams_(options.is_played() ? SelfDefiningStreams::Times::believed
                 : options.follow    ? SelfDefiningStreams::Times::live
                                     : SelfDefiningStreams::Times::recorded),
        parser_(options.format.data.make_parser()),
        rotated_(options.follow && !leaves_),
        lost_track_(rotated_) {}

  // Gives the readings without tags the tag `file`.
  void tag_readings(const std::string& tag) {
    streams_.keep_if([tag](Reading& reading) {
      if (!reading.has_tags()) reading.prepend_tag("file", tag);
      return true;
    });
  }

  // Returns whether run() has left out a last row without a line end.
  bool ended_within_a_row() const { return begins_cut_; }

  Result<void> run() {
    while (!stop_.stop_requested()) {
      const std::uint64_t before = rows_;
      // The file may have been rotated while the agent was down. Read the rest of the old file
      // first.
      const std::string rotated = options_.file + ".1";
      if (std::exchange(rotated_, false) && ::access(rotated.c_str(), R_OK) == 0)
        DUNLIN_TRY(read_file(rotated, Pass::rest));
      if (std::exchange(cut_is_news_, false))
        report_loss("the last row had no line end when the file was replaced, so it is left out");
      DUNLIN_ASSIGN(const bool known, read_file(options_.file, Pass::resume));
      if (!known) DUNLIN_TRY(read_file(options_.file, Pass::afresh));
      if (options_.follow && !leaves_) continue;
      if (!options_.repeat) break;
      if (rows_ == before && !stop_.stop_requested()) {
        return {Errc::malformed, options_.file + ": no row could be read"};
      }
      // Shift the timestamps for the next replay of the file, so that its first row follows the
      // last row of this replay at the usual interval.
      const std::int64_t step = last_us_ - before_last_us_;
      offset_us_ += last_us_ - first_us_ + (step > 0 ? step : options_.interval.count());
    }
    return {};
  }

 private:
  enum class Pass {
    resume,  // skip the rows that the log already stores
    afresh,  // start at the first row
    rest,    // read the rest of a rotated file, if an earlier run stored its first rows
  };

  // Reads a file to its end, or until log rotation replaces it. When resuming, starts at the read
  // position that an earlier run saved. Returns false and stores no rows if that position turns out
  // to belong to another file.
  Result<bool> read_file(const std::string& path, Pass pass) {
    const bool follows = options_.follow && pass != Pass::rest;
    const FileDescriptor file(open(path.c_str(), O_RDONLY | O_CLOEXEC));
    if (file.get() < 0 && errno == ENOENT && options_.follow) {
      wait_for(stop_, kFilePollEvery);
      return true;
    }
    if (file.get() < 0) return os_error(path);
    LineSplitter lines(kFileLineBytesMax, [this](std::string_view line, bool continues) {
      return parser_->csv_delimiter(line, continues);
    });
    path_ = path;
    whole_file_ = {[this, fd = file.get()](const std::function<bool(std::string_view)>& take) {
                     read_rows_again(fd, options_.format.data.encoding, *parser_, options_.follow,
                                     [&](std::string_view row) {
                                       return !stop_.stop_requested() && take(row);
                                     });
                   },
                   options_.is_played()};
    pass_ = pass;
    first_of_pass_ = true;
    other_file_ = identified_ = false;
    if (!options_.follow || pass == Pass::afresh) repeated_hour_ = {};
    skip_to_.reset();
    untimed_backlog_ = 0;
    check_ = options_.meaning;
    decoder_ = TextDecoder(options_.format.data.encoding);
    Result<void> state;
    const LineSplitter::OnLine on_line = [&](std::uint64_t number, Result<std::string_view> line) {
      if (!state.ok() || other_file_ || stop_.stop_requested()) return;
      state = take(lines.offset(), number, line);
    };
    std::string buffer(64 * 1024, '\0'), tail;
    std::uint64_t size = 0;
    Successor successor;
    bool truncated = false, has_new_lines = false;
    char last = '\n';
    while (state.ok() && !other_file_ && !stop_.stop_requested()) {
      const ssize_t n = read(file.get(), buffer.data(), buffer.size());
      if (n < 0 && errno == EINTR) continue;
      if (n < 0) return Error{Errc::io, path + ": " + last_os_error()};
      size += static_cast<std::uint64_t>(n);
      if (n > 0) {
        successor.polls = 0;
        const std::string_view bytes(buffer.data(), static_cast<std::size_t>(n));
        const std::string_view text = decoder_.splittable(bytes);
        if (const Result<void> ends = check_line_ends(size == bytes.size() ? text : ""); !ends.ok())
          return Error{Errc::config, path + ": " + ends.error().context};
        lines.feed(text, on_line);
        if (!text.empty()) last = text.back();
        has_new_lines = lines.offset() > 0;
        tail += bytes.substr(bytes.size() - std::min(bytes.size(), kFileTailBytes));
        tail.erase(0, tail.size() - std::min(tail.size(), kFileTailBytes));
        continue;
      }
      if (skip_to_) lines.release(on_line);  // an earlier run may have read past a stray quote
      if (!follows || skip_to_ || (leaves_ && leaves_())) break;
      lines.release_overdue(steady_now(), kFileQuoteTimeout, on_line);
      DUNLIN_TRY(streams_.flush(sink_));
      streams_.set_repeated(false);
      caught_up_ = true;
      sink_.waiting(std::nullopt);  // ends the backlog
      untimed_backlog_.reset();
      if (std::exchange(has_new_lines, false) && lacks_header())
        report_loss(parser_->finish().error().context +
                    "; give each file a header, or set `header` to false");
      rotated_ = is_superseded(file.get(), successor);
      if (rotated_) break;
      wait_for(stop_, kFilePollEvery);
      now_ = sink_.now();
      // The size does not tell, because the file may have grown again during the wait.
      rotated_ = truncated = !still_has(file.get(), tail, size);
      if (truncated) break;
    }
    // A copy, a rotation or a crash may cut a row. Neither of its parts has the right values.
    const bool at_end = !other_file_ && !skip_to_;
    const std::string_view row_ends = options_.is_csv ? "\n" : "\n}]";
    const bool cut = at_end && options_.follow && !row_ends.contains(last);
    const bool was_last = identified_ && (former_source_.empty() || source_ == former_source_);
    if (at_end && (follows || (pass == Pass::rest && was_last))) {
      cut_is_news_ = begins_cut_ = cut;
      lost_track_ = truncated;
    }
    if (at_end && follows) {
      if (identified_) former_source_ = source_;
      untimed_backlog_ = 1;  // a last JSON document without a line end has waited
    }
    cut ? lines.release(on_line) : lines.finish(on_line);
    DUNLIN_TRY(state);
    if (stop_.stop_requested()) return true;
    if (other_file_ || skip_to_) return false;
    DUNLIN_TRY(streams_.flush(sink_));
    if (options_.follow) return true;
    const Result<void> finished = parser_->finish();
    if (finished.ok()) return true;
    return Error{finished.error().code, path + ": " + finished.error().context};
  }

  void report_loss(const std::string& what) {
    sink_.report(options_.file, {Errc::malformed, what});
  }
  bool lacks_header() const { return options_.is_csv && !parser_->finish().ok(); }

  // Tracks the new file at the configured path after a rotation.
  struct Successor {
    std::optional<ino_t> inode;
    int polls = 0;
  };
  // Returns whether to switch to the new file. A writer may append to the rotated one for a while.
  bool is_superseded(int file, Successor& successor) {
    struct stat open{}, named{};
    if (::fstat(file, &open) != 0 || ::stat(options_.file.c_str(), &named) != 0 ||
        (open.st_ino == named.st_ino && open.st_dev == named.st_dev) || !successor_has_rows())
      return false;
    if (std::exchange(successor.inode, named.st_ino).value_or(named.st_ino) != named.st_ino)
      report_loss("the file was replaced again before the input could read it");
    return open.st_nlink == 0 || ++successor.polls > kLastPolls;
  }

  // Returns false if the file with the configured name is empty or has only its header.
  bool successor_has_rows() const {
    const FileDescriptor file(open(options_.file.c_str(), O_RDONLY | O_CLOEXEC));
    std::string start(16 * 1024, '\0');
    const ssize_t n = read(file.get(), start.data(), start.size());
    if (n <= 0 || n == std::ssize(start)) return n != 0;
    const std::unique_ptr<Parser> parser = options_.format.data.make_parser();
    bool found = false;
    TextDecoder decoder(options_.format.data.encoding);
    const LineSplitter::OnLine look = [&](std::uint64_t, const Result<std::string_view>& bytes) {
      const Result<std::string_view> line = decoded_line(decoder, bytes);
      const Result<std::span<Reading>> read =
          line.ok() ? parser->parse(*line, {options_.format.stream, now_.time_us}) : line.error();
      found = found || !read.ok() || !read->empty();
    };
    LineSplitter lines(kFileLineBytesMax);
    lines.feed(decoder.splittable({start.data(), static_cast<std::size_t>(n)}), look);
    lines.finish(look);
    return found || !parser->finish().ok();
  }

  // Warns if rows without timestamps were already in the file when the input opened it. A single
  // row causes no warning if the file was modified within the last minute.
  void note_untimed_row() {
    if (!untimed_backlog_ || options_.is_played() || ++*untimed_backlog_ > 2) return;
    if (*untimed_backlog_ == 1 && was_just_written(path_)) return;
    sink_.doubt_times("it found rows without times in " + path_ +
                      ", and gave them the present time. If the file was edited or restored, they "
                      "may be stored twice");
  }

  Result<void> take(std::uint64_t offset, std::uint64_t number,
                    const Result<std::string_view>& bytes) {
    // The hash is that of the file's own bytes, so that a change of `encoding` keeps the position.
    check_ = stable_hash(bytes.value_or({}), check_);
    const Result<std::string_view> line = decoded_line(decoder_, bytes);
    // After the file was truncated, its first line may be a new header or just the next row. Detect
    // the columns again unless the line continues the old ones. The rest of a cut row may precede
    // it.
    if (number == 1) former_parser_ = std::exchange(parser_, options_.format.data.make_parser());
    if (former_parser_ && number <= 2 && line.ok() && lacks_header() &&
        (number == 1 || begins_cut_) && former_parser_->goes_on(*line))
      parser_ = std::move(former_parser_);
    if (skip_to_ && offset + kTimesBefore < skip_to_->offset) return {};
    const Result<std::span<Reading>> read =
        line.ok() ? parser_->parse(*line, {options_.format.stream, now_.time_us, &whole_file_})
                  : line.error();
    const std::optional<Error> dropped = parser_->take_dropped();
    bool lacks_zone = false;
    for (Reading& reading : read.ok() ? *read : std::span<Reading>()) {
      lacks_zone = lacks_zone || reading.lacks_zone();
      repeated_hour_.resolve(reading, caught_up_ ? now_.utc() : std::nullopt);
    }
    if (was_read(offset)) return {};
    // The rest of a cut row may begin within a character.
    const bool undecoded = bytes.ok() && !line.ok() && !(number == 1 && begins_cut_);
    const bool waits = undecoded || (!read.ok() && read.error().code == Errc::config);
    if (waits && pass_ == Pass::rest && !identified_) {
      other_file_ = true;
      return {};
    }
    if (waits) {
      DUNLIN_TRY(streams_.flush(sink_));
      const std::string place =
          identified_ || undecoded ? path_ + ":" + std::to_string(number) : path_;
      return Error{Errc::config, place + ": " + read.error().context, read.error().reason};
    }
    const auto report = [&](const Error& error) {
      sink_.report(path_ + ":" + std::to_string(number), error);
    };
    if (dropped) report(*dropped);
    if (!read.ok()) report(read.error());
    if (!read.ok() || read->empty()) return {};
    if (!options_.is_played() && !identified_)
      DUNLIN_TRY(identify(read->front().time_us.has_value()));
    if (was_read(offset)) return {};
    if (lacks_zone && !options_.shift_to_now) {
      DUNLIN_TRY(streams_.flush(sink_));
      return Error{Errc::config, path_ + " waits, because " + kZoneQuestion, kNeedsZone};
    }
    if (number == 1 && begins_cut_) {
      report_loss("the first row may be the rest of a cut one, so it is left out");
      return {};
    }
    if (!read->front().time_us) note_untimed_row();
    for (Reading& reading : *read) {
      if (&reading == &read->back()) stored_to_ = {offset, check_};
      if (needs_times_ && !reading.time_us) {
        report(reading.complaint.value_or(Error{Errc::malformed, "the reading has no time"}));
        continue;
      }
      if (!options_.is_played()) reading.reached = stored_to_;
      const Result<void> taken = hand_row(reading);
      if (!taken.ok() && taken.error().code != Errc::malformed &&
          taken.error().code != Errc::too_large)
        return taken;
      if (!taken.ok() || reading.complaint) report(taken.ok() ? *reading.complaint : taken.error());
    }
    return {};
  }

  // Looks up this file's saved read position in the log. A hash of the lines up to the first
  // reading identifies the file, even after a rename. A file with an unknown hash may be a
  // rewritten copy, so the log may already have some of its readings.
  Result<void> identify(bool timed) {
    identified_ = true;
    source_ = options_.format.stream + " " + std::to_string(check_);
    streams_.set_source(source_);
    SourcePosition position;
    // Without times, a new file may well begin like an old one. It can only continue the last one.
    const bool replaced = !timed && pass_ == Pass::resume && !former_source_.empty();
    if (pass_ != Pass::afresh && (!replaced || source_ == former_source_)) {
      DUNLIN_ASSIGN(position, sink_.position(source_));
    }
    if (pass_ != Pass::rest && std::exchange(lost_track_, false) && position.offset == 0 &&
        has_rotated_files(options_.file))
      report_loss(
          "its rotated files may have rows that the input has not read; use `dunlin reading "
          "import` for them");
    stored_to_ = position;
    if (position.offset > 0) {
      skip_to_ = position;
      resumed_ = true;
      if (replaced)
        sink_.doubt_times(path_ +
                          " was replaced by a file that begins alike. Its rows have no times, so "
                          "new ones may be skipped as copies");
    } else if (pass_ == Pass::rest) {
      other_file_ = true;
    }
    streams_.set_repeated(timed);
    return {};
  }

  // Returns whether to skip the line that ends at `offset` because an earlier run stored it. Sets
  // other_file_ if the file's checksum at the saved read position differs from the saved one.
  bool was_read(std::uint64_t offset) {
    if (other_file_) return true;
    if (!skip_to_ || offset < skip_to_->offset) return skip_to_.has_value();
    other_file_ = check_ != skip_to_->check;
    skip_to_.reset();
    return true;
  }

  Result<void> hand_row(Reading& reading) {
    const bool timed = reading.time_us.has_value();
    if (timed && options_.follow && !caught_up_ && !resumed_ &&
        !streams_.has_own_time(reading, sink_.now()))
      return {Errc::malformed,
              "the time of an old row reads as " + utc_text(*reading.time_us) +
                  ", so the row is left out; check `time_format`, or use `dunlin reading import`"};
    if (first_of_pass_) rows_of_pass_ = 0;
    const std::int64_t spaced =
        start_.time_us + static_cast<std::int64_t>(rows_of_pass_) * options_.interval.count();
    const std::int64_t file_us = reading.time_us.value_or(options_.follow ? now_.time_us : spaced);
    if (rows_ == 0) {
      begin_ = Clock::now();
      if (options_.shift_to_now && timed) offset_us_ = start_.time_us - file_us;
    }
    if (first_of_pass_) first_us_ = last_us_ = file_us;
    before_last_us_ = std::exchange(last_us_, file_us);
    first_of_pass_ = false;
    const std::int64_t time_us = file_us + offset_us_;
    if (rows_ == 0) first_time_us_ = time_us;
    ++rows_;
    ++rows_of_pass_;
    if (options_.speed > 0) DUNLIN_TRY(wait_until_due(time_us));
    if (stop_.stop_requested()) return {};
    const bool own_time = !timed || options_.shift_to_now;
    if (own_time) {
      reading.time_us.reset();
    } else {
      reading.time_us = time_us;
    }
    // Keep readings with the same timestamp in one batch. Otherwise duplicate detection could drop
    // readings of the second batch as copies of those in the first.
    const bool full = rows_since_flush_ >= kFileBatchRows && before_last_us_ != last_us_;
    // Store the streams in the file's order, because the log keeps one read position for all.
    if (full || reading.stream != last_stream_) {
      last_stream_ = reading.stream;
      DUNLIN_TRY(streams_.flush(sink_));
      rows_since_flush_ = 0;
    }
    ++rows_since_flush_;
    const Stamp stamp = own_time ? Stamp{time_us, now_.provisional} : now_;
    return streams_.add(reading, stamp, sink_);
  }

  Result<void> wait_until_due(std::int64_t time_us) {
    const double recorded_us = static_cast<double>(time_us - first_time_us_);
    const std::chrono::duration<double, std::micro> wait(recorded_us / options_.speed);
    constexpr std::chrono::hours kLongest(24 * 366 * 100);
    const auto due =
        begin_ + std::chrono::duration_cast<Clock::duration>(
                     std::min<std::chrono::duration<double, std::micro>>(wait, kLongest));
    const auto left = std::chrono::ceil<std::chrono::microseconds>(due - Clock::now());
    if (left.count() <= 0) return {};
    DUNLIN_TRY(streams_.flush(sink_));
    wait_for(stop_, left);
    return {};
  }

  const FileOptions& options_;
  const std::function<bool()> leaves_;
  InputSink& sink_;
  const std::stop_token stop_;
  const bool needs_times_ = sink_.home().value_or({}).needs_times;
  const Stamp start_;
  Stamp now_;
  SelfDefiningStreams streams_;
  RepeatedHour repeated_hour_;  // also sees the rows before the saved position
  bool caught_up_ = false;      // the input reads rows as soon as they are written
  bool resumed_ = false;        // an earlier run has read the rows that the file had at first
  std::unique_ptr<Parser> parser_, former_parser_;
  std::string last_stream_;
  bool rotated_;               // unread rows may remain in a rotated file
  bool lost_track_;            // the input has not seen the end of the file that it read last
  bool begins_cut_ = false;    // that file ended within a row
  bool cut_is_news_ = false;   // the input has not reported that yet
  std::string former_source_;  // of that file, if this run has read it
  // State of the current file.
  std::string path_;
  WholeFile whole_file_;
  Pass pass_ = Pass::resume;
  TextDecoder decoder_;
  std::uint64_t check_ = 0;
  std::string source_;
  bool identified_ = false, other_file_ = false;
  SourcePosition stored_to_;               // the end of the last line that had readings
  std::optional<SourcePosition> skip_to_;  // rows before this position are already stored

  // Counts the rows without times until the input first reaches the end of the file.
  std::optional<std::uint64_t> untimed_backlog_;
  bool first_of_pass_ = true;
  std::uint64_t rows_ = 0, rows_of_pass_ = 0, rows_since_flush_ = 0;
  std::int64_t first_us_ = 0, last_us_ = 0,
               before_last_us_ = 0;  // the file's own timestamps, before any shift
  std::int64_t first_time_us_ = 0;
  std::int64_t offset_us_ = 0;
  Clock::time_point begin_{};
};

bool is_file_pattern(const std::string& path) {
  return path.find_first_of("*?") != path.npos && ::access(path.c_str(), F_OK) != 0;
}

// One run of an input whose `file` is a pattern. It reads the files that have changed, the oldest
// first, and follows the last one until another one changes. The log knows the position in each.
class PatternReplay {
 public:
  PatternReplay(const FileOptions& options, const InputSink::Home& home, InputSink& sink,
                std::stop_token stop)
      : options_(options),
        sink_(sink),
        stop_(std::move(stop)),
        sources_(home, options.format, stop_) {}

  Result<void> run() {
    do {
      const std::vector<Match> files = changed_files();
      if (files.empty() && read_.empty()) {
        if (!options_.follow) return {Errc::not_found, options_.file + ": no file matches"};
        if (!std::exchange(hinted_, true)) sink_.hint("No file matches " + options_.file + ".");
      }
      for (const Match& file : files) {
        if (!stop_.stop_requested()) DUNLIN_TRY(visit(file, &file == &files.back()));
      }
      sink_.waiting(std::nullopt);  // ends the backlog
    } while (options_.follow && wait_for(stop_, scan_pause()));
    return {};
  }

 private:
  // The times of the last write and the last change, in nanoseconds, and the size.
  using Version = std::tuple<std::int64_t, std::int64_t, std::int64_t>;
  using Match = std::pair<Version, std::string>;

  // A folder with the files of many years takes a while to scan.
  Duration scan_pause() const {
    return std::max<Duration>(kFilePollEvery, std::ssize(read_) * std::chrono::milliseconds(10));
  }

  std::vector<Match> changed_files() {
    const auto nanos = [](const timespec& time) {
      return std::int64_t{time.tv_sec} * 1'000'000'000 + time.tv_nsec;
    };
    glob_t found{};
    ::glob(options_.file.c_str(), GLOB_NOSORT, nullptr, &found);
    std::vector<Match> changed;
    std::map<std::string, Version> present;
    for (const char* const path : std::span(found.gl_pathv, found.gl_pathc)) {
      struct stat file{};
      if (::stat(path, &file) != 0 || !S_ISREG(file.st_mode)) continue;
      const Version version{nanos(file.st_mtim), nanos(file.st_ctim), file.st_size};
      if ((present[path] = read_[path]) != version) changed.emplace_back(version, path);
    }
    ::globfree(&found);
    read_ = std::move(present);
    if (!changed.empty()) {
      const auto paths = std::views::keys(read_);
      sources_.set_files({paths.begin(), paths.end()});
    }
    std::ranges::sort(changed);
    return changed;
  }

  // A file that cannot be read must not keep the input from the others.
  Result<void> visit(const Match& match, bool is_newest) {
    FileOptions one = options_;
    one.file = match.second;
    Clock::time_point scanned = Clock::now();
    Replay replay(one, sink_, stop_, [&] {
      if (!is_newest) return true;
      if (Clock::now() < scanned + scan_pause()) return false;
      scanned = Clock::now();
      return std::ranges::any_of(changed_files(),
                                 [&](const Match& other) { return other.second != one.file; });
    });
    if (const std::string tag = sources_.tag_of(one.file); !tag.empty()) replay.tag_readings(tag);
    const bool readable = ::access(one.file.c_str(), R_OK) == 0;
    const Result<void> done = readable ? replay.run() : os_error(one.file);
    if (!done.ok()) {
      const Errc code = done.error().code;
      if (done.error().reason == kNeedsZone) return done;
      if (readable && code != Errc::config && code != Errc::malformed && code != Errc::truncated)
        return done;
      sink_.report(options_.file, done.error());
    }
    if (replay.ended_within_a_row() && !stop_.stop_requested()) {
      if (was_just_written(one.file)) return {};  // the rest may come, so visit it again
      sink_.report(one.file, {Errc::malformed, "the last row has no line end, so it is left out"});
    }
    read_[one.file] = match.first;
    return {};
  }

  const FileOptions& options_;
  InputSink& sink_;
  const std::stop_token stop_;
  FileSources sources_;
  std::map<std::string, Version> read_;  // of each file, from before the input has read it
  bool hinted_ = false;
};

class FileInput final : public Input {
 public:
  explicit FileInput(FileOptions options) : options_(std::move(options)) {}

  Result<void> run(InputSink& sink, std::stop_token stop) override {
    if (!is_file_pattern(options_.file))
      return unless_closed(Replay(options_, sink, std::move(stop)).run());
    DUNLIN_ASSIGN(const InputSink::Home home, sink.home());
    return unless_closed(PatternReplay(options_, home, sink, std::move(stop)).run());
  }

  Result<void> take_sample(const Sample& sample, InputSink& sink) override {
    return parse_sample(options_.format, sample, sink, SelfDefiningStreams::Times::recorded);
  }

 private:
  FileOptions options_;
};

}  // namespace

Result<std::unique_ptr<Input>> make_file_input(config::Table& table, const std::string& format,
                                               const std::string& stream_default) {
  FileOptions options;
  if (!table.required_text("file").empty()) options.file = table.path("file");
  options.format = InputFormat::from(table, format, stream_default, DataFormat::Source::file);
  options.is_csv = format == "csv";
  options.speed = table.real("speed", 0, 0, 1e9);
  options.repeat = table.boolean("repeat", false);
  options.shift_to_now = table.boolean("shift_to_now", false);
  options.follow = table.boolean("follow", false);
  if (options.follow && options.is_played()) {
    table.add_error("follow", "cannot be combined with repeat or shift_to_now");
  }
  if (options.is_played() && is_file_pattern(options.file))
    table.add_error("file", "a pattern cannot be combined with repeat or shift_to_now");
  for (const std::string& setting : options.format.data.time_settings)
    options.meaning = stable_hash(setting, options.meaning);
  options.interval = interval_key(table, std::chrono::seconds(1));
  if (options.follow && table.has("interval"))
    table.add_error("interval", "has no effect with follow; a row gets the time of its arrival");
  if (options.file.empty()) return table.give_up("file", "missing");
  return std::unique_ptr<Input>(std::make_unique<FileInput>(std::move(options)));
}

Result<std::unique_ptr<Input>> make_file_input(config::Table& table) {
  return make_file_input(table, format_key(table), "file");
}

}  // namespace dunlin::inputs
