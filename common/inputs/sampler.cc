#include "common/inputs/sampler.h"

#include <algorithm>
#include <atomic>
#include <condition_variable>
#include <cstdlib>
#include <functional>
#include <thread>
#include <utility>

#include "common/base/backoff.h"
#include "common/base/config/tree.h"
#include "common/base/problem_table.h"
#include "common/base/telemetry/log.h"
#include "common/base/telemetry/rate_limit.h"
#include "common/base/text.h"
#include "common/base/wall_clock.h"
#include "common/core/log/field_metadata.h"
#include "common/core/log/points.h"
#include "common/core/log/tags.h"
#include "common/inputs/backlogs.h"
#include "common/inputs/mixed_fields.h"
#include "common/inputs/silent_series.h"
#include "common/inputs/streams.h"
#include "common/node/node.h"

namespace dunlin::inputs {

namespace {

using Clock = std::chrono::steady_clock;

// An input rate-limits its warnings separately for each source, such as a file. This is the most
// sources that it keeps apart.
constexpr std::size_t kPlacesMax = 64;
constexpr Backoff kRestart{std::chrono::seconds(1), std::chrono::seconds(300)};
// Before an input resumes a file, it waits this long for its earlier readings to reach the disk.
constexpr auto kStoredWithin = std::chrono::seconds(5);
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
constexpr auto kFirstReadingWithin = std::chrono::minutes(10);

// Rounds a count down, because each change of a problem costs a message to the gateways.
std::string rough_count(std::uint64_t count) {
  std::uint64_t power = 1;
  while (count / power >= 10) power *= 10;
  return power == 1 ? std::to_string(count) : "at least " + std::to_string(power);
}

std::int64_t seconds_since(Clock::time_point since) {
  return std::chrono::duration_cast<std::chrono::seconds>(Clock::now() - since).count();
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
// the reason `fields_dropped`, and marks them in a payload like the log's (origin/origin.cc).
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
  MixedFields mixed;
  Backlogs backlogs;
};

// An input with its thread. The thread keeps the Runner alive.
class Sampler::Runner final : public InputSink {
 public:
  Runner(std::string type, std::string id, std::string settings, std::unique_ptr<Input> input,
         DatabaseGate& gate, std::shared_ptr<Books> books)
      : type_(std::move(type)),
        id_(id.empty() ? type_ : std::move(id)),
        settings_(std::move(settings)),
        input_(std::move(input)),
        gate_(gate),
        books_(std::move(books)) {}

  static void start(const std::shared_ptr<Runner>& self) {
    self->thread_ = std::thread([self] { self->run(); });
  }
  void request_stop() { stop_.request_stop(); }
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
  std::optional<Clock::time_point> stored_at();

  Stamp now() override;
  Result<void> append(const StreamSchema& schema, Rows rows, bool provisional) override;
  Result<void> append_new(const StreamSchema& schema, Rows rows) override;
  Result<SourcePosition> position(const std::string& source) override;
  Result<Home> home() override;
  void discarded(const Discard& discard) override;
  bool admits(const std::string& stream, bool quota_left) override;
  void doubt_times(const std::string& why) override;
  void doubt_copies(bool doubts) override { doubts_copies_ = doubts; }
  void recovered() override;
  void report(const std::string& where, const Error& error, std::uint64_t times) override;
  void waiting(std::optional<std::chrono::microseconds> timeout) override;

 private:
  void run();
  // Calls `append` on this thread to write to the database, unless the agent has stopped.
  // `readings` is the number of readings to report as refused if `append` fails.
  Result<void> store(const StreamSchema& schema, std::size_t readings,
                     const DatabaseGate::Use& append);
  Result<void> note_backlog(Database& database, node::Node& node, const StreamSchema& schema,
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
  bool hangs() const { return timeout_ && !storing_ && Clock::now() - since_ > *timeout_; }
  bool fails() const {
    const bool only_errors = errors_in_a_row_ >= kErrorsInARowMax &&
                             (!stored_at_ || Clock::now() > *stored_at_ + kRanWell);
    return failed_ || hangs() || only_errors;
  }
  void refused(const StreamSchema& schema, const Error& error, std::size_t readings);
  // Limits warnings to one a minute for each source (such as a file) and kind of error. Returns
  // nullopt to suppress this warning, else the number of warnings suppressed before it.
  std::optional<std::uint64_t> may_warn(std::string_view place, const Error& error);

  const std::string type_, id_, settings_;
  const std::unique_ptr<Input> input_;
  // Do not use the database after the agent has abandoned this input as hanging (cut_off_).
  DatabaseGate& gate_;
  const std::shared_ptr<Books> books_;
  RateLimit warnings_{std::chrono::minutes(1), kPlacesMax};
  const Clock::time_point started_at_ = Clock::now();
  std::stop_source stop_;
  std::thread thread_;
  std::atomic<bool> caught_up_ = false, doubts_copies_ = false;
  bool first_ = true;                       // no reading was stored yet
  std::atomic<std::uint64_t> refused_ = 0;  // all refused lines, rows and values
  std::set<std::string> granted_;           // the first streams; only for the input's thread

  std::mutex mutex_;
  std::condition_variable changed_;
  std::optional<std::chrono::microseconds> timeout_;  // set while the input waits for its sensor
  Clock::time_point since_;                           // when the input began to wait for its sensor
  bool told_ = false;                                 // the hang was logged
  bool failed_ = false;                               // the input failed and waits for its restart
  std::optional<Clock::time_point> stored_at_;        // when the latest reading was stored
  // The first error of all, and the first since the latest stored reading. Later errors do not
  // replace them, because each change of a problem costs a message to the gateways.
  std::string first_error_, present_error_;
  std::string last_error_;
  Recurrence bad_data_;  // of what the input could not parse or store
  Clock::time_point last_error_at_;
  // When the input started again after a failure. Empty once it has stored a reading.
  std::optional<Clock::time_point> retried_at_;
  std::uint64_t errors_in_a_row_ = 0;
  std::uint64_t out_of_range_ = 0;
  std::string first_out_of_range_;
  Recurrence only_out_of_range_;  // since the latest stored reading
  std::string doubt_;             // why readings may have wrong times
  Clock::time_point doubted_at_;
  std::uint64_t skipped_ = 0;  // readings that counted as copies, but may be new
  Clock::time_point skipped_at_;
  bool crowded_ = false;  // a new stream was refused
  bool storing_ = false;
  bool ended_ = false;
  bool cut_off_ = false;
};

Stamp Sampler::Runner::now() {
  const Moment moment = node::Node::now();
  return {moment.utc, !moment.synchronised()};
}

Result<void> Sampler::Runner::note_backlog(Database& database, node::Node& node,
                                           const StreamSchema& schema, const Rows& rows,
                                           bool provisional) {
  if (rows.source().empty() || (provisional && !behind())) return {};
  TimeSpan times;
  for (std::size_t row = 0; row < rows.size(); ++row) {
    // Points replace their copies.
    if (tag_value(tags_of(schema.fields, rows, row), kDatabaseTag).empty())
      times.extend({rows.time(row), rows.time(row)});
  }
  if (times.empty()) return {};
  return books_->backlogs.note(database, node, schema.name,
                               provisional ? TimeSpan{0, kAllTimes.last} : times, behind());
}

Result<void> Sampler::Runner::append(const StreamSchema& schema, Rows rows, bool provisional) {
  Result<void> dropped;
  const auto write = [&](Database& database, node::Node& node) -> Result<void> {
    books_->on_readings(schema, rows, provisional, false);
    DUNLIN_TRY(note_backlog(database, node, schema, rows, provisional));
    return append_what_fits(schema, rows, dropped, [&](const StreamSchema& fitting, Rows kept) {
      return provisional ? node.append(fitting, std::move(kept), true, stop_.get_token())
                         : database.append(fitting, std::move(kept), stop_.get_token());
    });
  };
  DUNLIN_TRY(store(schema, rows.size(), write));
  return dropped;
}

Result<void> Sampler::Runner::append_new(const StreamSchema& schema, Rows rows) {
  std::optional<Error> left_out;
  std::size_t copies = 0;
  Result<void> dropped;
  const auto write = [&](Database& database, node::Node& node) -> Result<void> {
    books_->on_readings(schema, rows, false, false);
    DUNLIN_TRY(note_backlog(database, node, schema, rows, false));
    const auto append_kept = [&](const StreamSchema& fitting, Rows kept) -> Result<void> {
      const std::size_t offered = kept.size();
      DUNLIN_ASSIGN(const std::size_t fresh,
                    database.append_new(fitting, std::move(kept), stop_.get_token()));
      copies = offered - fresh;
      return {};
    };
    const Result<void> stored = append_what_fits(schema, rows, dropped, append_kept);
    if (stored.ok()) return {};
    if (stored.error().code != Errc::compacted) return stored.error();
    left_out = stored.error();  // the input must go on, because a retry would change nothing
    return {};
  };
  DUNLIN_TRY(store(schema, rows.size(), write));
  if (copies > 0 && doubts_copies_) {
    telemetry::warn("readings_refused", {{"stream", schema.name},
                                         {"error", "they equal stored ones, and count as copies"},
                                         {"readings", copies}});
    const std::lock_guard lock(mutex_);
    skipped_ += copies;
    skipped_at_ = Clock::now();
  }
  if (left_out) {
    const std::string count = left_out->payload.substr(left_out->payload.rfind(':') + 1);
    report(schema.name, *left_out, std::strtoull(count.c_str(), nullptr, 10));
  }
  return dropped;
}

Result<void> Sampler::Runner::store(const StreamSchema& schema, std::size_t readings,
                                    const DatabaseGate::Use& append) {
  {
    const std::lock_guard lock(mutex_);
    if (cut_off_) return {Errc::closed, "the program has stopped"};
    storing_ = true;
  }
  Result<void> result =
      gate_.use(stop_.get_token(), [&](Database& database, node::Node& node) -> Result<void> {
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
    refused(schema, result.error(), readings);
  }
  const std::lock_guard lock(mutex_);
  storing_ = false;
  since_ = Clock::now();
  if (result.ok()) {
    stored_at_ = since_;
    only_out_of_range_ = {};
    retried_at_.reset();
    errors_in_a_row_ = 0;
    present_error_.clear();
  }
  changed_.notify_all();
  return result;
}

// Returns the saved read position of a source, such as a file. Flushes the database first, so that
// the position covers all readings that the input has already appended.
Result<SourcePosition> Sampler::Runner::position(const std::string& source) {
  SourcePosition reached;
  const auto read = [&](Database& database, node::Node&) -> Result<void> {
    DUNLIN_TRY(database.flush(kStoredWithin));
    DUNLIN_ASSIGN(reached, database.position(source));
    return {};
  };
  DUNLIN_TRY(gate_.use(stop_.get_token(), read));
  return reached;
}

Result<InputSink::Home> Sampler::Runner::home() {
  Home home;
  DUNLIN_TRY(gate_.use(stop_.get_token(), [&](Database& database, node::Node&) -> Result<void> {
    const std::string path = database.path();
    home = {database.node_id(), path.substr(0, path.rfind('/'))};
    return {};
  }));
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
  (void)gate_.use(stop_.get_token(), [&](Database&, node::Node& node) -> Result<void> {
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

std::optional<std::uint64_t> Sampler::Runner::may_warn(std::string_view place, const Error& error) {
  const std::string key = std::string(to_string(error.code)) + " " + std::string(place);
  return warnings_.pass(key, node::Node::now().mono);
}

void Sampler::Runner::report(const std::string& where, const Error& error, std::uint64_t times) {
  refused_ += times;
  const bool crowded = error.reason == kTooManyStreams;
  if (!crowded) note(where == type_ ? error.context : where + ": " + error.context, error.code);
  {
    const std::lock_guard lock(books_->mutex);
    books_->counts.errors[type_] += times;
  }
  {
    const std::lock_guard lock(mutex_);
    crowded_ = crowded_ || crowded;
    const auto count = [&](Database&, node::Node& node) {
      node.count_refused(times);
      return Result<void>();
    };
    if (!cut_off_ && error.code != Errc::not_connected) (void)gate_.try_use(count);
  }
  if (const auto repeated = may_warn(source_of(where), error)) {
    telemetry::warn("input_malformed", {{"input", id_},
                                        {"where", redacted(where)},
                                        {"error", redacted(error.message())},
                                        {"repeated", *repeated}});
  }
}

void Sampler::Runner::waiting(std::optional<std::chrono::microseconds> timeout) {
  caught_up_ = true;  // an input waits only at the end of its file
  if (reads_file() && !stop_.stop_requested()) {
    // This warns sooner than supervise(), which reports the errors and knows the other inputs.
    (void)gate_.try_use([&](Database& database, node::Node& node) {
      return books_->backlogs.check(database, node, /*reads_files=*/true, /*behind=*/true);
    });
  }
  const std::lock_guard lock(mutex_);
  if (told_) telemetry::info("input_answers", {{"input", id_}, {"seconds", seconds_since(since_)}});
  told_ = false;
  timeout_ = timeout;
  since_ = Clock::now();
}

void Sampler::Runner::check_for_hang() {
  {
    const std::lock_guard lock(mutex_);
    if (told_ || !hangs()) return;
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
  return failed_ || hangs();
}

void Sampler::Runner::doubt_times(const std::string& why) {
  if (warnings_.pass("times_uncertain", node::Node::now().mono))
    telemetry::warn("times_uncertain", {{"input", id_}, {"error", why}});
  const std::lock_guard lock(mutex_);
  doubt_ = why;
  doubted_at_ = Clock::now();
}

void Sampler::Runner::recovered() {
  const std::lock_guard lock(mutex_);
  errors_in_a_row_ = 0;
  present_error_.clear();
}

void Sampler::Runner::note(const std::string& error, Errc code) {
  const std::string what = redacted(error);
  const std::lock_guard lock(mutex_);
  const bool is_of_data = code == Errc::malformed || code == Errc::truncated ||
                          code == Errc::too_large || code == Errc::invalid_argument;
  if (is_of_data) bad_data_.add(steady_now().time_since_epoch());
  // A lost connection leaves nothing to tell once it is back.
  if ((first_error_.empty() && code != Errc::not_connected) ||
      (is_of_data && bad_data_.count() == 1))
    first_error_ = what;
  last_error_ = what;
  last_error_at_ = Clock::now();
  if (errors_in_a_row_++ == 0) present_error_ = what;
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
  if ((type_ == "mqtt" || type_ == "http") && !stored_at_ && present_error_.empty() &&
      Clock::now() > started_at_ + kFirstReadingWithin) {
    return make_notice("sensor_silent", input + " has had no reading since it started.");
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
  const Clock::time_point present = Clock::now();
  const auto age = [&](Clock::time_point time) {
    return std::chrono::duration_cast<Duration>(present - time);
  };
  if (hangs()) return {id_, type_, "failing", "the sensor does not answer", age(since_)};
  // A new attempt counts as failing until it has worked, so that the state does not flap.
  const bool retries = retried_at_ && present < *retried_at_ + kRanWell;
  const char* const word = fails() ? "failing" : ended_ ? "ended" : retries ? "failing" : "ok";
  return {id_, type_, word, last_error_, last_error_.empty() ? Duration() : age(last_error_at_)};
}

void Sampler::Runner::add_cleaning_problems(std::vector<Problem>& problems) {
  const std::vector<std::string> unmatched = input_->unmatched(kReadingsBeforeUnmatched);
  if (!unmatched.empty()) {
    problems.push_back(make_notice(
        "no_effect", title() + " has a cleaning step for " + foreign_text(unmatched.front()) +
                         ", but no reading has had such a tag or field."));
  }
  const std::lock_guard lock(mutex_);
  if (!doubt_.empty() && Clock::now() < doubted_at_ + std::chrono::days(1)) {
    problems.push_back(
        make_notice("times_uncertain", title() + " may have stored wrong times: " + doubt_ + "."));
  }
  if (skipped_ > 0 && Clock::now() < skipped_at_ + std::chrono::days(1)) {
    problems.push_back(make_notice(
        "readings_refused",
        title() + " took " + count_of(skipped_, "reading") +
            " after its start for copies, because stored ones have the same time, "
            "tags and values.",
        {.advice = "A broker repeats messages after a crash. If two real readings can be "
                   "equal, let sensors send milliseconds, and make topic levels tags."}));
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

std::optional<Clock::time_point> Sampler::Runner::stored_at() {
  const std::lock_guard lock(mutex_);
  return stored_at_;
}

void Sampler::Runner::run() {
  const std::stop_token stop = stop_.get_token();
  Duration pause = kRestart.first;
  while (!stop.stop_requested()) {
    const Clock::time_point began = Clock::now();
    const Result<void> result = input_->run(*this, stop);
    if (stop.stop_requested()) break;
    if (result.ok()) {
      caught_up_ = true;
      telemetry::info("input_ended", {{"input", id_}});
      break;
    }
    if (Clock::now() - began >= kRanWell) pause = kRestart.first;
    if (result.error().reason == kEndedCleanly) {
      wait_for(stop, std::exchange(pause, kRestart.after(pause)));
      continue;
    }
    telemetry::warn("input_failed", {{"input", id_},
                                     {"error", redacted(result.error().message())},
                                     {"again_in_seconds", pause / std::chrono::seconds(1)}});
    report(type_, result.error(), 1);
    const auto set_failed = [&](bool failed) {
      const std::lock_guard lock(mutex_);
      failed_ = failed;
      if (!failed) retried_at_ = Clock::now();
      present_error_ = redacted(result.error().context);
    };
    set_failed(true);
    if (!wait_for(stop, pause)) break;
    set_failed(false);
    recovered();
    pause = kRestart.after(pause);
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
  books_->on_readings = [&series = books_->series, &mixed = books_->mixed,
                         next = std::move(callback)](const StreamSchema& schema, const Rows& rows,
                                                     bool provisional, bool imported) {
    const Moment now = node::Node::now();
    // The sensors of imported history may be long gone, and would soon count as silent.
    const auto is_old = [&](UtcMicros time) {
      return time < now.utc - SilentSeries::kSilentAfter.count();
    };
    const bool are_points = std::ranges::count(schema.fields, kDatabaseTag, &Field::name) > 0;
    if (!imported && (provisional || !are_points || !std::ranges::all_of(rows.times(), is_old)))
      series.take(schema, rows, now.mono);
    mixed.take(schema, rows);
    if (next) next(schema, rows, provisional);
  };
}

const Sampler::OnPosted& Sampler::on_readings() const {
  return books_->on_readings;
}

void Sampler::apply(std::vector<ConfiguredInput>& wanted, const std::string& data_dir,
                    bool revive) {
  std::multiset<std::string> missing;
  for (const ConfiguredInput& each : wanted) missing.insert(settings_of(each, data_dir));
  const auto unwanted = [&](Runner& runner) {
    return (revive && !runner.runs()) || missing.extract(runner.settings()).empty();
  };
  stop_where(unwanted, kStopTimeout);
  for (ConfiguredInput& each : wanted) {
    if (!missing.extract(settings_of(each, data_dir)).empty()) start(each, data_dir);
    each.input.reset();
  }
}

void Sampler::start(ConfiguredInput& input, const std::string& data_dir) {
  start(input.type, std::move(input.input), input.id, settings_of(input, data_dir));
}

void Sampler::start(const std::string& type, std::unique_ptr<Input> input, const std::string& id,
                    const std::string& settings) {
  const auto runner = std::make_shared<Runner>(type, id, settings, std::move(input), gate_, books_);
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
  {
    const std::lock_guard lock(mutex_);
    for (const auto& runner : runners_) {
      runner->check_for_hang();
      reads_files = reads_files || runner->reads_file();
      behind = behind || runner->behind();
      if (std::optional<Problem> problem = runner->problem())
        problems.push_back(*std::move(problem));
      runner->add_cleaning_problems(problems);
    }
  }
  if (std::optional<Problem> problem = books_->mixed.problem())
    problems.push_back(*std::move(problem));
  (void)gate_.try_use([&](Database& database, node::Node& node) -> Result<void> {
    const Result<void> checked = books_->backlogs.check(database, node, reads_files, behind);
    if (!checked.ok() && checked.error().code != Errc::closed) {
      problems.push_back(make_problem(
          "storage_failed", "The agent cannot record which rows of files may count twice: " +
                                checked.error().message()));
    }
    node.problems().set("inputs", std::move(problems));
    node.set_failing(std::move(failing));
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
}

std::map<std::string, std::chrono::microseconds> Sampler::working() const {
  std::map<std::string, std::chrono::microseconds> ages;
  const std::lock_guard lock(mutex_);
  for (const auto& runner : runners_) {
    const std::optional<Clock::time_point> stored = runner->stored_at();
    if (!stored || runner->down()) continue;
    const auto age = std::chrono::duration_cast<std::chrono::microseconds>(Clock::now() - *stored);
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
             "Inputs that hang, or wait to be started again after a failure, by input.")
      .add_all("input", all.down);
}

}  // namespace dunlin::inputs
