#include "gateway/sinks/selection.h"

#include <gtest/gtest.h>

namespace dunlin::gateway {
namespace {

using query::Correction;

Correction with_columns() {
  using Kind = Correction::Column::Kind;
  return {.columns = {{"t", Kind::field, "T", "REAL"},
                      {"a b", Kind::field, "a b", "INTEGER"},
                      {"note", Kind::field, "note", "TEXT"},
                      {"room", Kind::tag, "room", "TEXT"}}};
}

std::string translated(const std::string& condition) {
  Correction correction = with_columns();
  correction.condition = condition;
  const auto terms = simple_condition(correction);
  if (!terms) return "no";
  std::string text;
  for (const auto& [field, sql] : *terms)
    text += field.empty() ? sql : "[" + field + " " + sql + "]";
  return text;
}

TEST(Selection, TranslatesComparisonsOfFieldsWithNumbers) {
  EXPECT_EQ(translated(""), "");
  EXPECT_EQ(translated("t>100"), "[T > 100]");
  EXPECT_EQ(translated("(t <-4.5 or T == 1e3) AND \"a b\" != 0"),
            "([T < -4.5]OR[T = 1e3])AND[a b != 0]");
  EXPECT_EQ(translated("t BETWEEN 1 AND 2 OR t = 7"), "([T >= 1]AND[T <= 2])OR[T = 7]");
}

TEST(Selection, RefusesAllElse) {
  for (const char* const condition : {"NOT t > 1",
                                      "t > 1 + 1",
                                      "t > \"a b\"",
                                      "abs(t) > 1",
                                      "t IS NULL",
                                      "room = 1",
                                      "note > 1",
                                      "t > 010",
                                      "t > 0x10",
                                      "t > inf",
                                      "t > 9007199254740993",
                                      "t > 1; DROP TABLE x",
                                      "(t > 1",
                                      "t > 1)",
                                      "t >",
                                      "t << 1",
                                      "t > 1 AND",
                                      "t > 1--",
                                      "other > 1",
                                      "\"t > 1"})
    EXPECT_EQ(translated(condition), "no") << condition;
}

TEST(Selection, TakesOnlyNumbersAndNullAsConstants) {
  const auto constants = [](const std::string& column, const std::string& value) {
    Correction correction = with_columns();
    correction.set = {{column, value}};
    return constants_of(correction);
  };
  EXPECT_EQ(constants("t", "-21.5"), (Constants{{"T", "-21.5"}}));
  EXPECT_EQ(constants("note", "NULL"), (Constants{{"note", ""}}));
  EXPECT_FALSE(constants("t", "t * 2") || constants("note", "1") || constants("room", "1"));
}

}  // namespace
}  // namespace dunlin::gateway
