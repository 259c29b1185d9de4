#include "common/inputs/trial.h"

#include <algorithm>
#include <condition_variable>
#include <mutex>
#include <thread>

#include "common/base/config/nearest.h"
#include "common/base/wall_clock.h"
#include "common/inputs/reading_filter.h"

namespace dunlin::inputs {

namespace {

// An input with the lines that describe its readings. Its thread keeps the object alive.
class Trial final : public InputSink {
 public:
  Trial(ConfiguredInput input, std::size_t lines_max)
      : input_(std::move(input)), lines_max_(lines_max) {}

  Result<void> feed(const Input::Sample& sample) {
    return input_.input->take_sample(sample, *this);
  }

  static void start(const std::shared_ptr<Trial>& self) {
    self->thread_ = std::thread([self] {
      const Result<void> ran = self->input_.input->run(*self, self->stop_.get_token());
      const bool taken = !ran.ok() && ran.error().code == Errc::exists;
      if (!ran.ok() && !taken) self->report(self->input_.type, ran.error(), 1);
      const std::lock_guard lock(self->mutex_);
      if (taken) self->skipped_ = ran.error().context;
      self->ended_ = true;
      self->changed_.notify_all();
    });
  }

  void finish(std::chrono::steady_clock::time_point deadline) {
    std::unique_lock lock(mutex_);
    changed_.wait_until(lock, deadline, [&] { return ended_; });
    lock.unlock();
    stop_.request_stop();
    lock.lock();
    const bool ended = changed_.wait_for(lock, std::chrono::seconds(2), [&] { return ended_; });
    lock.unlock();
    ended ? thread_.join() : thread_.detach();
  }

  // Prints the result, and returns whether the input works.
  bool show(const std::function<void(const std::string&)>& print) {
    const std::lock_guard lock(mutex_);
    const std::string prefix = input_.id + ": ";
    if (!skipped_.empty()) {
      print(prefix + "skipped: " + skipped_ + "; use --message");
      return true;
    }
    for (const Lines* lines : {&readings_, &discards_, &errors_}) {
      for (const std::string& line : lines->first) print(prefix + line);
      if (lines->count > lines->first.size()) print(prefix + "... and more like these");
    }
    for (const std::string& name : input_.input->unmatched(1))
      print(prefix + "note: a step names " + name + ", which no reading had");
    const bool heard = readings_.count + discards_.count > 0;
    if (!heard && errors_.count == 0) print(prefix + "no reading came; try --wait or --message");
    return heard && errors_.count == 0;
  }

  Stamp now() override { return {utc_now(), false}; }
  Result<Home> home() override { return Home{.node = {}, .folder = {}, .trial = true}; }
  void waiting(std::optional<std::chrono::microseconds>) override {}

  Result<void> append(const StreamSchema& schema, Rows rows, bool) override {
    for (std::size_t row = 0; row < rows.size(); ++row)
      add(readings_,
          utc_text(rows.time(row)) + "  " + schema.name + values_text(schema, rows, row));
    stop_.request_stop();
    return {};
  }
  void discarded(const Discard& discard) override { add(discards_, "dropped in " + discard.text); }
  void report(const std::string& where, const Error& error, std::uint64_t) override {
    add(errors_, "error: " + (where == input_.type ? "" : where + ": ") + error.context);
  }

 private:
  struct Lines {
    std::vector<std::string> first;
    std::size_t count = 0;
  };

  // Returns the tags in braces, and then the fields. Only texts have quotes.
  static std::string values_text(const StreamSchema& schema, const Rows& rows, std::size_t row) {
    std::string tags, fields;
    for (std::size_t i = 0; i < rows.fields(); ++i) {
      const Field& field = schema.fields[i];
      const Cell& cell = rows.cell(row, i);
      if (cell.kind == Cell::Kind::missing) continue;
      const bool is_text = cell.kind == Cell::Kind::text;
      const std::string text =
          is_text ? std::string(rows.text(cell)) : spelling_of({field, cell, {}});
      if (field.type == FieldType::tag) {
        tags += (tags.empty() ? "{" : ", ") + field.name + "=" + text;
      } else {
        fields += "  " + field.name + "=" + (is_text ? '"' + text + '"' : text);
        if (!field.unit.empty() && field.unit != "1") fields += " " + field.unit;
      }
    }
    return tags + (tags.empty() ? "" : "}") + (fields.empty() ? "  (no values)" : fields);
  }

  void add(Lines& lines, std::string line) {
    const std::lock_guard lock(mutex_);
    if (&lines == &errors_ && std::ranges::count(lines.first, line) > 0) return;
    if (lines.count++ < lines_max_) lines.first.push_back(std::move(line));
  }

  const ConfiguredInput input_;
  const std::size_t lines_max_;  // of each kind
  std::stop_source stop_;
  std::thread thread_;
  std::mutex mutex_;
  std::condition_variable changed_;
  Lines readings_, discards_, errors_;
  std::string skipped_;  // why the source is not available, such as a port that the agent reads
  bool ended_ = false;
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

}  // namespace

Result<bool> try_inputs(std::vector<ConfiguredInput> inputs, const daemon::TestOptions& options,
                        const std::function<void(const std::string& line)>& print) {
  constexpr std::size_t kLinesMax = 20;
  Trials trials;
  std::vector<std::string> ids;
  for (ConfiguredInput& input : inputs) {
    ids.push_back(input.id);
    if (options.input.empty() || input.id == options.input)
      trials.push_back(
          std::make_shared<Trial>(std::move(input), options.message ? SIZE_MAX : kLinesMax));
  }
  if (ids.empty()) return {Errc::invalid_argument, "the configuration has no [[input]]"};
  if (trials.empty())
    return {Errc::invalid_argument,
            "no [[input]] is called " + options.input + config::did_you_mean(options.input, ids)};
  if (options.message) {
    DUNLIN_ASSIGN(trials, feed_all(trials, {*options.message, options.topic}));
  } else {
    for (const auto& trial : trials) Trial::start(trial);
  }
  const auto deadline = std::chrono::steady_clock::now() + options.wait;
  bool works = true;
  for (const auto& trial : trials) {
    if (!options.message) trial->finish(deadline);
    works = trial->show(print) && works;
  }
  return works;
}

}  // namespace dunlin::inputs
