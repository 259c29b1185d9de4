#include "common/storage/sandbox/regexp.h"

#include <gtest/gtest.h>
#include <regex.h>

#include "common/base/random.h"
#include "common/storage/sandbox/sandbox.h"

namespace dunlin::storage {
namespace {

class RegexpTest : public testing::Test {
 protected:
  // Returns 1 for a match, 0 for none, and -1 for an error.
  std::int64_t match(std::string_view text, std::string_view pattern) {
    Statement select = db_.prepare("SELECT ?1 REGEXP ?2").value();
    return select.bind(1, text).bind(2, pattern).step().ok() ? select.integer(0) : -1;
  }
  std::string pick(std::initializer_list<const char*> words) {
    return words.begin()[random_.below(words.size())];
  }
  std::string random_pattern(int depth) {
    std::string pattern;
    for (auto n = 1 + random_.below(3); n > 0; --n) {
      pattern += depth > 0 && random_.below(3) == 0
                     ? "(" + random_pattern(depth - 1) + "|" + random_pattern(depth - 1) + ")"
                     : pick({"a", "b", ".", "[a-b]", "[^a]"});
      pattern += pick({"", "", "", "*", "+", "?", "{2}", "{0,2}", "{1,}"});
    }
    return pattern;
  }

  Sandbox db_ = *Sandbox::scratch({.value_bytes_max = INT32_MAX});
  Random random_{1};
};

TEST_F(RegexpTest, AgreesWithPosix) {
  for (int i = 0; i < 300; ++i) {
    const std::string pattern = pick({"", "^"}) + random_pattern(1) + pick({"", "$"});
    regex_t posix;
    ASSERT_EQ(regcomp(&posix, pattern.c_str(), REG_EXTENDED | REG_NOSUB), 0) << pattern;
    for (std::string text; text.size() < 8; text += pick({"a", "b", "c"}))
      EXPECT_EQ(match(text, pattern), regexec(&posix, text.c_str(), 0, nullptr, 0) == 0)
          << text << " " << pattern;
    regfree(&posix);
  }
}

TEST_F(RegexpTest, KnowsClassesAndUtf8) {
  EXPECT_EQ(match("pump_7 3.5", R"(^\w+\s\d\.[\d-]$)"), 1);
  EXPECT_EQ(match("35", R"(\D)"), 0);
  EXPECT_EQ(match("Käse€", "^K[à-ü]se.$"), 1);
  EXPECT_EQ(db_.query_integer("SELECT (NULL REGEXP 'a') IS NULL").value(), 1);
}

TEST_F(RegexpTest, FoldsTheCaseOfAllLetters) {
  EXPECT_EQ(match("ДоМ Ёя Ø 家°", "(?i)^дО[л-н] ёЯ ø 家°$"), 1);
  EXPECT_EQ(match("×", "(?i)÷"), 0);
  EXPECT_EQ(match("Ł", "(?i)ł"), 1);
  EXPECT_EQ(match("Ł", "[Łł]"), 1);
}

// A matcher that backtracks would never finish.
TEST_F(RegexpTest, EndsForHostilePatterns) {
  EXPECT_EQ(match(std::string(100'000, 'a'), "((a*)*|a+)+b"), 0);
  EXPECT_EQ(match(std::string(1'000'000, 'a'), "a{999}b"), -1);
  EXPECT_EQ(match("a", std::string(900, '(')), -1);
  for (const char* wrong :
       {"(", ")", "[a", "*", "a{2,1}", "\\", "(a)\\1", "(a{999}){999}", "[z-a]"})
    EXPECT_EQ(match("a", wrong), -1) << wrong;
}

}  // namespace
}  // namespace dunlin::storage
