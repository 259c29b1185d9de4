#include "gateway/console/panels.h"

#include <gtest/gtest.h>

namespace dunlin::gateway {
namespace {

using series::Correction;

Correction stream_renamed(const std::string& from, const std::string& to) {
  return {.action = Correction::Action::rename_stream, .streams = {from}, .new_name = to};
}

Correction field_renamed(const std::string& from, const std::string& to) {
  return {.action = Correction::Action::rename_field,
          .streams = {"air"},
          .old_name = from,
          .new_name = to};
}

Correction room_renamed(const std::string& from, const std::string& to) {
  return {.action = Correction::Action::rename_tag,
          .streams = {"air"},
          .tags = {{"room", {from}}},
          .set = {{"room", to}},
          .columns = {{"room", Correction::Column::Kind::tag, "room"}}};
}

TEST(Panels, FollowAChainOfRenames) {
  EXPECT_EQ(present_parameters("stream=air&field=t&with=soil&tag.room=hall&group=room&span=5",
                               {room_renamed("hall", "big hall"), field_renamed("t", "warmth"),
                                field_renamed("room", "place"), stream_renamed("air", "a"),
                                stream_renamed("a", "b")}),
            "stream=b&field=warmth&with=soil&with_field=t&tag.place=big%20hall&tag.room=hall"
            "&group=place&span=5");
}

TEST(Panels, ANameThatIsInUseAgainMeansItsNewOwner) {
  const std::string panel = "stream=air&field=t&tag.room=hall";
  for (const series::Corrections& corrections :
       {series::Corrections{stream_renamed("air", "old"), stream_renamed("soil", "air")},
        {field_renamed("t", "old"), field_renamed("u", "t")},
        {room_renamed("hall", "old"), room_renamed("shed", "hall")}})
    EXPECT_EQ(present_parameters(panel, corrections), panel);
}

TEST(Panels, KeepAValueThatOtherDevicesStillHave) {
  Correction of_one = room_renamed("hall", "lobby"), undone = stream_renamed("air", "b");
  of_one.nodes = {"01"};
  undone.undone = true;
  EXPECT_EQ(present_parameters("stream=air&field=t&tag.room=hall", {of_one, undone}),
            "stream=air&field=t&tag.room=hall&tag.room=lobby");
}

}  // namespace
}  // namespace dunlin::gateway
