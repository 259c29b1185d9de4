#include "common/inputs/cleaning/cleaned_input.h"

#include <algorithm>
#include <mutex>

#include "common/formats/field_spec.h"
#include "common/ingest/series_keys.h"

namespace dunlin::inputs {

namespace {

// The tags and fields that the steps name, and that no reading has had so far. Thread-safe.
class UnmatchedNames {
 public:
  explicit UnmatchedNames(std::vector<std::string> names) : names_(std::move(names)) {}

  void take(const Reading& reading) {
    const std::lock_guard lock(mutex_);
    readings_ += 1;
    for (const NamedValue& value : reading.values) std::erase(names_, value.field.name);
  }
  std::vector<std::string> after(std::uint64_t readings) const {
    const std::lock_guard lock(mutex_);
    return readings_ >= readings ? names_ : std::vector<std::string>();
  }

 private:
  mutable std::mutex mutex_;
  std::vector<std::string> names_;
  std::uint64_t readings_ = 0;
};

class CleaningSink final : public InputSink {
 public:
  CleaningSink(InputSink& sink, const Steps& steps, const Tags& tags, UnmatchedNames& unmatched)
      : sink_(sink),
        steps_(steps),
        tags_(tags),
        unmatched_(unmatched),
        deadband_(steps.deadband()) {}

  bool cleans() const override { return !steps_.empty(); }
  bool clean(Reading& reading) override {
    unmatched_.take(reading);
    return steps_.apply(reading, sink_);
  }
  bool is_news(const Reading& reading, const Stamp& stamp) override {
    if (deadband_.keeps(reading, stamp)) return true;
    sink_.discarded(
        {Discard::Reason::filtered, reading.stream + ": the reading, because of `deadband`"});
    if (!reading.complaint) sink_.recovered();
    return false;
  }
  bool admits(const std::string& stream, bool quota_left) override {
    return steps_.names_stream(stream) || sink_.admits(stream, quota_left);
  }

  Result<void> append(const StreamSchema& schema, Rows rows, bool provisional) override {
    if (tags_.empty()) return noted(sink_.append(schema, std::move(rows), provisional));
    const StreamSchema wider = widened(schema);
    return noted(sink_.append(wider, tagged(wider, std::move(rows)), provisional));
  }
  Result<void> append_new(const StreamSchema& schema, Rows rows) override {
    if (tags_.empty()) return noted(sink_.append_new(schema, std::move(rows)));
    const StreamSchema wider = widened(schema);
    return noted(sink_.append_new(wider, tagged(wider, std::move(rows))));
  }
  Result<void> append_dated(const StreamSchema& schema, Rows rows) override {
    if (tags_.empty()) return noted(sink_.append_dated(schema, std::move(rows)));
    const StreamSchema wider = widened(schema);
    return noted(sink_.append_dated(wider, tagged(wider, std::move(rows))));
  }

  Stamp now() override { return sink_.now(); }
  Result<SourcePosition> position(const std::string& source) override {
    return sink_.position(source);
  }
  Result<Home> home() override { return sink_.home(); }
  void report(const std::string& where, const Error& error, std::uint64_t times) override {
    sink_.report(where, error, times);
  }
  void discarded(const Discard& discard) override { sink_.discarded(discard); }
  void received(std::string_view source, std::string_view raw) override {
    sink_.received(source, raw);
  }
  bool shows_messages() const override { return sink_.shows_messages(); }
  void hint(const std::string& sentence) override { sink_.hint(sentence); }
  void may_be_quiet(Duration time) override { sink_.may_be_quiet(time); }
  void forget_news() override { deadband_.forget(); }
  void doubt_copies(bool doubts) override { sink_.doubt_copies(doubts); }
  void doubt_times(const std::string& why) override { sink_.doubt_times(why); }
  void ask_for_zone() override { sink_.ask_for_zone(); }
  void recovered() override { sink_.recovered(); }
  void waiting(std::optional<std::chrono::microseconds> timeout) override {
    sink_.waiting(timeout);
  }

 private:
  // The deadband must not compare with values that the log has refused.
  Result<void> noted(Result<void> appended) {
    if (!appended.ok()) deadband_.forget();
    return appended;
  }

  // Appends the tags that the schema lacks.
  StreamSchema widened(StreamSchema schema) const {
    const auto find = [&](const std::string& name) {
      return std::ranges::find(schema.fields, name, &Field::name);
    };
    for (const auto& [key, value] : tags_) {
      const auto same = find(key);
      if (same != schema.fields.end() && same->type == FieldType::tag) continue;
      std::string free = key;
      for (int n = 1; find(free) != schema.fields.end(); ++n) free = key + "_" + std::to_string(n);
      if (same != schema.fields.end()) same->name = free;
      schema.fields.push_back({key, FieldType::tag});
    }
    return schema;
  }

  Rows tagged(const StreamSchema& wider, Rows rows) const {
    widen(rows, wider.fields.size());
    for (std::size_t i = 0; i < rows.fields(); ++i) {
      const std::string_view fixed = tag_value(tags_, wider.fields[i].name);
      if (fixed.empty()) continue;
      const std::uint64_t name = name_hash(wider.fields[i].name);
      for (std::size_t row = 0; row < rows.size(); ++row) {
        if (rows.cell(row, i).text_size == 0) add_tag(rows, row, i, name, fixed);
      }
    }
    return rows;
  }

  InputSink& sink_;
  const Steps& steps_;
  const Tags& tags_;
  UnmatchedNames& unmatched_;
  Deadband deadband_;
};

class CleanedInput final : public Input {
 public:
  CleanedInput(std::unique_ptr<Input> input, Steps steps, Tags tags)
      : input_(std::move(input)),
        steps_(std::move(steps)),
        tags_(std::move(tags)),
        unmatched_(steps_.names()) {}

  Result<void> run(InputSink& sink, std::stop_token stop) override {
    CleaningSink cleaning(sink, steps_, tags_, unmatched_);
    return input_->run(cleaning, std::move(stop));
  }
  Result<void> take_sample(const Sample& sample, InputSink& sink) override {
    CleaningSink cleaning(sink, steps_, tags_, unmatched_);
    return input_->take_sample(sample, cleaning);
  }
  std::vector<std::string> unmatched(std::uint64_t readings_min) const override {
    return unmatched_.after(readings_min);
  }
  std::vector<std::string> known_streams() const override { return input_->known_streams(); }

 private:
  const std::unique_ptr<Input> input_;
  const Steps steps_;
  const Tags tags_;
  UnmatchedNames unmatched_;
};

}  // namespace

Tags fixed_tags_key(config::Table& table) {
  constexpr std::size_t kValueBytesMax = 1024;
  config::Table fixed = table.table("fixed_tags");
  Tags tags = fixed.text_pairs();
  for (const auto& [key, value] : tags) {
    if (const Result<void> valid = check_field_name(key); !valid.ok())
      fixed.add_error(key, valid.error().context);
    if (value.empty() || value.size() > kValueBytesMax)
      fixed.add_error(key, "should have 1 to 1024 bytes");
  }
  std::ranges::sort(tags);
  return tags;
}

std::unique_ptr<Input> cleaned_input(std::unique_ptr<Input> input, Steps steps, Tags tags) {
  if (steps.empty() && tags.empty()) return input;
  return std::make_unique<CleanedInput>(std::move(input), std::move(steps), std::move(tags));
}

}  // namespace dunlin::inputs
