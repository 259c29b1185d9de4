#include "common/security/server_list.h"

#include <gmock/gmock.h>

#include "common/node/known_servers.h"
#include "tests/support/temp_dir.h"
#include "tests/support/vectors/golden.h"

namespace dunlin::security {
namespace {

using testing::ElementsAre;
using Heard = node::KnownServers::Heard;

constexpr Validity kForEver{0, 4'000'000'000'000'000};

class ServerListTest : public testing::Test {
 protected:
  ServerListTest() {
    const auto key = NodeKey::generate().value();
    const Member member{"mountain", "north", "agent", "pond"};
    bundle_.emplace(Bundle{{authority_.issue(key->public_key(), member, kForEver).value(),
                            authority_.certificate(),
                            {"mqtts://old:8883", "https://old:7443", signed_list(1, {"old"})}},
                           key->to_pem().value()});
    EXPECT_TRUE(install(*bundle_, data_dir_).ok());
  }

  ServerList signed_list(UtcMicros version, std::vector<std::string> hosts) {
    ServerList list{version, {{{}, 8883, 7443, std::move(hosts)}}};
    EXPECT_TRUE(list.sign(authority_.key()).ok());
    return list;
  }
  Addresses stored() const { return load_membership(data_dir_).value()->addresses; }

  test::TempDir folder_;
  std::string data_dir_ = folder_.file("data");
  Authority authority_ =
      Authority::create(NodeKey::generate().value(), "mountain", kForEver).value();
  std::optional<Bundle> bundle_;
};

TEST_F(ServerListTest, MatchesTheGoldenVector) {
  ServerList list{1'798'946'723'000'000,
                  {{NodeId::from_string(std::string(32, '1')).value(),
                    8883,
                    7443,
                    {"one.example.org", "one.local"}},
                   {NodeId::from_string(std::string(32, '2')).value(), 443, 443, {"192.0.2.2"}}}};
  list.signature.fill(0x5a);
  const std::string text = write_server_list(list);
  auto golden =
      test::expect_golden("servers.txt", "The list of servers (wire_format.md, \"Server list\").",
                          {{"two", "two servers, with a signature that is only a placeholder",
                            Bytes(text.begin(), text.end())}});
  EXPECT_EQ(read_server_list(as_text(golden["two"])).value(), list);
  EXPECT_THAT(list.broker_urls(), ElementsAre("mqtts://one.example.org:8883",
                                              "mqtts://192.0.2.2:443", "mqtts://one.local:8883"));
}

TEST_F(ServerListTest, NoChangedBitGivesAnotherValidList) {
  const ServerList list = signed_list(2, {"new"});
  test::for_each_flip(as_bytes(write_server_list(list)),
                      [&](const Bytes& changed, std::size_t bit) {
                        const Result<ServerList> read = read_server_list(as_text(changed));
                        if (read.ok() && *read != list) {
                          EXPECT_FALSE(read->verify(authority_.certificate()).ok()) << bit;
                        }
                      });
}

TEST_F(ServerListTest, RefusesHostsThatCouldBreakAConfiguration) {
  const std::string begin = std::string(32, '1') + ",1,2,";
  EXPECT_TRUE(read_server(begin + "a-b.example").ok());
  for (const char* const host : {"", "a\nplugin x", "a b", "a:1", "0.0.0.0", "a,b,c,d,e,f,g,h,i,j"})
    EXPECT_FALSE(read_server(begin + host).ok()) << host;
}

TEST_F(ServerListTest, AMemberTakesOnlyNewerListsOfItsAuthority) {
  node::KnownServers known(data_dir_, stored(), true);
  EXPECT_EQ(known.hear(write_server_list(signed_list(5, {"new", "old"}))), Heard::newer);
  EXPECT_THAT(known.broker_urls(), ElementsAre("mqtts://old:8883", "mqtts://new:8883"));
  EXPECT_EQ(known.hear(known.text()), Heard::same);
  EXPECT_EQ(known.hear(write_server_list(signed_list(4, {"older"}))), Heard::unusable);
  ServerList forged = signed_list(6, {"thief"});
  ASSERT_TRUE(forged.sign(*NodeKey::generate().value()).ok());
  EXPECT_EQ(known.hear(write_server_list(forged)), Heard::unusable);
  EXPECT_EQ(known.capability(), "servers/5");

  EXPECT_EQ(known.hear(write_server_list(signed_list(7, {"new"}))), Heard::newer);
  EXPECT_THAT(stored().broker_urls(), ElementsAre("mqtts://new:8883"));
  EXPECT_THAT(stored().gateway_urls(), ElementsAre("https://new:7443"));
}

TEST_F(ServerListTest, AnOldBundleLeavesTheNewerList) {
  ASSERT_TRUE(install(signed_list(2, {"new"}), data_dir_).ok());
  ASSERT_TRUE(install(*bundle_, data_dir_).ok());
  EXPECT_THAT(stored().broker_urls(), ElementsAre("mqtts://new:8883"));
}

TEST_F(ServerListTest, AMemberWithItsOwnBrokerKeepsIt) {
  node::KnownServers known(data_dir_, stored(), false);
  EXPECT_EQ(known.hear(write_server_list(signed_list(2, {"new"}))), Heard::newer);
  EXPECT_THAT(known.broker_urls(), ElementsAre());
  EXPECT_EQ(known.capability(), "");
}

}  // namespace
}  // namespace dunlin::security
