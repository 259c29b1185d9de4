#include "common/base/text/text.h"

#include <gtest/gtest.h>

namespace dunlin {
namespace {

TEST(Text, CountsInSingularAndPlural) {
  EXPECT_EQ(count_of(0, "row"), "0 rows");
  EXPECT_EQ(count_of(1, "entry", "entries"), "1 entry");
  EXPECT_EQ(count_of(2, "entry", "entries"), "2 entries");
}

TEST(Text, ParsesOnlyWholeNumbersThatFit) {
  EXPECT_EQ(number_from<int>("-12"), -12);
  EXPECT_EQ(number_from<unsigned>("ff", 16), 255u);
  EXPECT_EQ(number_from<double>("1.5"), 1.5);
  for (const char* text : {"", " 1", "1x", "-1", "256"})
    EXPECT_EQ(number_from<std::uint8_t>(text), std::nullopt) << text;
}

TEST(Text, LowersOnlyAsciiAndDoublesQuotes) {
  EXPECT_EQ(lower("@AZ[Ä"), "@az[Ä");
  EXPECT_EQ(double_quoted("a\"b"), "\"a\"\"b\"");
}

TEST(Text, FormulasAreEscapedAndRestored) {
  for (const std::string text :
       {"=1+2", "+a", "-1+cmd|x", "@SUM(A1)", "\t=1", "\r=1", "'=1", "-"}) {
    EXPECT_EQ(escape_formula(text), "'" + text);
    EXPECT_EQ(unescape_formula(escape_formula(text)), text);
  }
  for (const std::string text : {"", "'", "-1.5", "+49", "'-1", "'tis", "a=b"}) {
    EXPECT_EQ(escape_formula(text), text);
    EXPECT_EQ(unescape_formula(text), text);
  }
}

}  // namespace
}  // namespace dunlin
