#include "common/manage/condition.h"

#include <algorithm>
#include <charconv>
#include <cmath>
#include <cstdio>
#include <utility>

#include "common/base/units.h"
#include "common/base/utf8.h"
#include "common/log/points.h"

namespace dunlin::manage {

namespace {

using Test = Condition::Test;

constexpr std::size_t kConditionBytesMax = 512, kValueTextBytesMax = 80;
constexpr Duration kHoldMax = std::chrono::days(366);
constexpr char kSelectorAdvice[] =
    "select series by tag like \"freezer.temperature{unit=left, shop!='Main Street'} > -15\"";

Error bad_condition(const std::string& why) {
  return {Errc::invalid_argument, why};
}

bool is_control(unsigned char c) {
  return c < ' ' || c == 0x7f;
}

std::string_view without_spaces(std::string_view text) {
  text.remove_prefix(std::min(text.find_first_not_of(' '), text.size()));
  return text.substr(0, text.find_last_not_of(' ') + 1);
}

// Reads "for DURATION", or an empty text.
Result<Duration> parse_hold(std::string_view text) {
  if (text.empty()) return Duration();
  if (!text.starts_with("for "))
    return bad_condition("cannot understand \"" + std::string(text) +
                         "\"; a condition may only end with a duration, such as \"for 10m\"; " +
                         kSelectorAdvice);
  const Result<Duration> hold = parse_duration(without_spaces(text.substr(4)));
  if (hold.ok() && *hold <= kHoldMax) return hold;
  if (text.find(" by ") != text.npos)
    return bad_condition("leave out \"by\"; a rule always watches each series on its own");
  if (text.find('=') != text.npos) return bad_condition(kSelectorAdvice);
  return bad_condition("write the duration like 30s, 10m, 2h or 1d, and at most 366d");
}

// Reads the value at the start of `rest`, and removes it from there.
Result<FieldValue> parse_value(std::string_view& rest) {
  if (rest.starts_with('"') || rest.starts_with('\'')) {
    const std::size_t end = rest.find(rest[0], 1);
    if (end == rest.npos) return bad_condition("the text has no closing quote");
    return FieldValue(std::string(std::exchange(rest, rest.substr(end + 1)).substr(1, end - 1)));
  }
  const std::string_view word = rest.substr(0, rest.find(' '));
  rest.remove_prefix(word.size());
  if (word.empty() || word == "for") return bad_condition("a value must follow the comparison");
  if (word == "true" || word == "false") return FieldValue(word == "true" ? 1.0 : 0.0);
  if (std::isalpha(static_cast<unsigned char>(word[0])) != 0) return FieldValue(std::string(word));
  double number = 0;
  const char* const last = word.data() + word.size();
  const auto [end, error] = std::from_chars(word.data(), last, number);
  if (error == std::errc() && end == last && std::isfinite(number)) return FieldValue(number);
  return bad_condition("\"" + std::string(word) +
                       "\" is not a number; leave out the unit, or put a text in quotes");
}

Result<Condition> parse_missing(std::string_view text) {
  constexpr std::string_view kWord = " missing";
  const std::size_t at = text.rfind(kWord);
  if (at == text.npos)
    return bad_condition(
        "write a condition like \"freezer.temperature > -15 for 10m\" or \"freezer missing for "
        "10m\"");
  DUNLIN_ASSIGN(const Duration hold, parse_hold(without_spaces(text.substr(at + kWord.size()))));
  if (hold < std::chrono::seconds(1))
    return bad_condition("say how long readings may be missing, such as \"missing for 10m\"");
  return Condition{std::string(without_spaces(text.substr(0, at))), Test::missing, {}, hold};
}

// Reads a condition without a selector.
Result<Condition> parse_plain(std::string_view text) {
  constexpr std::pair<std::string_view, Test> kSigns[] = {
      {"<", Test::less},    {"<=", Test::less_or_equal}, {"==", Test::equal},
      {"=", Test::equal},   {">", Test::greater},        {">=", Test::greater_or_equal},
      {"!=", Test::unequal}};
  text = without_spaces(text);
  const std::size_t at = text.find_first_of("<>=!");
  if (at == text.npos) return parse_missing(text);
  const std::string_view subject = without_spaces(text.substr(0, at));
  if (subject.size() < 3 || subject.find('.', 1) >= subject.size() - 1)
    return bad_condition("name a stream and a field first, such as freezer.temperature");
  if (subject.find(" missing for ") != subject.npos) return bad_condition(kSelectorAdvice);
  const std::string_view sign = text.substr(at, text.find_first_not_of("<>=!", at) - at);
  const auto known = std::ranges::find(kSigns, sign, [](const auto& each) { return each.first; });
  if (known == std::end(kSigns)) return bad_condition("compare with <, <=, >, >=, == or !=");
  std::string_view rest = without_spaces(text.substr(at + sign.size()));
  DUNLIN_ASSIGN(FieldValue value, parse_value(rest));
  const Test test = known->second;
  if (std::holds_alternative<std::string>(value) && test != Test::equal && test != Test::unequal)
    return bad_condition("compare a text with == or != only");
  DUNLIN_ASSIGN(const Duration hold, parse_hold(without_spaces(rest)));
  return Condition{std::string(subject), test, std::move(value), hold};
}

// Reads tests such as `unit=left, floor!="1 a"}` at the start of `rest`, and removes them from
// there.
Result<std::vector<Condition::TagTest>> parse_selector(std::string_view& rest) {
  std::vector<Condition::TagTest> tests;
  while (true) {
    const std::size_t sign = rest.find_first_of("<>=!,}");
    if (sign == rest.npos) return bad_condition(kSelectorAdvice);
    Condition::TagTest& test = tests.emplace_back();
    test.key = without_spaces(rest.substr(0, sign));
    rest.remove_prefix(sign);
    const bool two_signs = rest.starts_with("!=") || rest.starts_with("==");
    if (test.key.empty() || (!two_signs && rest[0] != '=')) return bad_condition(kSelectorAdvice);
    test.equal = rest[0] == '=';
    rest = without_spaces(rest.substr(two_signs ? 2 : 1));
    if (rest.starts_with('"') || rest.starts_with('\'')) {
      DUNLIN_ASSIGN(const FieldValue quoted, parse_value(rest));
      test.value = std::get<std::string>(quoted);
    } else {
      test.value = rest.substr(0, rest.find_first_of(" ,}<>=!~|*"));
      if (test.value.empty()) return bad_condition(kSelectorAdvice);
      rest.remove_prefix(test.value.size());
    }
    rest = without_spaces(rest);
    const bool last = rest.starts_with('}');
    if (!last && !rest.starts_with(','))
      return bad_condition("a tag's value is one word, or a text in quotes, and never a pattern; " +
                           std::string(kSelectorAdvice));
    rest.remove_prefix(1);
    if (last) return tests;
  }
}

}  // namespace

std::string value_text(const FieldValue& value) {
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

Result<Condition> Condition::parse(std::string_view text) {
  if (text.size() > kConditionBytesMax || !is_utf8(text) || std::ranges::any_of(text, is_control))
    return bad_condition("a condition is one line of at most 512 bytes of UTF-8");
  // A brace begins a selector if it is still open at the first sign. Otherwise it is part of a
  // name.
  const std::size_t sign = text.find_first_of("<>=!");
  const std::size_t brace = text.find_last_of("{}", sign);
  if (sign == text.npos || brace == text.npos || text[brace] == '}') return parse_plain(text);
  std::string_view rest = text.substr(brace + 1);
  DUNLIN_ASSIGN(std::vector<TagTest> tests, parse_selector(rest));
  const std::string_view name = without_spaces(text.substr(0, brace));
  DUNLIN_ASSIGN(Condition condition, parse_plain(std::string(name) + " " + std::string(rest)));
  if (condition.subject != name) return bad_condition(kSelectorAdvice);
  condition.selector = std::move(tests);
  return condition;
}

bool Condition::concerns(std::string_view stream) const {
  if (!subject.starts_with(stream)) return false;
  return subject.size() == stream.size() ? is_missing() : subject[stream.size()] == '.';
}

bool Condition::concerns(std::string_view stream, std::string_view field) const {
  return concerns(stream) && (subject.size() == stream.size() ||
                              std::string_view(subject).substr(stream.size() + 1) == field);
}

bool Condition::selects(const Tags& tags) const {
  return std::ranges::all_of(selector, [&](const TagTest& each) {
    const std::string_view present = tag_value(tags, each.key);
    if (!each.equal) return present != each.value;
    return std::ranges::any_of(selector, [&](const TagTest& other) {
      return other.equal && other.key == each.key && other.value == present;
    });
  });
}

std::string Condition::misuse_of(std::string_view stream, const std::string& name,
                                 bool is_tag) const {
  const bool is_tested = subject.size() > stream.size() && concerns(stream, name);
  if (is_tested && name == kNanosField)
    return name + " is a part of the time and not a measured value, so the rule cannot test it";
  if (is_tested && is_tag)
    return name + " is a tag, so the rule cannot test it; select by it like {" + name + "=VALUE}";
  if (!is_tag && std::ranges::count(selector, name, &TagTest::key) > 0)
    return name + " is a field and not a tag, so the rule cannot select by it";
  return "";
}

std::optional<bool> Condition::is_met_by(const FieldValue& reading) const {
  const auto* const number = std::get_if<double>(&reading);
  if (number != nullptr && std::isnan(*number)) return std::nullopt;
  if (is_missing()) return false;
  if (reading.index() != value.index()) return std::nullopt;
  if (reading == value)
    return test == Test::equal || test == Test::less_or_equal || test == Test::greater_or_equal;
  if (test == Test::equal || test == Test::unequal) return test == Test::unequal;
  return (reading < value) == (test == Test::less || test == Test::less_or_equal);
}

Watch::Watch(const Condition& condition, std::int64_t now, bool firing)
    : missing_(condition.is_missing()), hold_(condition.hold.count()), firing_(firing) {
  if (missing_) since_ = now;
}

bool Watch::take(std::int64_t time, bool met, std::int64_t now) {
  if (time < newest_.value_or(time)) return false;
  newest_ = time;
  if (missing_) {
    if (time <= now - hold_) return false;
    since_ = std::max(*since_, time);
  } else if (met) {
    since_ = since_.value_or(time);
    return pass(time);
  } else {
    since_.reset();
  }
  return std::exchange(firing_, false);
}

bool Watch::pass(std::int64_t now) {
  const std::optional<std::int64_t> at = due();
  if (!at || now < *at) return false;
  return firing_ = true;
}

std::optional<std::int64_t> Watch::due() const {
  return firing_ || !since_ ? std::nullopt : std::optional(*since_ + hold_);
}

}  // namespace dunlin::manage
