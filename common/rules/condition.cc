#include "common/rules/condition.h"

#include <algorithm>
#include <cmath>
#include <cstdio>
#include <utility>

#include "common/base/text/utf8.h"
#include "common/core/log/internal_stream.h"
#include "common/core/log/points.h"
#include "common/rules/detector.h"
#include "common/series/datum.h"

namespace dunlin::rules {

namespace {

using Test = Condition::Test;

constexpr std::size_t kValueTextBytesMax = 80;
// A series keeps this much of a text, which is more than any text in a condition has.
constexpr std::size_t kKeptTextBytesMax = 513;

bool is_control(unsigned char c) {
  return c < ' ' || c == 0x7f;
}

bool passes(const std::vector<Condition::TagTest>& selector, const Tags& tags) {
  return std::ranges::all_of(selector, [&](const Condition::TagTest& each) {
    const std::string_view present = tag_value(tags, each.key);
    if (!each.equal) return present != each.value;
    return std::ranges::any_of(selector, [&](const Condition::TagTest& other) {
      return other.equal && other.key == each.key && other.value == present;
    });
  });
}

// Evaluates a formula. Bit i of `truths` is the result of comparison i.
bool is_true(const Condition::Formula& formula, std::uint32_t truths) {
  std::uint32_t stack = 0;
  for (const int step : formula) {
    if (step >= 0) {
      stack = stack << 1 | (truths >> step & 1U);
    } else {
      stack = step == Condition::kOr ? stack >> 1 | (stack & 1U) : stack >> 1 & (stack | ~1U);
    }
  }
  return (stack & 1U) != 0;
}

bool compares(const SqlValue& reading, Test test, const SqlValue& wanted) {
  if (reading.index() != wanted.index()) return false;
  if (reading == wanted)
    return test == Test::equal || test == Test::less_or_equal || test == Test::greater_or_equal;
  if (test == Test::equal || test == Test::unequal) return test == Test::unequal;
  return (reading < wanted) == (test == Test::less || test == Test::less_or_equal);
}

bool takes_texts(const Condition::Comparison& comparison) {
  if (!comparison.limit) return std::holds_alternative<std::string>(comparison.value);
  return (comparison.test == Test::equal || comparison.test == Test::unequal) &&
         comparison.limit->offset == 0;
}

// Returns the part of a subject that follows the stream: "" or ".FIELD". Returns nothing if the
// subject is about another stream.
std::optional<std::string_view> after_stream(const Condition& condition, std::string_view subject,
                                             std::string_view stream, bool is_alias = false) {
  if (condition.any_stream && !is_alias) {
    if (is_internal_stream(stream)) return std::nullopt;
    return subject.substr(1);
  }
  if (!subject.starts_with(stream)) return std::nullopt;
  subject.remove_prefix(stream.size());
  if (subject.empty() ? !condition.is_missing() : subject[0] != '.') return std::nullopt;
  return subject;
}

}  // namespace

std::string value_text(const SqlValue& value) {
  if (const auto* const number = std::get_if<double>(&value)) {
    char digits[32];
    std::snprintf(digits, sizeof digits, "%.12g", *number);
    return digits;
  }
  const std::string& whole = std::get<std::string>(value);
  std::size_t size = std::min(whole.size(), kValueTextBytesMax);
  // Do not cut inside a UTF-8 character. A character has at most three continuation bytes.
  while (size > kValueTextBytesMax - 3 && (whole[size] & 0xc0) == 0x80) --size;
  std::string text = whole.substr(0, size);
  const bool valid = is_utf8(text);
  const auto unfit = [&](unsigned char c) { return is_control(c) || (!valid && c >= 0x80); };
  std::replace_if(text.begin(), text.end(), unfit, '?');
  return text;
}

bool merge_values(FieldValues& newest, const FieldValues& reading) {
  newest.resize(std::max(newest.size(), reading.size()));
  bool any = false;
  for (std::size_t i = 0; i < reading.size(); ++i) {
    if (!reading[i] || (newest[i] && reading[i]->time < newest[i]->time)) continue;
    newest[i] = reading[i];
    any = true;
  }
  return any;
}

UtcMicros newest_time(const FieldValues& values) {
  UtcMicros newest = 0;
  for (const auto& value : values) newest = std::max(newest, value ? value->time : 0);
  return newest;
}

bool Condition::has_limits() const {
  return std::ranges::any_of(comparisons, [](const auto& each) { return each.limit.has_value(); });
}

bool Condition::Comparison::selects(const Tags& tags) const {
  return passes(selector, tags);
}

bool Condition::has_selector() const {
  return std::ranges::any_of(comparisons, [](const auto& each) { return !each.selector.empty(); });
}

bool Condition::concerns(std::string_view stream) const {
  for (const auto& [alias, subject] : aliases) {
    if (after_stream(*this, alias, stream, true)) return true;
  }
  return std::ranges::any_of(subjects, [&](const std::string& subject) {
    return after_stream(*this, subject, stream).has_value();
  });
}

std::optional<std::size_t> Condition::subject_of(std::string_view stream,
                                                 std::string_view field) const {
  const std::string_view meant = is_detector ? detector_field(field) : field;
  for (std::size_t i = 0; i < subjects.size(); ++i) {
    const std::optional<std::string_view> rest = after_stream(*this, subjects[i], stream);
    if (rest && (rest->empty() || rest->substr(1) == meant)) return i;
  }
  for (const auto& [alias, subject] : aliases) {
    const std::optional<std::string_view> rest = after_stream(*this, alias, stream, true);
    if (rest && (rest->empty() || rest->substr(1) == field)) return subject;
  }
  return std::nullopt;
}

Tags Condition::series_tags(std::string_view stream, Tags tags) const {
  if (!any_stream) return tags;
  std::erase_if(tags, [](const auto& tag) { return tag.first == kStreamTag; });
  tags.emplace_back(kStreamTag, stream);
  std::ranges::sort(tags);
  return tags;
}

bool Condition::selects(const Tags& tags) const {
  std::uint32_t possible = 0;
  for (std::size_t i = 0; i < comparisons.size(); ++i) {
    if (passes(comparisons[i].selector, tags)) possible |= 1U << i;
  }
  return is_true(fires, possible);
}

std::string Condition::misuse_of(std::string_view stream, const std::string& name,
                                 bool is_tag) const {
  const bool is_tested = subject_of(stream, name) && !subject_of(stream, "");
  if (is_tested && name == kNanosField)
    return name + " is a part of the time and not a measured value, so the rule cannot test it";
  // Among all streams, some may well have a tag with the name of another stream's field.
  if (any_stream) return "";
  if (is_tested && is_tag)
    return name + " is a tag, so the rule cannot test it; select by it like {" + name + "=VALUE}";
  for (const Comparison& each : comparisons) {
    if (!is_tag && std::ranges::count(each.selector, name, &TagTest::key) > 0)
      return name + " is a field and not a tag, so the rule cannot select by it";
  }
  return "";
}

bool Condition::takes_words(std::size_t subject) const {
  if (is_detector) return true;
  return !is_missing() && std::ranges::any_of(comparisons, [subject](const Comparison& each) {
    return each.subject == subject && takes_texts(each);
  });
}

bool Condition::measures(const FieldValues& values) const {
  if (!is_detector || values.empty() || !values[0]) return false;
  const auto* const number = std::get_if<double>(&values[0]->value);
  return number != nullptr && is_measurement(*number);
}

bool Condition::put(FieldValues& values, std::size_t subject, TimedValue timed) const {
  if (const auto* const spelled = std::get_if<std::string>(&timed.value)) {
    const auto takes_numbers = [subject](const Comparison& each) {
      return each.subject == subject && !takes_texts(each);
    };
    std::optional<double> meant = series::number_in_text(*spelled);
    if (!meant && is_detector) meant = detector_state(*spelled);
    if (meant && std::ranges::any_of(comparisons, takes_numbers)) timed.value = *meant;
  }
  if (const auto* const whole = std::get_if<std::int64_t>(&timed.value))
    timed.value = static_cast<double>(*whole);
  const auto* const number = std::get_if<double>(&timed.value);
  const auto* const text = std::get_if<std::string>(&timed.value);
  if (number != nullptr ? std::isnan(*number) : text == nullptr) return false;
  if (is_detector && number != nullptr && means_unknown(*number)) return false;
  const auto can_compare = [&](const Comparison& each) {
    if (each.subject != subject) return false;
    return number == nullptr ? takes_texts(each) : each.limit || !takes_texts(each);
  };
  if (!is_missing() && std::ranges::none_of(comparisons, can_compare)) return false;
  values.resize(subjects.size());
  values[subject] =
      text == nullptr ? timed : TimedValue{timed.time, text->substr(0, kKeptTextBytesMax)};
  return true;
}

Verdict Condition::verdict(const FieldValues& values, const Tags& tags,
                           const FindLimit& find) const {
  if (is_missing()) return Verdict::clear;
  if (measures(values)) return Verdict::no_limit;
  std::uint32_t truths = 0;
  for (std::size_t i = 0; i < comparisons.size(); ++i) {
    const Comparison& each = comparisons[i];
    if (each.subject >= values.size() || !values[each.subject]) continue;
    if (needs_tags() && !passes(each.selector, tags)) continue;
    const SqlValue& reading = values[each.subject]->value;
    const SqlValue* wanted = &each.value;
    SqlValue moved;
    if (each.limit) {
      wanted = find ? find(*each.limit, tags) : nullptr;
      if (wanted == nullptr || wanted->index() != reading.index()) return Verdict::no_limit;
      if (const auto* const number = std::get_if<double>(wanted)) {
        moved = *number + each.limit->offset;
        wanted = &moved;
      } else if (!takes_texts(each)) {
        return Verdict::no_limit;
      }
    }
    if (compares(reading, each.test, *wanted)) truths |= 1U << i;
  }
  if (is_true(fires, truths)) return Verdict::met;
  return until.empty() || is_true(until, truths) ? Verdict::clear : Verdict::between;
}

std::string Condition::values_text(const FieldValues& values) const {
  std::string text;
  for (std::size_t i = 0; i < std::min(values.size(), subjects.size()) && !is_missing(); ++i) {
    if (!values[i]) continue;
    if (!text.empty()) text += ", ";
    if (subjects.size() > 1) text += subjects[i].substr(subjects[i].find('.') + 1) + "=";
    text += value_text(values[i]->value);
  }
  return value_text(text);
}

}  // namespace dunlin::rules
