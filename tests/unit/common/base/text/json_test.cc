#include "common/base/text/json.h"

#include <gtest/gtest.h>

namespace dunlin {
namespace {

std::string nested_arrays(std::size_t depth) {
  return std::string(depth, '[') + std::string(depth, ']');
}

TEST(Json, TheDepthIsBounded) {
  EXPECT_TRUE(parse_json(nested_arrays(100)).is_array());
  EXPECT_TRUE(parse_json(nested_arrays(101)).is_discarded());
  EXPECT_TRUE(parse_json("{\"a\":" + nested_arrays(140'000) + "}").is_discarded());
  EXPECT_TRUE(parse_json("[" + nested_arrays(99) + "," + nested_arrays(99) + "]").is_array());
}

TEST(Json, BracketsInTextsDoNotCount) {
  EXPECT_TRUE(parse_json(R"("\")" + std::string(200, '[') + "\"").is_string());
  EXPECT_TRUE(parse_json("[\"" + std::string(200, ']') + R"(\\",)" + nested_arrays(100) + "]")
                  .is_discarded());
}

}  // namespace
}  // namespace dunlin
