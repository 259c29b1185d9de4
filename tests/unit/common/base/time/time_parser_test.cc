#include "common/base/time/time_parser.h"

#include <gtest/gtest.h>

namespace dunlin {
namespace {

TEST(TimeArgument, RefusesOtherUnitsThanMicroseconds) {
  for (const char* text : {"1797206400", "1797206400000", "1797206400000000000"})
    EXPECT_FALSE(parse_time_argument(text).ok()) << text;
  for (const char* text : {"0", "1797206400000000", "1970-01-01 00:30"})
    EXPECT_TRUE(parse_time_argument(text).ok()) << text;
}

}  // namespace
}  // namespace dunlin
