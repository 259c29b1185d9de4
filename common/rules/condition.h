#pragma once

#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "common/base/time/time.h"
#include "common/core/log/tags.h"
#include "common/expression/expression.h"
#include "dunlin/result.h"
#include "dunlin/sql.h"

namespace dunlin::rules {

// Formats a real or a text for a message. Shortens long texts, and replaces control characters.
std::string value_text(const SqlValue& value);

struct TimedValue {
  std::int64_t time = 0;  // in microseconds, on a clock that the caller chooses
  SqlValue value;         // a real or a text; `true` is 1, and `false` is 0
  bool operator==(const TimedValue&) const = default;
};
// The values of one reading, or the newest values of one series, in the order of
// Condition::subjects. An absent item means that the field has had no value.
using FieldValues = std::vector<std::optional<TimedValue>>;
// Adds the values of a reading to the newest values of its series. Returns false if all of them are
// older than the known ones.
bool merge_values(FieldValues& newest, const FieldValues& reading);
// Returns the time of the newest value, or 0 if there is none.
UtcMicros newest_time(const FieldValues& values);

// A rule about all streams gives each series this further tag, whose value is the stream's name.
inline constexpr std::string_view kStreamTag = "_stream";

// What a condition says about the newest values of a series.
enum class Verdict {
  met,
  between,   // the values meet neither the condition nor its `until`, so the state stays
  clear,     // the values end an episode
  no_limit,  // a table has no usable limit for the series, or a detector's field measures
};

// Returns whether the condition of a rule is SQL (query_rule.h), or a formula after "=". Only
// gateways run these, and Condition::parse() refuses them.
bool is_query(std::string_view condition);
// Returns a condition as lists and messages show it. That of a query is its first comment, or else
// its beginning on one line.
std::string title_of(std::string_view condition);

// The condition of a rule (docs/internals/rules.md, "Conditions").
struct Condition {
  enum class Test { less, less_or_equal, greater, greater_or_equal, equal, unequal, missing };
  using TagTest = expression::TagTest;
  // A column of a shared table, which has a value for each series.
  struct Limit {
    std::string table, column;
    double offset = 0;  // is added to the table's value
  };
  struct Comparison {
    std::size_t subject = 0;  // an index into `subjects`
    Test test = Test::missing;
    SqlValue value = {};
    std::optional<Limit> limit = {};     // replaces `value`
    std::vector<TagTest> selector = {};  // the comparison is false for series that fail a test

    bool selects(const Tags& tags) const;
  };
  // Indexes into `comparisons`, with kAnd and kOr, in postfix order.
  using Formula = std::vector<int>;
  static constexpr int kAnd = -1, kOr = -2;

  // Each subject is STREAM.FIELD, or also STREAM if the test is `missing`. Both names may contain
  // dots, so a subject is never split. No subject occurs twice.
  std::vector<std::string> subjects;
  bool any_stream = false;  // STREAM is "*" in all subjects
  // Further names of subjects, with their indexes. A gateway adds them after a rename. The stream
  // of an alias is never "*".
  std::vector<std::pair<std::string, std::size_t>> aliases;
  // The subjects that lack quotes, and may be meant as something else than a name: they have signs
  // or blanks, or begin like `time.hour`.
  std::vector<std::size_t> like_formulas;
  std::vector<Comparison> comparisons;
  Formula fires, until;  // `until` is empty without hysteresis
  // A rule that is a query has only this and `hold`. They serve the wording of its alerts.
  struct Query {
    std::string title;                      // see title_of()
    std::vector<std::string> streams = {};  // those that its last run has read
  };
  std::optional<Query> query;
  Duration hold{};  // the rule fires when the condition has been met for this long
  std::optional<expression::Hours>
      hours;  // at other times, the condition is not met; verdict() ignores them
  // The condition is like `*.smoke == true`, and takes all spellings of detector.h.
  bool is_detector = false;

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
  // Makes a value that of a subject in `values`. Returns false if the rule has to ignore it: it is
  // NULL or NaN, or it is a text where the condition has only numbers, or the reverse.
  bool put(FieldValues& values, std::size_t subject, TimedValue timed) const;
  // Returns whether texts matter for a subject, even if its field also has numbers.
  bool takes_words(std::size_t subject) const;
  // Returns whether the condition is about detectors, and the values show that this is none.
  bool measures(const FieldValues& values) const;

  // Returns the table's value for a series, or null.
  using FindLimit = std::function<const SqlValue*(const Limit&, const Tags&)>;
  // Tests the newest values of a series that the rule selects. A comparison of a field without a
  // value is false. `tags` matter only if needs_tags() is true.
  Verdict verdict(const FieldValues& values, const Tags& tags, const FindLimit& find = {}) const;
  // Formats the values for a message, such as "-9" or "temperature=31, humidity=85".
  std::string values_text(const FieldValues& values) const;
};

}  // namespace dunlin::rules
