#pragma once

#include <cstdint>
#include <stop_token>
#include <string>

#include "common/base/text/encoding.h"
#include "common/core/log/tags.h"
#include "common/formats/csv_layout.h"
#include "common/formats/lines.h"
#include "common/formats/parser.h"
#include "common/ingest/streams.h"
#include "common/inputs/input.h"

namespace dunlin::inputs {

inline constexpr std::size_t kLineBytesMax = 64 * 1024, kFileLineBytesMax = 1 << 20;

// The format of an input that receives bytes, and the stream of readings that name none.
struct InputFormat {
  DataFormat data;
  std::string stream;

  // Reads the settings of the format `name`, and the key `stream` unless the format names streams.
  // A map gives the readings the tag `sensor` with this value, unless it is empty.
  static InputFormat from(config::Table& table, const std::string& name,
                          const std::string& stream_default,
                          DataFormat::Source source = DataFormat::Source::lines,
                          const std::string& sensor = "");
};
// Implements Input::take_sample() for a source without topics.
Result<void> parse_sample(const InputFormat& format, const Input::Sample& sample, InputSink& sink,
                          SelfDefiningStreams::Times times = SelfDefiningStreams::Times::live);
// Returns the format for a sample. People paste it as UTF-8, whatever the source sends.
DataFormat for_sample(DataFormat format, const Input::Sample& sample);
// Calls TextDecoder::decode_line(), whose error then names the key `encoding`. Passes other errors
// on.
Result<std::string_view> decoded_line(TextDecoder& decoder, const Result<std::string_view>& line);
// Reads the key `format`.
std::string format_key(config::Table& table);

enum class ReadState { some, nothing, end };

// Passes the result of one read(2) to `lines`; the last line of the input needs no newline. Returns
// `io` with a text that starts with `place`. The bytes go through `decoder`, unless it is null.
Result<ReadState> read_lines(int fd, const std::string& place, LineSplitter& lines,
                             const LineSplitter::OnLine& on_line, TextDecoder* decoder = nullptr);

// Implements FileRows for an open file, and leaves its read position alone. If the file `may_grow`,
// a last row without a line end is left out.
void read_rows_again(int file, const std::string& encoding, const Parser& parser, bool may_grow,
                     const std::function<bool(std::string_view)>& take);

// Turns the bytes of one source, such as a connection or a message, into readings of `streams`.
// Reports a malformed line as "place:number". Lines are limited to 64 KiB; the rest of a longer one
// is discarded and reported. The functions return `closed` when the agent stops. For one thread.
class Intake {
 public:
  Intake(const InputFormat& format, std::string place, SelfDefiningStreams& streams,
         InputSink& sink);
  Intake(const Intake&) = delete;

  // These three leave it to the caller to flush the streams.
  Result<void> feed(std::string_view bytes);
  Result<void> finish();
  // Takes all bytes of the source at once. Readings without a time get `arrival`. All readings get
  // `tags`, unless they have a tag of that name themselves.
  Result<void> take_message(std::string_view bytes, const Stamp& arrival, Tags tags = {});

  // Sets a function that sees the first reading with its own time. If it returns false, the intake
  // drops all such readings, because their message was delivered before.
  using IsNew = std::function<Result<bool>(const Reading&)>;
  void drop_unless(IsNew is_new) { is_new_ = std::move(is_new); }

  // Sets a function that may change each reading before it is cleaned and stored.
  void amend_with(std::function<void(Reading&)> amend) { amend_ = std::move(amend); }

  // Returns the last error of the parser, which the sink has got already.
  const Result<void>& parsed() const { return parsed_; }
  // Returns the last refusal of a reading that exceeds a limit. The sink has got it, too.
  const Result<void>& fitted() const { return fitted_; }

  // Returns whether readings had several local times of an unknown zone, so that they are not live.
  bool had_local_list() const { return had_local_list_; }

  // Says that the caller has passed the message to InputSink::received() itself.
  void set_shown() { shown_ = true; }

  // Makes the intake report no errors.
  void set_quiet() { quiet_ = true; }

  // Skips the first line, which may be incomplete.
  void begin_in_the_middle() {
    skip_ = true;
    decoder_.begin_in_the_middle();
  }

  // Reads once from `fd` and turns the complete lines into readings. Returns `io` if the read
  // fails.
  Result<ReadState> read_some(int fd);

  // Gives up on a quote of CSV that has been open for too long, and takes the lines after it. Call
  // it after each poll(2), and pass that call's timeout through limit_wait().
  Result<void> release_overdue();
  int limit_wait(int wait_ms) const;

  // Reads until the end of the input or until `stop`.
  Result<void> read_all(int fd, const std::stop_token& stop);
  // Does the same with a regular file, in which the parser may look ahead.
  Result<void> read_file(int fd, const std::string& encoding, const std::stop_token& stop);

 private:
  void report(const std::string& where, const Error& error);
  // Gives a reading the time of its arrival if its own time lacks a zone.
  void drop_local_time(Reading& reading);
  // Returns a function that takes lines until one fails, and puts that error into `state`.
  LineSplitter::OnLine taker(Result<void>& state);
  // Returns whether the streams have taken a line of line protocol without a Reading.
  bool take_known_line(std::string_view line, bool is_fresh);
  // `number` is that of the line, or 0 for a whole message.
  Result<void> take(std::uint64_t number, const Result<std::string_view>& bytes);

  TextDecoder decoder_;
  const std::unique_ptr<Parser> parser_;
  const bool whole_messages_;
  const std::string stream_, place_;
  SelfDefiningStreams& streams_;
  InputSink& sink_;
  std::optional<Stamp> arrival_;
  std::optional<Stamp> piece_arrival_;  // the last clock reading for the present read()
  const std::function<Stamp()> restamp_ = [this] { return *(piece_arrival_ = sink_.now()); };
  std::optional<WholeFile> file_;
  Tags tags_;
  std::function<void(Reading&)> amend_;
  IsNew is_new_;
  std::optional<bool> new_;  // the answer of `is_new_`
  Result<void> parsed_, fitted_;
  bool skip_ = false, shown_ = false, quiet_ = false;
  std::optional<UtcMicros> local_time_;  // the last one that lacked a zone
  bool had_local_list_ = false;
  bool clock_is_set_ = false;  // a reading of the message keeps its own time
  LineSplitter lines_{kLineBytesMax, std::bind_front(&Parser::csv_delimiter, parser_.get())};
};

}  // namespace dunlin::inputs
