#include "common/api/write/posted_body.h"

#include <algorithm>
#include <bit>
#include <nlohmann/json.hpp>

#include "common/api/write/posted_columns.h"
#include "common/base/request_budget.h"
#include "common/formats/form.h"
#include "common/formats/json_reader.h"
#include "common/formats/text.h"

namespace dunlin::api {

namespace {

constexpr std::size_t kJsonBytesMax = 1 << 20;
constexpr std::size_t kHeldLinesBytesMax = 10 << 20;  // as in InfluxDB 3
constexpr std::size_t kErrorsMax = 20;

struct Precision {
  std::string_view name;
  formats::TimeUnit unit;
  std::int64_t factor = 1;
  std::int64_t micros = 1;  // the length of one unit, or 1
};
constexpr Precision kPrecisions[] = {
    {"", formats::TimeUnit::by_size},
    {"n", formats::TimeUnit::nanos},
    {"ns", formats::TimeUnit::nanos},
    {"u", formats::TimeUnit::micros},
    {"us", formats::TimeUnit::micros},
    {"ms", formats::TimeUnit::millis, 1, 1000},
    {"s", formats::TimeUnit::seconds, 1, 1'000'000},
    {"m", formats::TimeUnit::seconds, 60, 60'000'000},
    {"h", formats::TimeUnit::seconds, 3600, 3'600'000'000},
    {"auto", formats::TimeUnit::by_size},
    {"nanosecond", formats::TimeUnit::nanos},
    {"microsecond", formats::TimeUnit::micros},
    {"millisecond", formats::TimeUnit::millis, 1, 1000},
    {"second", formats::TimeUnit::seconds, 1, 1'000'000},
};

// Reads the parameters of a URL as if they were the keys of an [[input]].
Result<formats::JsonReader> json_reader_for(const decltype(http::Request::query)& parameters) {
  std::string toml;
  const auto quoted = [](const std::string& text) {
    return nlohmann::json(text).dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
  };
  for (const std::string key : {"time", "time_format", "timezone", "each", "name", "root"}) {
    if (const auto found = parameters.find(key); found != parameters.end())
      toml += key + " = " + quoted(found->second) + "\n";
  }
  for (const std::string key : {"tags", "ignore"}) {
    std::string items;
    for (auto [at, end] = parameters.equal_range(key); at != end; ++at) {
      for (std::size_t from = 0, to = 0; from < at->second.size(); from = to + 1) {
        to = std::min(at->second.find(',', from), at->second.size());
        items += quoted(at->second.substr(from, to - from)) + ",";
      }
    }
    if (parameters.contains(key)) toml += key + " = [" + items + "]\n";
  }
  Result<config::Document> document = config::Document::parse(toml, "URL", {});
  if (!document.ok()) return {Errc::invalid_argument, document.error().context};
  formats::JsonReader reader = formats::JsonReader::from(document->root(), "time");
  const std::vector<std::string> errors = document->errors();
  if (!errors.empty()) return {Errc::invalid_argument, errors.front()};
  return reader;
}

}  // namespace

Result<std::shared_ptr<PostedBody>> PostedBody::open(feature::Appender& appender, Options options) {
  const auto precision = std::ranges::find(kPrecisions, options.precision, &Precision::name);
  if (precision == std::end(kPrecisions)) {
    return {Errc::invalid_argument, "invalid precision " + formats::excerpt(options.precision) +
                                        "; use ns, us, ms, s, m or h"};
  }
  std::shared_ptr<PostedBody> body(
      new PostedBody(appender, std::move(options), precision->unit, precision->factor));
  // As in InfluxDB, the lines without a time all get the same one, in the precision of the request.
  const feature::Appender::Now now = appender.now();
  body->stamp_ = {now.time_us - now.time_us % precision->micros, now.provisional};
  return body;
}

PostedBody::PostedBody(feature::Appender& appender, Options options, formats::TimeUnit unit,
                       std::int64_t factor)
    : appender_(appender),
      options_(std::move(options)),
      factor_(factor),
      format_(!options_.json   ? Format::lines
              : options_.lines ? Format::unknown
                               : Format::json),
      lines_(unit, options_.database, std::bind_front(&PostedBody::take_line, this),
             [this](std::string_view line, const formats::LineDialect& dialect) {
               return take_known_line(line, dialect);
             }) {
  if (options_.gzip) gunzip_.emplace();
}

Result<void> PostedBody::feed(std::string_view piece, bool last) {
  if (gunzip_) {
    const Result<void> fed =
        gunzip_->feed(std::exchange(piece, {}), last, [this](std::string_view text) {
          take(text, false);
          return state_.ok();
        });
    if (!fed.ok()) (void)streams_.flush(*this);  // append() keeps the errors
    // The checksum comes last. A server error makes the client send the right values again.
    if (!fed.ok() && counts_.stored > 0)
      return {Errc::corrupt,
              fed.error().context + ", and its first lines are stored; send it again"};
    DUNLIN_TRY(fed);
  }
  if (state_.ok()) take(piece, last);
  // The upload keeps its memory while it waits for the next piece.
  return state_.ok() && !last ? RequestBudget::check() : state_;
}

void PostedBody::take(std::string_view text, bool last) {
  if (pass_ == Pass::hold) {
    if (text_.size() + text.size() > kHeldLinesBytesMax) {
      state_ = {Errc::too_large, "with accept_partial=false, a body may have at most 10 MiB"};
      return;
    }
    text_ += text;
    if (last) take_all_or_none();
    return;
  }
  if (const std::size_t first = text.find_first_not_of(" \t\r\n");
      format_ == Format::unknown && first != std::string_view::npos) {
    format_ = text[first] == '{' || text[first] == '[' ? Format::json : Format::lines;
    if (format_ == Format::lines) lines_.feed(std::exchange(text_, {}), false);
  }
  if (format_ == Format::lines) {
    unchecked_ += text.size();
    if (unchecked_ >= kRoomCheckBytes) {
      unchecked_ = 0;
      (void)streams_.flush(*this);  // a rare stream must not wait for the end of an endless body
      // Where JSON is accepted too, the lines are an import and not the readings of a live sensor.
      if (options_.json && state_.ok()) state_ = appender_.check_room();
    }
    lines_.feed(text, last);
  } else if (text_.size() + text.size() > kJsonBytesMax) {
    state_ = {Errc::too_large, "JSON may have at most 1 MiB; send more as line protocol"};
  } else {
    text_ += text;
    if (last && format_ == Format::json) {
      if (const Result<void> taken = take_json(); state_.ok()) state_ = taken;
    }
  }
  // append() keeps the errors.
  if (state_.ok()) (void)(last ? streams_.flush(*this) : streams_.flush_large(*this));
}

void PostedBody::take_all_or_none() {
  const auto take_held = [this](PostedBody& body, Pass pass) {
    constexpr std::size_t kPieceBytes = 100 << 10;
    body.pass_ = pass;
    for (std::size_t at = 0; at < text_.size() && body.state_.ok(); at += kPieceBytes)
      body.take(std::string_view(text_).substr(at, kPieceBytes), at + kPieceBytes >= text_.size());
  };
  const std::shared_ptr<PostedBody> trial = open(appender_, options_).value();
  take_held(*trial, Pass::check);
  state_ = trial->state_;
  if (trial->counts_.refused == 0) return take_held(*this, Pass::store);
  counts_ = {
      .refused = trial->counts_.refused, .errors = trial->counts_.errors, .refused_all = true};
}

// Returns whether the request may go on.
bool PostedBody::begin_line() {
  if (state_.ok() && RequestBudget::exhausted()) state_ = RequestBudget::outcome();
  if (state_.ok()) (void)streams_.make_room(*this);  // append() keeps the errors
  return state_.ok();
}

bool PostedBody::take_known_line(std::string_view line, const formats::LineDialect& dialect) {
  return factor_ == 1 && begin_line() && streams_.add_known_line(line, dialect, stamp_, *this);
}

void PostedBody::take_line(std::uint64_t line, Result<formats::Reading*> reading) {
  if (!begin_line()) return;
  if (!reading.ok()) return refuse(line, reading.error().context);
  if (std::optional<std::int64_t>& time = (*reading)->time_us; time && factor_ > 1) {
    const Result<std::int64_t> scaled =
        formats::micros_from({*time / 1'000'000 * factor_, 0}, formats::TimeUnit::seconds);
    if (!scaled.ok()) return refuse(line, scaled.error().context);
    time = *scaled;
  }
  add(line, **reading);
}

void PostedBody::add(std::uint64_t line, formats::Reading& reading) {
  const Result<void> added = streams_.add(reading, stamp_, *this);
  if (!added.ok()) reading.complain(added.error());
  if (reading.complaint) refuse(line, reading.complaint->context);
}

Result<void> PostedBody::take_json() {
  DUNLIN_TRY(http::check_brackets(text_));
  DUNLIN_TRY(formats::check_not_form(text_));
  if (text_.find('=') < text_.find_first_of("{[\""))
    return {Errc::invalid_argument,
            "the body is not JSON; send line protocol with Content-Type: text/plain, and a text in "
            "quotes"};
  const auto& settings = options_.json_settings;
  const auto stream = settings.find("stream");
  if (stream == settings.end() && is_posted_columns(text_)) {
    DUNLIN_ASSIGN(PostedColumns posted, parse_posted_columns(text_));
    DUNLIN_TRY(RequestBudget::check());
    return take_columns(std::move(posted.readings), posted.timed);
  }
  DUNLIN_ASSIGN(const formats::JsonReader reader, json_reader_for(settings));
  std::vector<formats::Reading> readings;
  DUNLIN_TRY(reader.read(text_, stream == settings.end() ? "" : stream->second, true, readings,
                         stamp_.utc()));
  // The client can send JSON again after an error, so one bad value refuses the whole body.
  for (const formats::Reading& reading : readings) {
    if (reading.complaint) return {Errc::invalid_argument, reading.complaint->context};
    if (reading.stream.empty())
      return {Errc::invalid_argument, "name the stream in the URL, as in /v1/readings?stream=air"};
    DUNLIN_TRY(check_stream_name(reading.stream));
    DUNLIN_TRY(ingest::SelfDefiningStreams::check_text(reading));
  }
  for (std::size_t i = 0; i < readings.size() && state_.ok(); ++i) add(0, readings[i]);
  return {};
}

Result<std::size_t> PostedBody::hand_to_log(feature::PostedReadings posted) {
  const RequestBudget::Scope of_the_node(nullptr);  // its queues and caches have their own bounds
  const std::size_t rows = posted.rows.size();
  for (const UtcMicros time : posted.rows.times()) counts_.times.extend({time, time});
  const bool hides = posted.skip_known && !options_.may_read;
  posted.flushes = options_.flushes;
  DUNLIN_ASSIGN(const std::size_t stored, appender_.append(std::move(posted)));
  if (!hides) return stored;
  counts_.includes_known = true;
  counts_.uncertain = 0;
  return rows;
}

Result<void> PostedBody::take_columns(feature::PostedReadings posted, bool timed) {
  posted.token = options_.token;
  DUNLIN_TRY(appender_.check_tags(posted));
  posted.import = options_.import;
  posted.uncertain = &counts_.uncertain;
  if (posted.skip_known || posted.import != 0) DUNLIN_TRY(appender_.check_room());
  for (std::size_t row = 0; !timed && row < posted.rows.size(); ++row)
    posted.rows.set_time(row, stamp_.time_us);
  posted.provisional = !timed && stamp_.provisional;
  DUNLIN_ASSIGN(counts_.stored, hand_to_log(std::move(posted)));
  return {};
}

// Returns for each row how many equal ones this body has appended before, so that the log does not
// take it for one of those. Remembers only the last time of each batch, because in an export equal
// readings follow each other.
std::vector<std::uint32_t> PostedBody::count_copies(const StreamSchema& schema, const Rows& rows) {
  constexpr std::size_t kRememberedMax = 4096;
  std::vector<std::uint32_t> copies(rows.size());
  std::vector<Hash> last;
  for (std::size_t row = 0; row < rows.size(); ++row) {
    const bool is_last = rows.time(row) == rows.times().back();
    if (!is_last && rows.time(row) != rows.time(0)) continue;
    std::string text = schema.name + '\0' + std::to_string(rows.time(row));
    for (std::size_t i = 0; i < rows.fields(); ++i) {
      const Cell& cell = rows.cell(row, i);
      if (cell.kind == Cell::Kind::missing) continue;
      text += '\0' + schema.fields[i].name + '\0';
      text += cell.kind == Cell::Kind::text      ? std::string(rows.text(cell))
              : cell.kind == Cell::Kind::boolean ? std::to_string(cell.boolean ? 1 : 0)
              : cell.kind == Cell::Kind::real
                  ? std::to_string(std::bit_cast<std::int64_t>(cell.real))
                  : std::to_string(cell.integer);
    }
    const Hash hash = sha256(as_bytes(text));
    if (const auto found = copies_.find(hash); found != copies_.end()) copies[row] = found->second;
    if (is_last) last.push_back(hash);
  }
  if (copies_.size() > kRememberedMax) copies_.clear();
  for (const Hash& hash : last) ++copies_[hash];
  return copies;
}

Result<void> PostedBody::store(const StreamSchema& schema, Rows rows, bool provisional) {
  feature::PostedReadings posted{schema, std::move(rows), provisional, options_.skip_known};
  posted.import = options_.import;
  posted.uncertain = &counts_.uncertain;
  posted.token = options_.token;
  if (posted.skip_known) posted.copies = count_copies(schema, posted.rows);
  const Result<std::size_t> stored = hand_to_log(std::move(posted));
  if (stored.ok()) {
    counts_.stored += *stored;
    return {};
  }
  counts_.hit_input = counts_.hit_input || stored.error().reason == ingest::kSensorOfInput;
  const Errc code = stored.error().code;
  if (code == Errc::invalid_argument || code == Errc::too_large) return stored.error();
  state_ = stored.error();
  return {};
}

Result<void> PostedBody::append(const StreamSchema& schema, Rows rows, bool provisional) {
  if (!state_.ok() || pass_ == Pass::check || store(schema, rows, provisional).ok()) return {};
  // The log refuses a whole batch for one field too many. So try each reading with its own fields.
  for (std::size_t row = 0; row < rows.size() && state_.ok(); ++row) {
    StreamSchema own{schema.name, {}};
    std::vector<Cell> cells;
    for (std::size_t i = 0; i < rows.fields(); ++i) {
      if (rows.cell(row, i).kind == Cell::Kind::missing) continue;
      own.fields.push_back(schema.fields[i]);
      cells.push_back(rows.cell(row, i));
    }
    Rows one(cells.size());
    one.begin_row(rows.time(row));
    for (const Cell& cell : cells) one.add_cell(rows, cell);
    if (const Result<void> stored = store(own, std::move(one), provisional); !stored.ok())
      refuse(0, stored.error().context);
  }
  return {};
}

void PostedBody::refuse(std::uint64_t line, const std::string& error) {
  counts_.refused += 1;
  if (counts_.errors.size() < kErrorsMax) counts_.errors.push_back({line, error});
}

}  // namespace dunlin::api
