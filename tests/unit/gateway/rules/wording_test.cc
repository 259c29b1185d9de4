#include "gateway/rules/wording.h"

#include <gtest/gtest.h>

namespace dunlin::gateway {
namespace {

TEST(Wording, RoundsNoValueOntoItsLimit) {
  const auto reading = [](const char* text, const std::string& values) {
    const rules::Condition condition = rules::Condition::parse(text).value();
    return Wording("", true).reading({condition, "01", "pond", ""}, values);
  };
  EXPECT_EQ(reading("a.t > -15", "-9.19999980927"), "t -9.2");
  EXPECT_EQ(reading("a.t > -15", "-14.99961234"), "t -14.9996");
  EXPECT_EQ(reading("a.t > 5", "1234567.81"), "t 1234567.8");
  EXPECT_EQ(reading("a.t > 5 or a.u > 1 or a.v == x", "t=6.123456, v=b, c"), "t 6.12, v b, c");
  EXPECT_EQ(reading("a missing for 1h", ""), "");
}

TEST(Wording, TellsTwoStationsApart) {
  const auto label = [](const char* text) {
    const rules::Condition condition = rules::Condition::parse(text).value();
    return Wording("", true).label(
        {condition, "01", "pond", R"({"sensor":"Outdoor","station":"6537"})"});
  };
  EXPECT_EQ(label("ecowitt.t < 0"), "Outdoor, 6537");
}

}  // namespace
}  // namespace dunlin::gateway
