#include "common/fleet/silent_sensors.h"

#include <gtest/gtest.h>

#include "common/core/replication/messages.h"

namespace dunlin::fleet {
namespace {

TEST(SilentSensors, KeepsWholeNamesWithinTheRoomOfAVector) {
  SilentSensors silent{40, {{"cold", {{"unit", std::string(400, 'x')}}}}};
  silent.named.resize(40, {"cold", {{"unit", "a\", \"b: c"}}});
  const std::string data = silent.encode();
  EXPECT_LE(data.size(), replication::kProblemCauseBytesMax);
  const SilentSensors read = SilentSensors::decode(data).value_or(SilentSensors());
  EXPECT_EQ(read.count, 40U);
  ASSERT_GT(read.named.size(), 5U);
  EXPECT_EQ(read.named[0].tags, silent.named[1].tags);
  EXPECT_TRUE(read.notice().cause.ends_with(" and others."));
}

TEST(SilentSensors, RefusesOtherTexts) {
  for (const char* const text :
       {"", "1 series has had no reading.", "[]", R"({"count":-1,"series":[]})",
        R"({"count":0,"series":[]})", R"({"count":1,"series":[["a",{}],["b",{}]]})",
        R"({"count":1,"series":[["a"]]})", R"({"count":1,"series":[["a",{"b":1}]]})"})
    EXPECT_FALSE(SilentSensors::decode(text).has_value()) << text;
}

}  // namespace
}  // namespace dunlin::fleet
