#pragma once

#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "common/base/time.h"
#include "common/log/tags.h"
#include "dunlin/result.h"

namespace dunlin::manage {

// The value of one field of a reading. `true` is the number 1, and `false` is 0.
using FieldValue = std::variant<double, std::string>;
// Formats a value for a message. Shortens long texts, and replaces their control characters.
std::string value_text(const FieldValue& value);

// The condition of a rule (docs/internals/rules.md, "Conditions").
struct Condition {
  enum class Test { less, less_or_equal, greater, greater_or_equal, equal, unequal, missing };
  struct TagTest {
    std::string key, value;  // the value "" stands for no such tag
    bool equal = true;
  };

  // STREAM.FIELD, or also STREAM if the test is `missing`. Both names may contain dots, so the
  // subject is never split.
  std::string subject;
  Test test = Test::missing;
  FieldValue value = {};
  Duration hold{};                     // the rule fires when the test has been true for this long
  std::vector<TagTest> selector = {};  // the rule watches the series that pass all of these tests

  // Returns `invalid_argument` with advice if the text is not a condition.
  static Result<Condition> parse(std::string_view text);

  bool is_missing() const { return test == Test::missing; }
  // Returns whether the subject can be this stream or one of its fields.
  bool concerns(std::string_view stream) const;
  bool concerns(std::string_view stream, std::string_view field) const;
  // Returns whether the rule watches the series with these tags.
  bool selects(const Tags& tags) const;
  // Checks one tag or field of a stream that the condition concerns. Returns advice if the
  // condition takes the tag for a field or the reverse, and "" otherwise.
  std::string misuse_of(std::string_view stream, const std::string& name, bool is_tag) const;
  // Tests the value of a reading. Returns nothing if the value cannot be compared: it is NaN, or it
  // is a text where the condition has a number, or the reverse.
  std::optional<bool> is_met_by(const FieldValue& reading) const;
};

// Tracks whether one condition has been met for long enough to fire its rule for one series. All
// times are microseconds on one clock, which the caller chooses. take() and pass() return whether
// the rule has begun or ceased to fire.
class Watch {
 public:
  // A `missing` condition counts the time without readings from `now`. Set `firing` if the rule was
  // already firing before a restart.
  Watch(const Condition& condition, std::int64_t now, bool firing = false);

  // Takes the time of a reading, and whether the reading meets the condition. Ignores a reading
  // that is older than newest(). For a `missing` condition, a reading whose age exceeds the
  // condition's duration does not count as a sign of life.
  bool take(std::int64_t time, bool met, std::int64_t now);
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
