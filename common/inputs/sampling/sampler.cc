#include "common/inputs/sampling/sampler.h"

#include <algorithm>
#include <atomic>
#include <condition_variable>
#include <cstdlib>
#include <functional>
#include <thread>
#include <utility>

#include "common/base/config/tree.h"
#include "common/base/problems/problem_table.h"
#include "common/base/telemetry/log.h"
#include "common/base/telemetry/rate_limit.h"
#include "common/base/text/text.h"
#include "common/base/time/backoff.h"
#include "common/base/time/wall_clock.h"
#include "common/core/log/field_metadata.h"
#include "common/core/log/points.h"
#include "common/ingest/series_keys.h"
#include "common/ingest/streams.h"
#include "common/inputs/sampling/backlogs.h"
#include "common/inputs/sampling/delivered_inputs.h"
#include "common/inputs/sampling/forecasts.h"
#include "common/inputs/sampling/repeats.h"
#include "common/inputs/sampling/silent_series.h"
#include "common/inputs/sources/series_owners.h"
#include "common/inputs/trial/reading_text.h"
#include "common/node/node.h"

namespace dunlin::inputs {

namespace {

using Clock = std::chrono::steady_clock;  // for waiting; all states follow steady_now()

// An input rate-limits its warnings separately for each source, such as a file. This is the most
// sources that it keeps apart.
constexpr std::size_t kPlacesMax = 64;
// A repaired sensor must be read within 30 s or two intervals, and an attempt takes time, too.
constexpr Backoff kRestart{std::chrono::seconds(1), std::chrono::seconds(15)};
// A program that has done its work and has ended starts again with these pauses.
constexpr Backoff kRerun{std::chrono::seconds(1), std::chrono::minutes(5)};
// An input that keeps failing repeats a warning only this often.
constexpr auto kLastingWarnEvery = std::chrono::minutes(30);
// An input that may sleep counts as asleep after this silence. The status notices one of an hour.
constexpr auto kAsleepAfter = std::chrono::minutes(30);
constexpr std::size_t kLastReadingBytesMax = 300;
// Before an input resumes a file, it waits this long for its earlier readings to reach the disk.
constexpr auto kStoredWithin = std::chrono::seconds(5);
// A peer's input waits this long for a first link before it reads a file. The wait is short if the
// peer has never met another one, and long while a link delivers.
constexpr Duration kLinkWithin = std::chrono::seconds(30),
                   kFirstLinkWithin = std::chrono::seconds(3);
constexpr Duration kCaughtUpWithin = std::chrono::minutes(5);
// An input that ran this long before it failed restarts with the shortest delay again.
constexpr auto kRanWell = std::chrono::minutes(1);
// An input counts as failing after this many errors without a reading in between.
constexpr std::uint64_t kErrorsInARowMax = 3;
// The first streams of an input are always admitted, so that one input cannot lock out the others.
constexpr std::size_t kStreamsGranted = 16;
// Sensors that share an input may have different fields. So a cleaning step counts as unmatched
// only after this many readings.
constexpr std::uint64_t kReadingsBeforeUnmatched = 100;
// An input that only listens gets no error from a wrong topic or port. Tasmota sends every 5 min.
constexpr Duration kFirstReadingWithin = std::chrono::minutes(10);

// Returns whether the source has sent something that the input could not use.
bool is_of_data(Errc code) {
  return code == Errc::malformed || code == Errc::truncated || code == Errc::too_large ||
         code == Errc::invalid_argument;
}

std::string rough_duration(Duration time) {
  if (time < std::chrono::minutes(2)) return count_of(time / std::chrono::seconds(1), "second");
  if (time < std::chrono::hours(2)) return count_of(time / std::chrono::minutes(1), "minute");
  return count_of(time / std::chrono::hours(1), "hour");
}

// Rounds a count down, because each change of a problem costs a message to the gateways.
std::string rough_count(std::uint64_t count) {
  std::uint64_t power = 1;
  while (count / power >= 10) power *= 10;
  return power == 1 ? std::to_string(count) : "at least " + std::to_string(power);
}

Stamp node_stamp() {
  const Moment moment = node::Node::now();
  return {moment.utc, !moment.synchronised()};
}

std::int64_t seconds_since(Instant since) {
  return (steady_now() - since) / std::chrono::seconds(1);
}

// Returns the first word of "FILE:LINE", "SOCKET client N:LINE" or "HOST:PORT datagram N:LINE",
// which ", stream NAME" may follow. So all errors of a source share a rate limit, also if a script
// connects anew for each reading.
std::string_view source_of(std::string_view where) {
  where = where.substr(0, where.find(", stream "));
  for (const std::string_view mark : {":", " client ", " datagram ", ":"}) {
    const std::string_view rest = where.substr(0, where.find_last_not_of("0123456789") + 1);
    if (rest.ends_with(mark)) where = rest.substr(0, rest.size() - mark.size());
  }
  return where;
}

// An input remembers how far it has read into a database, so another database needs a new input.
std::string settings_of(const ConfiguredInput& input, const std::string& data_dir) {
  return input.contents + data_dir;
}

// Removes the fields that have a 1 in `unfit`, and the rows that lose a tag or all their values.
Rows without_unfit(const StreamSchema& schema, const Rows& rows, const std::string& unfit) {
  Rows rest(static_cast<std::size_t>(std::ranges::count(unfit, '0')));
  for (std::size_t row = 0; row < rows.size(); ++row) {
    bool has_value = false, loses_tag = false;
    for (std::size_t i = 0; i < unfit.size(); ++i) {
      if (rows.cell(row, i).kind == Cell::Kind::missing) continue;
      const bool tag = schema.fields[i].type == FieldType::tag;
      has_value = has_value || (!tag && unfit[i] == '0');
      loses_tag = loses_tag || (tag && unfit[i] == '1');
    }
    if (!has_value || loses_tag) continue;
    rest.begin_row(rows.time(row));
    for (std::size_t i = 0; i < unfit.size(); ++i) {
      if (unfit[i] == '0') rest.add_cell(rows, rows.cell(row, i));
    }
    if (!rows.source().empty()) rest.reached(rows.source(), rows.reached(row));
  }
  return rest;
}

// Calls `append`, and again without the fields for which the log has no room. Then `dropped` has
// the reason `fields_dropped`, and marks them in a payload like the log's (stream_table.cc).
// If no row is left, that error is also returned.
Result<void> append_what_fits(
    const StreamSchema& schema, const Rows& rows, Result<void>& dropped,
    const std::function<Result<void>(const StreamSchema&, Rows)>& append) {
  constexpr std::string_view kStart = R"({"no_room":")";
  constexpr int kRetriesMax = 3;  // for the number of fields, for the quota, and for labels
  Result<void> result = append(schema, rows);
  std::string unfit(schema.fields.size(), '0');
  for (int retry = 0; retry < kRetriesMax; ++retry) {
    if (result.ok() || !result.error().payload.starts_with(kStart)) break;
    const Error refusal = result.error();
    const bool only_labels = refusal.payload.find('1') == std::string::npos;
    StreamSchema rest{schema.name, {}};
    for (std::size_t i = 0, at = kStart.size(); i < unfit.size(); ++i) {
      if (unfit[i] == '0') unfit[i] = refusal.payload[at++];
      if (unfit[i] == '0')
        rest.fields.push_back(only_labels ? without_metadata(schema.fields[i]) : schema.fields[i]);
    }
    Rows kept = without_unfit(schema, rows, unfit);
    const std::size_t first = unfit.find('1');
    std::string what = first == unfit.npos ? "new labels" : schema.fields[first].name;
    if (const auto count = std::ranges::count(unfit, '1'); count > 1)
      what += " and " + std::to_string(count - 1) + " more";
    if (kept.size() < rows.size()) what += ", with the readings that depend on that";
    dropped = Error{Errc::too_large, "dropped " + what + ": " + refusal.context, "fields_dropped",
                    std::string(kStart) + unfit + "\"}"};
    if (kept.empty()) return dropped;
    result = append(rest, std::move(kept));
  }
  return result;
}

}  // namespace

// Counters of all inputs. Shared, because a hanging input may outlive the sampler.
struct Sampler::Books {
  std::mutex mutex;
  InputCounts counts;
  OnPosted on_readings;  // used only while the gate is open, and without the mutex
  SilentSeries series;
  Backlogs backlogs;
  DeliveredInputs delivered;
  SeriesOwners owners;
  std::mutex applying;  // makes apply() one step
};

// An input with its thread. The thread keeps the Runner alive.
class Sampler::Runner final : public InputSink {
 public:
  Runner(ConfiguredInput input, std::string settings, DatabaseGate& gate,
         std::shared_ptr<Books> books)
      : type_(std::move(input.type)),
        id_(input.id.empty() ? type_ : std::move(input.id)),
        settings_(std::move(settings)),
        contents_(std::move(input.contents)),
        stream_(std::move(input.stream)),
        number_(input.number),
        joins_sources_(input.joins_sources),
        sleep_max_(input.sleep_max),
        restart_{kRestart.first, std::max(kRestart.max, input.interval)},
        input_(std::move(input.input)),
        gate_(gate),
        books_(std::move(books)),
        forecasts_(type_ == "http_poller"),
        repeats_(node_stamp(),
                 type_ == "http_poller" || (input.interval > Duration() && !reads_file())),
        first_within_(std::max(kFirstReadingWithin, sleep_max_)) {
    if (auto streams = books_->delivered.find(contents_)) {
      delivered_ = true;
      streams_ = *std::move(streams);
    }
    noted_silence_ = books_->delivered.silence(contents_);
    quiet_since_ -= noted_silence_;
  }

  static void start(const std::shared_ptr<Runner>& self) {
    self->thread_ = std::thread([self] { self->run(); });
  }
  void request_stop() { stop_.request_stop(); }
  // Remembers for the next run that the input is overdue, if it is.
  void note_silence();
  void finish(Clock::time_point deadline);

  const std::string& type() const { return type_; }
  const std::string& id() const { return id_; }
  const std::string& settings() const { return settings_; }
  bool reads_file() const { return type_ == "csv" || type_ == "file"; }
  // Returns whether the input has yet to reach the end of its file.
  bool behind() const { return reads_file() && !caught_up_; }
  void check_for_hang();
  bool runs();
  bool down();
  // Returns what a person should know about this input, for the node's status.
  std::optional<Problem> problem();
  fleet::InputState state();
  void add_cleaning_problems(std::vector<Problem>& problems);
  std::optional<Instant> stored_at();
  // Returns the input's streams while it sleeps, and none otherwise.
  DeliveredInputs::Streams sleeping_streams();

  Stamp now() override { return node_stamp(); }
  Result<void> append(const StreamSchema& schema, Rows rows, bool provisional) override {
    const std::optional<StreamSchema> tagged = separate(schema, rows);
    return append_all(tagged ? *tagged : schema, rows, provisional);
  }
  Result<void> append_new(const StreamSchema& schema, Rows rows) override {
    return append_once(schema, std::move(rows), /*compares_all=*/true);
  }
  Result<void> append_dated(const StreamSchema& schema, Rows rows) override {
    return append_once(schema, std::move(rows), /*compares_all=*/false);
  }
  Result<SourcePosition> position(const std::string& source) override;
  Result<Home> home() override;
  void discarded(const Discard& discard) override;
  bool admits(const std::string& stream, bool quota_left) override;
  void doubt_times(const std::string& why) override;
  void doubt_copies(bool doubts) override { doubts_copies_ = doubts; }
  void ask_for_zone() override { needs_zone_ = true; }
  void recovered() override;
  void may_be_quiet(Duration time) override;
  void report(const std::string& where, const Error& error, std::uint64_t times) override;
  void waiting(std::optional<std::chrono::microseconds> timeout) override;

 private:
  void run();
  std::optional<StreamSchema> separate(const StreamSchema& schema, Rows& rows) {
    add_series_keys(schema, rows);
    return joins_sources_ ? std::nullopt : books_->owners.separate(number_, schema, rows);
  }
  Result<void> append_all(const StreamSchema& schema, const Rows& rows, bool provisional);
  Result<void> append_once(const StreamSchema& schema, Rows rows, bool compares_all);
  // Appends the rows that the log lacks, and counts the others in `copies`. `exempt` is empty, or
  // as in Repeats::Plan.
  Result<void> append_compared(const StreamSchema& schema, const Rows& rows,
                               const std::vector<std::uint32_t>& exempt, std::size_t& copies);
  // Waits until a peer has the readings that it stored before a restore, if a neighbour is in
  // reach.
  void await_former_readings();
  // Calls `append` on this thread to write to the database, unless the agent has stopped.
  Result<void> store(const StreamSchema& schema, const Rows& rows, const DatabaseGate::Use& append);
  // Shows readings to the rules and to the other observers.
  void observe(const StreamSchema& schema, const Rows& rows, bool provisional) const {
    // Like imported series, those of an input that may sleep never count as silent.
    books_->on_readings(schema, rows, provisional, /*imported=*/sleep_max_ > Duration());
  }
  // Notes that run() has returned this error.
  void note_failure(const Error& error, Duration pause);
  Result<void> note_backlog(LogDatabase& database, node::Node& node, const StreamSchema& schema,
                            const Rows& rows, bool provisional);
  std::string title() const {
    return "The input " + id_ + (id_ == type_ ? "" : " (" + type_ + ")");
  }
  // Each error passes through here, also for the log, whose warnings `diagnose` sends to gateways.
  std::string redacted(std::string_view text) const {
    return config::without_secrets(text, settings_);
  }
  // Notes an error for problem().
  void note(const std::string& error, Errc code);

  // The functions up to note_delivery() need the mutex.
  bool hangs() const { return timeout_ && !storing_ && steady_now() - since_ > *timeout_; }
  // A new attempt counts as failing until it has worked, so that the state does not flap.
  bool retries() const { return retried_at_ && !ended_ && steady_now() < *retried_at_ + kRanWell; }
  bool has_trouble() const {
    const bool only_errors = errors_in_a_row_ >= kErrorsInARowMax &&
                             (!stored_at_ || steady_now() > *stored_at_ + kRanWell);
    return failed_ || hangs() || retries() || only_errors;
  }
  Duration quiet_for() const { return steady_now() - stored_at_.value_or(quiet_since_); }
  // Returns whether the owner allows the source to be away now.
  bool may_sleep() const { return quiet_for() < sleep_max_; }
  // A source that sleeps cannot send bad data or refuse a login.
  bool is_excused(Errc code) const {
    return may_sleep() && !is_of_data(code) && code != Errc::config && code != Errc::untrusted &&
           code != Errc::exists && code != Errc::storage_full;
  }
  bool fails() const {
    return has_trouble() && !is_excused(present_error_.empty() ? Errc::timeout : last_code_);
  }
  bool sleeps() const {
    return may_sleep() && !fails() && !ended_ && (has_trouble() || quiet_for() > kAsleepAfter);
  }
  // Returns why a reading is overdue, or "".
  std::string overdue() const;
  void note_delivery(const std::string& stream);

  void refused(const StreamSchema& schema, const Error& error, std::size_t readings);
  // Limits warnings to one a minute for each source (such as a file) and kind of error, and to
  // fewer while a failure lasts. Returns nullopt to suppress this warning, else the number of
  // warnings suppressed before it.
  std::optional<std::uint64_t> may_warn(std::string_view place, const Error& error,
                                        bool lasts = false);

  const std::string type_, id_, settings_, contents_, stream_;
  const std::uint32_t number_;
  const bool joins_sources_;
  const Duration sleep_max_;
  const Backoff restart_;
  const std::unique_ptr<Input> input_;
  // Do not use the database after the agent has abandoned this input as hanging (cut_off_).
  DatabaseGate& gate_;
  const std::shared_ptr<Books> books_;
  // These three members are only for the thread that appends.
  Forecasts forecasts_;
  Repeats repeats_;
  bool has_awaited_ = false;
  RateLimit warnings_{std::chrono::minutes(1), kPlacesMax};
  RateLimit lasting_warnings_{kLastingWarnEvery, kPlacesMax};
  std::stop_source stop_;
  std::thread thread_;
  std::atomic<bool> caught_up_ = false, doubts_copies_ = false, needs_zone_ = false;
  bool first_ = true;                       // no reading was stored yet
  std::atomic<std::uint64_t> refused_ = 0;  // all refused lines, rows and values
  std::set<std::string> granted_;           // the first streams; only for the input's thread

  std::mutex mutex_;
  std::condition_variable changed_;
  std::optional<std::chrono::microseconds> timeout_;  // set while the input waits for its sensor
  Instant since_;                                     // when the input began to wait for its sensor
  bool told_ = false;                                 // the hang was logged
  bool failed_ = false;                               // the input failed and waits for its restart
  std::optional<Instant> stored_at_;                  // when the latest reading was stored
  // The first error of all, and the first since the latest stored reading. Later errors do not
  // replace them, because each change of a problem costs a message to the gateways.
  std::string first_error_, present_error_;
  std::string last_error_;
  Errc last_code_ = Errc::io;
  bool delivered_ = false;  // these settings have given a reading, perhaps in an earlier run
  Duration first_within_;   // when the first reading is due, from the start
  Instant quiet_since_ = steady_now();    // the start, or earlier if the last run was overdue
  std::chrono::seconds noted_silence_{};  // see DeliveredInputs::silence()
  DeliveredInputs::Streams streams_;      // the first ones, if the input may sleep
  std::uint64_t readings_ = 0;
  StreamSchema last_schema_;
  Rows last_reading_{0};
  Recurrence bad_data_;  // of what the input could not parse or store
  Instant last_error_at_;
  // When the input started again after a failure. Empty once it has stored a reading.
  std::optional<Instant> retried_at_;
  std::uint64_t errors_in_a_row_ = 0;
  std::uint64_t out_of_range_ = 0;
  std::string first_out_of_range_;
  Recurrence only_out_of_range_;  // since the latest stored reading
  std::string doubt_;             // why readings may have wrong times
  Instant doubted_at_;
  std::uint64_t skipped_ = 0;  // readings that counted as copies, but may be new
  Instant skipped_at_;
  bool crowded_ = false;  // a new stream was refused
  bool storing_ = false;
  bool ended_ = false;
  bool cut_off_ = false;
};

Result<void> Sampler::Runner::note_backlog(LogDatabase& database, node::Node& node,
                                           const StreamSchema& schema, const Rows& rows,
                                           bool provisional) {
  if (rows.source().empty() || (provisional && !behind())) return {};
  const auto tag = std::ranges::find(schema.fields, kDatabaseTag, &Field::name);
  const auto at = static_cast<std::size_t>(tag - schema.fields.begin());
  const bool has_points = tag != schema.fields.end() && tag->type == FieldType::tag;
  TimeSpan times;
  for (std::size_t row = 0; row < rows.size(); ++row) {
    // Points replace their copies.
    if (!is_forecast(schema, rows, row) && !(has_points && rows.cell(row, at).text_size > 0))
      times.extend({rows.time(row), rows.time(row)});
  }
  if (times.empty()) return {};
  return books_->backlogs.note(database, node, schema.name,
                               provisional ? TimeSpan{0, kAllTimes.last} : times, behind());
}

Result<void> Sampler::Runner::append_all(const StreamSchema& schema, const Rows& rows,
                                         bool provisional) {
  Result<void> dropped;
  const auto write = [&](LogDatabase& database, node::Node& node) -> Result<void> {
    observe(schema, rows, provisional);
    DUNLIN_TRY(note_backlog(database, node, schema, rows, provisional));
    return append_what_fits(schema, rows, dropped, [&](const StreamSchema& fitting, Rows kept) {
      return provisional
                 ? node.append(fitting, std::move(kept), {.provisional = true}, stop_.get_token())
                 : database.append(fitting, std::move(kept), stop_.get_token());
    });
  };
  DUNLIN_TRY(store(schema, rows, write));
  return dropped;
}

Result<void> Sampler::Runner::append_once(const StreamSchema& schema, Rows rows,
                                          bool compares_all) {
  const std::optional<StreamSchema> tagged = separate(schema, rows);
  const StreamSchema& own = tagged ? *tagged : schema;
  const std::optional<StreamSchema> marked = forecasts_.mark(own, rows, now());
  const StreamSchema& stored = marked ? *marked : own;
  const Repeats::Plan plan = repeats_.plan(stored, rows, compares_all);
  if (!plan.compares) return append_all(stored, rows, false);
  std::size_t copies = 0;
  const Result<void> result = append_compared(stored, rows, plan.exempt, copies);
  if (result.ok() && copies == 0) repeats_.found_no_copies();
  return result;
}

Result<void> Sampler::Runner::append_compared(const StreamSchema& schema, const Rows& rows,
                                              const std::vector<std::uint32_t>& exempt,
                                              std::size_t& copies) {
  std::optional<Error> left_out;
  Result<void> dropped;
  const auto write = [&](LogDatabase& database, node::Node& node) -> Result<void> {
    observe(schema, rows, false);
    DUNLIN_TRY(note_backlog(database, node, schema, rows, false));
    // The comparison sees only flushed readings. A slow disk must not cost a sensor its only copy.
    if (!exempt.empty()) (void)database.flush(kStoredWithin);
    const auto append_kept = [&](const StreamSchema& fitting, Rows kept) -> Result<void> {
      const std::size_t offered = kept.size();
      DUNLIN_ASSIGN(
          const std::size_t fresh,
          database.append_new(fitting, std::move(kept), stop_.get_token(),
                              offered == rows.size() ? exempt : std::vector<std::uint32_t>()));
      copies = offered - fresh;
      return {};
    };
    const Result<void> stored = append_what_fits(schema, rows, dropped, append_kept);
    if (stored.ok()) return {};
    if (stored.error().code != Errc::compacted) return stored.error();
    left_out = stored.error();  // the input must go on, because a retry would change nothing
    return {};
  };
  DUNLIN_TRY(store(schema, rows, write));
  if (copies > 0) {
    const std::lock_guard lock(mutex_);
    readings_ -= copies;
  }
  if (copies > 0 && doubts_copies_) {
    telemetry::warn("readings_refused", {{"stream", schema.name},
                                         {"error", "they equal stored ones, and count as copies"},
                                         {"readings", copies}});
    const std::lock_guard lock(mutex_);
    skipped_ += copies;
    skipped_at_ = steady_now();
  }
  if (left_out) {
    const std::string count = left_out->payload.substr(left_out->payload.rfind(':') + 1);
    report(schema.name, *left_out, std::strtoull(count.c_str(), nullptr, 10));
  }
  return dropped;
}

Result<void> Sampler::Runner::store(const StreamSchema& schema, const Rows& rows,
                                    const DatabaseGate::Use& append) {
  {
    const std::lock_guard lock(mutex_);
    if (cut_off_) return {Errc::closed, "the program has stopped"};
    storing_ = true;
  }
  Result<void> result =
      gate_.use(stop_.get_token(), [&](LogDatabase& database, node::Node& node) -> Result<void> {
        DUNLIN_TRY(append(database, node));
        // Flush the first reading at once, so that the person who installs the device sees that it
        // works. Do not wait for the flush: while this thread blocks, it could miss the sensor's
        // next readings.
        if (std::exchange(first_, false)) (void)database.flush(std::chrono::milliseconds(0));
        return {};
      });
  // Inputs end for good on `closed`. But if only the database reopens, this input must go on.
  if (!result.ok() && result.error().code == Errc::closed && !stop_.stop_requested())
    result = {Errc::io, "the database closed while these readings waited for the disk"};
  if (!result.ok() && result.error().code != Errc::closed) {
    refused(schema, result.error(), rows.size());
  }
  const std::lock_guard lock(mutex_);
  storing_ = false;
  since_ = steady_now();
  if (result.ok()) {
    stored_at_ = since_;
    only_out_of_range_ = {};
    retried_at_.reset();
    errors_in_a_row_ = 0;
    present_error_.clear();
  }
  if (result.ok() && !rows.empty()) {
    note_delivery(schema.name);
    readings_ += rows.size();
    if (last_schema_ != schema) last_schema_ = schema;
    last_reading_ = Rows(rows.fields());
    last_reading_.add_row(rows, rows.size() - 1);
  }
  changed_.notify_all();
  return result;
}

void Sampler::Runner::note_delivery(const std::string& stream) {
  const bool is_new = sleep_max_ > Duration() && !stream.empty() &&
                      streams_.size() < kStreamsGranted && streams_.insert(stream).second;
  const bool is_first = !std::exchange(delivered_, true);
  if ((is_first || is_new) && !contents_.empty()) books_->delivered.note(contents_, streams_);
  if (std::exchange(noted_silence_, {}).count() > 0) books_->delivered.set_silence(contents_, {});
}

void Sampler::Runner::note_silence() {
  const std::lock_guard lock(mutex_);
  const Duration allowed = delivered_ ? sleep_max_ : first_within_;
  if (contents_.empty() || overdue().empty() || noted_silence_ >= allowed) return;
  noted_silence_ = std::chrono::ceil<std::chrono::seconds>(quiet_for());
  books_->delivered.set_silence(contents_, noted_silence_);
}

// A peer cannot tell a restore from a reboot. Its neighbours may have rows of the file that it has
// lost, and append_new() recognises these only once they are back.
void Sampler::Runner::await_former_readings() {
  const Instant began = steady_now();
  bool waits = true;
  const auto look = [&](LogDatabase&, node::Node& node) -> Result<void> {
    const std::optional<group::State> group = node.brief_report().group;
    waits = group && group->port != 0 && node.peers_up_to_date() == 0;
    if (!waits) return {};
    const Duration limit = group->links > 0                 ? kCaughtUpWithin
                           : node.report().nodes.size() > 1 ? kLinkWithin
                                                            : kFirstLinkWithin;
    waits = steady_now() < began + limit;
    return {};
  };
  while (gate_.use(stop_.get_token(), look).ok() && waits &&
         wait_for(stop_.get_token(), std::chrono::milliseconds(100))) {
  }
}

// Returns the saved read position of a source, such as a file. Flushes the database first, so that
// the position covers all readings that the input has already appended.
Result<SourcePosition> Sampler::Runner::position(const std::string& source) {
  if (reads_file() && !std::exchange(has_awaited_, true)) await_former_readings();
  SourcePosition reached;
  const auto read = [&](LogDatabase& database, node::Node&) -> Result<void> {
    DUNLIN_TRY(database.flush(kStoredWithin));
    DUNLIN_ASSIGN(reached, database.position(source));
    return {};
  };
  DUNLIN_TRY(gate_.use(stop_.get_token(), read));
  // The file has given readings under earlier settings, and may not grow for a long time.
  const std::lock_guard lock(mutex_);
  if (reads_file() && reached.offset > 0) note_delivery("");
  return reached;
}

Result<InputSink::Home> Sampler::Runner::home() {
  Home home;
  DUNLIN_TRY(gate_.use(stop_.get_token(), [&](LogDatabase& database, node::Node&) -> Result<void> {
    const std::string path = database.path();
    home = {database.node_id(), path.substr(0, path.rfind('/'))};
    return {};
  }));
  if (number_ != 0) home.memory = home.folder + "/input-" + std::to_string(number_);
  home.joins_sources = joins_sources_;
  return home;
}

void Sampler::Runner::discarded(const Discard& discard) {
  using enum Discard::Reason;
  {
    const std::lock_guard lock(books_->mutex);
    InputCounts& counts = books_->counts;
    ++(discard.reason == filtered   ? counts.filtered
       : discard.reason == no_value ? counts.no_value
                                    : counts.out_of_range)[type_];
  }
  if (discard.reason != out_of_range) return;
  if (const auto repeated = warnings_.pass("out_of_range", node::Node::now().mono)) {
    telemetry::warn("value_out_of_range",
                    {{"input", id_}, {"value", discard.text}, {"repeated", *repeated}});
  }
  const std::lock_guard lock(mutex_);
  only_out_of_range_.add(steady_now().time_since_epoch());
  if (out_of_range_++ == 0) first_out_of_range_ = discard.text;
}

bool Sampler::Runner::admits(const std::string& stream, bool quota_left) {
  if (granted_.size() < kStreamsGranted) granted_.insert(stream);
  if (granted_.contains(stream)) return true;
  {
    const std::lock_guard lock(mutex_);
    if (cut_off_) return quota_left;
  }
  bool admitted = quota_left;
  (void)gate_.use(stop_.get_token(), [&](LogDatabase&, node::Node& node) -> Result<void> {
    admitted = node.admits(stream, quota_left);
    return {};
  });
  return admitted;
}

void Sampler::Runner::refused(const StreamSchema& schema, const Error& error,
                              std::size_t readings) {
  note(schema.name + ": " + error.context, error.code);
  const auto repeated = may_warn(schema.name, error);
  if (!repeated) return;
  telemetry::warn("readings_refused", {{"stream", schema.name},
                                       {"error", redacted(error.message())},
                                       {"readings", readings},
                                       {"repeated", *repeated}});
}

std::optional<std::uint64_t> Sampler::Runner::may_warn(std::string_view place, const Error& error,
                                                       bool lasts) {
  const std::string key = std::string(to_string(error.code)) + " " + std::string(place);
  return (lasts ? lasting_warnings_ : warnings_).pass(key, steady_now());
}

void Sampler::Runner::report(const std::string& where, const Error& error, std::uint64_t times) {
  const bool crowded = error.reason == kTooManyStreams;
  std::unique_lock state(mutex_);
  const bool excused = is_excused(error.code), lasts = has_trouble() && !is_of_data(error.code);
  state.unlock();
  if (!crowded) note(where == type_ ? error.context : where + ": " + error.context, error.code);
  if (excused) return;
  const bool unreached = error.code == Errc::not_connected;
  if (!unreached) refused_ += times;
  {
    const std::lock_guard lock(books_->mutex);
    books_->counts.errors[type_] += times;
  }
  {
    const std::lock_guard lock(mutex_);
    crowded_ = crowded_ || crowded;
    const auto count = [&](LogDatabase&, node::Node& node) {
      node.count_refused(times);
      return Result<void>();
    };
    // Each change of that count costs a message to the gateways.
    if (!cut_off_ && !lasts && !unreached) (void)gate_.try_use(count);
  }
  if (const auto repeated = may_warn(source_of(where), error, lasts)) {
    telemetry::warn(unreached ? "input_not_connected" : "input_malformed",
                    {{"input", id_},
                     {"where", redacted(where)},
                     {"error", redacted(error.message())},
                     {"repeated", *repeated}});
  }
}

void Sampler::Runner::waiting(std::optional<std::chrono::microseconds> timeout) {
  caught_up_ = true;  // an input waits only at the end of its file
  if (reads_file() && !stop_.stop_requested()) {
    // This warns sooner than supervise(), which reports the errors and knows the other inputs.
    (void)gate_.try_use([&](LogDatabase& database, node::Node& node) {
      return books_->backlogs.check(database, node, /*reads_files=*/true, /*behind=*/true);
    });
  }
  const std::lock_guard lock(mutex_);
  if (told_) telemetry::info("input_answers", {{"input", id_}, {"seconds", seconds_since(since_)}});
  told_ = false;
  timeout_ = timeout;
  since_ = steady_now();
}

void Sampler::Runner::check_for_hang() {
  {
    const std::lock_guard lock(mutex_);
    // An input that has lost its connection has said so already.
    const bool explained = !present_error_.empty() && last_code_ == Errc::not_connected;
    if (told_ || explained || !hangs() || !fails()) return;
    told_ = true;
    telemetry::warn("input_hangs", {{"input", id_}, {"seconds", seconds_since(since_)}});
  }
  const std::lock_guard lock(books_->mutex);
  ++books_->counts.errors[type_];
}

bool Sampler::Runner::runs() {
  const std::lock_guard lock(mutex_);
  return !failed_ && !ended_ && !hangs();
}

bool Sampler::Runner::down() {
  const std::lock_guard lock(mutex_);
  return ((failed_ || hangs() || retries()) && fails()) || !overdue().empty();
}

void Sampler::Runner::may_be_quiet(Duration time) {
  const std::lock_guard lock(mutex_);
  first_within_ = std::max(first_within_, time);
}

DeliveredInputs::Streams Sampler::Runner::sleeping_streams() {
  const std::lock_guard lock(mutex_);
  return sleeps() ? streams_ : DeliveredInputs::Streams();
}

std::string Sampler::Runner::overdue() const {
  if (ended_) return "";
  if (!delivered_ && quiet_for() > first_within_)
    return "no first reading has come within " + rough_duration(first_within_);
  if (delivered_ && sleep_max_ > Duration() && !may_sleep())
    return "no reading has come for " + rough_duration(sleep_max_) + ", which is its `sleep_max`";
  return "";
}

void Sampler::Runner::doubt_times(const std::string& why) {
  if (warnings_.pass("times_uncertain", node::Node::now().mono))
    telemetry::warn("times_uncertain", {{"input", id_}, {"error", why}});
  const std::lock_guard lock(mutex_);
  doubt_ = why;
  doubted_at_ = steady_now();
}

void Sampler::Runner::recovered() {
  const std::lock_guard lock(mutex_);
  errors_in_a_row_ = 0;
  retried_at_.reset();
  present_error_.clear();
}

void Sampler::Runner::note(const std::string& error, Errc code) {
  const std::string what = redacted(error);
  const std::lock_guard lock(mutex_);
  if (is_of_data(code)) bad_data_.add(steady_now().time_since_epoch());
  // A lost connection leaves nothing to tell once it is back.
  if ((first_error_.empty() && code != Errc::not_connected && !is_excused(code)) ||
      (is_of_data(code) && bad_data_.count() == 1))
    first_error_ = what;
  last_error_ = what;
  last_code_ = code;
  last_error_at_ = steady_now();
  if (errors_in_a_row_++ == 0 && !retries()) present_error_ = what;
}

std::optional<Problem> Sampler::Runner::problem() {
  const std::lock_guard lock(mutex_);
  const std::string input = title();
  if (fails()) {
    return make_problem(
        "input_failing",
        input +
            " fails: " + (present_error_.empty() ? "its source does not answer" : present_error_));
  }
  if (const std::string why = overdue(); !why.empty()) {
    return make_problem("input_failing",
                        input + " fails: " + why +
                            (present_error_.empty() ? "." : ". Its error: " + present_error_));
  }
  if (first_error_.empty()) return std::nullopt;
  return notice_unless(
      bad_data_.goes_on(steady_now().time_since_epoch()),
      make_problem(
          "readings_refused",
          input + " could not read or store everything. Its first error was: " + first_error_));
}

fleet::InputState Sampler::Runner::state() {
  const std::lock_guard lock(mutex_);
  const Instant present = steady_now();
  const std::string late = overdue();
  fleet::InputState state{id_, type_};
  if (fails() || (delivered_ && !late.empty())) {
    state.state = "failing";
  } else if (ended_) {
    state.state = "ended";
  } else if (!delivered_) {
    state.state = "waiting";
  } else if (sleeps()) {
    state.state = "sleeping";
  }
  if (hangs() && present_error_.empty()) {
    state.error = "the sensor does not answer";
    state.error_age = present - since_;
  } else if (!late.empty() && present_error_.empty()) {
    state.error = late;
    state.error_age = quiet_for() - (delivered_ ? sleep_max_ : first_within_);
  } else if (!last_error_.empty()) {
    state.error = last_error_;
    state.error_age = present - last_error_at_;
  }
  state.readings = readings_;
  if (!last_reading_.empty()) {
    state.last_reading =
        shown_text(reading_text(last_schema_, last_reading_, 0), kLastReadingBytesMax);
    state.reading_age = quiet_for();
  }
  if (state.state == "sleeping" || (!delivered_ && first_within_ != Duration::max()))
    state.awaited_stream = stream_;
  return state;
}

void Sampler::Runner::add_cleaning_problems(std::vector<Problem>& problems) {
  const std::vector<std::string> unmatched = input_->unmatched(kReadingsBeforeUnmatched);
  if (!unmatched.empty()) {
    problems.push_back(make_notice(
        "no_effect", title() + " has a cleaning step for " + foreign_text(unmatched.front()) +
                         ", but no reading has had such a tag or field."));
  }
  const std::lock_guard lock(mutex_);
  if (!doubt_.empty() && steady_now() < doubted_at_ + std::chrono::days(1)) {
    problems.push_back(
        make_notice("times_uncertain", title() + " may have stored wrong times: " + doubt_ + "."));
  }
  if (skipped_ > 0 && steady_now() < skipped_at_ + std::chrono::days(1)) {
    problems.push_back(make_notice(
        "readings_refused",
        title() + " took " + count_of(skipped_, "reading") +
            " after its start for copies, because stored ones have the same time, "
            "tags and values.",
        {.advice = "A broker repeats messages after a crash. If two real readings can be "
                   "equal, let sensors send milliseconds, and make topic levels tags."}));
  }
  if (needs_zone_ && !fails()) {
    problems.push_back(make_problem(
        "bad_configuration",
        title() + " stores readings at the time of their arrival, because " + kZoneQuestion + ".",
        {.advice =
             "Edit the input on the tab Sensors, or in its file. To keep the time of arrival, "
             "set `time = \"\"`."}));
  }
  if (crowded_) {
    problems.push_back(make_problem(
        "bad_configuration",
        title() + " has too many streams, and drops new ones. Keep foreign sensors out with "
                  "`where`, or name yours in `streams`.",
        {.advice = "Known and named streams go on. To keep many sensors, use `tags` in place of "
                   "`name`."}));
  }
  if (out_of_range_ == 0) return;
  const std::string cause = title() + " left out " + rough_count(out_of_range_) +
                            (out_of_range_ == 1 ? " value" : " values") +
                            " outside the valid range. The first: " + first_out_of_range_;
  problems.push_back(notice_unless(only_out_of_range_.goes_on(steady_now().time_since_epoch()),
                                   make_problem("readings_refused", cause)));
}

std::optional<Instant> Sampler::Runner::stored_at() {
  const std::lock_guard lock(mutex_);
  return stored_at_;
}

void Sampler::Runner::note_failure(const Error& error, Duration pause) {
  std::unique_lock lock(mutex_);
  const bool excused = is_excused(error.code), lasts = retries();
  lock.unlock();
  if (const auto repeated = excused ? std::nullopt : may_warn("run", error, lasts)) {
    telemetry::warn("input_failed", {{"input", id_},
                                     {"error", redacted(error.message())},
                                     {"again_in_seconds", pause / std::chrono::seconds(1)},
                                     {"repeated", *repeated}});
  }
  report(type_, error, 1);
  lock.lock();
  failed_ = true;
  present_error_ = redacted(error.context);
}

void Sampler::Runner::run() {
  const std::stop_token stop = stop_.get_token();
  Duration pause{};
  while (!stop.stop_requested()) {
    const Instant began = steady_now();
    const Result<void> result = input_->run(*this, stop);
    if (stop.stop_requested()) break;
    if (result.ok()) {
      caught_up_ = true;
      telemetry::info("input_ended", {{"input", id_}});
      break;
    }
    const bool clean = result.error().reason == kEndedCleanly;
    if (steady_now() - began >= kRanWell) pause = {};
    pause = (clean && stored_at() >= began ? kRerun : restart_).after(pause);
    if (!clean) note_failure(result.error(), pause);
    if (!wait_for(stop, pause)) break;
    if (clean) continue;
    const std::lock_guard lock(mutex_);
    failed_ = false;
    retried_at_ = steady_now();
    errors_in_a_row_ = 0;
  }
  // Log the total of refused values, because the rate limit may have hidden their warnings.
  if (refused_ > 0) telemetry::warn("input_refused", {{"input", id_}, {"values", refused_.load()}});
  const std::lock_guard lock(mutex_);
  ended_ = true;
  changed_.notify_all();
}

// Waits until the input ends or the deadline passes. A running append is awaited even after the
// deadline, because it uses the database. It ends soon after a stop request.
void Sampler::Runner::finish(Clock::time_point deadline) {
  std::unique_lock lock(mutex_);
  changed_.wait_until(lock, deadline, [&] { return ended_; });
  changed_.wait(lock, [&] { return !storing_; });
  if (ended_) {
    lock.unlock();
    return thread_.join();
  }
  cut_off_ = true;
  telemetry::warn("input_abandoned", {{"input", id_}, {"seconds", seconds_since(since_)}});
  thread_.detach();
}

Sampler::Sampler(DatabaseGate& gate) : gate_(gate), books_(std::make_shared<Books>()) {
  on_readings({});
}

void Sampler::on_readings(OnReadings callback) {
  books_->on_readings = [&series = books_->series, next = std::move(callback)](
                            const StreamSchema& schema, const Rows& rows, bool provisional,
                            bool imported) {
    const Moment now = node::Node::now();
    // The sensors of imported history may be long gone, and would soon count as silent.
    const auto is_old = [&](UtcMicros time) {
      return time < now.utc - SilentSeries::kSilentAfter.count();
    };
    const bool are_points = std::ranges::count(schema.fields, kDatabaseTag, &Field::name) > 0;
    if (!imported && (provisional || !are_points || !std::ranges::all_of(rows.times(), is_old)))
      series.take(schema, rows, now.mono);
    if (next) next(schema, rows, provisional);
  };
}

const Sampler::OnPosted& Sampler::on_readings() const {
  return books_->on_readings;
}

SeriesOwners& Sampler::owners() const {
  return books_->owners;
}

void Sampler::apply(std::vector<ConfiguredInput>& wanted, const std::string& data_dir,
                    bool revive) {
  const std::lock_guard lock(books_->applying);
  std::multiset<std::string> missing;
  for (const ConfiguredInput& each : wanted) missing.insert(settings_of(each, data_dir));
  const auto unwanted = [&](Runner& runner) {
    return (revive && !runner.runs()) || missing.extract(runner.settings()).empty();
  };
  stop_where(unwanted, kStopTimeout);
  recognise(wanted, data_dir);
  for (ConfiguredInput& each : wanted) {
    if (!missing.extract(settings_of(each, data_dir)).empty()) start(each, data_dir);
    each.input.reset();
  }
}

void Sampler::recognise(std::vector<ConfiguredInput>& all, const std::string& data_dir) {
  books_->delivered.open(data_dir);
  books_->owners.recognise(all, data_dir, [&](const ConfiguredInput& each) {
    return books_->delivered.find(each.contents).has_value();
  });
}

void Sampler::start(ConfiguredInput& input, const std::string& data_dir) {
  books_->delivered.open(data_dir);
  launch({input.type, input.id, std::move(input.input), input.contents, input.sleep_max,
          input.interval, input.stream, input.address, input.has_own_id, input.joins_sources,
          input.may_mix, input.number},
         settings_of(input, data_dir));
}

void Sampler::start(const std::string& type, std::unique_ptr<Input> input, const std::string& id,
                    const std::string& settings) {
  launch({type, id, std::move(input)}, settings);
}

void Sampler::launch(ConfiguredInput input, const std::string& settings) {
  const auto runner = std::make_shared<Runner>(std::move(input), settings, gate_, books_);
  const std::lock_guard lock(mutex_);
  runners_.push_back(runner);
  Runner::start(runner);
}

void Sampler::supervise() {
  std::vector<std::string> failing;
  for (const auto& [type, inputs] : counts().down) {
    if (inputs > 0) failing.push_back(type);
  }
  std::vector<Problem> problems = books_->series.check(node::Node::now().mono);
  bool reads_files = false, behind = false;
  DeliveredInputs::Streams asleep;
  books_->delivered.save();
  books_->owners.save();
  {
    const std::lock_guard lock(mutex_);
    for (const auto& runner : runners_) {
      runner->check_for_hang();
      runner->note_silence();
      reads_files = reads_files || runner->reads_file();
      behind = behind || runner->behind();
      const std::size_t first = problems.size();
      if (std::optional<Problem> problem = runner->problem())
        problems.push_back(*std::move(problem));
      runner->add_cleaning_problems(problems);
      for (Problem& each : std::span(problems).subspan(first))
        each.subject = "input " + runner->id();
      asleep.merge(runner->sleeping_streams());
    }
  }
  (void)gate_.try_use([&](LogDatabase& database, node::Node& node) -> Result<void> {
    const Result<void> checked = books_->backlogs.check(database, node, reads_files, behind);
    if (!checked.ok() && checked.error().code != Errc::closed) {
      problems.push_back(make_problem(
          "storage_failed", "The device cannot record which rows of files may count twice: " +
                                checked.error().message()));
    }
    node.problems().set("inputs", std::move(problems));
    node.set_failing(std::move(failing));
    for (const std::string& stream : asleep) node.excuse_silence(stream);
    return {};
  });
}

void Sampler::stop(std::chrono::milliseconds timeout) {
  stop_where([](const Runner&) { return true; }, timeout);
}

void Sampler::stop_input(const std::string& id) {
  stop_where([&](const Runner& runner) { return runner.id() == id; }, kStopTimeout);
}

void Sampler::stop_where(const std::function<bool(Runner&)>& chosen,
                         std::chrono::milliseconds timeout) {
  const std::lock_guard lock(mutex_);
  std::vector<std::shared_ptr<Runner>> stopped;
  for (const auto& runner : std::exchange(runners_, {}))
    (chosen(*runner) ? stopped : runners_).push_back(runner);
  for (const auto& runner : stopped) runner->request_stop();
  const Clock::time_point deadline = Clock::now() + timeout;
  for (const auto& runner : stopped) runner->finish(deadline);
  books_->delivered.save();
  books_->owners.save();
}

std::map<std::string, std::chrono::microseconds> Sampler::working() const {
  std::map<std::string, std::chrono::microseconds> ages;
  const std::lock_guard lock(mutex_);
  for (const auto& runner : runners_) {
    const std::optional<Instant> stored = runner->stored_at();
    if (!stored || runner->down()) continue;
    const auto age = steady_now() - *stored;
    auto& youngest = ages.try_emplace(runner->id(), age).first->second;
    youngest = std::min(youngest, age);
  }
  return ages;
}

fleet::InputStates Sampler::states() const {
  fleet::InputStates all;
  const std::lock_guard lock(mutex_);
  for (const auto& runner : runners_) all.push_back(runner->state());
  std::ranges::stable_sort(all, {}, &fleet::InputState::id);
  return all;
}

InputCounts Sampler::counts() const {
  InputCounts counts;
  {
    const std::lock_guard lock(books_->mutex);
    counts = books_->counts;
  }
  const std::lock_guard lock(mutex_);
  for (const auto& runner : runners_) counts.down[runner->type()] += runner->down() ? 1U : 0U;
  return counts;
}

void Sampler::add_metrics(telemetry::MetricsPage& page) const {
  const InputCounts all = counts();
  page.counter("dunlin_input_errors_total", "Errors while reading inputs, by input.")
      .add_all("input", all.errors);
  page.counter("dunlin_input_readings_filtered_total",
               "Readings that the cleaning steps dropped, by input.")
      .add_all("input", all.filtered);
  page.counter("dunlin_input_values_missing_total",
               "Values that were listed in `missing`, by input.")
      .add_all("input", all.no_value);
  page.counter("dunlin_input_values_out_of_range_total",
               "Values outside of `min` and `max`, by input.")
      .add_all("input", all.out_of_range);
  page.gauge("dunlin_inputs_down",
             "Inputs that hang, fail, or are overdue with a reading, by input.")
      .add_all("input", all.down);
  std::map<std::string, std::uint64_t> waiting, sleeping;
  for (const fleet::InputState& input : states()) {
    waiting[input.type] += input.state == "waiting" ? 1U : 0U;
    sleeping[input.type] += input.state == "sleeping" ? 1U : 0U;
  }
  page.gauge("dunlin_inputs_waiting", "Inputs that have never had a reading, by input.")
      .add_all("input", waiting);
  page.gauge("dunlin_inputs_sleeping", "Inputs whose source is away within sleep_max, by input.")
      .add_all("input", sleeping);
}

}  // namespace dunlin::inputs
