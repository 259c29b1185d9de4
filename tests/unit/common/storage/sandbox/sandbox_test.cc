#include "common/storage/sandbox/sandbox.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "common/storage/logs/schema.h"

namespace dunlin::storage {
namespace {

class SandboxTest : public testing::Test {
 protected:
  std::string error_of(const std::string& sql) {
    const Result<void> done = db_.Connection::execute(sql.c_str());
    return done.ok() ? "" : done.error().context;
  }
  Sandbox db_ = *Sandbox::scratch({.access = [] { return Sandbox::Access::own; }});
};

TEST_F(SandboxTest, RefusesFunctionsThatAreNotListed) {
  for (const std::string call : {"fts3_tokenizer('simple')", "FTS3_TOKENIZER('simple', x'00')",
                                 "load_extension('x')", "sqlite_log(1, 'x')", "total_changes()"}) {
    for (const std::string& sql :
         {"SELECT " + call, "CREATE TABLE t(a CHECK(" + call + "))",
          "CREATE TEMP TABLE IF NOT EXISTS u(a); CREATE INDEX i ON u(a) WHERE " + call})
      EXPECT_THAT(error_of(sql), testing::HasSubstr("not authorized")) << sql;
  }
  EXPECT_EQ(error_of("SELECT ABS(-1), '[1]' ->> 0, 'a' LIKE 'b', 'a' REGEXP 'b'"), "");
}

TEST_F(SandboxTest, HasOnlyTheVirtualTablesForJson) {
  for (const std::string table : {"dbstat", "sqlite_stmt", "fts3tokenize"})
    EXPECT_THAT(error_of("SELECT * FROM " + table), testing::HasSubstr("no such table"));
  EXPECT_THAT(error_of("CREATE VIRTUAL TABLE t USING fts4(a)"), testing::HasSubstr("no such mod"));
  EXPECT_EQ(error_of("SELECT * FROM json_each('[1]'), json_tree('[1]')"), "");
}

TEST_F(SandboxTest, RefusesAnswersThatDependOnOtherClients) {
  EXPECT_THAT(error_of("SELECT last_insert_rowid()"), testing::HasSubstr("only inside a write"));
  EXPECT_THAT(error_of("SELECT changes()"), testing::HasSubstr("only inside a write"));
}

TEST_F(SandboxTest, OpensNoFileEvenForOurOwnStatements) {
  for (const char* const sql : {"ATTACH ':memory:' AS other", "VACUUM INTO ':memory:'"})
    EXPECT_THAT(error_of(sql), testing::HasSubstr("too many attached")) << sql;
}

TEST_F(SandboxTest, SqliteDecidesWhatOneExpressionIs) {
  for (const char* const sql : {"(a > 0) OR b IN ('select', ')')", "a ->> '$.a' || '; @#?'"})
    EXPECT_TRUE(check_expression(sql).ok()) << sql;
  for (const char* const sql :
       {"", "1) OR (1", "(1", "1 --", "1) /*", "'1", "1;", "1; 2", "?", "1 LIMIT 1"})
    EXPECT_FALSE(check_expression(sql).ok()) << sql;
}

TEST_F(SandboxTest, ADefaultCallsOnlyListedFunctions) {
  for (const char* const sql : {"now() + days(1)", "CURRENT_TIMESTAMP", "concat('a', 'b')"})
    EXPECT_TRUE(check_default(sql).ok()) << sql;
  for (const char* const sql : {"sqlite_compileoption_get(1)", "sqlite_drop_column(0, '', 0)",
                                "sqlite_rename_test(1, 2, 3, 4, 5, 6, 7)", "(SELECT 1)", "0 AND x"})
    EXPECT_FALSE(check_default(sql).ok()) << sql;
}

TEST_F(SandboxTest, KnowsEveryTableOfTheLog) {
  for (const char* const step : schema_steps(true)) ASSERT_EQ(error_of(step), "");
  Statement names = *db_.prepare("SELECT name FROM sqlite_schema WHERE type IN ('table', 'view')");
  while (*names.step()) EXPECT_TRUE(is_built_in_table(names.text(0))) << names.text(0);
  EXPECT_FALSE(is_built_in_table("log"));
}

}  // namespace
}  // namespace dunlin::storage
