#include "gateway/formulas/formula.h"

#include <algorithm>
#include <cmath>

#include "common/expression/expression.h"
#include "gateway/renames/corrected_rules.h"

namespace dunlin::formulas {

namespace {

// Makes a formula of a syntax tree.
class FormulaTranslator {
 public:
  FormulaTranslator(std::string_view source, const expression::Tree& tree)
      : source_(source), tree_(tree) {}

  Result<Formula> translate() {
    if (tree_.has_until()) return refusal("a formula has no \"until\"");
    for (const Syntax& each : tree_.nodes) {
      DUNLIN_ASSIGN(const std::size_t node, node_for(each));
      node_of_.push_back(node);
    }
    if (tree_.zone) DUNLIN_TRY(set_zone(*tree_.zone));
    if (out_.operands.empty()) return refusal("name a field, such as water.total");
    out_.is_condition = tree_.nodes.back().is_truth;
    out_.every = tree_.every;
    out_.hold = tree_.hold;
    out_.hours = tree_.hours;
    return std::move(out_);
  }

 private:
  using Syntax = expression::Node;
  using Kind = Formula::Operand::Kind;
  using Op = Formula::Op;

  std::size_t add(Formula::Node node) {
    out_.nodes.push_back(node);
    return out_.nodes.size() - 1;
  }
  std::size_t add(Op op, const Syntax& syntax) {
    return add({op, node_of_[syntax.left], node_of_[syntax.right]});
  }
  std::string text_of(std::size_t index) const {
    return std::string(tree_.nodes[index].in(source_));
  }
  // Returns the first argument of a node if that is a plain field, and else null.
  Formula::Operand* field_in(const Syntax& syntax) {
    const auto found =
        std::ranges::find(out_.operands, node_of_[syntax.left], &Formula::Operand::node);
    return found != out_.operands.end() && found->kind == Kind::value ? &*found : nullptr;
  }

  Result<std::size_t> node_for(const Syntax& syntax) {
    switch (syntax.kind) {
      case Syntax::Kind::number:
        return add({.op = Op::number, .number = syntax.number});
      case Syntax::Kind::field:
        return operand(syntax);
      case Syntax::Kind::group:
        return node_of_[syntax.left];
      case Syntax::Kind::increase:
      case Syntax::Kind::sum:
        out_.operands.back().kind = syntax.kind == Syntax::Kind::sum ? Kind::sum : Kind::increase;
        out_.operands.back().length = syntax.text;
        return node_of_[syntax.left];
      case Syntax::Kind::ifnull:
        if (Formula::Operand* const field = field_in(syntax)) {
          field->may_rest = true;
          return add(Op::ifnull, syntax);
        }
        return refusal("ifnull() begins with one field, as in ifnull(solar.watts, 0)");
      case Syntax::Kind::dew_point:
        if (Formula::Operand* const field = field_in(syntax)) field->in_celsius = true;
        return add(Op::dew_point, syntax);
      case Syntax::Kind::unchanged:
        return unchanged(syntax);
      case Syntax::Kind::compare:
        return comparison(syntax);
      default:
        return operation(syntax);
    }
  }

  Result<std::size_t> operation(const Syntax& syntax) {
    constexpr std::pair<Syntax::Kind, Op> kOps[] = {
        {Syntax::Kind::negate, Op::negate},     {Syntax::Kind::abs, Op::abs},
        {Syntax::Kind::add, Op::add},           {Syntax::Kind::subtract, Op::subtract},
        {Syntax::Kind::multiply, Op::multiply}, {Syntax::Kind::divide, Op::divide},
        {Syntax::Kind::min, Op::min},           {Syntax::Kind::max, Op::max},
        {Syntax::Kind::all, Op::all},           {Syntax::Kind::any, Op::any}};
    for (const auto& [kind, op] : kOps) {
      if (kind == syntax.kind) return add(op, syntax);
    }
    return refusal("a formula compares numbers, without \"missing\" or limit()");
  }

  std::size_t operand(const Syntax& field) {
    out_.operands.push_back({.name = field.text,
                             .selector = field.selector,
                             .node = add({Op::input}),
                             .text = std::string(field.in(source_)),
                             .begin = field.begin});
    return out_.operands.back().node;
  }

  Result<std::size_t> unchanged(const Syntax& syntax) {
    Formula::Operand* const field = field_in(syntax);
    if (field == nullptr)
      return refusal("write one field before it, as in water.total unchanged for 1d");
    field->kind = Kind::unchanged;
    field->length = syntax.text;
    note_side(syntax.left);
    out_.comparisons.push_back({text_of(syntax.left), "unchanged", syntax.text});
    return add({Op::input});
  }

  std::size_t comparison(const Syntax& syntax) {
    using enum expression::Sign;
    note_side(syntax.left);
    note_side(syntax.right);
    out_.comparisons.push_back({text_of(syntax.left), syntax.text, text_of(syntax.right)});
    if (syntax.sign == equal) return add(Op::equal, syntax);
    if (syntax.sign == unequal) return add(Op::unequal, syntax);
    const Op op = syntax.sign == less || syntax.sign == greater ? Op::less : Op::at_most;
    if (syntax.sign == less || syntax.sign == less_or_equal) return add(op, syntax);
    return add({op, node_of_[syntax.right], node_of_[syntax.left]});
  }

  // Adds a compared value to the sides, if it has operands.
  void note_side(std::size_t index) {
    const Syntax& side = tree_.nodes[index];
    const auto is_inside = [&side](const auto& each) {
      return each.begin >= side.begin && each.begin < side.end;
    };
    if (std::ranges::none_of(out_.operands, is_inside)) return;
    out_.sides.push_back({text_of(index), node_of_[index]});
    for (Formula::Operand& each : out_.operands) {
      if (is_inside(each)) each.side = out_.sides.size();
    }
  }

  Result<void> set_zone(const std::string& name) {
    const Result<TimeZone> known = TimeZone::from(name);
    if (!known.ok()) return refusal(known.error().context);
    if (name.starts_with("local") || name.contains('\''))
      return refusal("name the zone, as in \"in Europe/Berlin\"");
    out_.zone = name;
    return {};
  }

  std::string_view source_;
  const expression::Tree& tree_;
  std::vector<std::size_t> node_of_;  // the node of the formula for each one of the tree
  Formula out_;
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
  const Exists exists_now = [&](const std::string& name) {
    return exists(gateway::present_subject({name}, corrections).subject);
  };
  DUNLIN_ASSIGN(const expression::Tree tree,
                expression::parse(text, expression::Place::formula, exists_now));
  DUNLIN_ASSIGN(Formula formula, FormulaTranslator(text, tree).translate());
  for (Operand& each : formula.operands) {
    const gateway::SubjectName present =
        gateway::present_subject({each.name, each.selector}, corrections);
    each.name = present.subject;
    each.selector = present.selector;
  }
  return formula;
}

}  // namespace dunlin::formulas
