#include "common/formats/text.h"

#include <gtest/gtest.h>

namespace dunlin::formats {
namespace {

TEST(Text, ExcerptsAreBoundedAndPrintable) {
  EXPECT_EQ(excerpt("abc"), "\"abc\"");
  EXPECT_EQ(excerpt("Küche, 21 °C\u009b"), "\"Küche, 21 °C?\"");
  EXPECT_EQ(excerpt("a\nb\xff"), "\"a?b?\"");
  EXPECT_EQ(excerpt(std::string(1000, 'x')).size(), 65u);
}

TEST(Text, StreamNamesAreCleaned) {
  EXPECT_EQ(stream_name_from("zigbee/living room"), "zigbee/living_room");
  EXPECT_EQ(stream_name_from("\xd0\x9a, \xc3\xa4"), "\xd0\x9a__\xc3\xa4");
  EXPECT_EQ(stream_name_from("a\xc3"), "a_");
  EXPECT_EQ(stream_name_from(std::string(127, 'a') + "\xc3\xa4").size(), 127u);
  EXPECT_EQ(stream_name_from(std::string(500, 'a')).size(), 128u);
  EXPECT_EQ(stream_name_from(""), "");
}

}  // namespace
}  // namespace dunlin::formats
