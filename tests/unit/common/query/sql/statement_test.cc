#include "common/query/sql/statement.h"

#include <gtest/gtest.h>

namespace dunlin::query {
namespace {

TEST(Statement, TheVerbDecidesItsKind) {
  for (const char* sql :
       {"", "-- delete\nSELECT 1", "WITH", "WITH a AS (SELECT ') delete') SELECT * FROM a",
        "WITH replace(a) AS (SELECT 1) SELECT replace(a, 1, 2) FROM replace",
        "EXPLAIN DELETE FROM t", "'delete'"})
    EXPECT_EQ(kind_of_statement(sql), StatementKind::reads) << sql;
  for (const char* sql :
       {"; /* first */ Update t SET a = 1", "WITH a AS (SELECT 1) DELETE FROM t IF REVISION 3",
        "WITH RECURSIVE a(n) AS (SELECT (1)), b AS NOT MATERIALIZED (VALUES(2)) INSERT INTO t"})
    EXPECT_EQ(kind_of_statement(sql), StatementKind::writes) << sql;
  EXPECT_EQ(kind_of_statement("create table t(a)"), StatementKind::defines);
}

}  // namespace
}  // namespace dunlin::query
