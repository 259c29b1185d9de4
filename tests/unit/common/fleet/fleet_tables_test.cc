#include "common/fleet/fleet_tables.h"

#include <gtest/gtest.h>

#include "common/base/data_files.h"
#include "common/storage/sqlite.h"
#include "common/tables/fleet_schema.h"
#include "tests/support/temp_dir.h"

namespace dunlin::fleet {
namespace {

TEST(StoredPlan, ADefaultRuleOfAnEarlierReleaseHasTheDefaultChannelsUntilItIsEdited) {
  const test::TempDir folder;
  auto db = storage::Connection::open(tables_file_in(folder.path()),
                                      SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE);
  ASSERT_TRUE(db.ok());
  std::string sql = "CREATE TABLE dunlin_building(any);";
  for (const tables::FleetTable& each : tables::kFleetTables)
    sql += std::string(each.definition.substr(0, each.definition.rfind(')') + 1)) + ";";
  sql +=
      "INSERT INTO fleet_rules(name, notify, requested_by, time) VALUES"
      " ('empty', '', 'dunlin', 5), ('copied', 'ops', 'dunlin', 5), ('saved', '', 'dunlin', 6),"
      " ('updated', 'ops', 'ada', 5);"
      "INSERT INTO fleet_settings(scope, key, time) SELECT 'default_rules', name, 5"
      " FROM fleet_rules";
  ASSERT_TRUE(db->execute(sql.c_str()).ok());
  const Result<Plan> plan = read_plan(folder.path(), 0);
  ASSERT_TRUE(plan.ok());
  std::map<std::string, std::string> notify;
  for (const Plan::ScopedRule& each : plan->rules) notify[each.rule.name] = each.notify;
  EXPECT_EQ(notify, (decltype(notify){{"empty", kDefaultChannels},
                                      {"copied", kDefaultChannels},
                                      {"saved", ""},
                                      {"updated", "ops"}}));
}

}  // namespace
}  // namespace dunlin::fleet
