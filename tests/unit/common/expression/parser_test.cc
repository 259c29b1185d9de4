#include <gmock/gmock.h>

#include "common/expression/expression.h"

namespace dunlin::expression {
namespace {

using testing::HasSubstr;

// Returns the source of each node, in the order of the tree.
std::string spans_of(const std::string& source, Place place, const Exists& exists = {}) {
  const Result<Tree> tree = parse(source, place, exists);
  if (!tree.ok()) return tree.error().context;
  std::string all;
  for (const Node& node : tree->nodes) all.append(all.empty() ? "" : " | ").append(node.in(source));
  return all;
}

std::string first_name_in(const std::string& source, Place place) {
  return parse(source, place).value().nodes.at(0).text;
}

TEST(Expression, NodesKnowTheirSource) {
  EXPECT_EQ(spans_of(" a.b {u=1} - 2 * -(c.d) >= 3 ", Place::formula),
            "a.b {u=1} | 2 | c.d | (c.d) | -(c.d) | 2 * -(c.d) | a.b {u=1} - 2 * -(c.d) | 3 | "
            "a.b {u=1} - 2 * -(c.d) >= 3");
  EXPECT_EQ(spans_of("a.b  > limit(t.c) - 1 for 1m until < 0", Place::rule),
            "a.b | limit(t.c) | 1 | limit(t.c) - 1 | a.b  > limit(t.c) - 1 |  | 0 | < 0");
}

TEST(Expression, ReadsTheClauses) {
  for (const Place place : {Place::rule, Place::formula}) {
    const Tree tree = parse("a.b > 1 on Mon for 10 min", place).value();
    EXPECT_EQ(tree.hold, "10min");
    EXPECT_EQ(tree.hours.value_or(Hours()).days, 1U);
    EXPECT_FALSE(tree.has_until());
  }
  EXPECT_EQ(parse("every 5m a.b > 1", Place::formula).value().every, "5m");
  EXPECT_EQ(parse("a.b in UTC", Place::formula).value().zone, "UTC");
  EXPECT_THAT(spans_of("state = turned on now", Place::filter), HasSubstr("blanks in quotes"));
}

// Saved rules, filters and formulas rely on these differences.
TEST(Expression, ThePlaceSaysWhereAWordEnds) {
  EXPECT_EQ(first_name_in("a.b + c.d > 1", Place::rule), "a.b + c.d");
  EXPECT_EQ(first_name_in("a.power (W) > 1", Place::rule), "a.power (W)");
  EXPECT_EQ(first_name_in("a.b+c.d > 1", Place::filter), "a.b+c.d");
  EXPECT_EQ(first_name_in("a.b+c.d > 1", Place::formula), "a.b");
  EXPECT_EQ(first_name_in("a.'b' > 1", Place::filter), "a.'b'");
  for (const Place place : {Place::rule, Place::filter}) {
    EXPECT_EQ(first_name_in("-a.b > 1", place), "-a.b");
    EXPECT_EQ(parse("a.b = c.d", place).value().nodes.at(1).kind, Node::Kind::word);
  }
  for (const Place place : {Place::rule, Place::filter, Place::formula})
    EXPECT_EQ(first_name_in("'a > b'.\"it's\" > 1", place), "a > b.it's");
  EXPECT_EQ(parse("a.b = c.d", Place::formula).value().nodes.at(1).kind, Node::Kind::field);
  EXPECT_EQ(spans_of("a.b = f(x)", Place::rule), "a.b | f(x) | a.b = f(x)");
  EXPECT_EQ(spans_of("every\t= for\n", Place::filter), "every | for | every\t= for");
}

TEST(Expression, AFieldOfAFormulaIsTheLongestKnownName) {
  const auto only = [](const char* known) {
    return [known](const std::string& name) { return name == known; };
  };
  EXPECT_EQ(spans_of("a.b-c/2", Place::formula, only("a.b-c")), "a.b-c | 2 | a.b-c/2");
  EXPECT_EQ(spans_of("a.b-c/2", Place::formula, only("x.y")), "a.b-c/2");
}

TEST(Expression, HasLimits) {
  const auto nested = [](std::size_t depth) {
    return std::string(depth, '(') + "a.b > 1" + std::string(depth, ')');
  };
  const auto chain = [](int count) {
    std::string text = "a.b>1";
    for (int i = 1; i < count; ++i) text += " or a.b>1";
    return text;
  };
  for (const Place place : {Place::rule, Place::filter, Place::formula}) {
    EXPECT_EQ(parse(nested(16), place).value().depth, 16U);
    EXPECT_THAT(spans_of(nested(17), place), HasSubstr("too many parentheses"));
    EXPECT_TRUE(parse(chain(16), place).ok());
    EXPECT_EQ(parse(chain(17), place).ok(), place == Place::filter);
    EXPECT_TRUE(parse("a.b > 1" + std::string(505, ' '), place).ok());
    EXPECT_EQ(parse("a.b > 1" + std::string(506, ' '), place).ok(), place == Place::filter);
  }
  EXPECT_THAT(spans_of(std::string(400, '-') + "a.b", Place::formula), HasSubstr("too many"));
}

}  // namespace
}  // namespace dunlin::expression
