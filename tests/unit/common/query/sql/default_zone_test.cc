#include "common/query/sql/default_zone.h"

#include <gtest/gtest.h>

namespace dunlin::query {
namespace {

std::string with_offset_zone(const std::string& sql, const SqlValues& parameters = {}) {
  return *with_default_zone(sql, parameters, "+01:00");
}

TEST(DefaultZone, GoesIntoTheBucketsThatNameNone) {
  EXPECT_EQ(with_offset_zone("SELECT * FROM air('1d') a, main.rain('1mo', 'sum' /* all */) b"),
            "SELECT * FROM air('1d', '+01:00') a, main.rain('1mo', 'sum', '+01:00' /* all */) b");
  EXPECT_EQ(with_offset_zone("CREATE VIEW v AS SELECT * FROM series(lower('A'), 't', '1w')"),
            "CREATE VIEW v AS SELECT * FROM series(lower('A'), 't', '1w', '+01:00')");
  EXPECT_EQ(with_offset_zone("SELECT ? FROM air(?, :how)",
                             {std::int64_t{1}, std::string("1d"), std::string("max")}),
            "SELECT ? FROM air(?, :how, '+01:00')");
}

TEST(DefaultZone, LeavesOtherSqlAsItIs) {
  for (const std::string sql :
       {"SELECT * FROM air('1d', 'UTC')", "SELECT * FROM air('latest')", "SELECT * FROM air('all')",
        "SELECT * FROM air('stored')", "SELECT * FROM series('air', 't', '')",
        "SELECT * FROM gaps('air', 't', '1d')", "SELECT * FROM json_each('1d')",
        "SELECT * FROM places, air('1d', places.zone)", "SELECT upper('1d'), 'FROM air(''1d'')'",
        "SELECT * FROM air('1d'", "SELECT * FROM air(", "SELECT * FROM air(?)"})
    EXPECT_EQ(with_offset_zone(sql), sql);
}

TEST(DefaultZone, IsRefusedOnlyWhereAnUnknownOneWouldCount) {
  EXPECT_TRUE(with_default_zone("SELECT * FROM air", {}, "Mars/Olympus").ok());
  EXPECT_EQ(with_default_zone("SELECT * FROM air('1d')", {}, "Mars/Olympus").error().code,
            Errc::invalid_argument);
}

}  // namespace
}  // namespace dunlin::query
