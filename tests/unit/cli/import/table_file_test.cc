#include "cli/import/table_file.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "cli/import/table_guess.h"
#include "common/query/output/format_table.h"
#include "tests/support/temp_dir.h"

namespace dunlin::cli {
namespace {

using testing::HasSubstr;

// Returns the headings and rows of a file, with texts in quotes, or the error.
std::string table_in(const std::string& text, const TableFile::Options& options = {},
                     const std::optional<std::string>& type = {}) {
  const test::TempDir folder;
  const auto input = InputFile::open(folder.write("t.csv", text)).value();
  const Result<TableFile> file = TableFile::read(*input, options);
  if (!file.ok()) return file.error().context;
  const auto rows = file->values(std::vector(file->headings().size(), type));
  if (!rows.ok()) return rows.error().context;
  std::string out;
  for (const std::string& heading : file->headings()) out += heading + " ";
  for (const SqlValues& row : *rows) {
    out += "|";
    for (const SqlValue& value : row) {
      const bool is_text = std::holds_alternative<std::string>(value);
      out += is_text ? " '" + query::plain_text(value) + "'" : " " + query::plain_text(value);
    }
  }
  return out;
}

TEST(TableFile, TheWayOfSavingChangesNothing) {
  for (const char* const text : {
           "part,price,since\nfuse,1234.5,2025-07-21\nlamp,,2025-08-01\n",
           "part, price, since,\n\nfuse, 1234.5, 2025-07-21,\n,,,\nlamp, n/a, 2025-08-01,\n",
           "\"part\";\"price\";\"since\"\n\"fuse\";\"1234,5\";\"21.07.2025\"\n\"lamp\";\"\";\"1.8."
           "2025\"\n",
           "Stock,,\n,,\npart,price,since\nfuse,\"1,234.5\",7/21/2025\nlamp,,8/1/2025\n",
           "sep=;\nOwner;Ann\nDay;2025-09-01\npart;price;since\nfuse;1.234,5;21 Jul 2025\nlamp;;1 "
           "Aug 2025\n",
       })
    EXPECT_EQ(table_in(text), "part price since | 'fuse' 1234.5 '2025-07-21'| 'lamp'  '2025-08-01'")
        << text;
  EXPECT_EQ(table_in("Places\n\nname,place\nwell,garden\n"), "name place | 'well' 'garden'");
  EXPECT_EQ(table_in("a,b\r,kg\rx,1\ry,2\rTotal,3\r"), "a b | 'x' 1| 'y' 2");
  EXPECT_EQ(table_in("a,b\nx,1\ny,2\nTotal,4\n"), "a b | 'x' 1| 'y' 2| 'Total' 4");
}

TEST(TableFile, NoRowIsTakenForATitle) {
  EXPECT_EQ(table_in("name,place\n\nwell,garden\n"), "name place | 'well' 'garden'");
  EXPECT_EQ(table_in(",a\nx,y\n"), "column_1 a | 'x' 'y'");
  EXPECT_THAT(table_in("name,2024,2025\npump,none,worn\nwell,1,2\nfan,3,4\n"),
              testing::StartsWith("name 2024 2025 |"));
}

TEST(TableFile, TextsStayTexts) {
  EXPECT_EQ(table_in("a,b,c,d\n007,\"10\",1.2.10,NA\n12,11,1.3.11,DE\n"),
            "a b c d | '007' '10' '1.2.10' 'NA'| '12' '11' '1.3.11' 'DE'");
  EXPECT_EQ(table_in("a;b\n1,50;1.200\n", {}, "TEXT"), "a b | '1,50' '1.200'");
}

TEST(TableFile, PartNumbersAreNoDates) {
  EXPECT_EQ(table_in("part\n10-12-14\n11-13-15\n"), "part | '10-12-14'| '11-13-15'");
  EXPECT_EQ(table_in("part,b\n10-12-14,01/02/25\n", {.dates = "dmy"}),
            "part b | '10-12-14' '2025-02-01'");
  EXPECT_EQ(table_in("date\n10-12-14\n11-13-15\n"), "date | '2014-10-12'| '2015-11-13'");
}

TEST(TableFile, NamesWhatIsAmbiguous) {
  EXPECT_THAT(table_in("a;b\n1.200;01/02/2025\n"), HasSubstr("--decimal"));
  EXPECT_THAT(table_in("a;b\n1.200;01/02/2025\n", {.decimal_comma = true}), HasSubstr("--dates"));
  EXPECT_EQ(table_in("a;b\n1.200;01/02/2025\n", {.decimal_comma = true, .dates = "mdy"}),
            "a b | 1200 '2025-01-02'");
  EXPECT_EQ(table_in("b\n01/02/2025\n", {.dates = "text"}), "b | '01/02/2025'");
  EXPECT_THAT(table_in("a\nT\xfcr\n"), HasSubstr("--encoding"));
}

TEST(TableFile, HeadingsBecomeDistinctReadableNames) {
  EXPECT_THAT(
      columns_for_headings({"Höhe (m)", "Город", "温度", "湿度", "a b", "A-B", "2nd"}),
      testing::ElementsAre("Hohe_m", "Gorod", "column_3", "column_4", "a_b", "A_B_2", "_2nd"));
}

}  // namespace
}  // namespace dunlin::cli
