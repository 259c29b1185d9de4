#include "gateway/server/authority/fleet_folder.h"

#include <gtest/gtest.h>
#include <mbedtls/x509_crt.h>
#include <sys/stat.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>
#include <future>
#include <sstream>

#include "agent/micro/dunlin_micro.h"
#include "common/base/owned.h"
#include "common/core/codec/segment_codec.h"
#include "common/core/log/chain.h"
#include "common/core/log/limits.h"
#include "common/core/replication/envelope.h"
#include "common/security/passphrase.h"
#include "gateway/server/authority/device_list.h"
#include "gateway/server/authority/join_tokens.h"
#include "gateway/server/authority/micro_credentials.h"
#include "gateway/server/broker/broker.h"
#include "tests/support/as_root.h"
#include "tests/support/eventually.h"
#include "tests/support/process.h"
#include "tests/support/temp_dir.h"
#include "tests/support/vectors/golden.h"

namespace dunlin::server {
namespace {

constexpr UtcMicros kNow = 1'800'000'000'000'000;

std::string read(const std::string& path) {
  std::ostringstream text;
  text << std::ifstream(path).rdbuf();
  return text.str();
}

class FleetTest : public testing::Test {
 protected:
  Fleet create() {
    return Fleet::create(
               path_, {"mountain", {"broker.example.org", "10.0.0.1"}, 8883, "https://gate:7443"},
               kNow)
        .value();
  }

  static Result<security::Bundle> add(Fleet& fleet, const security::Member& member, UtcMicros now,
                                      int days, const std::vector<std::string>& hosts = {}) {
    DUNLIN_ASSIGN(security::Bundle bundle, fleet.make_bundle(member, now, days, hosts));
    DUNLIN_TRY(fleet.record({&bundle.membership.certificate, 1}));
    return bundle;
  }

  test::TempDir folder_;
  std::string path_ = folder_.file("fleet");
};

TEST(MicroCredentialsFile, MatchesItsVectorAndRefusesDamage) {
  const Result<Bytes> key = from_hex(
      "30770201010420c9afa9d845ba75166b5c215767b1d6934e50c3db36e89b127b8a622b120f6721a00a"
      "06082a8648ce3d030107a1440342000460fed4ba255a9d31c961eb74c6356d68c049b8923b61fa6ce6"
      "69622e60f29fb67903fe1008b8bc99a41ae9e95628bc64f2f1b20c2d7e9f5177a3c294d4462299");
  const Bytes gateway = test::read_golden("keys.txt").at("public_key");
  const MicroCredentials pond{"mountain", "north",   "pond",       {{"10.0.0.1", 8883}},
                              *key,       {0xce, 1}, {0xca, 2, 3}, gateway};
  MicroCredentials two = pond;
  two.brokers.push_back({"barn", 443});
  const auto files = test::expect_golden(
      "credentials.txt",
      "The credentials of a microcontroller. Device and gateway both have the key of keys.txt.",
      {{"pond", "mountain, north, pond, 10.0.0.1:8883; the certificates are placeholders",
        write_credentials(pond)},
       {"two_brokers", "version 2: the same, and barn:443", write_credentials(two)}});
  EXPECT_TRUE(read_credentials(files.at("pond")).value() == pond);
  EXPECT_TRUE(read_credentials(files.at("two_brokers")).value() == two);
  for (const auto& each : files) {
    test::for_each_flip(each.second, [&](ByteView damaged, std::size_t bit) {
      EXPECT_FALSE(read_credentials(damaged).ok()) << bit;
      EXPECT_FALSE(read_credentials(ByteView(each.second).first(bit / 8)).ok()) << bit;
    });
  }
  Bytes file = files.at("pond");
  file[14] = 2;  // the version
  EXPECT_EQ(read_credentials(file).error().code, Errc::unsupported);
}

TEST_F(FleetTest, OnlyTheBrokerPassesTheNameCheckOfAMicrocontroller) {
  Fleet fleet = create();
  const auto passes = [&](const security::Certificate& server) {
    mbedtls_x509_crt parsed[2];
    for (mbedtls_x509_crt& each : parsed) mbedtls_x509_crt_init(&each);
    const Owned<mbedtls_x509_crt, mbedtls_x509_crt_free> shown(&parsed[0]), root(&parsed[1]);
    const Bytes& authority = fleet.authority().der();
    EXPECT_EQ(mbedtls_x509_crt_parse_der(root.get(), authority.data(), authority.size()), 0);
    EXPECT_EQ(mbedtls_x509_crt_parse_der(shown.get(), server.der().data(), server.der().size()), 0);
    std::uint32_t flags = 0;
    return mbedtls_x509_crt_verify(shown.get(), root.get(), nullptr, DUNLIN_MICRO_BROKER_NAME,
                                   &flags, nullptr, nullptr) == 0;
  };
  const auto gateway = [&](const std::string& host) {
    return fleet.make_bundle({"mountain", "north", "gateway", "gate"}, kNow, 7300, {host});
  };
  EXPECT_TRUE(passes(read_certificate(path_ + "/broker/broker.crt").value()));
  for (const char* host : {"broker.example.org", "*.invalid", "*"})
    EXPECT_FALSE(passes(gateway(host).value().membership.certificate)) << host;
  for (const char* host : {DUNLIN_MICRO_BROKER_NAME, "*.Dunlin.invalid"})
    EXPECT_FALSE(gateway(host).ok()) << host;
}

TEST_F(FleetTest, RefreshKeepsAuthorityBrokerAndOperatorValidWithTheirKeys) {
  const security::Certificate first = create().authority();
  const auto broker = [&] { return read_certificate(path_ + "/broker/broker.crt").value(); };
  const auto login = [&] { return read_certificate(path_ + "/operator.crt").value(); };
  const security::Certificate first_broker = broker(), first_login = login();
  for (const int year : {1, 11, 22, 33}) {
    const UtcMicros now = kNow + year * 365 * kUtcDay, later = now + 3650 * kUtcDay;
    ASSERT_TRUE(Fleet::open(path_).value().refresh(now).ok());
    const security::Certificate authority = read_certificate(path_ + "/broker/fleet.crt").value();
    EXPECT_EQ(succeeds(authority, first), year > 1);
    EXPECT_TRUE(verify(broker(), authority, later).ok()) << year;
    EXPECT_TRUE(verify(login(), authority, later).ok()) << year;
  }
  EXPECT_EQ(broker().node(), first_broker.node());
  EXPECT_EQ(broker().hosts(), first_broker.hosts());
  EXPECT_EQ(login().node(), first_login.node());
}

TEST_F(FleetTest, IsOpenedAsItWasMade) {
  const Bytes made = create().authority().der();
  const Fleet opened = Fleet::open(path_).value();
  EXPECT_EQ(opened.name(), "mountain");
  EXPECT_EQ(opened.addresses(),
            (security::Addresses{"mqtts://broker.example.org:8883", "https://gate:7443"}));
  EXPECT_EQ(opened.authority().der(), made);
  EXPECT_EQ(std::filesystem::status(path_ + "/authority.key").permissions(),
            std::filesystem::perms(0600));
  const auto again = Fleet::create(path_, {"valley", {"b"}}, kNow);
  EXPECT_EQ(again.error().code, Errc::exists);
  EXPECT_EQ(Fleet::open(folder_.file("none")).error().code, Errc::not_found);
}

TEST_F(FleetTest, AnInterruptedCreationCanBeRepeated) {
  const Fleet::Plan plan{"mountain", {"b"}};
  create();
  // Simulate a create() that was interrupted before it wrote its last file, the authority's key.
  std::filesystem::remove(path_ + "/authority.key");
  {
    Fleet fleet = Fleet::create(path_, plan, kNow).value();
    EXPECT_TRUE(add(fleet, {"mountain", "north", "agent", "pond"}, kNow, 10).ok());
  }
  // create() must not overwrite a fleet that has members, even if the operator has moved the
  // authority's key elsewhere.
  std::filesystem::remove(path_ + "/authority.key");
  EXPECT_EQ(Fleet::create(path_, plan, kNow).error().code, Errc::exists);
  EXPECT_TRUE(Fleet::open(path_)->revocations().ok());
}

TEST_F(FleetTest, ConcurrentCreationsMakeOneFleet) {
  const Fleet::Plan plan{"mountain", {"b"}};
  auto other =
      std::async(std::launch::async, [&] { return Fleet::create(path_, plan, kNow).ok(); });
  const bool own = Fleet::create(path_, plan, kNow).ok();
  EXPECT_NE(own, other.get());
  EXPECT_TRUE(Fleet::open(path_)->unlock().ok());
}

TEST_F(FleetTest, APassphraseProtectsTheAuthoritysKey) {
  ASSERT_TRUE(Fleet::create(path_, {"mountain", {"b"}, 8883, "", "correct horse"}, kNow).ok());
  EXPECT_TRUE(security::is_locked(read(path_ + "/authority.key")));
  const security::Member pond{"mountain", "north", "agent", "pond"};
  int asked = 0;
  std::string typed = "correct";
  const Fleet::Passphrase passphrase = [&]() -> Result<std::string> {
    ++asked;
    return typed;
  };
  // Commands that only read need no passphrase.
  EXPECT_TRUE(Fleet::open(path_)->members().all().ok());
  EXPECT_TRUE(Fleet::open(path_)->revocations().ok());
  EXPECT_EQ(Fleet::open(path_)->make_bundle(pond, kNow, 10).error().code, Errc::invalid_argument);
  EXPECT_EQ(Fleet::open(path_, passphrase)->make_bundle(pond, kNow, 10).error().code,
            Errc::untrusted);
  EXPECT_TRUE(Fleet::open(path_)->members().all()->empty());
  typed = "correct horse";
  asked = 0;
  Fleet fleet = Fleet::open(path_, passphrase).value();
  EXPECT_EQ(asked, 0);
  EXPECT_TRUE(add(fleet, pond, kNow, 10).ok());
  EXPECT_TRUE(fleet.revoke(NodeId{}, {}, kNow).ok());
  EXPECT_EQ(asked, 1);
}

TEST_F(FleetTest, RotatesTheKeysInDailyUse) {
  Fleet fleet = create();
  const auto certificate = [&](const std::string& name) {
    return security::Certificate::from_pem(read(path_ + name)).value();
  };
  const auto key = [&](const std::string& name) {
    return security::NodeKey::from_pem(read(path_ + name)).value()->public_key();
  };
  const security::Certificate authority = fleet.authority();
  const security::Certificate operator_before = certificate("/operator.crt");
  const security::Certificate broker_before = certificate("/broker/broker.crt");
  const auto pond = add(fleet, {"mountain", "north", "agent", "pond"}, kNow, 10).value();
  constexpr UtcMicros kLater = kNow + 86'400'000'000;
  ASSERT_TRUE(fleet.rotate(kLater).ok());
  EXPECT_TRUE(succeeds(fleet.authority(), authority));
  for (const char* name : {"/authority.crt", "/broker/fleet.crt"})
    EXPECT_EQ(certificate(name).der(), fleet.authority().der()) << name;
  EXPECT_EQ(security::read_addresses(read(path_ + "/authority.crt")), fleet.addresses());
  for (const auto& [name, before] :
       {std::pair("/operator", operator_before), std::pair("/broker/broker", broker_before)}) {
    const security::Certificate now = certificate(std::string(name) + ".crt");
    EXPECT_NE(now.public_key(), before.public_key()) << name;
    EXPECT_EQ(now.public_key(), key(std::string(name) + ".key")) << name;
    EXPECT_EQ(now.member(), before.member()) << name;
    EXPECT_EQ(now.hosts(), before.hosts()) << name;
    EXPECT_TRUE(verify(now, authority, kLater).ok()) << name;
  }
  // The previous operator certificate is revoked. Members stay in the broker's ACL.
  EXPECT_TRUE(fleet.revocations()->contains(operator_before.node()));
  const std::string rights = read(path_ + "/broker/acl");
  EXPECT_EQ(rights.find(operator_before.node().to_string()), std::string::npos);
  EXPECT_NE(rights.find(certificate("/operator.crt").node().to_string()), std::string::npos);
  EXPECT_NE(rights.find(pond.membership.certificate.node().to_string()), std::string::npos);
  // The fleet still works.
  EXPECT_TRUE(add(fleet, {"mountain", "north", "agent", "lake"}, kLater, 10).ok());
  EXPECT_TRUE(fleet.rotate(kLater + 1'000'000).ok());
}

TEST_F(FleetTest, RefusesNamesThatAreNoTopics) {
  EXPECT_EQ(Fleet::create(path_, {"a/b", {"b"}}, kNow).error().code, Errc::invalid_argument);
  EXPECT_EQ(Fleet::create(path_, {"a", {}}, kNow).error().code, Errc::invalid_argument);
  for (const char* host : {"::1", "a/b", "me@b", ""})
    EXPECT_EQ(Fleet::create(path_, {"a", {host}}, kNow).error().code, Errc::invalid_argument);
  Fleet fleet = create();
  for (const char* cell : {"", "north,", "a/b", "+"})
    EXPECT_EQ(add(fleet, {"mountain", cell, "agent", "a"}, kNow, 10).error().code,
              Errc::invalid_argument)
        << cell;
}

TEST_F(FleetTest, KnowsItsMembers) {
  Fleet fleet = create();
  const auto pond = add(fleet, {"mountain", "north", "agent", "pond"}, kNow, 10).value();
  const auto gate = add(fleet, {"mountain", "north,south", "gateway", "gate"}, kNow, 10).value();
  EXPECT_EQ(add(fleet, {"mountain", "north", "agent", "pond"}, kNow, 10).error().code,
            Errc::exists);
  EXPECT_TRUE(add(fleet, {"mountain", "south", "agent", "pond"}, kNow, 10).ok());
  const auto members = fleet.members().all().value();
  ASSERT_EQ(members.size(), 3u);
  EXPECT_EQ(members[0].der(), pond.membership.certificate.der());
  EXPECT_EQ(members[1].der(), gate.membership.certificate.der());
  const security::Certificate& certificate = pond.membership.certificate;
  EXPECT_TRUE(verify(certificate, fleet.authority(), kNow).ok());
  EXPECT_EQ(verify(certificate, fleet.authority(), kNow + 11LL * 86'400'000'000).error().code,
            Errc::expired);
}

TEST_F(FleetTest, ANewAgentOnlyAppendsToTheAccessList) {
  Fleet fleet = create();
  const std::string path = path_ + "/broker/acl";
  for (const char* name : {"gate", "gone"})
    ASSERT_TRUE(add(fleet, {"mountain", "north", "gateway", name}, kNow, 10).ok());
  ASSERT_TRUE(fleet.revoke(fleet.members().named("gone")->at(0).node(), {}, kNow).ok());
  std::ifstream same_file(path);
  ASSERT_TRUE(add(fleet, {"mountain", "north", "agent", "pond"}, kNow, 10).ok());
  const std::string appended(std::istreambuf_iterator<char>(same_file), {});
  // After a torn append, the next command writes the whole list.
  std::ofstream(path, std::ios::app) << "topi";
  ASSERT_TRUE(add(fleet, {"mountain", "north", "agent", "well"}, kNow, 10).ok());
  EXPECT_TRUE(read(path).starts_with(appended + "\n# agent well\n")) << read(path);
}

TEST_F(FleetTest, ReadsAListOfDevices) {
  const auto listed = [&](const std::string& text) {
    return listed_members({"mountain", "north", "agent", ""}, folder_.write("list", text));
  };
  EXPECT_EQ(listed("\xef\xbb\xbfName,Cell\r\npond\r\n\r\nold well , south").value(),
            (std::vector<security::Member>{{"mountain", "north", "agent", "pond"},
                                           {"mountain", "south", "agent", "old well"}}));
  for (const char* bad : {"", "a\na,south", "../a", "a;south", "\"a\""})
    EXPECT_FALSE(listed(bad).ok()) << bad;
}

TEST_F(FleetTest, DoesNotOpenWithoutItsMembers) {
  create();
  std::filesystem::remove(path_ + "/members.db");
  EXPECT_EQ(Fleet::open(path_).error().code, Errc::not_found);
}

TEST_F(FleetTest, TheBrokerIsTrustedFrom1970On) {
  (void)create();
  const auto broker = security::Certificate::from_pem(read(path_ + "/broker/broker.crt")).value();
  EXPECT_TRUE(verify(broker, Fleet::open(path_)->authority(), 1).ok());
  EXPECT_EQ(broker.member()->role, "broker");
}

TEST_F(FleetTest, TheAccessListGivesEachMemberItsTopics) {
  Fleet fleet = create();
  const auto pond = add(fleet, {"mountain", "north", "agent", "pond"}, kNow, 10).value();
  const auto gate = add(fleet, {"mountain", "north,south", "gateway", "gate"}, kNow, 10).value();
  const std::string p = pond.membership.certificate.node().to_string();
  const std::string g = gate.membership.certificate.node().to_string();
  const std::string root = "dunlin/v1/mountain/";
  const std::string a = fleet.authority().node().to_string();
  const auto me = security::Certificate::from_pem(read(path_ + "/operator.crt")).value();
  std::string expected =
      "# Made by dunlin, which replaces this file when the members change.\n\n# the "
      "operator\nuser ";
  expected += me.node().to_string();
  expected += "\ntopic readwrite " + root + "+/authority/" + a + "\ntopic read $SYS/broker/#\n";
  expected += "\n# agent pond\nuser " + p + "\n";
  for (const std::string& line :
       {"read " + root + "north/inbox/" + p + "/+", "read " + root + "north/authority/+",
        "read " + root + "north/hello/" + p, "read " + root + "north/gate/+",
        "write " + root + "north/hello/" + p, "write " + root + "north/live/" + p,
        "write " + root + "north/gossip/" + p, "write " + root + "north/bulk/" + p,
        "write " + root + "north/inbox/" + g + "/" + p})
    expected += "topic " + line + "\n";
  const std::string rights = read(path_ + "/broker/acl");
  EXPECT_EQ(rights.substr(0, expected.size()), expected);
  for (const std::string cell : {"north", "south"}) {
    const std::string at = root + cell + "/";
    for (const std::string& line :
         {"read " + at + "live/+", "read " + at + "hello/+", "write " + at + "gate/" + g,
          "write " + at + "hello/+", "write " + at + "gate/+", "write " + at + "authority/" + a,
          "write " + at + "inbox/+/" + g})
      EXPECT_NE(rights.find("topic " + line + "\n"), std::string::npos) << line;
  }
}

// A mirror is an agent that replicates the logs of its cell (group of nodes). The broker must let
// it read those nodes' topics and send messages to them.
TEST_F(FleetTest, AMirrorHasTheRightsOfItsCell) {
  Fleet fleet = create();
  const auto mirror = add(fleet, {"mountain", "north", "mirror", "pump"}, kNow, 10).value();
  const auto pond = add(fleet, {"mountain", "north", "agent", "pond"}, kNow, 10).value();
  const std::string k = mirror.membership.certificate.node().to_string();
  const std::string p = pond.membership.certificate.node().to_string();
  const std::string rights = read(path_ + "/broker/acl"), at = "dunlin/v1/mountain/north/";
  for (const std::string& line :
       {"read " + at + "hello/+", "read " + at + "live/+", "read " + at + "bulk/+",
        "read " + at + "gossip/+", "write " + at + "inbox/+/" + k, "write " + at + "gate/" + k,
        "write " + at + "live/" + k, "write " + at + "gossip/" + k,
        "write " + at + "inbox/" + k + "/" + p})
    EXPECT_NE(rights.find("topic " + line + "\n"), std::string::npos) << line;
  for (const std::string& more :
       {"write " + at + "hello/+", "write " + at + "gate/+", std::string("_backbone"),
        std::string("south"), "write " + at + "authority"})
    EXPECT_EQ(rights.find(more), std::string::npos) << more;
  EXPECT_FALSE(add(fleet, {"mountain", "north,south", "mirror", "both"}, kNow, 10).ok());
  EXPECT_FALSE(add(fleet, {"mountain", "_backbone", "mirror", "nowhere"}, kNow, 10).ok());
  EXPECT_FALSE(add(fleet, {"mountain", "north,_backbone", "agent", "pond"}, kNow, 10).ok());
}

// An agent that replicates the whole fleet may also use the topics that gateways share (the
// backbone).
TEST_F(FleetTest, AMirrorOfTheFleetHasTheRightsOfTheBackbone) {
  Fleet fleet = create();
  const auto mirror =
      add(fleet, {"mountain", "north,_backbone", "mirror", "display"}, kNow, 10).value();
  const std::string k = mirror.membership.certificate.node().to_string();
  const std::string rights = read(path_ + "/broker/acl"), at = "dunlin/v1/mountain/_backbone/";
  for (const std::string& line :
       {"read " + at + "live/+", "read " + at + "bulk/+", "read " + at + "gossip/+",
        "read " + at + "gate/+", "write " + at + "gate/" + k, "write " + at + "gossip/" + k,
        "write " + at + "inbox/+/" + k})
    EXPECT_NE(rights.find("topic " + line + "\n"), std::string::npos) << line;
}

// A crash can leave a revocation in the log but not in the broker's ACL, so publish() must
// regenerate the ACL.
TEST_F(FleetTest, PublishingWritesTheRightsAnew) {
  Fleet fleet = create();
  const std::string file = path_ + "/broker/acl", rights = read(file);
  std::ofstream(file) << "of before";
  EXPECT_TRUE(std::move(fleet).publish().ok());  // publishing works without any members
  EXPECT_EQ(read(file), rights);
}

// Once a member's certificate has expired, a new invitation may reuse its name, but only for the
// same node.
TEST_F(FleetTest, InvitesExpiredMembers) {
  Fleet fleet = create();
  const security::Member pond{"mountain", "north", "agent", "pond"};
  const security::Bundle made = add(fleet, pond, kNow, 10).value();
  const UtcMicros until = made.membership.certificate.validity().until;
  EXPECT_EQ(check_join_token(fleet, {pond, 1, until + 2}, until).error().code, Errc::exists);
  EXPECT_TRUE(check_join_token(fleet, {pond, 1, until + 2}, until + 1).ok());
  EXPECT_TRUE(fleet.check_free(pond, made.membership.certificate.node()).ok());
  EXPECT_EQ(fleet.check_free(pond, NodeId{}).error().code, Errc::exists);
}

TEST_F(FleetTest, RevokedMembersHaveNoRightsAndLeaveTheirName) {
  Fleet fleet = create();
  const auto pond = add(fleet, {"mountain", "north", "agent", "pond"}, kNow, 10).value();
  const NodeId node = pond.membership.certificate.node();
  EXPECT_NE(read(path_ + "/broker/acl").find(node.to_string()), std::string::npos);
  const Revoke::End end{Epoch{7}, kSamplesTrack, 30, sha256(as_bytes("thirty"))};
  ASSERT_TRUE(fleet.revoke(node, {end}, kNow).ok());
  EXPECT_EQ(read(path_ + "/broker/acl").find(node.to_string()), std::string::npos);
  EXPECT_EQ(fleet.revocations()->at(node), (Revoke{node, {end}}));
  EXPECT_TRUE(add(fleet, {"mountain", "north", "agent", "pond"}, kNow, 10).ok());
  // A second revocation supersedes the first even if the clock has gone backwards.
  ASSERT_TRUE(fleet.revoke(node, {}, kNow - 1'000'000'000).ok());
  EXPECT_TRUE(fleet.revocations()->at(node).ends.empty());
}

TEST_F(FleetTest, AcceptsOnlyValidMembers) {
  Fleet fleet = create();
  const auto fault = [&](const security::Member& member) {
    return add(fleet, member, kNow, 10).error().code;
  };
  for (const std::string& name : {std::string(), std::string(129, 'x'), std::string("a\ntopic #"),
                                  std::string("\xff"), std::string("a\x7f")})
    EXPECT_EQ(fault({"mountain", "north", "agent", name}), Errc::invalid_argument);
  EXPECT_EQ(fault({"mountain", "north,south", "agent", "a"}), Errc::invalid_argument);
  EXPECT_EQ(fault({"mountain", "north/+", "agent", "a"}), Errc::invalid_argument);
  EXPECT_TRUE(add(fleet, {"mountain", "north", "agent", "Gewächshaus 7"}, kNow, 10).ok());
}

// The authority must not replace a lost or damaged log with an empty one, because the log holds all
// revocations.
TEST_F(FleetTest, ALostOrDamagedLogIsNotBegunAnew) {
  Fleet fleet = create();
  ASSERT_TRUE(fleet.revoke(NodeId{}, {}, kNow).ok());
  const std::string path = path_ + "/log.db";
  for (const char* side : {"-wal", "-shm"}) std::filesystem::remove(path + side);
  std::filesystem::rename(path, path + ".away");
  EXPECT_EQ(fleet.revocations().error().code, Errc::not_found);
  std::string damaged = read(path + ".away");
  std::fill(damaged.begin() + 100, damaged.begin() + 4096, 'x');
  std::ofstream(path) << damaged;
  EXPECT_EQ(fleet.revocations().error().code, Errc::corrupt);
  EXPECT_EQ(fleet.revocations().error().code, Errc::corrupt) << "nor the second time";
  EXPECT_EQ(read(path), damaged);
  std::filesystem::remove(path);
  std::filesystem::rename(path + ".away", path);
  EXPECT_EQ(fleet.revocations()->size(), 1u);
}

TEST_F(FleetTest, ARevocationOfThousandsOfLogsKeepsAllAndCostsDevicesLittle) {
  Fleet fleet = create();
  std::vector<Revoke::End> ends(5000);
  for (std::uint64_t i = 0; i < ends.size(); ++i)
    ends[i] = {Epoch{~i}, Track{~i}, kSeqMax - i, sha256(as_bytes(std::to_string(i)))};
  ASSERT_TRUE(fleet.lock_out(NodeId{}, kNow).ok());
  EXPECT_FALSE(fleet.revocations()->at(NodeId{}).whole());
  ASSERT_TRUE(fleet.revoke(NodeId{}, ends, kNow).ok());
  const Revoke stored = fleet.revocations()->at(NodeId{});
  for (const Revoke::End& end : ends) {
    const Revoke::End* const found = stored.end_of({NodeId{}, end.epoch, end.track});
    ASSERT_TRUE(found != nullptr && *found == end);
  }
  AuthorityLog log = AuthorityLog::open(path_ + "/log.db", fleet.authority().node()).value();
  const std::vector<Bytes> for_cells = log.messages(false).value();
  ASSERT_EQ(for_cells.size(), 1u);
  EXPECT_LT(for_cells[0].size(), 1024u);
}

TEST_F(FleetTest, TheAuthorityRefusesToSignAnUnreadableRevocation) {
  Fleet fleet = create();
  EXPECT_EQ(fleet.revoke(NodeId{}, {{.last = kSeqMax + 1}}, kNow).error().code, Errc::malformed);
  EXPECT_TRUE(fleet.revocations()->empty());
  EXPECT_TRUE(fleet.revoke(NodeId{}, std::vector<Revoke::End>(256), kNow).ok());
  EXPECT_EQ(fleet.revocations()->size(), 1u);
}

TEST_F(FleetTest, TheAuthoritysLogIsLikeAnyOther) {
  Fleet fleet = create();
  ASSERT_TRUE(fleet.revoke(NodeId{}, {}, kNow).ok());
  const std::string path = path_ + "/log.db";
  const auto key = security::NodeKey::from_pem(read(path_ + "/authority.key")).value();
  AuthorityLog log = AuthorityLog::open(path, key->node()).value();
  const Bytes message = log.messages(true)->back();
  const auto envelope = replication::decode_envelope(message).value();
  const auto& segments = std::get<replication::Segments>(envelope.message).segments;
  ASSERT_FALSE(segments.empty());
  const auto verifier = security::make_mbedtls_verifier();
  std::map<LogId, Hash> before;
  for (const auto& bytes : segments) {
    const SegmentHeader header = parse_segment(*bytes).value();
    const SegmentInfo info = decode_segment(header).value().info;
    EXPECT_EQ(info.log, (LogId{fleet.authority().node(), info.log.epoch, kControlTrack}));
    EXPECT_TRUE(verifier
                    ->verify(key->public_key(), head_statement(info.log, info.last, info.after),
                             header.signature)
                    .ok());
    EXPECT_EQ(info.before, info.first == 1 ? chain_start(info.log) : before[info.log]);
    before[info.log] = info.after;
  }
}

// The broker enforces the old ACL until it reloads the file.
TEST_F(FleetTest, ABrokerThatCannotBeToldOfItsRightsIsLogged) {
  Fleet fleet = create();
  const auto said = [&](const std::string& pid) {
    if (!pid.empty()) std::ofstream(path_ + "/broker/mosquitto.pid") << pid;
    testing::internal::CaptureStderr();
    EXPECT_TRUE(fleet.write_rights().ok());
    return testing::internal::GetCapturedStderr();
  };
  EXPECT_EQ(said(""), "");
  EXPECT_NE(said("broken").find("broker_not_reloaded"), std::string::npos);
  EXPECT_EQ(said(std::to_string(::getpid())), "") << "another process by now";
}

TEST_F(FleetTest, ABrokerThatIsStillStartingIsNotKilled) {
  // Like a mosquitto that starts, this program does not catch SIGHUP.
  const std::string program = folder_.file("mosquitto");
  std::filesystem::create_symlink("/bin/sleep", program);
  auto broker = test::ChildProcess::start(
      {.program = program, .args = {"600"}, .env = {}, .output_file = folder_.file("log")});
  ASSERT_TRUE(broker.ok());
  const std::string pid = std::to_string(broker->pid());
  ASSERT_TRUE(test::eventually([&] { return read("/proc/" + pid + "/comm") == "mosquitto\n"; }));
  std::ofstream(folder_.file("pid")) << pid;
  EXPECT_FALSE(signal_broker(folder_.file("pid")).ok());
  EXPECT_TRUE(broker->running());
}

TEST_F(FleetTest, RotationCertifiesNoHostsThatTheBrokersUserChose) {
  Fleet fleet = create();
  const std::string other = folder_.file("other");
  ASSERT_TRUE(Fleet::create(other, {"mountain", {"evil.example.org"}}, kNow).ok());
  const auto gate =
      add(fleet, {"mountain", "north", "gateway", "gate"}, kNow, 10, {"gate"}).value();
  for (const std::string& pem : {read(other + "/broker/broker.crt"), fleet.authority().to_pem(),
                                 gate.membership.certificate.to_pem()}) {
    std::ofstream(path_ + "/broker/broker.crt") << pem;
    EXPECT_EQ(fleet.rotate(kNow).error().code, Errc::untrusted);
  }
}

}  // namespace
}  // namespace dunlin::server
