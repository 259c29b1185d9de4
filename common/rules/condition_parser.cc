// Parses the conditions of rules (docs/reference/rules.md, "Conditions").
#include <algorithm>
#include <charconv>
#include <cmath>
#include <utility>

#include "common/base/text/units.h"
#include "common/base/text/utf8.h"
#include "common/rules/condition.h"

namespace dunlin::rules {

namespace {

constexpr std::size_t kConditionBytesMax = 512, kComparisonsMax = 16, kParenthesesMax = 8;
constexpr Duration kHoldMax = std::chrono::days(366);
constexpr char kSigns[] = "<>=!";
constexpr char kSelectorAdvice[] =
    "select series by tag like \"freezer.temperature{unit=left, shop!='Main Street'} > -15\"";
constexpr char kLimitAdvice[] =
    "take a limit from a table like \"climate.temperature > limit(rooms.highest)\"";

Error bad_condition(const std::string& why) {
  return {Errc::invalid_argument, why};
}

std::string_view without_spaces(std::string_view text) {
  text.remove_prefix(std::min(text.find_first_not_of(' '), text.size()));
  return text.substr(0, text.find_last_not_of(' ') + 1);
}

bool starts_with_quote(std::string_view text) {
  return text.starts_with('"') || text.starts_with('\'');
}

// Reads the text in quotes at the start of `rest`, and removes it from there.
Result<std::string> parse_quoted(std::string_view& rest) {
  const std::size_t end = rest.find(rest[0], 1);
  if (end == rest.npos) return bad_condition("the text has no closing quote");
  return std::string(std::exchange(rest, rest.substr(end + 1)).substr(1, end - 1));
}

std::optional<double> number_in(std::string_view word) {
  double number = 0;
  const char* const last = word.data() + word.size();
  const auto [end, error] = std::from_chars(word.data(), last, number);
  if (error != std::errc() || end != last || !std::isfinite(number)) return std::nullopt;
  return number;
}

// Explains why `text` cannot follow the comparisons. With `in_duration`, it follows the word "for".
Error bad_ending(std::string_view text, bool in_duration) {
  if (!in_duration)
    return bad_condition("cannot understand \"" + std::string(text) +
                         "\"; a comparison may only go on with \"and\", \"or\", \"for 10m\", "
                         "\"until\" or \"between 22:00 and 06:00\"; " +
                         kSelectorAdvice);
  if (text.find(" by ") != text.npos)
    return bad_condition("leave out \"by\"; a rule always watches each series on its own");
  if (text.find(" and ") != text.npos || text.find(" or ") != text.npos)
    return bad_condition("the duration follows the last comparison, and holds for all of them");
  if (text.find('=') != text.npos) return bad_condition(kSelectorAdvice);
  return bad_condition("write the duration like 30s, 10m, 2h or 1d, and at most 366d");
}

}  // namespace

Result<std::vector<Condition::TagTest>> Condition::parse_selector(std::string_view& rest) {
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
    if (starts_with_quote(rest)) {
      DUNLIN_ASSIGN(test.value, parse_quoted(rest));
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

namespace {

class ConditionParser {
 public:
  explicit ConditionParser(std::string_view text) : rest_(without_spaces(text)) {}

  Result<Condition> parse() {
    DUNLIN_TRY(alternatives(out_.fires));
    DUNLIN_TRY(hours());
    if (rest_.starts_with("for ")) DUNLIN_TRY(hold());
    DUNLIN_TRY(hours());
    if (take_word("until")) {
      in_until_ = true;
      DUNLIN_TRY(alternatives(out_.until));
      DUNLIN_TRY(hours());
      if (!rest_.empty())
        return bad_condition(
            "\"until\" comes last, as in \"freezer.temperature > -15 for 10m until < -17\"");
    }
    if (!rest_.empty()) return bad_ending(rest_, false);
    const bool missing =
        std::ranges::count(out_.comparisons, Test::missing, &Condition::Comparison::test) > 0;
    if (missing && (out_.comparisons.size() > 1 || had_parentheses_))
      return bad_condition("\"missing\" stands alone; write a rule of its own for it");
    if (missing && out_.hold < std::chrono::seconds(1))
      return bad_condition("say how long readings may be missing, such as \"missing for 10m\"");
    DUNLIN_TRY(check_hysteresis());
    if (out_.hours && !out_.hours->has_room_for(out_.hold))
      return bad_condition("the duration must be shorter than the hours of the rule");
    return std::move(out_);
  }

 private:
  using Test = Condition::Test;

  bool take(char c) {
    if (!rest_.starts_with(c)) return false;
    rest_ = without_spaces(rest_.substr(1));
    return true;
  }

  bool take_word(std::string_view word) {
    if (!rest_.starts_with(word)) return false;
    const std::string_view after = rest_.substr(word.size());
    if (!after.empty() && after[0] != ' ' && after[0] != '(') return false;
    rest_ = without_spaces(after);
    return true;
  }

  Result<void> hours() {
    if (out_.hours) return {};
    DUNLIN_ASSIGN(out_.hours, expression::Hours::parse(rest_));
    return {};
  }

  Result<void> hold() {
    std::size_t end = rest_.size();
    for (const char* const next : {" until ", " between ", " on "})
      end = std::min(end, rest_.find(next, 4));
    const std::string_view text = std::exchange(rest_, without_spaces(rest_.substr(end)));
    const Result<Duration> length = parse_duration(without_spaces(text.substr(4, end - 4)));
    if (!length.ok() || *length > kHoldMax) return bad_ending(text.substr(0, end), true);
    out_.hold = *length;
    return {};
  }

  Result<void> alternatives(Condition::Formula& formula) {
    DUNLIN_TRY(conjunction(formula));
    while (take_word("or") || take_word("OR")) {
      DUNLIN_TRY(conjunction(formula));
      formula.push_back(Condition::kOr);
    }
    return {};
  }

  Result<void> conjunction(Condition::Formula& formula) {
    DUNLIN_TRY(operand(formula));
    while (take_word("and") || take_word("AND")) {
      DUNLIN_TRY(operand(formula));
      formula.push_back(Condition::kAnd);
    }
    return {};
  }

  Result<void> operand(Condition::Formula& formula) {
    if (!take('(')) {
      if (out_.comparisons.size() == kComparisonsMax)
        return bad_condition("a condition has at most 16 comparisons");
      DUNLIN_ASSIGN(Condition::Comparison next, comparison());
      formula.push_back(static_cast<int>(out_.comparisons.size()));
      out_.comparisons.push_back(std::move(next));
      rest_ = without_spaces(rest_);
      return {};
    }
    had_parentheses_ = true;
    if (++depth_ > kParenthesesMax) return bad_condition("the condition has too many parentheses");
    DUNLIN_TRY(alternatives(formula));
    --depth_;
    if (take(')')) return {};
    return bad_condition("a closing parenthesis is missing; a duration comes after it");
  }

  // A brace begins a selector if it is still open at the next sign. Otherwise it is part of a name.
  bool at_selector() const {
    const std::size_t next = rest_.find_first_of("{}<>=!", 1);
    return rest_.starts_with('{') && next != rest_.npos && rest_[next] != '{' && rest_[next] != '}';
  }

  bool at_missing() const { return rest_ == " missing" || rest_.starts_with(" missing for "); }

  // Reads STREAM.FIELD or STREAM, and removes the quotes around each name.
  Result<std::string> subject() {
    std::string name;
    like_formula_ = rest_.starts_with("time.") || rest_.starts_with("now.") ||
                    rest_.starts_with("date.") || rest_.starts_with('-');
    while (!rest_.empty() && rest_.find_first_of(kSigns) != 0 && !at_selector() && !at_missing()) {
      if (starts_with_quote(rest_) && (name.empty() || name.ends_with('.'))) {
        DUNLIN_ASSIGN(const std::string quoted, parse_quoted(rest_));
        name += quoted;
        continue;
      }
      if (rest_.starts_with(" and ") || rest_.starts_with(" or "))
        return bad_condition(
            "each side of \"and\" and \"or\" is a whole comparison; put a name with these words "
            "in quotes");
      const bool is_odd = rest_.find_first_of("()[]+&|^~%?,;\\") == 0 ||
                          (rest_[0] == '*' && !name.empty()) || name.ends_with(' ');
      like_formula_ = like_formula_ || (is_odd && rest_[0] != ' ');
      name += rest_[0];
      rest_.remove_prefix(1);
    }
    return std::string(without_spaces(name));
  }

  Result<Condition::Comparison> comparison() {
    const bool starred = rest_.starts_with('*');
    DUNLIN_ASSIGN(std::string name, subject());
    bool any_stream = starred && (name == "*" || name.starts_with("*."));
    if (name.empty() && in_until_) {
      if (out_.subjects.size() > 1) return bad_condition("name the field after \"until\"");
      name = out_.subjects[0];
      any_stream = out_.any_stream;
    }
    if (name.empty() || rest_.empty())
      return bad_condition(
          "write a condition like \"freezer.temperature > -15 for 10m\" or \"freezer missing for "
          "10m\"");
    if (!out_.subjects.empty() && any_stream != out_.any_stream)
      return bad_condition("write \"*\" for the stream in all comparisons, or in none");
    out_.any_stream = any_stream;
    Condition::Comparison made;
    made.subject =
        static_cast<std::size_t>(std::ranges::find(out_.subjects, name) - out_.subjects.begin());
    if (made.subject == out_.subjects.size()) out_.subjects.push_back(name);
    if (like_formula_) out_.like_formulas.push_back(made.subject);
    if (take('{')) {
      DUNLIN_ASSIGN(made.selector, Condition::parse_selector(rest_));
    }
    rest_ = without_spaces(rest_);
    if (take_word("missing")) return made;
    if (rest_.find_first_of(kSigns) != 0) return bad_condition(kSelectorAdvice);
    if (name.size() < 3 || name.find('.', 1) >= name.size() - 1)
      return bad_condition("name a stream and a field first, such as freezer.temperature");
    DUNLIN_ASSIGN(made.test, sign());
    if (rest_.starts_with("limit(")) {
      DUNLIN_ASSIGN(made.limit, limit());
      return made;
    }
    DUNLIN_ASSIGN(made.value, value());
    if (std::holds_alternative<std::string>(made.value) && made.test != Test::equal &&
        made.test != Test::unequal)
      return bad_condition("compare a text with == or != only, or " + std::string(kLimitAdvice));
    return made;
  }

  Result<Test> sign() {
    constexpr std::pair<std::string_view, Test> kTests[] = {
        {"<", Test::less},    {"<=", Test::less_or_equal}, {"==", Test::equal},
        {"=", Test::equal},   {">", Test::greater},        {">=", Test::greater_or_equal},
        {"!=", Test::unequal}};
    const std::string_view written = rest_.substr(0, rest_.find_first_not_of(kSigns));
    rest_ = without_spaces(rest_.substr(written.size()));
    for (const auto& [text, test] : kTests) {
      if (text == written) return test;
    }
    return bad_condition("compare with <, <=, >, >=, == or !=");
  }

  std::string_view word() {
    const std::string_view found = rest_.substr(0, rest_.find_first_of(depth_ > 0 ? " )" : " "));
    rest_.remove_prefix(found.size());
    return found;
  }

  Result<SqlValue> value() {
    if (starts_with_quote(rest_)) {
      DUNLIN_ASSIGN(std::string text, parse_quoted(rest_));
      return SqlValue(std::move(text));
    }
    const std::string_view text = word();
    if (text.empty() || text == "for") return bad_condition("a value must follow the comparison");
    if (text == "true" || text == "false") return SqlValue(text == "true" ? 1.0 : 0.0);
    if (std::isalpha(static_cast<unsigned char>(text[0])) != 0) return SqlValue(std::string(text));
    if (const std::optional<double> number = number_in(text)) return SqlValue(*number);
    return bad_condition("\"" + std::string(text) +
                         "\" is not a number; leave out the unit, or put a text in quotes");
  }

  // Reads "limit(TABLE.COLUMN)", which "+ NUMBER" or "- NUMBER" may follow.
  Result<Condition::Limit> limit() {
    rest_.remove_prefix(rest_.find('(') + 1);
    const std::size_t dot = rest_.find('.'), end = rest_.find(')');
    if (end == rest_.npos || dot > end) return bad_condition(kLimitAdvice);
    Condition::Limit made{std::string(without_spaces(rest_.substr(0, dot))),
                          std::string(without_spaces(rest_.substr(dot + 1, end - dot - 1)))};
    if (made.table.empty() || made.column.empty()) return bad_condition(kLimitAdvice);
    rest_ = without_spaces(rest_.substr(end + 1));
    const bool minus = take('-');
    if (!minus && !take('+')) return made;
    const std::optional<double> offset = number_in(word());
    if (!offset)
      return bad_condition("add or subtract a number, as in \"limit(rooms.highest) - 1\"");
    made.offset = minus ? -*offset : *offset;
    return made;
  }

  // Refuses "> 5 until < 7" and "> 5 until > 3". The first has no effect, and the second would keep
  // the rule firing for all low values.
  Result<void> check_hysteresis() const {
    if (out_.comparisons.size() != 2 || out_.until.empty() || out_.subjects.size() != 1) return {};
    const Condition::Comparison &on = out_.comparisons[0], &off = out_.comparisons[1];
    const auto direction = [](Test test) {
      if (test == Test::equal || test == Test::unequal) return 0;
      return test == Test::less || test == Test::less_or_equal ? -1 : 1;
    };
    if (direction(on.test) == 0 || direction(off.test) == 0) return {};
    const bool overlaps = !on.limit && !off.limit &&
                          (direction(on.test) > 0 ? on.value < off.value : off.value < on.value);
    if (direction(on.test) != direction(off.test) && !overlaps) return {};
    return bad_condition(
        "\"until\" names the values that end the alert, as in \"> -15 until < -17\"");
  }

  std::string_view rest_;
  Condition out_;
  std::size_t depth_ = 0;
  bool had_parentheses_ = false, in_until_ = false, like_formula_ = false;
};

}  // namespace

Result<Condition> Condition::parse(std::string_view text) {
  if (is_query(text)) return bad_condition("only gateways run a rule that is a query");
  const auto is_unfit = [](unsigned char c) { return c < ' ' || c == 0x7f; };
  if (text.size() > kConditionBytesMax || !is_utf8(text) || std::ranges::any_of(text, is_unfit))
    return bad_condition("a condition is one line of at most 512 bytes of UTF-8");
  return ConditionParser(text).parse();
}

}  // namespace dunlin::rules
