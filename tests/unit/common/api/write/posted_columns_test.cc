#include "common/api/write/posted_columns.h"

#include <gtest/gtest.h>

namespace dunlin::api {
namespace {

// Returns the stored time of a posted one, or nothing if the body is refused.
std::optional<UtcMicros> time_of_posted(const std::string& time, const std::string& unit = "") {
  const auto posted =
      parse_posted_columns(R"({"stream": "air", "columns": ["time", "t"], "rows": [[)" + time +
                           ", 1]]" + (unit.empty() ? "}" : R"(, "precision": ")" + unit + "\"}"));
  return posted.ok() ? std::optional(posted->readings.rows.time(0)) : std::nullopt;
}

TEST(PostedColumns, ATimeInAnotherUnitIsRefusedUnlessTheUnitIsNamed) {
  constexpr UtcMicros kTime = 1'800'000'000'000'000;
  EXPECT_EQ(time_of_posted("1800000000000000"), kTime);
  for (const auto& [time, unit] : {std::pair("1800000000", "s"), std::pair("1800000000000", "ms"),
                                   std::pair("1800000000000000000", "ns")}) {
    EXPECT_EQ(time_of_posted(time), std::nullopt) << unit;
    EXPECT_EQ(time_of_posted(time, unit), kTime) << unit;
  }
  EXPECT_EQ(time_of_posted("5", "us"), 5);
  EXPECT_EQ(time_of_posted("1800000000000", "s"), std::nullopt);
  EXPECT_EQ(time_of_posted("1800000000", "seconds"), std::nullopt);
}

TEST(PostedColumns, DeclaredTypesStayAndKeepAllDigits) {
  const auto posted = parse_posted_columns(R"json({"stream": "air", "columns": ["a", "b", "c"],
      "types": ["double", "decimal(3):Cel", "decimal(1)"], "rows": [[1.5, 2, 2.1234567]]})json")
                          .value()
                          .readings;
  EXPECT_EQ(posted.schema.fields[0].type, FieldType::float64);
  EXPECT_EQ(posted.schema.fields[1], (Field{"b", FieldType::decimal, "Cel", 3}));
  EXPECT_EQ(posted.rows.cell(0, 0).real, 1.5);
  EXPECT_EQ(posted.rows.cell(0, 1).integer, 2);
  EXPECT_EQ(posted.rows.cell(0, 1).decimals, -3);
  EXPECT_EQ(posted.rows.cell(0, 2).integer, 21'234'567);
  EXPECT_EQ(posted.rows.cell(0, 2).decimals, 6);
}

TEST(PostedColumns, TheNanosecondsOfAPointAreLessThanAMicrosecond) {
  const auto takes = [](const std::string& nanos) {
    return parse_posted_columns(R"({"stream": "air", "columns": ["_db", "t", "_ns"],)"
                                R"("tags": ["_db"], "rows": [["home", 1, )" +
                                nanos + "]]}")
        .ok();
  };
  for (const char* nanos : {"0", "999", "null"}) EXPECT_TRUE(takes(nanos)) << nanos;
  for (const char* nanos : {"-1", "1000", "1.5", R"("x")"}) EXPECT_FALSE(takes(nanos)) << nanos;
}

TEST(PostedColumns, ColumnsMayBeTags) {
  const auto post = [](const std::string& tags, const std::string& id) {
    return parse_posted_columns(R"({"stream": "air", "columns": ["id", "t"], "tags": )" + tags +
                                R"(, "rows": [[)" + id + ", 1]]}");
  };
  const auto posted = post(R"(["id"])", "18446744073709551615").value().readings;
  EXPECT_EQ(posted.schema.fields[0], (Field{"id", FieldType::tag}));
  EXPECT_EQ(posted.rows.text(posted.rows.cell(0, 0)), "18446744073709551615");
  EXPECT_FALSE(post(R"(["id"])", "1.10").ok());
  for (const char* tags : {R"(["room"])", R"(["id", "t"])", R"({"id": "1"})"})
    EXPECT_FALSE(post(tags, "1").ok()) << tags;
}

}  // namespace
}  // namespace dunlin::api
