#include "gateway/rules/message.h"

#include <gmock/gmock.h>

#include <nlohmann/json.hpp>

namespace dunlin::gateway {
namespace {

class MessageFormatTest : public testing::Test {
 protected:
  // Returns the errors of the keys.
  std::string configure(const std::string& keys) {
    auto document = config::Document::parse(keys, "g.toml", {}).value();
    format_ = MessageFormat(document.root(), "webhook");
    return testing::PrintToString(document.errors());
  }
  void add(const std::string& unit, const std::string& value) {
    const std::string series = rules::series_key({{"shop", "a"}, {"unit", unit}});
    alerts_.push_back(message_of({"f", "warm", "01", "pond", series, unit},
                                 {rules::State::firing, "a.t > 1", "device", {7}, value}, nullptr));
  }
  Message message() const { return format_.compose(alerts_); }

  MessageFormat format_;
  std::vector<Message> alerts_;
};

TEST_F(MessageFormatTest, AGroupNamesItsFirstSensorsAndHasAllAlerts) {
  for (int i = 0; i < 20; ++i) add(std::to_string(i), "5");
  EXPECT_THAT(
      message().text,
      testing::AllOf(testing::StartsWith("FIRING warm on 20 sensors: a.t > 1. 0: 5; 1: 5; "),
                     testing::EndsWith(" and 12 more")));
  const auto body = nlohmann::json::parse(message().body);
  EXPECT_EQ(body["alerts"].size(), 20U);
  EXPECT_EQ(body["device"], "pond");
  EXPECT_EQ(body["tags"].dump(), R"({"shop":"a","unit":null})");
  ASSERT_EQ(configure("title = '{{count}}: {{tags.unit}}'\ntext = '{{tags.unit}} is {{value}}'"),
            "{}");
  alerts_.resize(2);
  EXPECT_EQ(message().title, "2: 0, 1");
  EXPECT_EQ(message().text, "FIRING warm on 2 sensors: 0 is 5; 1 is 5");
}

TEST_F(MessageFormatTest, ValuesOfDevicesCannotBreakOut) {
  const std::string hostile = "\",\"x\":\"\\\r\nX-Evil: {{fleet}} &a=<!here> @all";
  add(hostile, "5");
  ASSERT_EQ(configure(R"(body = '{"a":{"unit":"{{tags.unit}}","n":{{count}}}}'
                         headers = {X-Unit = '{{tags.unit}}'})"),
            "{}");
  EXPECT_EQ(nlohmann::json::parse(message().body),
            (nlohmann::json{{"a", {{"unit", hostile}, {"n", 1}}}}));
  EXPECT_EQ(message().headers.back().find_first_of("\r\n"), std::string::npos);
  ASSERT_EQ(configure("body = 'm={{tags.unit}}'\n"
                      "headers = {content-type = 'application/x-www-form-urlencoded'}"),
            "{}");
  EXPECT_THAT(message().body, testing::MatchesRegex("m=[%a-zA-Z0-9]+"));
  ASSERT_EQ(configure(R"(body = '"{{text | chat}}"')"), "{}");
  EXPECT_THAT(message().body, testing::Not(testing::ContainsRegex("<!here|@all")));
}

TEST_F(MessageFormatTest, RefusesTemplatesThatCannotWork) {
  const std::pair<const char*, const char*> instances[] = {
      {"text = '{{valeu}}'", "did you mean"},
      {"text = '{{value'", "has no }}"},
      {"text = '{{#firing}}'", "is missing"},
      {"text = '{{value | upper}}'", "only filter"},
      {R"(body = '{"v": {{value}}}')", "no valid JSON"},
      {R"(body = '[{{#alerts}}"{{id}}"{{/alerts}}]')", "no valid JSON"},
      {"body = 'x'\nheaders = {Content-Type = 'text/html'}", "can be escaped"},
      {"headers = {Content-Length = '1'}", "cannot have"}};
  for (const auto& [keys, advice] : instances)
    EXPECT_THAT(configure(keys), testing::HasSubstr(advice)) << keys;
}

}  // namespace
}  // namespace dunlin::gateway
