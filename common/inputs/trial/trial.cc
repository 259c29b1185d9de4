#include "common/inputs/trial/trial.h"

#include <algorithm>
#include <condition_variable>
#include <mutex>
#include <thread>

#include "common/base/config/nearest.h"
#include "common/base/config/tree.h"
#include "common/base/time/wall_clock.h"
#include "common/formats/form.h"
#include "common/inputs/hardware/chips.h"
#include "common/inputs/trial/reading_text.h"

namespace dunlin::inputs {

namespace {

constexpr std::string_view kDropped = "dropped in ";

// An input that runs for a test, with what it has done. Its thread keeps the object alive.
class Trial final : public InputSink {
 public:
  using Time = std::chrono::steady_clock::time_point;

  explicit Trial(ConfiguredInput input) : input_(std::move(input)) {}
  const std::string& id() const { return input_.id; }

  // Takes a message in place of the source. The result then has one message, and is not cut.
  Result<void> feed(const Input::Sample& sample) {
    fed_ = true;
    result_.messages.emplace_back();
    return input_.input->take_sample(sample, *this);
  }

  static void start(const std::shared_ptr<Trial>& self) {
    self->thread_ = std::thread([self] { self->run(); });
  }

  // Waits until the input has shown enough, or until the deadline, and then stops it.
  void finish(Time deadline, const std::stop_token& stop) {
    std::unique_lock lock(mutex_);
    while (!ended_ && !stop.stop_requested()) {
      const Time end = std::min(deadline, enough_at_), seen = enough_at_;
      if (!changed_.wait_until(lock, stop, end, [&] { return ended_ || enough_at_ != seen; }))
        break;
    }
    lock.unlock();
    stop_.request_stop();
    lock.lock();
    const bool ended = changed_.wait_for(lock, kStopWithin, [&] { return ended_; });
    lock.unlock();
    ended ? thread_.join() : thread_.detach();
    if (!ended) report(input_.type, {Errc::timeout, "the source does not answer"}, 1);
  }

  TrialResult result() {
    for (const std::string& name : input_.input->unmatched(1))
      hint("a step names " + name + ", which no reading had");
    const std::lock_guard lock(mutex_);
    TrialResult result = result_;
    result.works = heard_ && !failed_;
    result.no_values = showed_reading_ && !has_value_;
    if (cut_) result.hints.emplace_back("The source gave more than this test shows.");
    return result;
  }

  Stamp now() override { return {utc_now(), false}; }
  Result<Home> home() override { return Home{.node = {}, .folder = {}, .trial = true}; }
  void waiting(std::optional<std::chrono::microseconds>) override {}
  bool shows_messages() const override { return !fed_; }

  void received(std::string_view source, std::string_view raw) override {
    if (fed_) return;
    TrialResult::Message message;
    message.source = shown_text(without_secrets_unless_topic(source), kSourceBytesMax);
    message.raw = shown_text(without_secrets(formats::without_form_secrets(raw)), kTextBytesMax);
    const std::lock_guard lock(mutex_);
    full_ = full_ || result_.messages.size() >= kMessagesMax ||
            !has_room(message.source.size() + message.raw.size());
    cut_ = cut_ || full_;
    if (!full_) result_.messages.push_back(std::move(message));
    has_raw_ = true;
  }

  Result<void> append(const StreamSchema& schema, Rows rows, bool) override {
    const std::lock_guard lock(mutex_);
    // The first reading shows even after a long telegram.
    const bool overflows = full_ && !showed_reading_;
    if (overflows) bytes_ = std::min(bytes_, kMessagesBytesMax - kTextBytesMax);
    if (result_.messages.empty() || overflows) result_.messages.emplace_back();
    const bool was_full = std::exchange(full_, full_ && !overflows);
    for (std::size_t row = 0; row < rows.size() && !full_; ++row) {
      std::string text = reading_text(schema, rows, row);
      // The time is worth showing only if the message had its own.
      if (rows.time(row) < began_ || rows.time(row) > utc_now())
        text = utc_text(rows.time(row)) + "  " + text;
      add_to_message(result_.messages.back().readings, text);
    }
    full_ = was_full;
    for (std::size_t row = 0; row < rows.size(); ++row) {
      for (std::size_t i = 0; i < rows.fields(); ++i) {
        has_value_ = has_value_ || (schema.fields[i].type != FieldType::tag &&
                                    rows.cell(row, i).kind != Cell::Kind::missing);
      }
    }
    heard_ = showed_reading_ = true;
    end_within(has_raw_ ? kAfterReading : Duration());
    return {};
  }

  void discarded(const Discard& discard) override {
    const std::lock_guard lock(mutex_);
    if (result_.messages.empty()) result_.messages.emplace_back();
    add_to_message(result_.messages.back().errors, std::string(kDropped) + discard.text);
    heard_ = true;
  }

  void report(const std::string& where, const Error& error, std::uint64_t) override {
    const std::string text =
        without_secrets((where == input_.type ? "" : where + ": ") + error.context);
    const std::lock_guard lock(mutex_);
    if (fed_ || (has_raw_ && !full_ && !stopped_)) {
      std::vector<std::string>& errors = result_.messages.back().errors;
      if (std::ranges::count(errors, text) == 0) add_to_message(errors, text);
    } else {
      add_note(result_.errors, text);
    }
    failed_ = true;
    end_within(kAfterError);
  }

  void hint(const std::string& sentence) override {
    const std::lock_guard lock(mutex_);
    add_note(result_.hints, without_secrets_unless_topic(sentence));
  }

  void doubt_times(const std::string& why) override { hint("The " + why + "."); }

  void ask_for_zone() override {
    hint(std::string("The readings get the time of their arrival, because ") + kZoneQuestion + ".");
  }

  void may_be_quiet(Duration time) override {
    const std::lock_guard lock(mutex_);
    heard_ = heard_ || time != Duration::max();
  }

 private:
  // The messages get 11 KiB, and the errors and hints beside them 2.4 KiB each.
  static constexpr std::size_t kMessagesMax = 40, kMessagesBytesMax = 11 * 1024;
  static constexpr std::size_t kNotesMax = 4, kNoteBytesMax = 600;
  static constexpr std::size_t kLinesMax = 20, kTextBytesMax = 1500, kSourceBytesMax = 200;
  // A telegram has several lines, and a round of Modbus may go on after a slave's time-out.
  static constexpr Duration kAfterReading = std::chrono::milliseconds(300);
  static constexpr Duration kAfterError = std::chrono::seconds(3);
  static constexpr Duration kStopWithin = std::chrono::seconds(2);

  void run() {
    const Result<void> ran = input_.input->run(*this, stop_.get_token());
    const bool taken = !ran.ok() && ran.error().code == Errc::exists;
    std::unique_lock lock(mutex_);
    stopped_ = true;
    lock.unlock();
    if (!ran.ok() && ran.error().reason != kEndedCleanly) report(input_.type, ran.error(), 1);
    lock.lock();
    result_.source_taken = taken;
    ended_ = true;
    changed_.notify_all();
  }

  std::string without_secrets(std::string_view text) const {
    return config::without_secrets(text, input_.contents);
  }
  // The broker's topics often contain the user name, such as "zigbee2mqtt", and must stay readable.
  std::string without_secrets_unless_topic(std::string_view text) const {
    return input_.type == "mqtt" ? std::string(text) : without_secrets(text);
  }

  // The next four functions need the mutex.
  void end_within(Duration time) {
    enough_at_ = std::min<Time>(enough_at_, std::chrono::steady_clock::now() + time);
    changed_.notify_all();
  }
  bool has_room(std::size_t bytes) { return (bytes_ += bytes) <= kMessagesBytesMax; }
  void add_to_message(std::vector<std::string>& lines, const std::string& text) {
    std::string line = shown_text(text, fed_ ? SIZE_MAX : kTextBytesMax);
    const bool fits = fed_ || (!full_ && lines.size() < kLinesMax && has_room(line.size()));
    if (fits) lines.push_back(std::move(line));
    cut_ = cut_ || !fits;
  }
  static void add_note(std::vector<std::string>& notes, const std::string& text) {
    std::string note = shown_text(text, kNoteBytesMax);
    if (notes.size() < kNotesMax && std::ranges::count(notes, note) == 0)
      notes.push_back(std::move(note));
  }

  const ConfiguredInput input_;
  const UtcMicros began_ = utc_now();
  bool fed_ = false;
  std::stop_source stop_;
  std::thread thread_;

  std::mutex mutex_;
  std::condition_variable_any changed_;
  TrialResult result_;
  std::size_t bytes_ = 0;  // of the messages
  Time enough_at_ = Time::max();
  bool has_raw_ = false;  // the driver shows its messages
  bool full_ = false;     // the result lacks the latest message
  bool cut_ = false;      // the result lacks something
  bool heard_ = false, failed_ = false;
  bool showed_reading_ = false, has_value_ = false;
  bool stopped_ = false;  // the driver has returned
  bool ended_ = false;    // and the result has its error
};

using Trials = std::vector<std::shared_ptr<Trial>>;

// Returns the inputs that take the message.
Result<Trials> feed_all(const Trials& trials, const Input::Sample& sample) {
  Trials fed;
  Result<void> refusal;
  for (const auto& trial : trials) {
    const Result<void> taken = trial->feed(sample);
    if (taken.ok()) fed.push_back(trial);
    if (!taken.ok()) refusal = taken;
  }
  if (!fed.empty()) return fed;
  if (trials.size() == 1) return refusal.error();
  return {Errc::invalid_argument, "no input takes this message; check --topic, or add --input"};
}

bool has_nothing(const TrialResult& result) {
  return !result.works && result.errors.empty() &&
         std::ranges::all_of(result.messages, [](const TrialResult::Message& message) {
           return message.readings.empty() && message.errors.empty();
         });
}

std::vector<std::string> lines_of(const TrialResult& result) {
  if (result.source_taken) return {"skipped: " + result.errors.back() + "; use --message"};
  std::vector<std::string> lines;
  for (const TrialResult::Message& message : result.messages) {
    if (!message.raw.empty())
      lines.push_back("received " + (message.source.empty() ? "" : message.source + ": ") +
                      message.raw);
    lines.insert(lines.end(), message.readings.begin(), message.readings.end());
    for (const std::string& text : message.errors) {
      if (text.starts_with(kDropped)) lines.push_back(text);
    }
    for (const std::string& text : message.errors) {
      if (!text.starts_with(kDropped)) lines.push_back("error: " + text);
    }
  }
  for (const std::string& text : result.errors) lines.push_back("error: " + text);
  for (const std::string& text : result.hints) lines.push_back("note: " + text);
  if (has_nothing(result)) lines.emplace_back("no reading came; try --wait or --message");
  return lines;
}

}  // namespace

TrialResult try_input(ConfiguredInput input, Duration wait, std::stop_token stop) {
  TrialResult result;
  if (input.type == "stdin") {
    result.errors = {"the standard input belongs to the running program"};
    result.source_taken = true;
    return result;
  }
  const bool is_chip = std::ranges::count(chip_types(), input.type) > 0;
  const auto trial = std::make_shared<Trial>(std::move(input));
  Trial::start(trial);
  trial->finish(std::chrono::steady_clock::now() + wait, stop);
  result = trial->result();
  if (is_chip && !result.works && result.messages.empty())
    result.hints.emplace_back("The device loads a chip's driver only once the input is saved.");
  if (has_nothing(result) && result.hints.empty())
    result.hints.emplace_back(result.messages.empty()
                                  ? "Nothing arrived during the test. The source may send seldom."
                                  : "Messages arrived, but none gave a reading. Check the format.");
  return result;
}

Result<bool> try_inputs(std::vector<ConfiguredInput> inputs, const daemon::TestOptions& options,
                        const std::function<void(const std::string& line)>& print) {
  Trials trials;
  std::vector<std::string> ids;
  for (ConfiguredInput& input : inputs) {
    ids.push_back(input.id);
    if (options.input.empty() || input.id == options.input)
      trials.push_back(std::make_shared<Trial>(std::move(input)));
  }
  if (ids.empty()) return {Errc::invalid_argument, "the configuration has no [[input]]"};
  if (trials.empty())
    return {Errc::invalid_argument,
            "no [[input]] is called " + options.input + config::did_you_mean(options.input, ids)};
  if (options.message) {
    DUNLIN_ASSIGN(trials, feed_all(trials, {*options.message, options.topic}));
  } else {
    const auto deadline = std::chrono::steady_clock::now() + options.wait;
    std::vector<std::jthread> waiters;
    for (const auto& trial : trials) {
      Trial::start(trial);
      waiters.emplace_back([=] { trial->finish(deadline, {}); });
    }
  }
  bool works = true;
  for (const auto& trial : trials) {
    const TrialResult result = trial->result();
    for (const std::string& line : lines_of(result)) print(trial->id() + ": " + line);
    works = works && (result.works || result.source_taken);
  }
  return works;
}

}  // namespace dunlin::inputs
