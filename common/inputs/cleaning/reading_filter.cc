#include "common/inputs/cleaning/reading_filter.h"

#include <algorithm>
#include <compare>

#include "common/formats/number.h"
#include "common/formats/text.h"

namespace dunlin::inputs {

namespace {

// Compares two numbers, and integers exactly. The result is unordered if a text is no number.
std::partial_ordering compare_numbers(const std::string& left, const std::string& right) {
  const auto a = parse_integer(left), b = parse_integer(right);
  if (a && b) return *a <=> *b;
  const auto x = parse_real(left), y = parse_real(right);
  return x && y ? *x <=> *y : std::partial_ordering::unordered;
}

std::string integer_spelling(const NamedValue& value) {
  std::string digits = std::to_string(value.cell.integer);
  const int decimals = value.field.decimals + value.cell.decimals;
  if (decimals <= 0) return digits.append(static_cast<std::size_t>(-decimals), '0');
  const auto places = static_cast<std::size_t>(decimals);
  const std::size_t sign = value.cell.integer < 0 ? 1 : 0;
  if (digits.size() - sign <= places) digits.insert(sign, places + 1 + sign - digits.size(), '0');
  return digits.insert(digits.size() - places, 1, '.');
}

std::string real_spelling(double real) {
  // The shortest text of 100000 is 1e+05, which is a bad id.
  constexpr double kExactMax = 1e15;
  const bool small = real > -kExactMax && real < kExactMax;
  const std::int64_t whole = small ? static_cast<std::int64_t>(real) : 0;
  return static_cast<double>(whole) == real ? std::to_string(whole) : shortest_text(real);
}

}  // namespace

std::string spelling_of(const NamedValue& value) {
  const Cell& cell = value.cell;
  if (cell.kind == Cell::Kind::missing) return "";
  if (cell.kind == Cell::Kind::text) return value.text;
  if (cell.kind == Cell::Kind::boolean) return cell.boolean ? "true" : "false";
  std::string own =
      cell.kind == Cell::Kind::real ? real_spelling(cell.real) : integer_spelling(value);
  return std::is_eq(compare_numbers(value.text, own)) ? value.text : own;
}

bool equals_literal(const NamedValue& value, const std::string& literal) {
  const std::string own = spelling_of(value);
  if (own == literal) return true;
  if (value.cell.kind == Cell::Kind::boolean) return literal == (value.cell.boolean ? "1" : "0");
  if (value.cell.kind == Cell::Kind::text) return false;
  const std::string number = literal == "true" ? "1" : literal == "false" ? "0" : literal;
  return std::is_eq(compare_numbers(own, number));
}

class ReadingFilter::Parser {
 public:
  explicit Parser(std::string_view text) : rest_(text) {}

  Result<ReadingFilter> whole() {
    DUNLIN_ASSIGN(ReadingFilter filter, joined(Test::any, 0));
    skip_blanks();
    if (rest_.empty()) return filter;
    return wrong("cannot understand " + excerpt(rest_) +
                 "; join comparisons with `and` or `or`, and put a text with blanks in quotes");
  }

 private:
  static constexpr int kNestingMax = 16;

  static Error wrong(const std::string& why) { return {Errc::invalid_argument, why}; }
  void skip_blanks() {
    rest_.remove_prefix(std::min(rest_.find_first_not_of(" \t\n"), rest_.size()));
  }

  bool skip(std::string_view token) {
    skip_blanks();
    if (!rest_.starts_with(token)) return false;
    const std::string_view after = rest_.substr(token.size());
    const bool is_word = token[0] >= 'a' && token[0] <= 'z';
    if (is_word && !after.empty() && after.find_first_of(" \t\n(") != 0) return false;
    rest_ = after;
    return true;
  }

  Result<ReadingFilter> joined(Test test, int depth) {
    ReadingFilter filter;
    filter.test_ = test;
    do {
      DUNLIN_ASSIGN(ReadingFilter part,
                    test == Test::any ? joined(Test::all, depth) : operand(depth));
      filter.parts_.push_back(std::move(part));
    } while (skip(test == Test::any ? "or" : "and"));
    return filter;
  }

  Result<ReadingFilter> operand(int depth) {
    if (!skip("(")) return comparison();
    if (depth == kNestingMax) return wrong("the condition has too many parentheses");
    DUNLIN_ASSIGN(ReadingFilter inner, joined(Test::any, depth + 1));
    if (!skip(")")) return wrong("a ( has no closing )");
    return inner;
  }

  // Reads a word, or a text in quotes.
  Result<std::string> word(const char* if_absent) {
    skip_blanks();
    const bool quoted = rest_.starts_with('"') || rest_.starts_with('\'');
    const std::size_t end = quoted ? rest_.find(rest_[0], 1)
                                   : std::min(rest_.find_first_of(" \t\n<>=!()"), rest_.size());
    if (end == rest_.npos) return wrong("the text has no closing quote");
    if (end == 0) return wrong(if_absent);
    std::string text(quoted ? rest_.substr(1, end - 1) : rest_.substr(0, end));
    if (!quoted && text.find_first_of("*|&,") != text.npos)
      return wrong(excerpt(text) + " needs quotes; a condition has neither patterns nor lists");
    rest_.remove_prefix(quoted ? end + 1 : end);
    return text;
  }

  Result<ReadingFilter> comparison() {
    constexpr std::pair<std::string_view, Test> kSigns[] = {
        {"<=", Test::less_or_equal}, {">=", Test::greater_or_equal},
        {"==", Test::equal},         {"!=", Test::unequal},
        {"<", Test::less},           {">", Test::greater},
        {"=", Test::equal}};
    ReadingFilter filter;
    DUNLIN_ASSIGN(filter.name_, word("write a condition like \"type != TPMS and rssi > -100\""));
    const auto* sign = std::begin(kSigns);
    while (sign != std::end(kSigns) && !skip(sign->first)) ++sign;
    if (sign == std::end(kSigns)) return wrong("compare with <, <=, >, >=, == or !=");
    filter.test_ = sign->second;
    DUNLIN_ASSIGN(filter.literal_, word("a value must follow the comparison"));
    if (filter.test_ >= Test::less && !parse_real(filter.literal_))
      return wrong("compare a text with == or != only");
    return filter;
  }

  std::string_view rest_;
};

Result<ReadingFilter> ReadingFilter::parse(std::string_view text) {
  return Parser(text).whole();
}

bool ReadingFilter::matches(const Reading& reading) const {
  const auto holds = [&](const ReadingFilter& part) { return part.matches(reading); };
  if (test_ == Test::any) return std::ranges::any_of(parts_, holds);
  if (test_ == Test::all) return std::ranges::all_of(parts_, holds);
  const NamedValue absent{};
  const NamedValue* value = &absent;
  for (const NamedValue& each : reading.values) {
    if (each.field.name == name_) value = &each;
  }
  if (test_ < Test::less) return equals_literal(*value, literal_) == (test_ == Test::equal);
  const std::partial_ordering order = compare_numbers(spelling_of(*value), literal_);
  if (std::is_eq(order)) return test_ == Test::less_or_equal || test_ == Test::greater_or_equal;
  return test_ < Test::greater ? std::is_lt(order) : std::is_gt(order);
}

std::vector<std::string> ReadingFilter::names() const {
  if (parts_.empty()) return {name_};
  std::vector<std::string> all;
  for (const ReadingFilter& part : parts_) {
    for (std::string& name : part.names()) all.push_back(std::move(name));
  }
  return all;
}

}  // namespace dunlin::inputs
