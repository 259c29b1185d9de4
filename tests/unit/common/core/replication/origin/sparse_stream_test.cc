#include "common/core/replication/origin/sparse_stream.h"

#include <gtest/gtest.h>

#include "common/core/log/stream_quota.h"

namespace dunlin::replication {
namespace {

class SparseStreamTest : public ::testing::Test {
 protected:
  // Returns the definition that a point with one field gets.
  Result<Define> write(int series, int field, std::int64_t time) {
    const StreamSchema schema{"state", {{"_db", FieldType::tag}, {"f" + std::to_string(field)}}};
    Rows rows(2);
    rows.begin_row(time);
    rows.add_text(std::to_string(series));
    rows.add_real(1);
    const auto afford = [this](std::size_t cost) -> Result<void> {
      if (cost > room_) return Error{Errc::too_large, "no room"};
      room_ -= cost;
      return {};
    };
    DUNLIN_ASSIGN(const auto mapped, stream_.map(schema, rows, last_id_, afford));
    last_id_ = std::max(last_id_, mapped.batches.at(0).mapping.latest.id);
    return mapped.batches.at(0).mapping.latest;
  }

  SparseStream stream_;
  std::uint64_t last_id_ = 0;
  std::size_t room_ = 1 << 20;
};

TEST_F(SparseStreamTest, FieldsThatComeOneByOneHaveALinearCostUpToTheLimit) {
  for (int i = 0; i < 1499; ++i) ASSERT_TRUE(write(0, i, i).ok()) << i;
  EXPECT_EQ(write(0, 1499, 1499).error().code, Errc::too_large);
  room_ = 0;
  for (int i = 0; i < 1499; ++i) ASSERT_TRUE(write(0, i * 7 % 1499, 2000 + i).ok()) << i;
}

TEST_F(SparseStreamTest, AWriteToAKnownPointHasItsFormerFields) {
  for (int i = 0; i < 100; ++i) ASSERT_TRUE(write(i % 2, i, 5).ok());
  EXPECT_EQ(write(0, 100, 5).value().schema.fields.size(), 1U + 51);
}

TEST_F(SparseStreamTest, ARefusalChangesNothing) {
  room_ = 0;
  for (int i = 0; i < 2000; ++i) ASSERT_FALSE(write(0, i, 5).ok());
  room_ = 1000;
  EXPECT_EQ(write(0, 1999, 5).value(),
            (Define{1, 1, {"state", {{"_db", FieldType::tag}, {"f1999"}}}}));
}

TEST_F(SparseStreamTest, ADefinitionOfAFormerEpochGetsANewIdForFree) {
  stream_.add({0, 7, {"state", {{"_db", FieldType::tag}, {"f1"}}}, "house"});
  room_ = 0;
  EXPECT_EQ(write(0, 1, 5).value(),
            (Define{1, 7, {"state", {{"_db", FieldType::tag}, {"f1"}}}, "house"}));
}

TEST(DefinitionCost, ATokenHasRoomForTenThousandMeasurementsInTwoVersions) {
  StreamSchema schema{"sensor.living_room_temperature", {{"_db", FieldType::tag}}};
  schema.fields.resize(8, Field{"friendly_name"});
  const std::size_t cost = 20'000 * definition_cost(schema);
  EXPECT_TRUE(is_within_share(cost, cost));
}

}  // namespace
}  // namespace dunlin::replication
