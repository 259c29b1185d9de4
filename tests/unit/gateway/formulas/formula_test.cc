#include "gateway/formulas/formula.h"

#include <gmock/gmock.h>

#include <array>
#include <random>

#include "common/inputs/cleaning/reading_filter.h"

namespace dunlin::formulas {
namespace {

using testing::HasSubstr;

// The values of the fields a.x and a.y.
using FieldPair = std::array<int, 2>;

int value_of(const std::string& name, FieldPair values) {
  return values.at(name == "a.x" ? 0 : 1);
}

bool meets_rule(const std::string& text, FieldPair values) {
  const rules::Condition condition = rules::Condition::parse(text).value();
  rules::FieldValues newest;
  for (std::size_t i = 0; i < condition.subjects.size(); ++i)
    condition.put(newest, i, {0, std::int64_t{value_of(condition.subjects[i], values)}});
  return condition.verdict(newest, {}) == rules::Verdict::met;
}

bool meets_filter(const std::string& text, FieldPair values) {
  formats::Reading reading;
  for (const char* const name : {"a.x", "a.y"})
    reading.add_decimal(name, value_of(name, values), 0, "");
  return inputs::ReadingFilter::parse(text).value().matches(reading);
}

bool meets_formula(const std::string& text, FieldPair values) {
  const Formula formula = Formula::outline(text).value();
  std::vector<double> nodes(formula.nodes.size());
  for (const Formula::Operand& each : formula.operands)
    nodes[each.node] = value_of(each.name, values);
  return formula.compute(nodes) == 1;
}

// A random condition, with its truth for the values.
struct Sample {
  std::string text;
  bool is_met = false;
  bool is_alternative = false;  // "and" needs parentheses around it
};

Sample random_comparison(std::mt19937& random, FieldPair values) {
  constexpr std::array kNames{"a.x", "a.y", "'a'.x", "\"a\".'y'"};
  constexpr std::array<std::pair<const char*, double>, 5> kNumbers{
      {{"-1", -1}, {"0", 0}, {".5", 0.5}, {"1.0", 1}, {"10e-1", 1}}};
  const std::size_t name = random() % kNames.size();
  const auto [spelling, limit] = kNumbers.at(random() % kNumbers.size());
  const double value = values.at(name % 2);
  const std::array<std::pair<const char*, bool>, 7> tests{{{"<", value < limit},
                                                           {" <= ", value <= limit},
                                                           {" > ", value > limit},
                                                           {">=", value >= limit},
                                                           {" = ", value == limit},
                                                           {"== ", value == limit},
                                                           {" !=", value != limit}}};
  const auto [sign, is_met] = tests.at(random() % tests.size());
  return {std::string(kNames.at(name)) + sign + spelling, is_met};
}

Sample random_condition(std::mt19937& random, FieldPair values, int depth) {
  if (depth == 0 || random() % 4 == 0) return random_comparison(random, values);
  const bool any = random() % 2 == 0;
  const auto part = [&] {
    Sample made = random_condition(random, values, depth - 1);
    if ((made.is_alternative && !any) || random() % 4 == 0) made.text = "(" + made.text + ")";
    return made;
  };
  const Sample left = part(), right = part();
  constexpr std::array kWords{" and ", " AND ", " or ", " OR "};
  return {left.text + kWords.at((any ? 2 : 0) + random() % 2) + right.text,
          any ? left.is_met || right.is_met : left.is_met && right.is_met, any};
}

TEST(Formula, MeansTheSameAsARuleAndAFilter) {
  for (unsigned seed = 0; seed < 500; ++seed) {
    std::mt19937 random(seed);
    const FieldPair values{static_cast<int>(random() % 3) - 1, static_cast<int>(random() % 3) - 1};
    const Sample sample = random_condition(random, values, 3);
    SCOPED_TRACE(sample.text + " with " + testing::PrintToString(values));
    ASSERT_EQ(meets_rule(sample.text, values), sample.is_met);
    ASSERT_EQ(meets_filter(sample.text, values), sample.is_met);
    ASSERT_EQ(meets_formula(sample.text, values), sample.is_met);
  }
}

TEST(Formula, EachPlaceRefusesWhatItCannotEvaluate) {
  struct Case {
    const char *text, *rule, *filter, *formula;
  };
  const Case cases[] = {
      {"a.x > 1 + 2", "only a formula computes", "cannot compute", "accepted"},
      {"a.x{u=1} unchanged for 1d", "only a formula", "cannot understand", "accepted"},
      {"a.x unchanged for 1d", "write a condition", "each reading on its own", "accepted"},
      {"a.x > limit(t.c)", "accepted", "each reading on its own", "without \"missing\" or limit()"},
      {"a.x > limit(t.c) * 2", "add or subtract", "limit()", "limit()"},
      {"a.x missing", "say how long", "absent value", "without \"missing\""},
      {"a.x {u=1} > 1", "accepted", "compare a tag like a field", "accepted"},
      {"a.x > 1 until < 0", "accepted", "cannot understand", "no \"until\""},
      {"a.x = open", "accepted", "accepted", "needs a number"},
      {"a.x > open", "== or != only", "== or != only", "needs a number"},
      {"a.x = c*", "accepted", "needs quotes", "needs a number"}};
  const auto said = [](const auto& result) {
    return result.ok() ? std::string("accepted") : result.error().context;
  };
  for (const Case& each : cases) {
    SCOPED_TRACE(each.text);
    EXPECT_THAT(said(rules::Condition::parse(each.text)), HasSubstr(each.rule));
    EXPECT_THAT(said(inputs::ReadingFilter::parse(each.text)), HasSubstr(each.filter));
    EXPECT_THAT(said(Formula::outline(each.text)), HasSubstr(each.formula));
  }
}

TEST(Formula, KnowsTheSidesOfItsComparisons) {
  const Formula formula = Formula::outline("(a.x{u=1} - a.y) >= 2 * a.z ").value();
  ASSERT_EQ(formula.sides.size(), 2U);
  EXPECT_EQ(formula.sides[0].text, "(a.x{u=1} - a.y)");
  EXPECT_EQ(formula.sides[1].text, "2 * a.z");
  EXPECT_EQ(formula.operands.at(0).text, "a.x{u=1}");
  EXPECT_EQ(formula.operands.at(1).side, 1U);
  EXPECT_EQ(formula.operands.at(2).side, 2U);
}

}  // namespace
}  // namespace dunlin::formulas
