#include "gateway/sinks/selection.h"

#include <algorithm>
#include <cctype>
#include <cmath>

#include "common/base/text.h"

namespace dunlin::gateway {

namespace {

using query::Correction;

// Returns whether all engines read the text as the same finite number.
bool is_plain_number(const std::string& text) {
  constexpr double kExact = 9e15;
  const std::optional<double> number = number_from<double>(text);
  const std::size_t digit = text.starts_with('-') ? 1 : 0;
  return number && std::fabs(*number) < kExact && std::isdigit(text[digit]) != 0 &&
         (text[digit] != '0' || std::isdigit(text[digit + 1]) == 0);
}

// Translates a condition that joins comparisons of fields with numbers by AND and OR. NOT is left
// out, because the engines disagree about NULL.
class ConditionParser {
 public:
  explicit ConditionParser(const Correction& correction)
      : correction_(correction), rest_(correction.condition) {}

  std::optional<std::vector<Selection::Term>> parse() {
    if (!expression(0) || !next().empty()) return std::nullopt;
    return std::move(terms_);
  }

 private:
  std::string next() {
    rest_.remove_prefix(std::min(rest_.find_first_not_of(" \t\r\n"), rest_.size()));
    if (rest_.empty()) return "";
    std::size_t end = 1;
    if (rest_[0] == '"') {
      end = rest_.find('"', 1) == rest_.npos ? rest_.size() : rest_.find('"', 1) + 1;
    } else if (std::string_view("<>=!").find(rest_[0]) != rest_.npos) {
      end = rest_.find_first_not_of("<>=!");
    } else if (rest_[0] != '(' && rest_[0] != ')') {
      end = rest_.find_first_of(" \t\r\n()<>=!\"");
    }
    std::string token(rest_.substr(0, end));
    rest_.remove_prefix(token.size());
    return token;
  }

  bool takes(const std::string& word) {
    const std::string_view before = rest_;
    if (lower(next()) == word) return true;
    rest_ = before;
    return false;
  }

  bool expression(int depth) {
    constexpr int kDepthMax = 16;
    while (true) {
      if (takes("(")) {
        terms_.push_back({"", "("});
        if (depth == kDepthMax || !expression(depth + 1) || !takes(")")) return false;
        terms_.push_back({"", ")"});
      } else if (!comparison()) {
        return false;
      }
      const bool both = takes("and");
      if (!both && !takes("or")) return true;
      terms_.push_back({"", both ? "AND" : "OR"});
    }
  }

  bool comparison() {
    std::string name = next();
    if (name.size() > 2 && name.starts_with('"')) name = name.substr(1, name.size() - 2);
    const auto column = std::ranges::find(correction_.columns, lower(name),
                                          [](const auto& each) { return lower(each.name); });
    if (column == correction_.columns.end() || column->kind != Correction::Column::Kind::field ||
        column->type == "TEXT")
      return false;
    const auto compare = [&](const std::string& sign) {
      const std::string number = next();
      terms_.push_back({column->declared, sign + " " + number});
      return is_plain_number(number);
    };
    if (takes("between")) {
      terms_.push_back({"", "("});
      if (!compare(">=") || !takes("and")) return false;
      terms_.push_back({"", "AND"});
      if (!compare("<=")) return false;
      terms_.push_back({"", ")"});
      return true;
    }
    constexpr std::string_view kSigns[] = {"<", "<=", ">", ">=", "=", "==", "<>", "!="};
    const std::string sign = next();
    return std::ranges::count(kSigns, sign) > 0 && compare(sign == "==" ? "=" : sign);
  }

  const Correction& correction_;
  std::string_view rest_;
  std::vector<Selection::Term> terms_;
};

}  // namespace

std::optional<std::vector<Selection::Term>> simple_condition(const Correction& correction) {
  if (correction.condition.empty()) return std::vector<Selection::Term>();
  return ConditionParser(correction).parse();
}

std::optional<Constants> constants_of(const Correction& correction) {
  Constants constants;
  for (const auto& [name, value] : correction.set) {
    const Correction::Column& column = *correction.column(name);
    const bool clears = lower(value) == "null";
    if (column.kind != Correction::Column::Kind::field ||
        (!clears && (column.type == "TEXT" || !is_plain_number(value))))
      return std::nullopt;
    constants[column.declared] = clears ? "" : value;
  }
  return constants;
}

TimeSpan span_of(const std::vector<Block>& blocks) {
  TimeSpan span{TimeSpan().last, TimeSpan().first};
  for (const Block& block : blocks) {
    for (std::size_t at = block.part.begin; at < block.part.end; ++at) {
      if (const std::optional<UtcMicros> time = block.part.time(at))
        span = {std::min(span.first, *time), std::max(span.last, *time)};
    }
  }
  return span;
}

}  // namespace dunlin::gateway
