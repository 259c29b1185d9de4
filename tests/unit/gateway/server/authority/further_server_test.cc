#include "gateway/server/authority/further_server.h"

#include <gmock/gmock.h>

#include <filesystem>

#include "common/base/os/files.h"
#include "common/base/time/wall_clock.h"
#include "gateway/server/authority/join_tokens.h"
#include "gateway/server/authority/local_server.h"
#include "tests/support/temp_dir.h"

namespace dunlin::server {
namespace {

using nlohmann::json;
using testing::HasSubstr;
using testing::Not;

class FurtherServer : public testing::Test {
 protected:
  FurtherServer() {
    EXPECT_TRUE(fleet_.serve_here({admit("first", "gateway"), 8883, 7443, {"one"}}, now_).ok());
    entry_ = {admit("second", "gateway"), 8883, 7443, {"two"}};
  }

  NodeId admit(const std::string& name, const std::string& role) {
    const auto key = security::NodeKey::generate().value();
    const security::Member member{"mountain", "default", role, name, role == "gateway"};
    return fleet_.admit(key->public_key(), member, now_, 100).value().node();
  }
  security::Token token(const std::string& role, bool manages) {
    return make_join_token(fleet_, {{"", "default", role, "", manages}, 1, now_ + kUtcDay}, now_)
        .value();
  }
  Follower follower_in(const std::string& name) {
    std::filesystem::create_directories(folder_.file(name) + "/broker");
    return Follower::open(folder_.file(name), fleet_.authority()).value();
  }
  Result<json> ask(Follower& from, const security::Token* proof = nullptr) {
    json body = from.registration(entry_, proof).value();
    body["gateway"] = sender_.value_or(entry_.gateway).to_string();
    return answer_server(fleet_, body, now_);
  }
  void join() {
    const security::Token proof = token("gateway", true);
    ASSERT_TRUE(follower_.take(ask(follower_, &proof).value()).ok());
  }
  std::string access_list() const {
    return read_small_file(folder_.file("two/broker/acl")).value();
  }

  test::TempDir folder_;
  UtcMicros now_ = utc_now();
  Fleet fleet_ =
      Fleet::create(folder_.file("one"), {"mountain", {"one"}, 8883, "", ""}, now_).value();
  Follower follower_ = follower_in("two");
  security::Server entry_;
  std::optional<NodeId> sender_;
};

TEST_F(FurtherServer, AManagingGatewayNeedsAFittingTokenToBecomeOne) {
  EXPECT_FALSE(ask(follower_).ok());
  security::Token guessed = token("gateway", true);
  guessed.secret[0] ^= 1;
  for (const security::Token& each : {token("agent", false), token("gateway", false), guessed})
    EXPECT_FALSE(ask(follower_, &each).ok());
  const security::Token expired = token("gateway", true);
  now_ += 2 * kUtcDay;
  EXPECT_FALSE(ask(follower_, &expired).ok());
  EXPECT_EQ(fleet_.addresses().servers.servers.size(), 1U);
  join();
  EXPECT_THAT(fleet_.addresses().broker_urls(),
              testing::ElementsAre("mqtts://one:8883", "mqtts://two:8883"));
  EXPECT_TRUE(ask(follower_).ok());
}

TEST_F(FurtherServer, OneTokenMakesOneServer) {
  const security::Token proof = token("gateway", true);
  ASSERT_TRUE(ask(follower_, &proof).ok());
  entry_.gateway = admit("third", "gateway");
  Follower third = follower_in("three");
  EXPECT_FALSE(ask(third, &proof).ok());
}

TEST_F(FurtherServer, OnlyItsBrokersKeyChangesItsEntry) {
  const security::Token proof = token("gateway", true);
  ASSERT_TRUE(ask(follower_, &proof).ok());
  entry_.hosts = {"thief"};
  Follower thief = follower_in("thief");
  EXPECT_FALSE(ask(thief).ok());
  EXPECT_FALSE(ask(thief, &proof).ok());
  sender_ = admit("third", "gateway");
  EXPECT_FALSE(ask(follower_).ok());
  EXPECT_THAT(write_server_list(fleet_.addresses().servers), Not(HasSubstr("thief")));
}

TEST_F(FurtherServer, ItsGatewayCannotUndoARevocation) {
  const NodeId pond = admit("pond", "agent");
  const security::Token proof = token("gateway", true);
  const json old = ask(follower_, &proof).value();
  ASSERT_TRUE(follower_.take(old).ok());
  EXPECT_THAT(access_list(), HasSubstr("user " + pond.to_string()));
  ASSERT_TRUE(fleet_.lock_out(pond, now_).ok());
  json forged = ask(follower_).value();
  std::string text = forged["answer"];
  forged["answer"] = text.replace(text.find("a bridge"), 1, "b");
  EXPECT_FALSE(follower_.take(forged).ok());
  ASSERT_TRUE(follower_.take(ask(follower_).value()).ok());
  EXPECT_FALSE(follower_.take(old).ok());
  EXPECT_THAT(access_list(), Not(HasSubstr(pond.to_string())));
}

TEST_F(FurtherServer, ARestoredAuthorityDoesNotUndoARevocation) {
  const NodeId pond = admit("pond", "agent");
  join();
  std::filesystem::copy(folder_.file("one"), folder_.file("backup"),
                        std::filesystem::copy_options::recursive);
  ASSERT_TRUE(fleet_.lock_out(pond, now_).ok());
  ASSERT_TRUE(follower_.take(ask(follower_).value()).ok());
  Fleet restored = Fleet::open(folder_.file("backup")).value();
  json body = follower_.registration(entry_).value();
  body["gateway"] = entry_.gateway.to_string();
  ASSERT_TRUE(follower_.take(answer_server(restored, body, now_).value()).ok());
  EXPECT_THAT(access_list(), Not(HasSubstr(pond.to_string())));
}

TEST_F(FurtherServer, ARevokedOneLosesItsBridgeAndItsPlace) {
  join();
  ASSERT_TRUE(fleet_.lock_out(entry_.gateway, now_).ok());
  EXPECT_THAT(fleet_.rights().value(), Not(HasSubstr("a bridge")));
  EXPECT_FALSE(ask(follower_).ok());
  ASSERT_TRUE(fleet_.drop_revoked_servers(now_).ok());
  EXPECT_EQ(fleet_.addresses().servers.find(entry_.gateway), nullptr);
}

}  // namespace
}  // namespace dunlin::server
