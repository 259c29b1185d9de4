#include "common/storage/sandbox/slow_functions.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace dunlin::storage {
namespace {

using testing::HasSubstr;

class SlowFunctions : public testing::Test {
 protected:
  void SetUp() override {
    ASSERT_TRUE(limit_slow_functions(db_, [this] { return expired_; }).ok());
  }
  // Returns the value of an expression as an SQL literal, or the error.
  static std::string value_in(Connection& db, const std::string& expression) {
    const Result<std::string> text = db.query_text("SELECT quote(" + expression + ")");
    return text.ok() ? *text : text.error().context;
  }
  bool expired_ = false;
  Connection db_ = *Connection::open(":memory:", SQLITE_OPEN_READWRITE);
};

TEST_F(SlowFunctions, GiveTheResultsOfSqliteUntilTheTimeIsUp) {
  Connection plain = *Connection::open(":memory:", SQLITE_OPEN_READWRITE);
  for (const char* const expression :
       {"'Abc' LIKE 'a_c%'",
        "'a%' LIKE 'a!%' ESCAPE '!'",
        "12 LIKE '1_'",
        "NULL LIKE 'a'",
        "x'61' LIKE 'a'",
        "'Abc' GLOB '[a-z]*'",
        "trim('xxaxx', 'x')",
        "ltrim(112, 1)",
        "rtrim('aéé', 'é')",
        "instr('äb', 'b')",
        "instr(x'0102', x'02')",
        "replace(123, 2, 'x')",
        "replace(5, '', 'x')",
        "printf('%5.2f %s %.3c', 1.5, 'a', 'x')",
        "format('%d', 1e15)",
        "printf()",
        "printf('%!.17g %s', 0.1, 0.1)",
        "json_array(json_set('{}', '$.a', json('[1]'), '$.b', '[1]'))",
        "json_insert('[]', '$[#]', 1.5)",
        "json_patch('{\"a\":1}', '{\"a\":null}')",
        "json_set('{', '$.a', 1)"}) {
    expired_ = false;
    EXPECT_EQ(value_in(db_, expression), value_in(plain, expression)) << expression;
    expired_ = true;
    EXPECT_THAT(value_in(db_, expression), HasSubstr("takes too long")) << expression;
  }
  EXPECT_THAT(value_in(db_, "'a' REGEXP 'a'"), HasSubstr("takes too long"));
}

TEST_F(SlowFunctions, RefuseCallsThatRunForLongOrOverflowTheStack) {
  const auto repeated = [](const std::string& text, int times) {
    return "replace(hex(zeroblob(" + std::to_string(times) + ")), '00', '" + text + "')";
  };
  const std::string text = repeated("a", 250'000), other = repeated("b", 100'000) + " || 'a'";
  for (const std::string& expression :
       {"trim(" + text + ", " + other + ")", "instr(" + text + ", " + other + ")",
        "replace(" + text + ", " + other + ", '')", text + " LIKE " + repeated("%a", 5000),
        text + " GLOB " + repeated("*a", 5000), "json_patch(" + text + ", " + other + ")",
        std::string("printf('%.*c', -2000000000, 'x')"),
        std::string("printf('%.2000000000lc', 'x')"),
        "json_set('{}', '$' || " + repeated(".a", 130'000) + ", 1)"})
    EXPECT_THAT(value_in(db_, expression), HasSubstr("are too large")) << expression;
}

TEST_F(SlowFunctions, AShortStatementCannotExpandToManyCalls) {
  std::string sql = "SELECT hex(name) AS a FROM sqlite_schema";
  for (int levels = 1; levels <= 4; ++levels) {
    sql = "SELECT a || a || a || a || a || a || a AS a FROM (" + sql + ")";
    EXPECT_EQ(check_program_size(db_.prepare(sql)->raw()).ok(), levels < 4) << levels;
  }
}

}  // namespace
}  // namespace dunlin::storage
