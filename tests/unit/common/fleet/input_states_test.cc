#include "common/fleet/input_states.h"

#include <gtest/gtest.h>

namespace dunlin::fleet {
namespace {

TEST(InputStatesTest, SurviveTheirTextAndTheirCapability) {
  const InputStates inputs{{"board", "thermal", "failing", "no such file", std::chrono::seconds(7)},
                           {"host", "host"}};
  EXPECT_EQ(inputs_from("not an input\n" + inputs_text(inputs)), inputs);
  EXPECT_EQ(inputs_capability(inputs), "inputs/board:thermal,host");
  EXPECT_EQ(inputs_announced("inputs/board:thermal,host"),
            (InputStates{{"board", "thermal"}, {"host", "host"}}));
  EXPECT_EQ(inputs_announced("inputs/"), InputStates());
  EXPECT_FALSE(inputs_announced("managed"));
  EXPECT_FALSE(inputs_capability(InputStates(30, {"host", "host"})));
}

TEST(InputStatesTest, NameTheAwaitedStreamInAFurtherColumn) {
  const InputStates inputs{{.id = "a", .type = "mqtt", .state = "waiting", .awaited_stream = "air"},
                           {"host", "host"}};
  EXPECT_EQ(inputs_text(inputs), "a\tmqtt\twaiting\t0\t\tair\nhost\thost\tok\t0\t\n");
  EXPECT_EQ(inputs_from(inputs_text(inputs)), inputs);
}

TEST(InputStatesTest, KeepSecretsAndLineBreaksOutOfErrors) {
  const auto shown = [](const std::string& error) {
    return inputs_from(inputs_text({{"a", "mqtt", "failing", error}})).at(0).error;
  };
  EXPECT_EQ(shown("mqtt://ada:s3 c@r/t@hub:1883 refused"), "mqtt://hub:1883 refused");
  EXPECT_EQ(shown("http://hub/a?token=secret failed"), "http://hub/a failed");
  EXPECT_EQ(shown("one\ntwo\tthree"), "one two three");
}

}  // namespace
}  // namespace dunlin::fleet
