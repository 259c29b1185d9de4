#include "gateway/formulas/formula_units.h"

#include <gmock/gmock.h>

namespace dunlin::formulas {
namespace {

// Returns the unit of a formula whose operands have these units, or "refused".
std::string unit_of_formula(const std::string& text, const std::vector<std::string>& units) {
  const auto found = units_of_nodes(Formula::outline(text).value(), units);
  return found.ok() ? found->back() : "refused";
}

TEST(FormulaUnits, SumsDifferencesAndMeansKeepTheUnit) {
  for (const char* const text :
       {"a.x + a.y", "abs(a.x - a.y)", "(a.x + a.y) / 2", "0.5 * (a.x + a.y)", "max(a.x, a.y) + 5",
        "ifnull(a.x, 0) + a.y * -1", "increase(a.x, 1h) + sum(a.y, 1h)"})
    EXPECT_EQ(unit_of_formula(text, {"W", "W"}), "W") << text;
  EXPECT_EQ(unit_of_formula("a.x - a.y", {"Cel", "°C"}), "Cel");
}

TEST(FormulaUnits, APowerOfTenChangesThePrefix) {
  EXPECT_EQ(unit_of_formula("(a.x + a.y) / 1000", {"W", "W"}), "kW");
  EXPECT_EQ(unit_of_formula("a.x + a.y * 1000", {"W", "kW"}), "W");
  EXPECT_EQ(unit_of_formula("a.x * 1000", {"m3"}), "L");
}

TEST(FormulaUnits, KnowsSomeProducts) {
  EXPECT_EQ(unit_of_formula("a.x * a.y", {"A", "V"}), "W");
  EXPECT_EQ(unit_of_formula("increase(a.x, 1d) * a.y", {"kWh", "€/kWh"}), "€");
  EXPECT_EQ(unit_of_formula("dew_point(a.x, a.y)", {"", ""}), "Cel");
}

TEST(FormulaUnits, GuessesNoUnit) {
  EXPECT_EQ(unit_of_formula("increase(a.x, 1d) * 0.32", {"kWh"}), "");
  EXPECT_EQ(unit_of_formula("a.x * 1.8 + 32", {"Cel"}), "");
  EXPECT_EQ(unit_of_formula("a.x - 273.15", {"K"}), "");
  EXPECT_EQ(unit_of_formula("1000 / a.x", {"W"}), "");
  EXPECT_EQ(unit_of_formula("a.x + a.y", {"W", ""}), "");
  EXPECT_EQ(unit_of_formula("a.x + a.y", {"W", "Watt"}), "");
}

TEST(FormulaUnits, RefusesUnitsThatDiffer) {
  for (const char* const text : {"a.x + a.y", "(a.x + a.y) / 2", "min(a.x, a.y)", "a.x > a.y"})
    EXPECT_EQ(unit_of_formula(text, {"W", "kW"}), "refused") << text;
  EXPECT_EQ(unit_of_formula("a.x - a.y", {"Cel", "°F"}), "refused");
  EXPECT_EQ(unit_of_formula("a.x - a.y", {"hPa", "mbar"}), "hPa");
}

TEST(FormulaUnits, APairThatDoesNotFitLeavesTheOthers) {
  std::vector<Members> members{Members(1), Members(2)};
  members[0][0].unit = members[1][1].unit = "W";
  members[1][0].unit = "kW";
  std::vector<Pair> pairs(2);
  pairs[0].members = {0, 0};
  pairs[1].members = {0, 1};
  EXPECT_FALSE(settle_units(Formula::outline("a.x + a.y").value(), members, pairs).ok());
  ASSERT_EQ(pairs.size(), 1U);
  EXPECT_EQ(pairs[0].unit, "W");
}

}  // namespace
}  // namespace dunlin::formulas
