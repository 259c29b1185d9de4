#include "common/query/output/format_table.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cmath>
#include <limits>
#include <nlohmann/json.hpp>
#include <random>

namespace dunlin::query {
namespace {

Table example() {
  return {.columns = {"name", "n", "x"},
          .rows = {{std::string("plain"), std::int64_t{7}, 21.5},
                   {std::string("a \"b\", c"), std::int64_t{-100}, 3.0},
                   {std::monostate{}, std::monostate{}, Bytes{0xab, 0x01}}},
          .truncated = false};
}

TEST(FormatTable, TextIsAligned) {
  EXPECT_EQ(format_text(example()),
            "name      n     x\n"
            "plain        7  21.5\n"
            "a \"b\", c  -100   3.0\n"
            "                ab01\n");
}

TEST(FormatTable, TextAlignsByCharactersAndReportsOmittedRows) {
  const Table table{
      .columns = {"ort", "n"},
      .rows = {{std::string("Düne"), std::int64_t{1}}, {std::string("x"), std::int64_t{2}}},
      .truncated = true};
  EXPECT_EQ(format_text(table),
            "ort   n\n"
            "Düne  1\n"
            "x     2\n"
            "(only the first 2 rows)\n");
}

TEST(FormatTable, TextCannotSteerATerminal) {
  const Table table{.columns = {"a\nb"},
                    .rows = {{std::string("\x1b[2J\tx\x7f")},
                             {std::string("\xc2\x9b"
                                          "31m")}},
                    .truncated = false};
  EXPECT_EQ(format_text(table), "a\\nb\n\\x1b[2J\\tx\\x7f\n\\x9b31m\n");
}

TEST(FormatTable, CsvFollowsRfc4180) {
  Table table = example();
  table.rows.push_back({std::string(), std::string("two\r\nlines"), -0.0});
  EXPECT_EQ(format_csv(table),
            "name,n,x\r\n"
            "plain,7,21.5\r\n"
            "\"a \"\"b\"\", c\",-100,3.0\r\n"
            ",,ab01\r\n"
            "\"\",\"two\r\nlines\",-0.0\r\n");
}

TEST(FormatTable, IntegersOfEveryLengthKeepTheirDigits) {
  std::vector<std::int64_t> values{INT64_MIN, INT64_MAX};
  for (std::int64_t power = 1'000'000'000'000'000'000; power > 0; power /= 10) {
    for (const std::int64_t value : {power - 1, power, -power}) values.push_back(value);
  }
  for (const std::int64_t value : values) EXPECT_EQ(plain_text(value), std::to_string(value));
}

TEST(FormatTable, RealsReadBack) {
  const double third = 1.0 / 3;
  const Table table{
      .columns = {"x"}, .rows = {{third}, {1e300}, {1e21}, {0.1}}, .truncated = false};
  EXPECT_EQ(format_csv(table), "x\r\n0.3333333333333333\r\n1e+300\r\n1e+21\r\n0.1\r\n");
}

TEST(FormatTable, RealsHaveTheDigitsThatAnotherLibraryReadsBack) {
  std::mt19937_64 random(1);
  for (int i = 0; i < 20'000; ++i) {
    const auto digits = static_cast<double>(static_cast<std::int64_t>(random()) >> (random() % 64));
    const double value = digits / std::pow(10.0, static_cast<double>(random() % 10));
    const std::string text = plain_text(value);
    ASSERT_EQ(std::strtod(text.c_str(), nullptr), value) << text;
    ASSERT_TRUE(nlohmann::json::parse(text).is_number_float()) << text;
  }
  EXPECT_EQ(plain_text(100'000.0) + " " + plain_text(-0.000012) + " " + plain_text(1e12),
            "100000.0 -0.000012 1000000000000.0");
}

TEST(FormatTable, DecimalsOfEveryLengthHaveNoNeedlessZero) {
  for (const std::string whole : {"0", "7", "10", "99", "100", "-305", "12000", "999999999"}) {
    for (const char* const places : {".0", ".5", ".05", ".999", ".00001", ".100001"})
      EXPECT_EQ(plain_text(std::stod(whole + places)), whole + places);
  }
}

TEST(FormatTable, BatchesGiveTheTextOfTheirRows) {
  using enum BatchColumn::Form;
  constexpr std::size_t kRows = 3000;
  const std::vector<std::string_view> words{"hall", "", "=1+2", "a\"b,\n", "\xff", "é"};
  std::mt19937_64 random(1);
  std::vector<std::int64_t> mantissas, indexes;
  std::vector<double> doubles;
  std::vector<std::uint8_t> present;
  std::vector<ValueView> mixed;
  for (std::size_t row = 0; row < kRows; ++row) {
    const auto digits = static_cast<std::int64_t>(random() % 1'999'999'999'999'999);
    mantissas.push_back((digits - 999'999'999'999'999) >> (random() % 52));
    indexes.push_back(digits % std::ssize(words));
    doubles.push_back(row % 50 == 0 ? HUGE_VAL : static_cast<double>(digits) / 7);
    present.push_back(random() % 4 == 0 ? 0 : 1);
    mixed.push_back(row % 2 == 0 ? ValueView(words[row % 5]) : ValueView(digits));
  }
  RowBatch batch{kRows,
                 {{.constant = words[2]},
                  {.form = integers, .integers = mantissas, .present = present},
                  {.constant = 1.5, .present = present},
                  {.form = texts, .integers = indexes, .dictionary = words, .present = present},
                  {.form = reals, .reals = doubles},
                  {.form = values, .values = mixed}}};
  for (std::uint8_t places = 0; places <= 18; places += places < 8 ? 1 : 5)
    batch.columns.push_back({.form = decimals, .places = places, .integers = mantissas});
  batch.columns.emplace_back();
  for (const auto format : {RowWriter::Format::csv, RowWriter::Format::json}) {
    std::string text;
    RowWriter by_batch(format, [&text](const std::string& part) {
      text += part;
      return Result<void>();
    });
    RowWriter by_row(format);
    EXPECT_TRUE(by_batch.add_batch(batch).value());
    ASSERT_TRUE(by_row.RowSink::add_batch(batch).ok());
    EXPECT_TRUE(text + by_batch.finish() == by_row.finish());
  }
}

TEST(FormatTable, ALongTextTableHasOneHeaderAndAllRows) {
  std::string text;
  RowWriter writer(RowWriter::Format::text, [&](const std::string& part) {
    text += part;
    return Result<void>();
  });
  writer.begin({"n"});
  for (std::int64_t n = 0; n < 25'000; ++n) {
    const ValueView row[] = {n};
    ASSERT_TRUE(writer.add(row).ok());
  }
  EXPECT_FALSE(text.empty());
  text += writer.finish();
  EXPECT_EQ(std::ranges::count(text, '\n'), 25'001);
  EXPECT_TRUE(text.starts_with("n\n   0\n") && text.ends_with("\n24999\n"));
}

TEST(FormatTable, WritesValidJsonForEveryValue) {
  Table table = example();
  EXPECT_EQ(format_json(table),
            R"({"columns":["name","n","x"],"rows":[["plain",7,21.5],["a \"b\", c",-100,3.0],)"
            R"([null,null,"ab01"]],"truncated":false})");
  table = {.columns = {"x"},
           .rows = {{std::numeric_limits<double>::infinity()},
                    {std::numeric_limits<double>::quiet_NaN()},
                    {std::string("\xff")},
                    {std::numeric_limits<std::int64_t>::min()}},
           .truncated = true};
  EXPECT_EQ(format_json(table),
            "{\"columns\":[\"x\"],\"rows\":[[null],[null],[\"\xef\xbf\xbd\"],"
            "[-9223372036854775808]],\"truncated\":true}");
  EXPECT_EQ(format_json(Table{}), R"({"columns":[],"rows":[],"truncated":false})");
}

TEST(FormatTimes, AreReadableAsTextAndExactAsCsv) {
  const std::int64_t time = 1'795'339'800'250'001;
  const auto shown = [](const std::string& column, std::int64_t value) {
    return format_text({{column}, {{value}}}).substr(column.size() + 1);
  };
  EXPECT_EQ(shown("time", time), "2026-11-22T09:30:00.250Z\n");
  EXPECT_EQ(shown("max(time)", time), shown("time", time));
  EXPECT_EQ(shown("uptime", 1'000'000), "1000000\n");
  EXPECT_EQ(shown("bytes", time), "1795339800250001\n");
  EXPECT_NE(format_csv({{"time"}, {{time}}}).find("1795339800250001"), std::string::npos);
}

}  // namespace
}  // namespace dunlin::query
