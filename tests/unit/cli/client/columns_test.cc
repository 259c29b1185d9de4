#include "cli/client/columns.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <nlohmann/json.hpp>

namespace dunlin::cli {
namespace {

SqlResult two_sinks() {
  return {{"added", "lost", "sink"}, {{"x", std::int64_t{3}, "a"}, {"y", SqlValue(), "b"}}, true};
}

TEST(NamedColumn, IsFoundAtAnyPlace) {
  const SqlResult table = two_sinks();
  EXPECT_EQ(column_of(table, "sink")->text(table.rows[1]), "b");
  EXPECT_EQ(column_of(table, "lost")->integer(table.rows[0]).value(), 3);
  const SqlResult chosen = select_columns(table, {"sink", "added"}).value();
  EXPECT_THAT(chosen.columns, testing::ElementsAre("sink", "added"));
  EXPECT_EQ(chosen.rows, (std::vector<SqlValues>{{SqlValue("a"), SqlValue("x")},
                                                 {SqlValue("b"), SqlValue("y")}}));
  EXPECT_TRUE(chosen.truncated);
}

TEST(NamedColumn, AMissingColumnOrNumberIsAnErrorThatNamesIt) {
  SqlResult table = two_sinks();
  EXPECT_THAT(column_of(table, "lost")->integer(table.rows[1]).error().context,
              testing::HasSubstr("no integer in the column lost"));
  table.rows.clear();
  EXPECT_THAT(select_columns(table, {"sink", "state"}).error().context,
              testing::HasSubstr("lacks the column state"));
}

TEST(StatusRow, MayHaveMoreValuesButNotFewer) {
  nlohmann::json status;
  status["nodes"].push_back({"36ee", "pond", "north", "agent", "offline", 0, 60});
  const StatusRow row = nodes_in_status(status)->at(0);
  EXPECT_EQ(row.node + " " + row.name + " " + row.role + " " + row.condition,
            "36ee pond agent offline");
  status["nodes"].push_back({"9f01", "gate", "north"});
  EXPECT_EQ(nodes_in_status(status).error().code, Errc::malformed);
}

}  // namespace
}  // namespace dunlin::cli
