#include "gateway/rules/formula_parser.h"

#include <algorithm>
#include <charconv>
#include <cmath>

#include "common/base/units.h"
#include "common/base/utf8.h"
#include "gateway/manage/corrected_rules.h"

namespace dunlin::rules {

namespace {

constexpr std::size_t kFormulaBytesMax = 512, kOperandsMax = 16, kNestingMax = 16;
constexpr std::size_t kExpressionBytesMax = 4096;

Error bad_formula(std::string why) {
  return {Errc::invalid_argument, std::move(why)};
}

bool is_name_character(char c) {
  return std::isalnum(static_cast<unsigned char>(c)) != 0 || (c & 0x80) != 0 ||
         std::string_view("_.-/@:#%").find(c) != std::string_view::npos;
}

class FormulaParser {
 public:
  FormulaParser(std::string_view text, const ParsedFormula::Exists& exists)
      : rest_(text), divides_(text.find('/') != text.npos), exists_(exists) {
    skip(0);
  }

  Result<ParsedFormula> parse() {
    DUNLIN_ASSIGN(const Term whole, joined("or"));
    if (whole.is_truth) DUNLIN_TRY(ending());
    if (!rest_.empty()) return expected("an operator or the end");
    if (out_.operands.empty()) return bad_formula("name a field, such as water.total");
    out_.sql = whole.sql;
    out_.is_condition = whole.is_truth;
    return std::move(out_);
  }

 private:
  using Kind = ParsedFormula::Operand::Kind;
  struct Term {
    std::string sql;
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
    return bad_formula("the formula needs " + what +
                       (rest_.empty() ? " at its end" : " before \"" + std::string(rest_) + "\""));
  }
  std::string text_since(std::string_view start) const {
    const std::string_view text = start.substr(0, start.size() - rest_.size());
    return std::string(text.substr(0, text.find_last_not_of(' ') + 1));
  }
  static Result<std::string> number_of(const Result<Term>& term) {
    if (!term.ok()) return term.error();
    if (term->is_truth) return bad_formula("a comparison is no number; join two with \"and\"");
    return term->sql;
  }

  // Reads the duration and the hours of a condition, in any order.
  Result<void> ending() {
    DUNLIN_ASSIGN(out_.hours, Hours::parse(rest_));
    if (take_word("for")) {
      DUNLIN_ASSIGN(out_.hold, duration());
    }
    if (!out_.hours) {
      DUNLIN_ASSIGN(out_.hours, Hours::parse(rest_));
    }
    const Result<Duration> hold = parse_duration(out_.hold);
    if (out_.hours && hold.ok() && !out_.hours->has_room_for(*hold))
      return bad_formula("the duration must be shorter than the hours of the rule");
    return {};
  }

  Result<Term> joined(std::string_view word) {
    const bool any = word == "or";
    const char* const capitals = any ? "OR" : "AND";
    DUNLIN_ASSIGN(Term left, any ? joined("and") : comparison());
    while (take_word(word) || take_word(capitals)) {
      DUNLIN_ASSIGN(const Term right, any ? joined("and") : comparison());
      if (!left.is_truth || !right.is_truth)
        return bad_formula("each side of \"and\" and \"or\" is a whole comparison");
      left.sql += std::string(" ") + capitals + " " + right.sql;
    }
    return left;
  }

  Result<Term> comparison() {
    std::string_view start = rest_;
    std::size_t first = out_.operands.size();
    const auto note_side = [&](const std::string& sql) {
      if (first < out_.operands.size()) out_.sides.push_back({text_since(start), sql});
      for (; first < out_.operands.size(); ++first) out_.operands[first].side = out_.sides.size();
    };
    DUNLIN_ASSIGN(const Term left, arithmetic("+-"));
    if (left.is_truth) return left;
    const std::string left_text = text_since(start);
    if (rest_.starts_with("unchanged")) {
      if (left.sql != ParsedFormula::mark_of(first) || out_.operands[first].kind != Kind::value)
        return bad_formula("write one field before it, as in water.total unchanged for 1d");
      note_side(left.sql);
      if (!take_word("unchanged") || !take_word("for")) return expected("\"unchanged for 1d\"");
      out_.operands.back().kind = Kind::unchanged;
      DUNLIN_ASSIGN(out_.operands.back().length, duration());
      out_.comparisons.push_back({left_text, "unchanged", out_.operands.back().length});
      return Term{ParsedFormula::mark_of(out_.operands.size() - 1, true), true};
    }
    for (const std::string sign : {"<=", ">=", "==", "!=", "<", ">", "="}) {
      if (!rest_.starts_with(sign)) continue;
      note_side(left.sql);
      take(sign);
      start = rest_;
      DUNLIN_ASSIGN(const std::string right, number_of(arithmetic("+-")));
      note_side(right);
      out_.comparisons.push_back({left_text, sign, text_since(start)});
      return Term{left.sql + " " + sign + " " + right, true};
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
      DUNLIN_ASSIGN(const std::string right, number_of(next()));
      left.sql += std::string(" ") + sign + " " + right;
    }
    return left;
  }

  Result<Term> factor() {
    if (++depth_ > kNestingMax) return bad_formula("the formula has too many parentheses");
    Result<Term> term = unnested_factor();
    --depth_;
    if (term.ok() && term->sql.size() > kExpressionBytesMax)
      return bad_formula("the formula is too long");
    return term;
  }

  Result<Term> unnested_factor() {
    if (take("-")) {
      DUNLIN_ASSIGN(const std::string inner, number_of(factor()));
      return Term{inner.starts_with('-') ? "-(" + inner + ")" : "-" + inner};
    }
    if (take("(")) {
      DUNLIN_ASSIGN(const Term inner, joined("or"));
      if (!take(")")) return expected("a closing parenthesis");
      return Term{"(" + inner.sql + ")", inner.is_truth};
    }
    const std::size_t end = rest_.find_first_not_of("abcdefghijklmnopqrstuvwxyz_");
    const std::size_t next = rest_.find_first_not_of(' ', end);
    if (end > 0 && next != rest_.npos && rest_[next] == '(') {
      const std::string name(rest_.substr(0, end));
      skip(next + 1);
      DUNLIN_ASSIGN(const std::string sql, name == "increase" ? increase() : call(name));
      if (!take(")")) return expected("a closing parenthesis");
      return Term{sql};
    }
    double number = 0;
    const auto [after, error] = std::from_chars(rest_.data(), rest_.data() + rest_.size(), number);
    const auto size = static_cast<std::size_t>(after - rest_.data());
    // The name of a stream may begin with digits.
    if (error == std::errc() && std::isfinite(number) &&
        (size == rest_.size() || !is_name_character(*after) || *after == '-' || *after == '/')) {
      std::string digits(rest_.substr(0, size));
      skip(size);
      // SQL would divide two integers without the fraction.
      return Term{divides_ && digits.find_first_of(".eE") == digits.npos ? digits + ".0" : digits};
    }
    DUNLIN_ASSIGN(const std::string mark, operand());
    return Term{mark};
  }

  Result<std::string> increase() {
    DUNLIN_ASSIGN(const std::string mark, operand());
    if (!take(",")) return expected("a duration, as in increase(water.total, 1h),");
    out_.operands.back().kind = Kind::increase;
    DUNLIN_ASSIGN(out_.operands.back().length, duration());
    return mark;
  }

  Result<std::string> call(const std::string& name) {
    if (name != "abs" && name != "min" && name != "max" && name != "dew_point" && name != "ifnull")
      return bad_formula(
          "a formula has no function " + name +
          "(); it has increase, dew_point, ifnull, abs, min and max, and SQL has more");
    const std::size_t first = out_.operands.size();
    DUNLIN_ASSIGN(const std::string a, number_of(arithmetic("+-")));
    if (name == "abs") return "abs(" + a + ")";
    if (name == "ifnull") {
      if (a != ParsedFormula::mark_of(first) || out_.operands[first].kind != Kind::value)
        return bad_formula("ifnull() begins with one field, as in ifnull(solar.watts, 0)");
      out_.operands[first].may_rest = true;
    }
    if (!take(",")) return expected("a second argument");
    DUNLIN_ASSIGN(const std::string b, number_of(arithmetic("+-")));
    if (name != "dew_point") return name + "(" + a + ", " + b + ")";
    if (a == ParsedFormula::mark_of(first)) out_.operands[first].in_celsius = true;
    // The Magnus formula, with the constants of the WMO for water.
    const std::string gamma =
        "(ln((" + b + ") / 100.0) + 17.62 * (" + a + ") / (243.12 + (" + a + ")))";
    return "(243.12 * " + gamma + " / (17.62 - " + gamma + "))";
  }

  Result<std::string> duration() {
    const std::string text(rest_.substr(0, rest_.find_first_of(" )")));
    if (text.empty() || text.find_first_not_of("0123456789.dhimnosuwy") != text.npos)
      return expected("a duration such as 10m, 1h or 1d");
    skip(text.size());
    return text;
  }

  Result<std::string> operand() {
    std::vector<std::pair<std::string, std::size_t>> names;  // with their lengths in the text
    std::string name;
    std::size_t at = 0;
    bool has_dot = false;
    while (at < rest_.size()) {
      const char c = rest_[at];
      if ((c == '"' || c == '\'') && (name.empty() || name.ends_with('.'))) {
        const std::size_t end = rest_.find(c, at + 1);
        if (end == rest_.npos) return bad_formula("the name has no closing quote");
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
    if (out_.operands.size() == kOperandsMax) return bad_formula("a formula has at most 16 fields");
    names.emplace_back(name, at);
    const auto known = std::find_if(names.rbegin(), names.rend(),
                                    [this](const auto& each) { return exists_(each.first); });
    const auto& chosen = known == names.rend() ? names.back() : *known;
    const std::string_view start = rest_;
    skip(chosen.second);
    ParsedFormula::Operand& made = out_.operands.emplace_back(ParsedFormula::Operand{chosen.first});
    if (take("{")) {
      DUNLIN_ASSIGN(made.selector, Condition::parse_selector(rest_));
      skip(0);
    }
    made.text = text_since(start);
    return ParsedFormula::mark_of(out_.operands.size() - 1);
  }

  std::string_view rest_;
  const bool divides_;
  const ParsedFormula::Exists& exists_;
  ParsedFormula out_;
  std::size_t depth_ = 0;
};

}  // namespace

Result<ParsedFormula> ParsedFormula::parse(std::string_view text, const Exists& exists,
                                           const series::Corrections& corrections) {
  const auto is_unfit = [](unsigned char c) { return c < ' ' || c == 0x7f; };
  if (text.size() > kFormulaBytesMax || !is_utf8(text) || std::ranges::any_of(text, is_unfit))
    return bad_formula("a formula is one line of at most 512 bytes of UTF-8");
  const Exists exists_now = [&](const std::string& name) {
    return exists(gateway::present_subject({name}, corrections).subject);
  };
  DUNLIN_ASSIGN(ParsedFormula formula, FormulaParser(text, exists_now).parse());
  for (Operand& each : formula.operands) {
    const gateway::SubjectName written{each.name, each.selector},
        present = gateway::present_subject(written, corrections);
    each.renamed = present != written;
    each.name = present.subject;
    each.selector = present.selector;
  }
  return formula;
}

}  // namespace dunlin::rules
