#include "gateway/rules/wording.h"

#include <gtest/gtest.h>

namespace dunlin::gateway {
namespace {

TEST(Wording, RoundsNoValueOntoItsLimit) {
  const auto reading = [](const char* text, const std::string& values) {
    const rules::Condition condition = rules::Condition::parse(text).value();
    return Wording("", true).reading({condition, "01", "pond", ""}, values);
  };
  EXPECT_EQ(reading("a.t > -15", "-9.19999980927"), "t −9.2");
  EXPECT_EQ(reading("a.t > -15", "-14.99961234"), "t −14.9996");
  EXPECT_EQ(reading("a.t > 5", "1234567.81"), "t 1234567.8");
  EXPECT_EQ(reading("a.t > 5 or a.u > 1 or a.v == x", "t=6.123456, v=b, c"), "t 6.12, v b, c");
  EXPECT_EQ(reading("a missing for 1h", ""), "");
}

TEST(Wording, TellsTwoStationsApart) {
  const auto label = [](const char* text) {
    const rules::Condition condition = rules::Condition::parse(text).value();
    return Wording("", true).sensor(
        {condition, "01", "pond", R"({"sensor":"Outdoor","station":"6537"})"});
  };
  EXPECT_EQ(label("ecowitt.t < 0"), "Outdoor, 6537");
}

TEST(Wording, SaysWhichLimitAValueHasPassed) {
  const auto summary = [](const char* text, const char* values, const char* tags = "",
                          Wording::Tense tense = Wording::Tense::fires) {
    const rules::Condition condition = rules::Condition::parse(text).value();
    return Wording("", false).summary({condition, "01", "pond", tags}, values, tense);
  };
  EXPECT_EQ(summary("a.t > 8 or a.t < 2 for 90m", "1"), "pond: t is at 1, below 2 for 90 minutes.");
  EXPECT_EQ(summary("a.t > 8 for 1h", "7", "", Wording::Tense::ended), "pond: t is at 7.");
  EXPECT_EQ(summary("a.t >= -8", "-8", R"({"room":"hall","unit":"left"})", Wording::Tense::fired),
            "left (hall, pond): t was at −8, at or above −8.");
  EXPECT_EQ(summary("a.t > 1 and a.u > 2", "t=3, u=4", R"({"room":"hall"})"),
            "pond (hall) has t 3, u 4.");
  EXPECT_EQ(summary("a missing for 1d", ""), "pond has sent no a readings for 1 day.");
}

}  // namespace
}  // namespace dunlin::gateway
