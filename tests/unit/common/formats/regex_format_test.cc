#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "tests/support/fake_sink.h"

namespace dunlin::formats {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;

TEST(RegexFormat, NamedGroupsBecomeFieldsTagsAndTheTime) {
  const auto made = test::make_input(R"toml(type = 'stdin'
format = 'regex'
pattern = ['^(?P<time>\S+) probe (?<probe>\d+):', 'T=(?P<t>\S+)(?: H=(?P<h>\d+))?', '(?P<t>\d+)°C']
tags = ['probe']
timezone = '+01:00'
fields.t = 'temperature:decimal(1):Cel')toml");
  ASSERT_THAT(made.errors, testing::IsEmpty());
  test::FakeSink sink;
  ASSERT_TRUE(made.input
                  ->take_sample({"booting\n2023-01-01T01:00:00 probe 007: T=21.5 H=040 9°C\n"
                                 "2023-01-01T01:00:01 probe 007: idle\n7°C\nlater probe 1: T=1\n"},
                                sink)
                  .ok());
  EXPECT_THAT(sink.lines(), ElementsAre("stdin 1672531200000000 probe='007' temperature=215 h=40",
                                        "stdin 1700000000000000 temperature=70"));
  ASSERT_EQ(sink.reports().size(), 1u);
  EXPECT_EQ(sink.reports()[0].where, "message:5");
}

TEST(RegexFormat, KeysAreChecked) {
  for (const auto& [keys, error] :
       {std::pair("", "needs 1 to 64 patterns"),
        {"pattern = '(?P<a>'", "is invalid"},
        {"pattern = '(a)'", "needs a named group"},
        {"pattern = '(?P<a>.)'\ntags = ['b']", "no pattern has the group"},
        {"pattern = '(?P<a>.)'\nfields.b = 'b'", "no pattern has the group"},
        {"pattern = '(?P<a>.)'\ntime = 'b'", "no pattern has the group"}})
    EXPECT_THAT(test::make_input("type = 'stdin'\nformat = 'regex'\n" + std::string(keys)).errors,
                ElementsAre(HasSubstr(error)));
}

}  // namespace
}  // namespace dunlin::formats
