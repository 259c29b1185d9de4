#include "gateway/manage/device_overrides.h"

#include <gmock/gmock.h>

#include "common/core/replication/envelope.h"
#include "tests/unit/common/storage/fleet_fixture.h"

namespace dunlin::gateway {
namespace {

class DeviceOverridesTest : public storage::fleet::FleetTest {};

TEST_F(DeviceOverridesTest, ADeviceLearnsOnlyWhatConcernsItsStreams) {
  storage::fleet::Origin origin(*store_, 1);
  origin.define(1, 1, {"air", {{"t"}}});
  const auto told = [&](const query::Correction& correction, const query::Metadata::Rows& rows) {
    DeviceOverrides overrides;
    overrides.set({correction}, rows);
    EXPECT_TRUE(overrides.find_devices(path_, {}).ok());
    return overrides.of({origin.log().node, "pond"});
  };
  EXPECT_THAT(told({.streams = {"soil"}}, {}), testing::IsEmpty());
  EXPECT_THAT(told({.streams = {"air"}, .nodes = {"another"}}, {}), testing::IsEmpty());
  query::Correction rename{.action = query::Correction::Action::rename_stream,
                           .streams = {"air"},
                           .nodes = {"another"},
                           .new_name = "wind"};
  EXPECT_THAT(told(rename, {}), testing::IsEmpty());
  rename.nodes.push_back(origin.log().node.to_string());
  EXPECT_EQ(told(rename, {}), (query::Overrides{{"wind"}, {"air"}}));
  const query::Overrides one = told({.streams = {"air"}, .time_min = 5, .written_before = 9}, {});
  EXPECT_EQ(to_hex(query::encode_overrides(one)), "856361697200600509");
  query::Correction fast_clock{.streams = {"air"}, .written_before = 9};
  fast_clock.heads[origin.log()] = 1;
  EXPECT_EQ(told(fast_clock, {}).at(0).times.last, 9 + kUtcDay);

  query::Metadata::Rows rows;
  rows[{"air", "t"}].label = "Warmth";
  rows[{"air", "t", "shed"}].kind = FieldKind::state;
  EXPECT_THAT(told({}, rows), testing::IsEmpty());
  for (int i = 0; i < 100; ++i) rows[{"air", std::to_string(i)}].kind = FieldKind::counter;
  EXPECT_EQ(told({}, rows).size(), 100U);
  for (int i = 100; i < 999; ++i) rows[{"air", std::to_string(i)}].kind = FieldKind::counter;
  EXPECT_LT(query::encode_overrides(told({}, rows)).size(), 4200U);
  EXPECT_EQ(told({}, rows).back(), query::Override{.kind = FieldKind::counter});
}

TEST_F(DeviceOverridesTest, AMirrorLearnsOfTheCorrectionsOfOtherDevices) {
  const NodeId mirror{{7}};
  DeviceOverrides overrides;
  const query::Correction correction{
      .streams = {"air"}, .nodes = {"another"}, .time_min = 5, .written_before = 9};
  overrides.set({correction}, {});
  const auto told = [&](const std::string& capability) {
    const auto speaks = std::make_shared<replication::Protocol>();
    speaks->capabilities = {capability};
    Changes changes;
    changes.presence.emplace_back(mirror, replication::encode_presence({.speaks = speaks}));
    EXPECT_TRUE(store_->commit(changes).ok());
    EXPECT_TRUE(overrides.find_devices(path_, {}).ok());
    return overrides.of({mirror, "pond"});
  };
  EXPECT_EQ(told("follows"), (query::Overrides{{.stream = "air", .times = {5, 9}}}));
  EXPECT_THAT(told("managed"), testing::IsEmpty());
}

}  // namespace
}  // namespace dunlin::gateway
