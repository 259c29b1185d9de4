#include "gateway/rules/channel_store.h"

#include <gmock/gmock.h>

#include "common/security/private_file.h"
#include "tests/support/temp_dir.h"

namespace dunlin::gateway {
namespace {

class ChannelStoreTest : public testing::Test {
 protected:
  // Returns the error, or "". The settings are those of a webhook, unless `members` has a type.
  std::string put(const std::string& members, const std::string& name = "ops") {
    const Result<void> done =
        store_.put(name, nlohmann::json::parse(R"({"type": "webhook", )" + members + "}"));
    return done.ok() ? "" : done.error().context;
  }
  std::string saved() const {
    return security::read_private_file(folder_.file("channels.json")).value();
  }

  const std::string url_ = R"("url": "https://a.org/hidden")";
  const test::TempDir folder_;
  ChannelStore store_{{}, folder_.file("."), true};
};

TEST_F(ChannelStoreTest, ReadsNoFilesAndNoEnvironment) {
  using testing::HasSubstr;
  for (const char* key : {"password_file", "token_file", "url_file", "ca_file", "cert_file",
                          "key_file", "body", "headers", "text", "a = 1\\nurl_file"})
    EXPECT_THAT(put(url_ + ", \"" + key + "\": \"/etc/passwd\""),
                HasSubstr("only a configuration"));
  EXPECT_THAT(put(R"("url": "file:///etc/passwd")"), HasSubstr("url: should be"));
  EXPECT_THAT(put(url_ + R"(, "timezone": "../../../etc/passwd")"), HasSubstr("not a time zone"));
  EXPECT_THAT(put(url_ + R"(, "token": "a\r\nX: b")"), HasSubstr("several lines"));
  EXPECT_THAT(put(url_ + R"(, "console_url": "javascript:1")"), HasSubstr("console_url: should"));
  ASSERT_EQ(put(url_ + R"(, "console_url": "http://a/${PATH}$${PATH}")"), "");
  EXPECT_EQ(store_.channels().at("ops").audience.console_url, "http://a/${PATH}$${PATH}/");
}

TEST_F(ChannelStoreTest, ASecretStaysWithItsDestination) {
  using testing::HasSubstr, testing::Not;
  ASSERT_EQ(put(url_ + R"(, "token": "hidden-token")"), "");
  ASSERT_EQ(put(R"("repeat": "1h")"), "");
  EXPECT_THAT(saved(), testing::AllOf(HasSubstr("hidden-token"), HasSubstr("a.org/hidden")));
  EXPECT_THAT(store_.settings("ops")->dump(), Not(HasSubstr("hidden")));
  for (const char* move : {R"("url": "https://b.org/hidden")", R"("url": "https://a.org/b")",
                           R"("plain": true)", R"("type": "ntfy")"})
    EXPECT_THAT(put(move), HasSubstr("entered again")) << move;
  EXPECT_FALSE(store_.draft("ops", {{"type", "webhook"}, {"url", "https://b.org"}}).ok());
  EXPECT_THAT(put(R"("url": "https://me:hidden@b.org")"), HasSubstr("must not contain a login"));
  ASSERT_EQ(put(R"("url": "https://b.org", "token": "")"), "");
  EXPECT_THAT(saved(), Not(HasSubstr("hidden")));
}

TEST_F(ChannelStoreTest, ReportsEachChannelThatItCannotUse) {
  ASSERT_EQ(put(url_, std::string(64, 'a')), "");
  EXPECT_THAT(put(url_, std::string(53, 'b')), testing::HasSubstr("too long together"));
  ASSERT_EQ(put(url_), "");
  EXPECT_EQ(ChannelStore({}, folder_.file("."), false).problems().size(), 2U);

  Channels configured;
  configured["ops"].type = "mail";
  ChannelStore clashing(configured, folder_.file("."), true);
  EXPECT_EQ(clashing.problems().size(), 1U);
  EXPECT_EQ(clashing.put("ops", {{"type", "webhook"}}).error().code, Errc::exists);
  ASSERT_TRUE(clashing.remove("ops").ok());
  EXPECT_TRUE(clashing.problems().empty());
  EXPECT_EQ(clashing.channels().at("ops").type, "mail");

  folder_.write("channels.json", "{");
  ChannelStore damaged({}, folder_.file("."), true);
  EXPECT_EQ(damaged.problems().size(), 1U);
  EXPECT_FALSE(damaged.put("new", {{"type", "ntfy"}, {"url", "https://a.org/b"}}).ok());
}

TEST_F(ChannelStoreTest, EachFormatHasTheLocalTimeAndALink) {
  using testing::HasSubstr;
  for (const char* type : {"webhook", "ntfy", "slack", "discord", "alertmanager"}) {
    ASSERT_EQ(put(url_ + R"(, "timezone": ["No/Where", "-03:30"], "console_url": "http://pi/d", )" +
                  "\"type\": \"" + type + "\""),
              "");
    const ConfiguredChannel& made = store_.channels().at("ops");
    const Message alert =
        message_of({"f", "a b", "01", "pond"},
                   {rules::State::firing, "a.t > 1", "device", {7, 1, 86'400'000'000}}, nullptr,
                   made.audience);
    for (const std::size_t count : {1U, 2U}) {
      const Message message = made.format.compose(std::vector<Message>(count, alert));
      EXPECT_THAT(message.body, HasSubstr("began at 1970-01-01 20:30 (UTC-3:30)."));
      EXPECT_THAT(message.body + testing::PrintToString(message.headers),
                  HasSubstr("http://pi/d/#/alerts?rule=a%20b"));
      EXPECT_EQ(nlohmann::json::accept(message.body), made.type != "ntfy") << message.body;
    }
  }
}

}  // namespace
}  // namespace dunlin::gateway
