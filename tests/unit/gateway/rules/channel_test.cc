#include "gateway/rules/channel.h"

#include <gmock/gmock.h>

namespace dunlin::gateway {
namespace {

std::string channel_mistakes(const std::string& keys) {
  auto document =
      config::Document::parse("[[channel]]\nname = 'ops'\n" + keys, "g.toml", {}).value();
  read_channels(document.root());
  return testing::PrintToString(document.mistakes());
}

TEST(Channel, RefusesUnsafeSettingsWithoutQuotingSecrets) {
  using testing::HasSubstr;
  EXPECT_EQ(channel_mistakes("type = 'webhook'\nurl = 'https://example.org/x'"), "{}");
  EXPECT_EQ(channel_mistakes("type = 'webhook'\nurl = 'http://[::1]:80/x'"), "{}");
  EXPECT_THAT(channel_mistakes("type = 'webhook'\nurl = 'http://example.org/secret'"),
              testing::AllOf(HasSubstr("is not encrypted"), testing::Not(HasSubstr("secret"))));
  EXPECT_THAT(channel_mistakes("type = 'webhook'\nurl = 'file:///etc/passwd'"),
              HasSubstr("https://"));
  EXPECT_THAT(channel_mistakes("type = 'mail'\nurl = 'smtp://a.org'\nfrom = 'a@a.org'\nto = 'b'"),
              HasSubstr("to: should be"));
  EXPECT_THAT(channel_mistakes("type = 'mqtt'\nurl = 'mqtt://example.org'"),
              HasSubstr("encryption"));
  EXPECT_THAT(channel_mistakes("type = 'pigeon'"), HasSubstr("webhook, mail or mqtt"));
}

TEST(Channel, AMessageKeepsItsIdAndHasOneLine) {
  const manage::Alert alert{"firing", "a.b > 1", "device", {7}, "2"};
  const Message message = message_of({"f", "warm", "01", "pond\r\nBcc: x"}, alert, 0);
  EXPECT_EQ(message.id, message_of({"f", "warm", "01", "renamed"}, alert, 3).id);
  EXPECT_NE(message.id, message_of({"f", "warm", "02", "pond"}, alert, 0).id);
  EXPECT_EQ(message.text.find_first_of("\r\n"), std::string::npos);
}

}  // namespace
}  // namespace dunlin::gateway
