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

// Refuses what a filter cannot evaluate. Only comparisons of a name with a value remain.
Result<void> check_in_filter(const expression::Tree& tree, const expression::Node& node) {
  using enum expression::Node::Kind;
  using expression::refusal;
  if (node.kind == missing) return refusal("test for an absent value like \"rssi = ''\"");
  if (node.kind == unchanged || node.kind == limit)
    return refusal("an input tests each reading on its own, without \"unchanged\" or limit()");
  if (node.kind >= add && node.kind <= divide)
    return refusal("an input cannot compute; put a text with blanks in quotes");
  if (!node.selector.empty()) return refusal("compare a tag like a field, as in \"room = hall\"");
  if ((node.kind == word ? node.text : node.unquoted).find_first_of("*|&,") != std::string::npos)
    return refusal(excerpt(node.text) +
                   " needs quotes; a condition has neither patterns nor lists");
  if (node.kind == compare && node.sign < expression::Sign::equal &&
      !parse_real(tree.nodes[node.right].text))
    return refusal("compare a text with == or != only");
  return {};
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

Result<ReadingFilter> ReadingFilter::parse(std::string_view text) {
  using Kind = expression::Node::Kind;
  DUNLIN_ASSIGN(const expression::Tree tree, expression::parse(text, expression::Place::filter));
  std::vector<ReadingFilter> stack;
  for (const expression::Node& node : tree.nodes) {
    DUNLIN_TRY(check_in_filter(tree, node));
    if (node.kind == Kind::compare) {
      ReadingFilter& made = stack.emplace_back();
      made.test_ = Test::compare;
      made.sign_ = node.sign;
      made.name_ = tree.nodes[node.left].text;
      made.literal_ = tree.nodes[node.right].text;
    } else if (node.kind == Kind::all || node.kind == Kind::any) {
      ReadingFilter right = std::move(stack.back());
      stack.pop_back();
      // A chain becomes one list, so that matches() recurses only for parentheses.
      const Test test = node.kind == Kind::all ? Test::all : Test::any;
      if (stack.back().test_ != test) {
        ReadingFilter list;
        list.test_ = test;
        list.parts_.push_back(std::move(stack.back()));
        stack.back() = std::move(list);
      }
      stack.back().parts_.push_back(std::move(right));
    }
  }
  return std::move(stack.back());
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
  using enum expression::Sign;
  if (sign_ >= equal) return equals_literal(*value, literal_) == (sign_ == equal);
  const std::partial_ordering order = compare_numbers(spelling_of(*value), literal_);
  if (std::is_eq(order)) return sign_ == less_or_equal || sign_ == greater_or_equal;
  return sign_ < greater ? std::is_lt(order) : std::is_gt(order);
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
