#include "common/series/corrections/replacements.h"

#include <gtest/gtest.h>
#include "common/query/series_names.h"

namespace dunlin::query {
namespace {

// Reads rows such as "ab" (b replaces a), in the order of their times. Returns the present board of
// the boards a, b and c.
std::string present_boards(const std::vector<std::string>& rows) {
  auto db = storage::Connection::open(":memory:", SQLITE_OPEN_READWRITE).value();
  std::string sql = "CREATE TABLE fleet_replacements(old_node, new_node, name, time);";
  for (std::size_t i = 0; i < rows.size(); ++i) {
    sql += "INSERT INTO fleet_replacements VALUES('" + std::string(32, rows[i][0]) + "', '" +
           std::string(32, rows[i][1]) + "', NULL, " + std::to_string(i) + ");";
  }
  EXPECT_TRUE(db.execute(sql.c_str()).ok());
  const Replacements read = Replacements::read(db, "main").value();
  std::string boards;
  for (const char board : {'a', 'b', 'c'}) boards += read.present(std::string(32, board))[0];
  return boards;
}

TEST(Replacements, FollowChainsAndBreakCycles) {
  EXPECT_EQ(present_boards({}), "abc");
  EXPECT_EQ(present_boards({"aa"}), "abc");
  EXPECT_EQ(present_boards({"ab", "bc"}), "ccc");
  EXPECT_EQ(present_boards({"bc", "ab"}), "ccc");
  EXPECT_EQ(present_boards({"ab", "ba"}), "aac");
  EXPECT_EQ(present_boards({"ab", "bc", "ca"}), "aaa");
  EXPECT_EQ(present_boards({"ab", "bc", "cb"}), "bbb");
}

}  // namespace
}  // namespace dunlin::query
