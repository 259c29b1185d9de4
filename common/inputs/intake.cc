#include "common/inputs/intake.h"

#include <poll.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "common/base/os/files.h"
#include "common/base/os/stop_event.h"
#include "common/base/text/utf8.h"
#include "common/base/time/dated_ahead.h"
#include "common/base/time/wall_clock.h"
#include "common/formats/text.h"
#include "common/inputs/cleaning/field_map.h"
#include "common/inputs/schedule.h"

namespace dunlin::inputs {

namespace {

// A sensor sends a row at once, so a quote that stays open for this long is a stray one.
constexpr Duration kSensorQuoteTimeout = std::chrono::seconds(5);
constexpr int kQuotePollMs = 500;

void add_tag_unless_set(Reading& reading, const std::string& key, const std::string& value) {
  std::vector<NamedValue>& values = reading.values;
  const auto own = std::ranges::find_if(
      values, [&](const NamedValue& each) { return each.is_tag() && each.field.name == key; });
  if (own != values.end() && !own->text.empty()) return;
  // A later value replaces an earlier one of the same name.
  const bool replaces = own != values.end();
  reading.add_tag(key, value);
  if (!replaces) std::rotate(values.begin(), values.end() - 1, values.end());
}

}  // namespace

Result<ReadState> read_lines(int fd, const std::string& place, LineSplitter& lines,
                             const LineSplitter::OnLine& on_line, TextDecoder* decoder) {
  char buffer[32 * 1024];  // each read ends with an append, whose cost many lines should share
  const ssize_t n = read(fd, buffer, sizeof buffer);
  if (n < 0 && (errno == EINTR || errno == EAGAIN)) return ReadState::nothing;
  if (n < 0) return Error{Errc::io, place + ": " + last_os_error()};
  const std::string_view bytes(buffer, static_cast<std::size_t>(n));
  lines.feed(decoder != nullptr ? decoder->splittable(bytes) : bytes, on_line);
  if (n > 0) return ReadState::some;
  lines.finish(on_line);
  return ReadState::end;
}

DataFormat for_sample(DataFormat format, const Input::Sample& sample) {
  const std::string_view bytes = sample.message;
  if (is_utf8(bytes) && !bytes.contains('\0')) format.encoding.clear();
  return format;
}

Result<std::string_view> decoded_line(TextDecoder& decoder, const Result<std::string_view>& line) {
  if (!line.ok()) return line;
  Result<std::string_view> text = decoder.decode_line(*line);
  if (text.ok()) return text;
  Error error = text.error();
  error.context += R"(; name the source's encoding, as in encoding = "windows-1252")";
  return error;
}

void read_rows_again(int file, const std::string& encoding, const Parser& parser, bool may_grow,
                     const std::function<bool(std::string_view)>& take) {
  TextDecoder decoder(encoding);
  LineSplitter lines(kFileLineBytesMax, std::bind_front(&Parser::csv_delimiter, &parser));
  bool goes_on = true;
  const LineSplitter::OnLine on_line = [&](std::uint64_t, const Result<std::string_view>& bytes) {
    const Result<std::string_view> line = decoded_line(decoder, bytes);
    goes_on = goes_on && (!line.ok() || take(*line));
  };
  std::string buffer(16 << 10, '\0');
  for (off_t at = 0; goes_on;) {
    const ssize_t n = pread(file, buffer.data(), buffer.size(), at);
    if (n <= 0) break;
    at += n;
    lines.feed(decoder.splittable({buffer.data(), static_cast<std::size_t>(n)}), on_line);
  }
  may_grow ? lines.release(on_line) : lines.finish(on_line);
}

std::string format_key(config::Table& table) {
  return table.choice("format", "json", DataFormat::names());
}

InputFormat InputFormat::from(config::Table& table, const std::string& name,
                              const std::string& stream_default, DataFormat::Source source,
                              const std::string& sensor) {
  const DataFormat data =
      FieldMap::applied(std::make_shared<const FieldMap>(FieldMap::from(table)),
                        DataFormat::from(table, name, source), {.sensor = sensor});
  return {data, data.names_streams ? stream_default : stream_key(table, stream_default)};
}

Result<void> parse_sample(const InputFormat& format, const Input::Sample& sample, InputSink& sink,
                          SelfDefiningStreams::Times times) {
  if (!sample.topic.empty()) return {Errc::invalid_argument, "only MQTT has topics"};
  SelfDefiningStreams streams(times);
  DUNLIN_TRY(Intake({for_sample(format.data, sample), format.stream}, "message", streams, sink)
                 .take_message(sample.message, sink.now()));
  return streams.flush(sink);
}

Intake::Intake(const InputFormat& format, std::string place, SelfDefiningStreams& streams,
               InputSink& sink)
    : decoder_(format.data.encoding),
      parser_(format.data.make_parser()),
      whole_messages_(format.data.whole_messages),
      stream_(format.stream),
      place_(std::move(place)),
      streams_(streams),
      sink_(sink) {}

void Intake::report(const std::string& where, const Error& error) {
  if (!quiet_) sink_.report(where, error);
}

void Intake::drop_local_time(Reading& reading) {
  if (!reading.lacks_zone()) return;
  sink_.ask_for_zone();
  const std::optional<UtcMicros> time = std::exchange(reading.time_us, std::nullopt);
  if (!time) return;
  reading.add_integer("device_time", *time);
  had_local_list_ = had_local_list_ || local_time_.value_or(*time) != *time;
  local_time_ = time;
}

bool Intake::take_known_line(std::string_view line, bool is_fresh) {
  const formats::LineDialect* const dialect = parser_->line_dialect();
  if (dialect == nullptr || arrival_ || amend_ || is_new_ || sink_.shows_messages()) return false;
  return is_fresh ? streams_.add_known_line(line, *dialect, *piece_arrival_, sink_)
                  : streams_.add_known_line(line, *dialect, *piece_arrival_, sink_, restamp_);
}

Result<void> Intake::take(std::uint64_t number, const Result<std::string_view>& bytes) {
  const auto where = [&] { return number == 0 ? place_ : place_ + ":" + std::to_string(number); };
  const Result<std::string_view> line = decoded_line(decoder_, bytes);
  const std::string_view received = line.value_or(bytes.value_or({}));
  if (!shown_ && !without_blanks(received).empty()) sink_.received(place_, received);
  // Lines with their own time stamps share one clock reading for each read().
  bool is_fresh = arrival_ || !piece_arrival_ || parser_->reads_now();
  if (is_fresh) piece_arrival_ = arrival_ ? *arrival_ : sink_.now();
  if (line.ok() && take_known_line(*line, is_fresh)) return {};
  Stamp& stamp = *piece_arrival_;
  const Result<std::span<Reading>> readings =
      line.ok() ? parser_->parse(*line, {stream_, stamp.time_us, file_ ? &*file_ : nullptr})
                : line.error();
  if (const std::optional<Error> dropped = parser_->take_dropped()) report(where(), *dropped);
  if (!readings.ok()) {
    report(where(), readings.error());
    parsed_ = readings.error();
    return {};
  }
  for (Reading& reading : *readings) drop_local_time(reading);
  clock_is_set_ =
      clock_is_set_ || (arrival_ && std::ranges::any_of(*readings, [&](const auto& each) {
                          return streams_.has_own_time(each, stamp);
                        }));
  for (Reading& reading : *readings) {
    for (const auto& [key, value] : tags_) add_tag_unless_set(reading, key, value);
    if (amend_) amend_(reading);
    if (!streams_.has_own_time(reading, stamp) && !std::exchange(is_fresh, true))
      stamp = sink_.now();
    const bool timed = streams_.has_own_time(reading, stamp);
    if (!timed && clock_is_set_ && reading.time_us > stamp.time_us) {
      report(where(), {Errc::too_large, "readings over " + std::to_string(kDatedAheadMax.count()) +
                                            " days ahead are left out"});
      continue;
    }
    if (is_new_ && timed) {
      if (!new_) {
        DUNLIN_ASSIGN(new_, is_new_(reading));
      }
      if (!*new_) continue;
    }
    const Result<void> taken = streams_.add(reading, stamp, sink_);
    if (!taken.ok() && taken.error().code == Errc::closed) return taken;
    if (!taken.ok() && taken.error().code == Errc::too_large) fitted_ = taken;
    if (!taken.ok()) reading.complain(taken.error());
    if (!reading.complaint) continue;
    const std::string stream = readings->size() > 1 ? ", stream " + excerpt(reading.stream) : "";
    report(where() + stream, *reading.complaint);
  }
  return sink_.shows_messages() ? streams_.flush(sink_) : Result<void>();
}

LineSplitter::OnLine Intake::taker(Result<void>& state) {
  piece_arrival_.reset();
  return [this, &state](std::uint64_t number, const Result<std::string_view>& line) {
    if (!std::exchange(skip_, false) && state.ok()) state = take(number, line);
  };
}

Result<void> Intake::feed(std::string_view bytes) {
  Result<void> state;
  lines_.feed(decoder_.splittable(bytes), taker(state));
  return state;
}

Result<void> Intake::finish() {
  Result<void> state;
  lines_.finish(taker(state));
  if (const Result<void> ended = parser_->finish(); !ended.ok()) report(place_, ended.error());
  return state;
}

Result<void> Intake::take_message(std::string_view bytes, const Stamp& arrival, Tags tags) {
  tags_ = std::move(tags);
  arrival_ = arrival;
  DUNLIN_TRY(whole_messages_ ? take(0, decoder_.splittable(bytes)) : feed(bytes));
  return finish();
}

Result<void> Intake::release_overdue() {
  if (!lines_.holds_lines()) return {};
  Result<void> state;
  lines_.release_overdue(steady_now(), kSensorQuoteTimeout, taker(state));
  DUNLIN_TRY(state);
  return streams_.flush(sink_);
}

int Intake::limit_wait(int wait_ms) const {
  const bool too_long = wait_ms < 0 || wait_ms > kQuotePollMs;
  return lines_.holds_lines() && too_long ? kQuotePollMs : wait_ms;
}

Result<ReadState> Intake::read_some(int fd) {
  Result<void> state;
  DUNLIN_ASSIGN(const ReadState read, read_lines(fd, place_, lines_, taker(state), &decoder_));
  DUNLIN_TRY(state);
  if (read == ReadState::end) DUNLIN_TRY(finish());
  DUNLIN_TRY(streams_.flush(sink_));
  return read;
}

Result<void> Intake::read_file(int fd, const std::string& encoding, const std::stop_token& stop) {
  file_ = {[this, fd, encoding](const std::function<bool(std::string_view)>& take) {
    read_rows_again(fd, encoding, *parser_, true, take);
  }};
  return read_all(fd, stop);
}

Result<void> Intake::read_all(int fd, const std::stop_token& stop) {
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

}  // namespace dunlin::inputs
