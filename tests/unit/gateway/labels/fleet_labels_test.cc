#include "gateway/labels/fleet_labels.h"

#include <gtest/gtest.h>

#include <vector>

#include "common/base/data_files.h"
#include "common/storage/sqlite.h"
#include "tests/support/assert_ok.h"
#include "tests/support/temp_dir.h"

namespace dunlin::gateway {
namespace {

TEST(FleetLabels, ALabelDescribesThePastOnlyBackToAMove) {
  const FleetLabels labels = FleetLabels::of({{"stays", "north", true, 10},
                                              {"old board", "freezers", true, 10},
                                              {"moves", "north", false, 20},
                                              {"moves", "south", true, 30},
                                              {"bare", "north", false, 30}},
                                             {{"old board", "moves"}});
  EXPECT_EQ(labels.by_node.size(), 2U);
  EXPECT_EQ(labels.by_node.at("stays"), (std::vector<HeldLabel>{{"north", 0}}));
  EXPECT_EQ(labels.by_node.at("moves"), (std::vector<HeldLabel>{{"freezers", 10}, {"south", 20}}));
}

TEST(FleetLabels, AreUnknownAndNotEmptyWhileTheTablesAreBuilt) {
  const test::TempDir folder;
  const std::string log = folder.file("log.db");
  EXPECT_FALSE(FleetLabels::beside(log).ok());
  auto db = storage::Connection::open(folder.file(kTablesFile),
                                      SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE);
  ASSERT_TRUE(db.ok());
  DUNLIN_ASSERT_OK(db->execute("CREATE TABLE dunlin_building AS SELECT 1"));
  EXPECT_FALSE(FleetLabels::beside(log).ok());
  DUNLIN_ASSERT_OK(db->execute("DELETE FROM dunlin_building"));
  EXPECT_TRUE(FleetLabels::beside(log).ok());
}

}  // namespace
}  // namespace dunlin::gateway
