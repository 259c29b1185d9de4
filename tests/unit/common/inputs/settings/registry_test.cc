#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>

#include "common/inputs/hardware/chips.h"
#include "common/inputs/input.h"
#include "tests/support/fake_sink.h"

namespace dunlin::inputs {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;

TEST(InputRegistry, EveryFolderIsInTheList) {
  std::vector<std::string> folders = chip_types();
  folders.push_back(OneWire::kType);
  for (const auto& entry :
       std::filesystem::directory_iterator(DUNLIN_SOURCE_DIR "/common/inputs/drivers")) {
    folders.push_back(entry.path().filename());
  }
  EXPECT_THAT(input_types(), ::testing::UnorderedElementsAreArray(folders));
}

TEST(InputRegistry, SuggestsTheNearestTypeForAnUnknownOne) {
  EXPECT_THAT(test::make_input("type = \"hots\"\n").errors,
              ElementsAre(HasSubstr("did you mean \"host\"?")));
  EXPECT_THAT(test::make_input("").errors, ElementsAre(HasSubstr("[[input]] type: missing")));
}

TEST(InputRegistry, UnknownKeysOfADriverAreErrors) {
  EXPECT_THAT(
      test::make_input("type = \"host\"\nintervall = \"5s\"\n").errors,
      ElementsAre("test.toml:3: [[input]] intervall: unknown key; did you mean \"interval\"?"));
}

TEST(WaitFor, EndsAtTheTimeoutOrOnAStopRequest) {
  std::stop_source source;
  EXPECT_TRUE(wait_for(source.get_token(), std::chrono::milliseconds(1)));
  source.request_stop();
  EXPECT_FALSE(wait_for(source.get_token(), std::chrono::hours(1)));
}

TEST(Inputs, RefuseKeysThatWouldHaveNoEffect) {
  const std::string mqtt = "type = 'mqtt'\nurl = 'mqtt://x'\ntopics = ['#']\n";
  for (const std::string& keys :
       {mqtt + "ignore = ['a']\n[input.fields]\nt = 't'\n", mqtt + "time_format = 'unix'\n",
        mqtt + "password_file = '/dev/null'\n", mqtt + "format = 'senml'\neach = 'all'\n",
        std::string("type = 'csv'\nfile = 'a.csv'\ntime = ''\ntime_format = 'unix'\n"),
        std::string("type = 'modbus'\nurl = 'tcp://x'\n[[input.register]]\nfield = 'a'\n"
                    "address = 1\nword_order = 'little'\n")})
    EXPECT_EQ(test::make_input(keys).errors.size(), 1U) << keys;
}

}  // namespace
}  // namespace dunlin::inputs
