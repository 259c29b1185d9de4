#pragma once

#include <functional>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "common/base/time.h"
#include "common/core/log/tags.h"
#include "dunlin/result.h"

namespace dunlin::manage {

// The value of one field of a reading. `true` is the number 1, and `false` is 0.
using FieldValue = std::variant<double, std::string>;
// Formats a value for a message. Shortens long texts, and replaces their control characters.
std::string value_text(const FieldValue& value);

struct TimedValue {
  std::int64_t time = 0;  // in microseconds, on a clock that the caller chooses
  FieldValue value;
  bool operator==(const TimedValue&) const = default;
};
// The values of one reading, or the newest values of one series, in the order of
// Condition::subjects. An absent item means that the field has had no value.
using FieldValues = std::vector<std::optional<TimedValue>>;
// Adds the values of a reading to the newest values of its series. Returns false if all of them are
// older than the known ones.
bool merge_values(FieldValues& newest, const FieldValues& reading);

// A rule about all streams gives each series this further tag, whose value is the stream's name.
inline constexpr std::string_view kStreamTag = "_stream";

// What a condition says about the newest values of a series.
enum class Verdict {
  met,
  between,   // the values meet neither the condition nor its `until`, so the state stays
  clear,     // the values end an episode
  no_limit,  // a table has no usable limit for the series
};

// The condition of a rule (docs/internals/rules.md, "Conditions").
struct Condition {
  enum class Test { less, less_or_equal, greater, greater_or_equal, equal, unequal, missing };
  struct TagTest {
    std::string key, value;  // the value "" stands for no such tag
    bool equal = true;
  };
  // A column of a shared table, which has a value for each series.
  struct Limit {
    std::string table, column;
    double offset = 0;  // is added to the table's value
  };
  struct Comparison {
    std::size_t subject = 0;  // an index into `subjects`
    Test test = Test::missing;
    FieldValue value = {};
    std::optional<Limit> limit = {};     // replaces `value`
    std::vector<TagTest> selector = {};  // the comparison is false for series that fail a test
  };
  // Indexes into `comparisons`, with kAnd and kOr, in postfix order.
  using Formula = std::vector<int>;
  static constexpr int kAnd = -1, kOr = -2;

  // Each subject is STREAM.FIELD, or also STREAM if the test is `missing`. Both names may contain
  // dots, so a subject is never split. No subject occurs twice.
  std::vector<std::string> subjects;
  bool any_stream = false;  // STREAM is "*" in all subjects
  std::vector<Comparison> comparisons;
  Formula fires, until;  // `until` is empty without hysteresis
  Duration hold{};       // the rule fires when the condition has been met for this long

  // Returns `invalid_argument` with advice if the text is not a condition.
  static Result<Condition> parse(std::string_view text);

  bool is_missing() const { return comparisons.empty() || comparisons[0].test == Test::missing; }
  bool has_limits() const;
  // Returns whether verdict() reads the tags. For one plain comparison, selects() has tested them.
  bool needs_tags() const { return any_stream || comparisons.size() > 1 || has_limits(); }
  bool has_selector() const;
  // Returns whether a subject can be this stream or one of its fields.
  bool concerns(std::string_view stream) const;
  // Returns the index of the subject that stands for this field, if any.
  std::optional<std::size_t> subject_of(std::string_view stream, std::string_view field) const;
  // Returns the tags by which the rule knows a series of this stream (see kStreamTag).
  Tags series_tags(std::string_view stream, Tags tags) const;
  // Returns whether the rule watches the series with these series_tags().
  bool selects(const Tags& tags) const;
  // Checks one tag or field of a stream that the condition concerns. Returns advice if the
  // condition takes the tag for a field or the reverse, and "" otherwise.
  std::string misuse_of(std::string_view stream, const std::string& name, bool is_tag) const;
  // Returns false if the rule has to ignore a value: it is NaN, or it is a text where the condition
  // has only numbers, or the reverse.
  bool can_compare(std::size_t subject, const FieldValue& value) const;

  // Returns the table's value for a series, or null.
  using FindLimit = std::function<const FieldValue*(const Limit&, const Tags&)>;
  // Tests the newest values of a series that the rule selects. A comparison of a field without a
  // value is false. `tags` matter only if the condition is `extended`.
  Verdict verdict(const FieldValues& values, const Tags& tags, const FindLimit& find = {}) const;
  // Formats the values for a message, such as "-9" or "temperature=31, humidity=85".
  std::string values_text(const FieldValues& values) const;
};

// Tracks whether one condition has been met for long enough to fire its rule for one series. All
// times are microseconds on one clock, which the caller chooses. take(), revise() and pass() return
// whether the rule has begun or ceased to fire.
class Watch {
 public:
  // A `missing` condition counts the time without readings from `now`. Set `firing` if the rule was
  // already firing before a restart.
  Watch(const Condition& condition, std::int64_t now, bool firing = false);

  // Returns whether a verdict counts as met. Between the limits of a hysteresis, it does so only
  // while the rule fires.
  bool is_met(Verdict verdict) const {
    return verdict == Verdict::met || (firing_ && verdict == Verdict::between);
  }
  // Takes the time of a reading, and whether the reading meets the condition. Ignores a reading
  // that is older than newest(). For a `missing` condition, a reading whose age exceeds the
  // condition's duration does not count as a sign of life.
  bool take(std::int64_t time, bool met, std::int64_t now);
  // Takes a new verdict about the last reading of a comparison, which holds from `time` on.
  bool revise(std::int64_t time, bool met);
  // Advances the time to `now` without a new reading. Assumes that the last value still holds.
  bool pass(std::int64_t now);

  bool firing() const { return firing_; }
  // Returns when the condition began to be met, or nothing if it is not met.
  std::optional<std::int64_t> since() const { return since_; }
  // Returns the time of the newest reading.
  std::optional<std::int64_t> newest() const { return newest_; }
  // Returns when pass() makes the rule fire, unless a reading comes first.
  std::optional<std::int64_t> due() const;

 private:
  bool missing_;
  std::int64_t hold_;
  bool firing_;
  std::optional<std::int64_t> since_, newest_;
};

}  // namespace dunlin::manage
