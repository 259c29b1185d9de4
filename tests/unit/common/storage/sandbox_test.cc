#include "common/storage/sandbox.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "common/storage/schema.h"

namespace dunlin::storage {
namespace {

class Sandbox : public testing::Test {
 protected:
  void SetUp() override { ASSERT_TRUE(enter_sandbox(db_).ok()); }
  std::string error_of(const std::string& sql) {
    const Result<void> done = db_.execute(sql.c_str());
    return done.ok() ? "" : done.error().context;
  }
  Connection db_ = *Connection::open(":memory:", SQLITE_OPEN_READWRITE);
};

TEST_F(Sandbox, RefusesFunctionsThatAreNotListed) {
  for (const std::string call : {"fts3_tokenizer('simple')", "FTS3_TOKENIZER('simple', x'00')",
                                 "load_extension('x')", "sqlite_log(1, 'x')", "total_changes()"}) {
    for (const std::string& sql :
         {"SELECT " + call, "CREATE TABLE t(a CHECK(" + call + "))",
          "CREATE TEMP TABLE IF NOT EXISTS u(a); CREATE INDEX i ON u(a) WHERE " + call})
      EXPECT_THAT(error_of(sql), testing::HasSubstr("not authorized")) << sql;
  }
  EXPECT_EQ(error_of("SELECT ABS(-1), '[1]' ->> 0, 'a' LIKE 'b', 'a' REGEXP 'b'"), "");
}

TEST_F(Sandbox, HasOnlyTheVirtualTablesForJson) {
  for (const std::string table : {"dbstat", "sqlite_stmt", "fts3tokenize"})
    EXPECT_THAT(error_of("SELECT * FROM " + table), testing::HasSubstr("no such table"));
  EXPECT_THAT(error_of("CREATE VIRTUAL TABLE t USING fts4(a)"), testing::HasSubstr("no such mod"));
  EXPECT_EQ(error_of("SELECT * FROM json_each('[1]'), json_tree('[1]')"), "");
}

TEST_F(Sandbox, RefusesAnswersThatDependOnOtherClients) {
  EXPECT_THAT(error_of("SELECT last_insert_rowid()"), testing::HasSubstr("only inside a write"));
  EXPECT_THAT(error_of("SELECT changes()"), testing::HasSubstr("only inside a write"));
}

TEST_F(Sandbox, KnowsEveryTableOfTheLog) {
  for (const char* const step : schema_steps(true)) ASSERT_EQ(error_of(step), "");
  Statement names = *db_.prepare("SELECT name FROM sqlite_schema WHERE type IN ('table', 'view')");
  while (*names.step()) EXPECT_TRUE(is_built_in_table(names.text(0))) << names.text(0);
  EXPECT_FALSE(is_built_in_table("log"));
}

}  // namespace
}  // namespace dunlin::storage
