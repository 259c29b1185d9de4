#include "gateway/formulas/formula_units.h"

#include <cmath>

#include "common/series/metadata.h"

namespace dunlin::formulas {

namespace {

// A unit that we know, as a power of ten of its base.
struct KnownUnit {
  std::string_view base;
  int power = 0;

  bool operator==(const KnownUnit&) const = default;
};

constexpr std::pair<std::string_view, int> kUnitPrefixes[] = {
    {"", 0}, {"m", -3}, {"k", 3}, {"M", 6}, {"G", 9}};

std::optional<KnownUnit> known_unit(const std::string& unit) {
  constexpr std::pair<std::string_view, KnownUnit> kWhole[] = {
      {"°C", {"°C"}},    {"°F", {"°F"}},     {"[degF]", {"°F"}},  {"hPa", {"Pa", 2}},
      {"cm", {"m", -2}}, {"bar", {"Pa", 5}}, {"mbar", {"Pa", 2}}, {"m³", {"L", 3}},
      {"l", {"L"}},      {"ml", {"L", -3}}};
  const std::string symbol = series::symbol_of_unit(unit);
  for (const auto& [name, known] : kWhole) {
    if (symbol == name) return known;
  }
  for (const std::string_view base : {"W", "Wh", "V", "A", "Ah", "J", "Hz", "Pa", "L", "g", "m"}) {
    for (const auto& [prefix, power] : kUnitPrefixes) {
      if (symbol == std::string(prefix).append(base)) return KnownUnit{base, power};
    }
  }
  return std::nullopt;
}

bool is_about(double a, double b) {
  return std::abs(a - b) <= 1e-9 * std::abs(b);
}

// What the unit of a node depends on.
struct UnitTerm {
  std::string unit = {};
  int summands = 1;                   // how many fields it adds up
  std::optional<double> number = {};  // of a constant
};

// Any other factor may be a price or a conversion, so it leaves no unit.
UnitTerm scaled_term(const UnitTerm& term, double factor) {
  if (is_about(std::abs(factor), 1)) return term;
  if (is_about(std::abs(factor) * term.summands, 1)) return {term.unit};
  const std::optional<KnownUnit> known = known_unit(term.unit);
  if (!known || known->base.starts_with("°")) return {};
  for (const auto& [prefix, power] : kUnitPrefixes) {
    if (power == known->power || !is_about(std::abs(factor), std::pow(10.0, known->power - power)))
      continue;
    const std::string unit = std::string(prefix).append(known->base);
    return {unit == "kL" ? "m3" : unit, term.summands};
  }
  return {};
}

UnitTerm product_term(const UnitTerm& a, const UnitTerm& b) {
  if (b.number) return scaled_term(a, *b.number);
  if (a.unit == "V" && b.unit == "A") return {"W"};
  if (!a.unit.empty() && b.unit.ends_with("/" + a.unit))
    return {b.unit.substr(0, b.unit.size() - a.unit.size() - 1)};
  return {};
}

// Joins two terms that must have one unit.
Result<UnitTerm> joined_term(const UnitTerm& a, const UnitTerm& b, bool adds) {
  if (a.number || b.number) {
    const bool converts_kelvin =
        adds && std::abs(std::abs(a.number.value_or(b.number.value_or(0))) - 273.1) < 0.2;
    return converts_kelvin ? UnitTerm() : a.number ? b : a;
  }
  const std::string first = series::symbol_of_unit(a.unit), second = series::symbol_of_unit(b.unit);
  const std::optional<KnownUnit> one = known_unit(first), other = known_unit(second);
  if (one && other && one != other)
    return refusal("the fields have different units, " + first + " and " + second +
                   "; convert one in the formula, as in x * 1000, or correct its unit");
  if (first != second && !(one && other)) return UnitTerm();
  return UnitTerm{a.unit, adds ? a.summands + b.summands : std::max(a.summands, b.summands)};
}

Result<UnitTerm> term_of(Formula::Op op, const UnitTerm& a, const UnitTerm& b) {
  using enum Formula::Op;
  switch (op) {
    case negate:
    case abs:
      return a;
    case multiply: {
      const UnitTerm term = product_term(a, b);
      return term.unit.empty() ? product_term(b, a) : term;
    }
    case divide:
      return b.number ? scaled_term(a, 1 / *b.number) : UnitTerm();
    case dew_point:
      return UnitTerm{"Cel"};
    case all:
    case any:
      return UnitTerm();
    default:
      return joined_term(a, b, op == add || op == subtract);
  }
}

}  // namespace

Result<std::vector<std::string>> units_of_nodes(const Formula& formula,
                                                std::span<const std::string> by_operand) {
  std::vector<double> constants(formula.nodes.size(), kNoValue);
  formula.compute(constants);
  std::vector<UnitTerm> terms(formula.nodes.size());
  for (std::size_t i = 0; i < by_operand.size(); ++i)
    terms[formula.operands[i].node].unit = by_operand[i];
  std::vector<std::string> units;
  for (std::size_t i = 0; i < terms.size(); ++i) {
    const Formula::Node& node = formula.nodes[i];
    if (node.op == Formula::Op::number ||
        (!node.is_leaf() && terms[node.left].number && terms[node.right].number)) {
      terms[i].number = constants[i];
    } else if (!node.is_leaf()) {
      DUNLIN_ASSIGN(terms[i], term_of(node.op, terms[node.left], terms[node.right]));
    }
    units.push_back(terms[i].unit);
  }
  return units;
}

Result<void> settle_units(const Formula& formula, std::span<const Members> by_operand,
                          std::vector<Pair>& pairs) {
  Result<void> failure;
  for (Pair& pair : std::exchange(pairs, {})) {
    std::vector<std::string> units;
    for (std::size_t i = 0; i < by_operand.size(); ++i) {
      // A sensor that ifnull() replaces is missing, so another one of that field stands in.
      const std::size_t member = pair.members[i] == Pair::kAbsent ? 0 : pair.members[i];
      units.push_back(by_operand[i].empty() ? "" : by_operand[i][member].unit);
    }
    const Result<std::vector<std::string>> derived = units_of_nodes(formula, units);
    if (!derived.ok()) failure = derived.error();
    if (derived.ok()) pairs.emplace_back(std::move(pair)).unit = derived->back();
  }
  return failure;
}

}  // namespace dunlin::formulas
