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

TEST(Replacements, ANameStaysWithTheFirstDeviceThatGetsIt) {
  const std::string a(32, 'a'), b(32, 'b'), c(32, 'c');
  auto db = storage::Connection::open(":memory:", SQLITE_OPEN_READWRITE).value();
  ASSERT_TRUE(db.execute("CREATE TABLE fleet_replacements(old_node, new_node, name, time);"
                         "CREATE TABLE fleet_names(node, name, time)")
                  .ok());
  auto give = [&db, time = std::int64_t{0}](const std::string& node,
                                            const std::string& name) mutable {
    EXPECT_TRUE(db.run("INSERT INTO fleet_names VALUES(?, ?, ?)", node, name, ++time).ok());
    return Replacements::read(db, "main").value();
  };
  give(a, "pi");
  give(a, "pond");
  give(b, "spare");
  const Replacements apart = give(b, "pond");  // by a gateway that did not know of the first one
  EXPECT_EQ(apart.name_of(a, "pi"), "pond");
  EXPECT_EQ(apart.name_of(b, "spare"), "spare");
  EXPECT_EQ(apart.name_of(c, "pi"), "pi-cccc");
  EXPECT_EQ(apart.present_name("pi"), "pond");
  give(a, "lake");
  EXPECT_EQ(give(a, "pond").former_names("pond"), (std::vector<std::string>{"pi", "lake"}));
}

}  // namespace
}  // namespace dunlin::query
