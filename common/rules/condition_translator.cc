// Makes the condition of a rule from its syntax tree (docs/reference/rules.md, "Conditions").
#include <algorithm>
#include <cctype>
#include <utility>

#include "common/base/text/units.h"
#include "common/expression/expression.h"
#include "common/rules/condition.h"
#include "common/rules/detector.h"

namespace dunlin::rules {

namespace {

using expression::refusal;

constexpr std::size_t kParenthesesMax = 8;
constexpr Duration kHoldMax = std::chrono::days(366);
constexpr char kOnlyFormulas[] = "only a formula computes, or tests for \"unchanged\"";

// Returns whether the part of a name outside quotes may be meant as something else than a name.
bool is_like_formula(std::string_view unquoted) {
  return unquoted.starts_with("time.") || unquoted.starts_with("now.") ||
         unquoted.starts_with("date.") || unquoted.starts_with('-') ||
         unquoted.find_first_of(" ()[]+&|^~%?,;\\") != std::string_view::npos ||
         unquoted.find('*', 1) != std::string_view::npos;
}

class ConditionTranslator {
 public:
  explicit ConditionTranslator(const expression::Tree& tree) : tree_(tree) {}

  Result<Condition> translate() {
    if (tree_.depth > kParenthesesMax) return refusal("the condition has too many parentheses");
    for (std::size_t i = 0; i < tree_.nodes.size(); ++i) {
      const Syntax& node = tree_.nodes[i];
      if (!node.is_truth || node.kind == Kind::group) continue;
      const bool in_until = i > tree_.root;
      Condition::Formula& formula = in_until ? out_.until : out_.fires;
      if (node.kind == Kind::all || node.kind == Kind::any) {
        formula.push_back(node.kind == Kind::all ? Condition::kAnd : Condition::kOr);
        continue;
      }
      DUNLIN_ASSIGN(Condition::Comparison next, comparison(node, in_until));
      formula.push_back(static_cast<int>(out_.comparisons.size()));
      out_.comparisons.push_back(std::move(next));
    }
    if (!tree_.hold.empty()) {
      const Result<Duration> hold = parse_duration(tree_.hold);
      if (!hold.ok() || *hold > kHoldMax)
        return refusal("write the duration like 30s, 10m, 2h or 1d, and at most 366d");
      out_.hold = *hold;
    }
    out_.hours = tree_.hours;
    DUNLIN_TRY(check_missing());
    DUNLIN_TRY(check_hysteresis());
    out_.is_detector = is_about_detectors();
    return std::move(out_);
  }

 private:
  using Syntax = expression::Node;
  using Kind = Syntax::Kind;
  using Test = Condition::Test;

  static Test test_of(expression::Sign sign) {
    constexpr Test kTests[] = {Test::less,    Test::less_or_equal,
                               Test::greater, Test::greater_or_equal,
                               Test::equal,   Test::unequal};
    return kTests[std::to_underlying(sign)];
  }

  Result<Condition::Comparison> comparison(const Syntax& node, bool in_until) {
    const Syntax &field = tree_.nodes[node.left], &right = tree_.nodes[node.right];
    if (node.kind == Kind::unchanged || field.kind != Kind::field) return refusal(kOnlyFormulas);
    Condition::Comparison made;
    made.selector = field.selector;
    DUNLIN_ASSIGN(made.subject, subject(field, in_until));
    if (node.kind == Kind::missing) return made;
    const std::string& name = out_.subjects[made.subject];
    if (name.size() < 3 || name.find('.', 1) >= name.size() - 1)
      return refusal("name a stream and a field first, such as freezer.temperature");
    made.test = test_of(node.sign);
    if (right.kind != Kind::number && right.kind != Kind::word && right.kind != Kind::text) {
      DUNLIN_ASSIGN(made.limit, limit(right));
      return made;
    }
    DUNLIN_ASSIGN(made.value, value(right));
    if (std::holds_alternative<std::string>(made.value) && made.test != Test::equal &&
        made.test != Test::unequal)
      return refusal(
          "compare a text with == or != only, or take a limit from a table like "
          "\"climate.temperature > limit(rooms.highest)\"");
    return made;
  }

  // Returns the index of a field among the subjects, and adds it if it is new.
  Result<std::size_t> subject(const Syntax& field, bool in_until) {
    std::string name = field.text;
    bool any_stream = field.unquoted.starts_with('*') && (name == "*" || name.starts_with("*."));
    if (name.empty()) {
      if (!in_until) return refusal("name a stream, such as freezer");
      if (out_.subjects.size() > 1) return refusal("name the field after \"until\"");
      name = out_.subjects[0];
      any_stream = out_.any_stream;
    }
    if (!out_.subjects.empty() && any_stream != out_.any_stream)
      return refusal("write \"*\" for the stream in all comparisons, or in none");
    out_.any_stream = any_stream;
    const auto index =
        static_cast<std::size_t>(std::ranges::find(out_.subjects, name) - out_.subjects.begin());
    if (index == out_.subjects.size()) out_.subjects.push_back(std::move(name));
    if (is_like_formula(field.unquoted)) out_.like_formulas.push_back(index);
    return index;
  }

  static Result<SqlValue> value(const Syntax& node) {
    if (node.kind == Kind::number) return SqlValue(node.number);
    if (node.kind == Kind::text) return SqlValue(node.text);
    if (node.text == "true" || node.text == "false")
      return SqlValue(node.text == "true" ? 1.0 : 0.0);
    if (std::isalpha(static_cast<unsigned char>(node.text[0])) != 0) return SqlValue(node.text);
    return refusal("\"" + node.text +
                   "\" is not a number; leave out the unit, or put a text in quotes");
  }

  // Takes "limit(TABLE.COLUMN)", which "+ NUMBER" or "- NUMBER" may follow.
  Result<Condition::Limit> limit(const Syntax& node) const {
    const Syntax& column = node.kind == Kind::limit ? node : tree_.nodes[node.left];
    if (column.kind != Kind::limit) return refusal(kOnlyFormulas);
    const std::size_t dot = column.text.find('.');
    Condition::Limit made{column.text.substr(0, dot), column.text.substr(dot + 1)};
    if (node.kind == Kind::limit) return made;
    const Syntax& offset = tree_.nodes[node.right];
    if ((node.kind != Kind::add && node.kind != Kind::subtract) || offset.kind != Kind::number)
      return refusal("add or subtract a number, as in \"limit(rooms.highest) - 1\"");
    made.offset = node.kind == Kind::add ? offset.number : -offset.number;
    return made;
  }

  // With `== 1`, a rule takes the name and the values as they are.
  bool is_about_detectors() const {
    if (!out_.any_stream || out_.comparisons.size() != 1 || out_.comparisons[0].test != Test::equal)
      return false;
    const std::string_view field = std::string_view(out_.subjects[0]).substr(2);
    return detector_field(field) == field &&
           std::ranges::any_of(tree_.nodes, [](const Syntax& node) {
             return node.kind == Kind::word && node.text == "true";
           });
  }

  Result<void> check_missing() const {
    if (std::ranges::count(out_.comparisons, Test::missing, &Condition::Comparison::test) == 0)
      return {};
    if (out_.comparisons.size() > 1 || tree_.depth > 0)
      return refusal("\"missing\" stands alone; write a rule of its own for it");
    if (out_.hold < std::chrono::seconds(1))
      return refusal("say how long readings may be missing, such as \"missing for 10m\"");
    return {};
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
    return refusal("\"until\" names the values that end the alert, as in \"> -15 until < -17\"");
  }

  const expression::Tree& tree_;
  Condition out_;
};

}  // namespace

Result<Condition> Condition::parse(std::string_view text) {
  if (is_query(text)) return refusal("only gateways run a rule that is a query");
  DUNLIN_ASSIGN(const expression::Tree tree, expression::parse(text, expression::Place::rule));
  return ConditionTranslator(tree).translate();
}

}  // namespace dunlin::rules
