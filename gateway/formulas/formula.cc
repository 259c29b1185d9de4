#include "gateway/formulas/formula.h"

#include <algorithm>
#include <charconv>
#include <cmath>
#include <map>

#include "common/base/text/units.h"
#include "common/base/text/utf8.h"
#include "gateway/renames/corrected_rules.h"

namespace dunlin::formulas {

namespace {

constexpr std::size_t kFormulaBytesMax = 512, kOperandsMax = 16, kNestingMax = 16;

bool is_name_character(char c) {
  return std::isalnum(static_cast<unsigned char>(c)) != 0 || (c & 0x80) != 0 ||
         std::string_view("_.-/@:#%").find(c) != std::string_view::npos;
}

class FormulaParser {
 public:
  FormulaParser(std::string_view text, const Formula::Exists& exists)
      : rest_(text), size_(text.size()), exists_(exists) {
    skip(0);
  }

  Result<Formula> parse() {
    if (take_word("every")) {
      DUNLIN_ASSIGN(out_.every, duration());
    }
    DUNLIN_ASSIGN(const Term whole, joined("or"));
    if (!whole.is_truth && !out_.every.empty()) return expected("a comparison");
    DUNLIN_TRY(whole.is_truth ? ending() : zone());
    if (!rest_.empty()) return expected("an operator or the end");
    if (out_.operands.empty()) return refusal("name a field, such as water.total");
    out_.is_condition = whole.is_truth;
    return std::move(out_);
  }

 private:
  using Kind = Formula::Operand::Kind;
  using Op = Formula::Op;
  struct Term {
    std::size_t node;
    bool is_truth = false;
  };

  void skip(std::size_t size) {
    rest_.remove_prefix(std::min(rest_.find_first_not_of(' ', size), rest_.size()));
  }
  bool take(std::string_view sign) {
    if (!rest_.starts_with(sign)) return false;
    skip(sign.size());
    return true;
  }
  bool take_word(std::string_view word) {
    return (rest_.size() <= word.size() || !is_name_character(rest_[word.size()])) && take(word);
  }
  Error expected(const std::string& what) const {
    return refusal("the formula needs " + what +
                   (rest_.empty() ? " at its end" : " before \"" + std::string(rest_) + "\""));
  }
  std::string text_since(std::string_view start) const {
    const std::string_view text = start.substr(0, start.size() - rest_.size());
    return std::string(text.substr(0, text.find_last_not_of(' ') + 1));
  }
  static Result<std::size_t> number_of(const Result<Term>& term) {
    if (!term.ok()) return term.error();
    if (term->is_truth) return refusal("a comparison is no number; join two with \"and\"");
    return term->node;
  }
  std::size_t add(Formula::Node node) {
    out_.nodes.push_back(node);
    return out_.nodes.size() - 1;
  }
  // Returns the last operand if it is a plain field and the whole of a node, and else null.
  Formula::Operand* field_at(std::size_t node) {
    Formula::Operand* const last = out_.operands.empty() ? nullptr : &out_.operands.back();
    return last != nullptr && last->node == node && last->kind == Kind::value ? last : nullptr;
  }

  Result<void> zone() {
    if (!take_word("in")) return {};
    out_.zone = rest_.substr(0, rest_.find(' '));
    skip(out_.zone.size());
    const Result<TimeZone> known = TimeZone::from(out_.zone);
    if (!known.ok()) return refusal(known.error().context);
    if (out_.zone.starts_with("local") || out_.zone.find('\'') != out_.zone.npos)
      return refusal("name the zone, as in \"in Europe/Berlin\"");
    return {};
  }

  // Reads the duration and the hours of a condition, in any order.
  Result<void> ending() {
    DUNLIN_ASSIGN(out_.hours, expression::Hours::parse(rest_));
    if (take_word("for")) {
      DUNLIN_ASSIGN(out_.hold, duration());
    }
    if (!out_.hours) {
      DUNLIN_ASSIGN(out_.hours, expression::Hours::parse(rest_));
    }
    const Result<Duration> hold = parse_duration(out_.hold);
    if (out_.hours && hold.ok() && !out_.hours->has_room_for(*hold))
      return refusal("the duration must be shorter than the hours of the rule");
    return {};
  }

  Result<Term> joined(std::string_view word) {
    const bool any = word == "or";
    const char* const capitals = any ? "OR" : "AND";
    DUNLIN_ASSIGN(Term left, any ? joined("and") : comparison());
    while (take_word(word) || take_word(capitals)) {
      DUNLIN_ASSIGN(const Term right, any ? joined("and") : comparison());
      if (!left.is_truth || !right.is_truth)
        return refusal("each side of \"and\" and \"or\" is a whole comparison");
      left.node = add({any ? Op::any : Op::all, left.node, right.node});
    }
    return left;
  }

  Result<Term> comparison() {
    std::string_view start = rest_;
    std::size_t first = out_.operands.size(), first_node = out_.nodes.size();
    const auto note_side = [&](std::size_t node) {
      const bool keeps_unit = std::ranges::none_of(
          std::span(out_.nodes).subspan(std::exchange(first_node, node + 1)), [](const auto& each) {
            return each.op == Op::multiply || each.op == Op::divide || each.op == Op::dew_point;
          });
      if (first < out_.operands.size()) out_.sides.push_back({text_since(start), node, keeps_unit});
      for (; first < out_.operands.size(); ++first) out_.operands[first].side = out_.sides.size();
    };
    DUNLIN_ASSIGN(const Term left, arithmetic("+-"));
    if (left.is_truth) return left;
    const std::string left_text = text_since(start);
    if (rest_.starts_with("unchanged")) {
      Formula::Operand* const field = field_at(left.node);
      if (field == nullptr)
        return refusal("write one field before it, as in water.total unchanged for 1d");
      note_side(left.node);
      if (!take_word("unchanged") || !take_word("for")) return expected("\"unchanged for 1d\"");
      field->kind = Kind::unchanged;
      DUNLIN_ASSIGN(field->length, duration());
      out_.comparisons.push_back({left_text, "unchanged", field->length});
      return Term{add({Op::input}), true};
    }
    constexpr std::pair<std::string_view, Op> kSigns[] = {
        {"<=", Op::at_most}, {">=", Op::at_most}, {"==", Op::equal}, {"!=", Op::unequal},
        {"<", Op::less},     {">", Op::less},     {"=", Op::equal}};
    for (const auto& [sign, op] : kSigns) {
      if (!rest_.starts_with(sign)) continue;
      note_side(left.node);
      take(sign);
      start = rest_;
      DUNLIN_ASSIGN(const std::size_t right, number_of(arithmetic("+-")));
      note_side(right);
      out_.comparisons.push_back({left_text, std::string(sign), text_since(start)});
      return Term{sign[0] == '>' ? add({op, right, left.node}) : add({op, left.node, right}), true};
    }
    return left;
  }

  // Reads a sum or a product.
  Result<Term> arithmetic(std::string_view signs) {
    const auto next = [&] { return signs == "+-" ? arithmetic("*/") : factor(); };
    DUNLIN_ASSIGN(Term left, next());
    while (rest_.find_first_of(signs) == 0) {
      const char sign = rest_[0];
      skip(1);
      DUNLIN_TRY(number_of(left));
      DUNLIN_ASSIGN(const std::size_t right, number_of(next()));
      constexpr Op kOps[] = {Op::add, Op::subtract, Op::multiply, Op::divide};
      left.node = add({kOps[std::string_view("+-*/").find(sign)], left.node, right});
    }
    return left;
  }

  Result<Term> factor() {
    if (++depth_ > kNestingMax) return refusal("the formula has too many parentheses");
    Result<Term> term = unnested_factor();
    --depth_;
    return term;
  }

  Result<Term> unnested_factor() {
    if (take("-")) {
      DUNLIN_ASSIGN(const std::size_t inner, number_of(factor()));
      return Term{add({Op::negate, inner, inner})};
    }
    if (take("(")) {
      DUNLIN_ASSIGN(const Term inner, joined("or"));
      if (!take(")")) return expected("a closing parenthesis");
      return inner;
    }
    const std::size_t end = rest_.find_first_not_of("abcdefghijklmnopqrstuvwxyz_");
    const std::size_t next = rest_.find_first_not_of(' ', end);
    if (end > 0 && next != rest_.npos && rest_[next] == '(') {
      const std::string name(rest_.substr(0, end));
      skip(next + 1);
      DUNLIN_ASSIGN(const std::size_t node,
                    name == "increase" || name == "sum" ? total(name) : call(name));
      if (!take(")")) return expected("a closing parenthesis");
      return Term{node};
    }
    double number = 0;
    const auto [after, error] = std::from_chars(rest_.data(), rest_.data() + rest_.size(), number);
    const auto size = static_cast<std::size_t>(after - rest_.data());
    // The name of a stream may begin with digits.
    if (error == std::errc() && std::isfinite(number) &&
        (size == rest_.size() || !is_name_character(*after) || *after == '-' || *after == '/')) {
      skip(size);
      return Term{add({.op = Op::number, .number = number})};
    }
    DUNLIN_ASSIGN(const std::size_t node, operand());
    return Term{node};
  }

  Result<std::size_t> total(const std::string& name) {
    DUNLIN_ASSIGN(const std::size_t node, operand());
    if (!take(",")) return expected("a duration, as in " + name + "(water.litres, 1h),");
    out_.operands.back().kind = name == "sum" ? Kind::sum : Kind::increase;
    DUNLIN_ASSIGN(out_.operands.back().length, duration());
    return node;
  }

  Result<std::size_t> call(const std::string& name) {
    static const std::map<std::string, Op> kFunctions{{"abs", Op::abs},
                                                      {"min", Op::min},
                                                      {"max", Op::max},
                                                      {"ifnull", Op::ifnull},
                                                      {"dew_point", Op::dew_point}};
    if (!kFunctions.contains(name))
      return refusal(
          "a formula has no function " + name +
          "(); it has increase, sum, dew_point, ifnull, abs, min and max, and SQL has more");
    const Op op = kFunctions.at(name);
    DUNLIN_ASSIGN(const std::size_t a, number_of(arithmetic("+-")));
    if (op == Op::abs) return add({op, a, a});
    if (Formula::Operand* const field = field_at(a)) {
      field->may_rest = op == Op::ifnull;
      field->in_celsius = op == Op::dew_point;
    } else if (op == Op::ifnull) {
      return refusal("ifnull() begins with one field, as in ifnull(solar.watts, 0)");
    }
    if (!take(",")) return expected("a second argument");
    DUNLIN_ASSIGN(const std::size_t b, number_of(arithmetic("+-")));
    return add({op, a, b});
  }

  Result<std::string> duration() {
    const std::string text(rest_.substr(0, rest_.find_first_of(" )")));
    if (text.empty() || text.find_first_not_of("0123456789.dhimnosuwy") != text.npos)
      return expected("a duration such as 10m, 1h or 1d");
    skip(text.size());
    return text;
  }

  Result<std::size_t> operand() {
    std::vector<std::pair<std::string, std::size_t>> names;  // with their lengths in the text
    std::string name;
    std::size_t at = 0;
    bool has_dot = false;
    while (at < rest_.size()) {
      const char c = rest_[at];
      if ((c == '"' || c == '\'') && (name.empty() || name.ends_with('.'))) {
        const std::size_t end = rest_.find(c, at + 1);
        if (end == rest_.npos) return refusal("the name has no closing quote");
        name += rest_.substr(at + 1, end - at - 1);
        at = end + 1;
        continue;
      }
      if (!is_name_character(c)) break;
      if (has_dot && (c == '-' || c == '/')) names.emplace_back(name, at);
      has_dot = has_dot || c == '.';
      name += c;
      ++at;
    }
    if (!has_dot || name.ends_with('.')) return expected("a number, or a field like water.total,");
    if (out_.operands.size() == kOperandsMax) return refusal("a formula has at most 16 fields");
    names.emplace_back(name, at);
    const auto known = std::find_if(names.rbegin(), names.rend(),
                                    [this](const auto& each) { return exists_(each.first); });
    const auto& chosen = known == names.rend() ? names.back() : *known;
    const std::string_view start = rest_;
    skip(chosen.second);
    Formula::Operand& made = out_.operands.emplace_back(Formula::Operand{chosen.first});
    if (take("{")) {
      DUNLIN_ASSIGN(made.selector, rules::Condition::parse_selector(rest_));
      skip(0);
    }
    made.text = text_since(start);
    made.begin = size_ - start.size();
    return made.node = add({Op::input});
  }

  std::string_view rest_;
  const std::size_t size_;
  const Formula::Exists& exists_;
  Formula out_;
  std::size_t depth_ = 0;
};

// The Magnus formula, with the constants of the WMO for water.
double dew_point(double celsius, double percent) {
  const double gamma = std::log(percent / 100) + 17.62 * celsius / (243.12 + celsius);
  return 243.12 * gamma / (17.62 - gamma);
}

double result_of(const Formula::Node& node, double a, double b) {
  using enum Formula::Op;
  if (node.op == number) return node.number;
  if (node.op == ifnull) return std::isnan(a) ? b : a;
  if (node.op == all && (a == 0 || b == 0)) return 0;
  if (node.op == any && (a == 1 || b == 1)) return 1;
  if (std::isnan(a) || std::isnan(b)) return kNoValue;
  switch (node.op) {
    case negate:
      return 0 - a;
    case abs:
      return std::abs(a);
    case add:
      return a + b;
    case subtract:
      return a - b;
    case multiply:
      return a * b;
    case divide:
      return a / b;
    case min:
      return std::min(a, b);
    case max:
      return std::max(a, b);
    case dew_point:
      return formulas::dew_point(a, b);
    case less:
      return a < b ? 1 : 0;
    case at_most:
      return a <= b ? 1 : 0;
    case equal:
      return a == b ? 1 : 0;
    case unequal:
      return a != b ? 1 : 0;
    default:
      return node.op == all ? 1 : 0;
  }
}

}  // namespace

double Formula::compute(std::span<double> values, std::span<const char> given) const {
  for (std::size_t i = 0; i < nodes.size(); ++i) {
    const Node& node = nodes[i];
    if (node.op != Op::input && (given.empty() || given[i] == 0))
      values[i] = result_of(node, values[node.left], values[node.right]);
    if (std::isinf(values[i])) values[i] = kNoValue;
  }
  return values[nodes.size() - 1];
}

Result<Formula> Formula::outline(std::string_view text) {
  const Result<Formula> by_longest = parse(text, [](const std::string&) { return false; });
  if (by_longest.ok()) return by_longest;
  return parse(text, [](const std::string& name) {
    return name.find_first_of("-/", name.find('.')) == name.npos;
  });
}

Result<Formula> Formula::parse(std::string_view text, const Exists& exists,
                               const series::Corrections& corrections) {
  const auto is_unfit = [](unsigned char c) { return c < ' ' || c == 0x7f; };
  if (text.size() > kFormulaBytesMax || !is_utf8(text) || std::ranges::any_of(text, is_unfit))
    return refusal("a formula is one line of at most 512 bytes of UTF-8");
  const Exists exists_now = [&](const std::string& name) {
    return exists(gateway::present_subject({name}, corrections).subject);
  };
  DUNLIN_ASSIGN(Formula formula, FormulaParser(text, exists_now).parse());
  for (Operand& each : formula.operands) {
    const gateway::SubjectName present =
        gateway::present_subject({each.name, each.selector}, corrections);
    each.name = present.subject;
    each.selector = present.selector;
  }
  return formula;
}

}  // namespace dunlin::formulas
