#include "gateway/influxql/parser.h"

#include <gmock/gmock.h>

namespace dunlin::influxql {
namespace {

using testing::HasSubstr;

std::string parse_error(const std::string& query) {
  const Result<std::vector<Statement>> parsed = parse(query);
  return parsed.ok() ? "" : parsed.error().context;
}

std::string times_repeated(const std::string& text, int times) {
  std::string all;
  while (times-- > 0) all += text;
  return all;
}

TEST(InfluxQlParser, ReadsWhatGrafanaSends) {
  const auto statements = parse(
      R"(SELECT mean("f") * 2 AS "a \"b\"" FROM "autogen"."°C" WHERE "k"::tag =~ /^x\/y$/ AND )"
      R"(time >= 1700000000000ms and time <= now() GROUP BY time(20s), "k"::tag fill(-1.5) )"
      "ORDER BY time DESC LIMIT 3 SLIMIT 4 tz('UTC'); -- a comment\n /* another */ SHOW "
      "measurements;");
  ASSERT_TRUE(statements.ok()) << statements.error().context;
  ASSERT_EQ(statements->size(), 2U);
  const Statement& select = statements->front();
  EXPECT_EQ(select.columns[0].alias, "a \"b\"");
  EXPECT_EQ(select.sources[0].policy, "autogen");
  EXPECT_EQ(select.sources[0].name, "°C");
  EXPECT_THAT(*select.condition->args[0].args[1].pattern->literals(), testing::ElementsAre("x/y"));
  EXPECT_EQ(select.dimensions[0].args[0].value.integer, 20'000'000'000);
  EXPECT_EQ(select.fill_value.real, -1.5);
  EXPECT_TRUE(select.descending);
  EXPECT_EQ(select.series_limit, 4);
}

TEST(InfluxQlParser, SaysWhatIsWrongAndWhere) {
  EXPECT_EQ(parse_error("select"),
            "error parsing query: found EOF, expected identifier, string, number, bool at line 1, "
            "char 7");
  EXPECT_EQ(parse_error("SELECT a\n  WHERE b = 1"),
            "error parsing query: found WHERE, expected FROM at line 2, char 3");
  for (const auto& [query, error] : std::map<std::string, std::string>{
           {"SELECT \"a FROM m", "the quote is not closed"},
           {"SELECT a FROM m WHERE time > 5y", "invalid duration"},
           {"SELECT a FROM m WHERE time > 99999999999999w", "longer than 292 years"},
           {"SELECT a FROM m WHERE a =~ 'x'", "a regular expression such as"},
           {"SELECT a FROM /m", "does not end"},
           {"SELECT a FROM /(m/", "the regular expression \"(m\" is invalid: missing )"},
           {"SELECT a FROM m WHERE a = $b", "missing parameter: \"b\""},
           {"SELECT a FROM m ORDER BY a", "only ORDER BY time"},
           {"SELECT a FROM m LIMIT 1.5", "whole number"},
           {"SELECT a FROM m fill(often)", "fill() takes"},
           {"SELECT a FROM m tz('../etc/passwd')", "is not a time zone"},
           {"SELECT a FROM m LIMIT 1 WHERE a = 1", "found WHERE, expected ;"},
           {"SHOW TAG VALUES FROM m", "expected WITH"}})
    EXPECT_THAT(parse_error(query), HasSubstr(error)) << query;
}

TEST(InfluxQlParser, SaysWhatToUseInsteadOfWhatDunlinLacks) {
  for (const auto& [query, instead] : std::map<std::string, std::string>{
           {"CREATE USER a WITH PASSWORD 'b'", "dunlin token add"},
           {"SET PASSWORD FOR a = 'b'", "dunlin token add"},
           {"GRANT ALL TO a", "dunlin token add"},
           {"SHOW CONTINUOUS QUERIES", "hourly rollups"},
           {"SELECT mean(a) INTO n FROM m", "hourly rollups"},
           {"SHOW STATS", "/v1/sql"},
           {"CREATE SUBSCRIPTION s ON d.p DESTINATIONS ALL 'udp://h:1'", "[[sink]]"},
           {"from(bucket: \"b\") |> range(start: -1h)", "no Flux"}}) {
    EXPECT_THAT(parse_error(query), HasSubstr(instead)) << query;
    EXPECT_EQ(parse(query).error().code, Errc::unsupported) << query;
  }
}

TEST(InfluxQlParser, BoundsHostileQueries) {
  for (const std::string start :
       {"(", "- ", "+", "f(", "distinct ", "a + ", "a = 1 AND (b = 1 OR ", "a FROM (SELECT "})
    EXPECT_THAT(parse_error("SELECT " + times_repeated(start, 100'000)), HasSubstr("too deeply"));
  EXPECT_THAT(parse_error("SELECT " + times_repeated("a, ", 100'000)), HasSubstr("20000 terms"));
  EXPECT_THAT(parse_error(times_repeated("SHOW SERIES;", 501)), HasSubstr("500 statements"));
  EXPECT_THAT(parse_error("SELECT " + times_repeated("/a+/, ", 201)), HasSubstr("200 regular"));
  const Parameters large{{"p", {.kind = Expr::Kind::text, .text = std::string(100'000, 'x')}}};
  EXPECT_FALSE(parse("SELECT " + times_repeated("$p, ", 100) + "a FROM m", large).ok());
}

TEST(InfluxQlParser, TakesTheLongListsOfVariables) {
  EXPECT_EQ(parse_error("SELECT a FROM m WHERE " + times_repeated("k = 'v' OR ", 5000) + "true"),
            "");
  EXPECT_EQ(parse_error("SELECT a FROM m WHERE k =~ /^(" + times_repeated("a\\.b|", 5000) + "c)$/"),
            "");
}

TEST(InfluxQlPattern, IgnoresCaseOnlyWhereItIsAsked) {
  const auto matches = [](const char* pattern, const char* text) {
    return Pattern::compile(pattern)->matches(text, [] { return false; });
  };
  EXPECT_TRUE(matches("(?i)^kü[a-d]he$", "KÜCHE"));
  EXPECT_FALSE(matches("(?i)[^k]", "K"));
  EXPECT_FALSE(matches("(?i)@", "`"));
  EXPECT_TRUE(matches("(?i:a)b", "Ab"));
  EXPECT_FALSE(matches("(?i:a)b", "AB"));
  EXPECT_TRUE(matches("^(a)|(b)$", "ax"));
  EXPECT_TRUE(matches("^a|b$", "ax"));
  EXPECT_TRUE(matches("^a\\$", "a$b"));
  EXPECT_FALSE(matches("^(a|b)$", "ax"));
}

}  // namespace
}  // namespace dunlin::influxql
