#include <gtest/gtest.h>

#include "dunlin/database.h"
#include "tests/support/fleet.h"

namespace dunlin {
namespace {

TEST(Delivery, AShortProgramWaitsUntilAGatewayHasItsReadings) {
  DUNLIN_OPEN_FLEET(fleet);
  const test::Member& gateway = fleet.add_gateway();
  const auto run_once = [&](std::chrono::milliseconds timeout) -> Result<void> {
    DUNLIN_ASSIGN(auto database, Database::open({.name = "probe",
                                                 .data_dir = fleet.folder().file("probe"),
                                                 .broker_url = fleet.broker().url()}));
    Rows rows(1);
    rows.begin_row(1000);
    rows.add_real(21.5);
    DUNLIN_TRY(database.append({"air", {{"t"}}}, rows));
    return database.sync(1, timeout);
  };
  EXPECT_EQ(run_once(std::chrono::milliseconds(500)).error().code, Errc::timeout);
  DUNLIN_ASSERT_OK(fleet.start());
  for (const int readings : {2, 3}) {
    DUNLIN_ASSERT_OK(run_once(std::chrono::seconds(100)));
    EXPECT_EQ(gateway.readings(), readings);
  }
}

}  // namespace
}  // namespace dunlin
