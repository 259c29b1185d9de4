#include "common/daemon/node_config.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <vector>

#include "common/security/private_file.h"
#include "tests/support/small_disk.h"
#include "tests/support/temp_dir.h"

namespace dunlin::daemon {
namespace {

using ::testing::AllOf;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::StartsWith;

constexpr const char* kIds =
    "gateways = [\"00112233445566778899aabbccddeeff\", \"ffeeddccbbaa99887766554433221100\"]\n";

// Parses a configuration that consists of `[node]`, `data_dir` and then `lines` (from line 3 on).
struct ReadConfig {
  explicit ReadConfig(const std::string& lines, Role role = Role::agent,
                      const std::string& data_dir = "d") {
    const std::string text = "[node]\ndata_dir = \"" + data_dir + "\"\n" + lines;
    auto document = config::Document::parse(text, "node.toml", {}).value();
    config = read_node_config(document.root(), role);
    options = config.database;
    errors = document.errors();
  }
  NodeConfig config;
  LogDatabaseOptions options;
  std::vector<std::string> errors;
};

constexpr UtcMicros kLate = 4'000'000'000'000'000;

// Makes bundles of one node in its own fleet, each valid until the given time.
std::vector<security::Bundle> make_bundles(const security::Member& member,
                                           const std::vector<UtcMicros>& untils) {
  auto authority =
      security::Authority::create(security::NodeKey::generate().value(), member.fleet, {0, kLate});
  const auto key = security::NodeKey::generate().value();
  std::vector<security::Bundle> bundles;
  for (const UtcMicros until : untils) {
    auto certificate = authority->issue(key->public_key(), member, {0, until}).value();
    bundles.push_back(
        {{std::move(certificate), authority->certificate(), {"mqtts://broker:8883", ""}},
         key->to_pem().value()});
  }
  return bundles;
}
security::Bundle make_member(const security::Member& member) {
  return make_bundles(member, {kLate}).front();
}

TEST(NodeConfig, GatewaysLeaveMoreOfTheDiskFreeThanAgents) {
  EXPECT_EQ(ReadConfig("").options.disk_free_min, 16u << 20);
  EXPECT_EQ(ReadConfig("", Role::gateway).options.disk_free_min, 256u << 20);
  const std::string lines = "[storage]\nmin_free_bytes = \"1MiB\"\n";
  EXPECT_EQ(ReadConfig(lines, Role::gateway).options.disk_free_min, 1u << 20);
}

TEST(NodeConfig, ALinkTakesRatesAndRefusesSettingsWithoutEffect) {
  const ReadConfig read(
      "[broker]\nurl = 'mqtt://127.0.0.1:1883'\n[link]\nbudget = \"5MB/month\"\ncatch_up_rate = "
      "\"2kB/s\"\n");
  EXPECT_THAT(read.errors, IsEmpty());
  EXPECT_EQ(read.options.link.budget_bytes, 5'000'000u);
  EXPECT_EQ(read.options.link.catch_up_bytes_per_second, 2000u);
  for (const std::string wrong :
       {"budget = \"5MB\"", "budget = \"5MB/day\"", "budget = \"1kB/month\"", "disconnect = true",
        "send_interval = \"40d\"", "modem_on = [\"a\"]", "modem_on = [\"a\"]\nmodem_off = [\"b\"]"})
    EXPECT_THAT(ReadConfig("[link]\n" + wrong).errors, ElementsAre(HasSubstr(wrong.substr(0, 6))))
        << wrong;
  EXPECT_EQ(ReadConfig("[link]\nsend_interval = \"1h\"\n", Role::gateway).errors.size(), 1u);
}

TEST(NodeConfig, TheArchiveListsTheGatewaysWhoseAcksCount) {
  const ReadConfig absent("");
  EXPECT_THAT(absent.errors, IsEmpty());
  EXPECT_THAT(absent.options.archive_gateways, IsEmpty());
  EXPECT_EQ(absent.options.archive_acks, 1u);
  const ReadConfig two("[archive]\n" + std::string(kIds) + "acks = 2\n");
  EXPECT_THAT(two.errors, IsEmpty());
  EXPECT_EQ(two.options.archive_gateways.size(), 2u);
  EXPECT_EQ(two.options.archive_acks, 2u);
  // Without a list of gateways, Acks from any gateway count.
  EXPECT_THAT(ReadConfig("[archive]\nacks = 16\n").errors, IsEmpty());
}

TEST(NodeConfig, NamesTheErrorsOfAnArchive) {
  const auto at = [](int line, const char* what) {
    return AllOf(StartsWith("node.toml:" + std::to_string(line) + ": "), HasSubstr(what));
  };
  // The configuration must not require more acknowledgements than it lists gateways.
  EXPECT_THAT(ReadConfig("[archive]\n" + std::string(kIds) + "acks = 3\n").errors,
              ElementsAre(at(5, "acks")));
  EXPECT_THAT(ReadConfig("[archive]\nacks = 17\n").errors, ElementsAre(at(4, "acks")));
  EXPECT_THAT(ReadConfig("[archive]\nacks = 0\n").errors, ElementsAre(at(4, "acks")));
  EXPECT_THAT(ReadConfig("[archive]\ngateways = [\"cellar\"]\n").errors,
              ElementsAre(at(4, "gateways: should be node ids of 32 hexadecimal digits")));
  const std::string twice = std::string(32, 'a') + "\", \"" + std::string(32, 'a');
  EXPECT_THAT(ReadConfig("[archive]\ngateways = [\"" + twice + "\"]\nacks = 2\n").errors,
              ElementsAre(at(4, "names a gateway twice")));
  // The [archive] section is valid only for agents.
  EXPECT_THAT(ReadConfig("[archive]\nacks = 1\n", Role::gateway).errors,
              ElementsAre(at(3, "archive")));
}

TEST(NodeConfig, PlainTcpToARemoteBrokerNeedsAnExplicitSetting) {
  for (const char* here : {"mqtt://127.0.0.1", "mqtt://localhost:1884", "mqtt://[::1]:1883",
                           "mqtts://broker.example.org"})
    EXPECT_THAT(ReadConfig("[broker]\nurl = \"" + std::string(here) + "\"\n").errors, IsEmpty())
        << here;
  for (const char* away : {"mqtt://broker.example.org", "mqtt://10.0.0.1:1883", "mqtt://[fe80::1]",
                           "mqtt://127.example.org", "mqtt://localhost.example.org"}) {
    const std::string url = "[broker]\nurl = \"" + std::string(away) + "\"\n";
    EXPECT_THAT(ReadConfig(url).errors, ElementsAre(HasSubstr("is not encrypted")));
    const ReadConfig asked(url + "plain = true\n");
    EXPECT_THAT(asked.errors, IsEmpty());
    EXPECT_TRUE(asked.options.transport.plain);
  }
  EXPECT_THAT(ReadConfig("[broker]\nurl = \"http://x\"\n").errors,
              ElementsAre(HasSubstr("scheme")));
}

TEST(NodeConfig, SeveralBrokersAreOfOneKind) {
  const ReadConfig read("[broker]\nurl = [\"mqtt://127.0.0.1\", \"mqtt://127.0.0.2\"]\n");
  EXPECT_THAT(read.errors, IsEmpty());
  EXPECT_EQ(read.options.broker_url, "mqtt://127.0.0.1");
  EXPECT_THAT(read.options.transport.more_urls, ElementsAre("mqtt://127.0.0.2"));
  EXPECT_THAT(ReadConfig("[broker]\nurl = [\"mqtt://127.0.0.1\", \"mqtt://10.0.0.1\"]\n").errors,
              ElementsAre(HasSubstr("is not encrypted")));
  EXPECT_THAT(ReadConfig("[broker]\nurl = 1\n").errors, ElementsAre(HasSubstr("url")));
}

TEST(NodeConfig, ABrokerMayBeSparedQosOne) {
  EXPECT_EQ(ReadConfig("").options.transport.qos_max, 1);
  EXPECT_EQ(ReadConfig("[broker]\nqos = 0\n").options.transport.qos_max, 0);
  EXPECT_THAT(ReadConfig("[broker]\nqos = 2\n").errors, ElementsAre(HasSubstr("qos")));
}

TEST(NodeConfig, ReadingWithoutATokenFromOtherMachinesNeedsAnExplicitSetting) {
  const auto errors = [](const std::string& text) {
    return ReadConfig(text, Role::gateway).errors;
  };
  for (const char* here : {"127.0.0.1:7380", "localhost:0", "[::1]:7380"})
    EXPECT_THAT(errors("[http]\nlisten = \"" + std::string(here) + "\"\n"), IsEmpty()) << here;
  EXPECT_THAT(errors("[http]\nlisten = ':1'\nanonymous_writes = false\n"),
              testing::Contains(testing::HasSubstr("write allow_loopback = false")));
  for (const char* away : {"0.0.0.0:7380", "0.0.0.0:0", "10.0.0.1:80", "[::]:7380", ":7380"}) {
    const std::string listen = "[http]\nlisten = \"" + std::string(away) + "\"\n";
    EXPECT_THAT(errors(listen), IsEmpty()) << away;
  }
}

TEST(NodeConfig, ThisMachineMayWriteOnlyReadingsByDefault) {
  const auto may_write = [](const std::string& keys) {
    const NodeConfig config = ReadConfig("[http]\n" + keys, Role::gateway).config;
    return std::pair(config.http_allow_loopback.value_or(true), config.http_anonymous_writes);
  };
  EXPECT_EQ(may_write(""), std::pair(true, false));
  EXPECT_EQ(may_write("allow_loopback = false\n"), std::pair(false, false));
  EXPECT_EQ(may_write("anonymous_writes = true\n"), std::pair(true, true));
}

TEST(NodeConfig, NamesReadingsForMetrics) {
  const auto read = [](const std::string& names) {
    return ReadConfig("[http]\nreadings = [" + names + "]\n", Role::gateway);
  };
  const ReadConfig good = read(R"("air.temperature", "air.humidity", "soil.*", "air.humidity")");
  EXPECT_THAT(good.errors, IsEmpty());
  const std::map<std::string, std::vector<std::string>> fields{{"air", {"temperature", "humidity"}},
                                                               {"soil", {"*"}}};
  EXPECT_EQ(good.config.http_readings, fields);
  for (const char* wrong : {"air", "", ".", "air.", ".temperature", "air.a,b"}) {
    EXPECT_THAT(read("\"" + std::string(wrong) + "\"").errors,
                ElementsAre(AllOf(HasSubstr("[http] readings: names are STREAM.FIELD, not"),
                                  HasSubstr(":4: "))))
        << wrong;
  }
  std::string many;
  for (int i = 0; i < 33; ++i) many += "\"air.f" + std::to_string(i) + "\",";
  EXPECT_THAT(read(many).errors, ElementsAre(HasSubstr("more than 32 names")));
}

TEST(NodeConfig, HttpsIsForMembersAndTheIssuerForThisMachine) {
  const auto errors = [](const std::string& text) {
    return ReadConfig(text, Role::gateway).errors;
  };
  EXPECT_THAT(errors("[https]\nlisten = \"0.0.0.0:7443\"\n"), IsEmpty());
  EXPECT_THAT(errors("[authority]\nsocket = \"authority.sock\"\n"),
              ElementsAre(HasSubstr("devices enrol over HTTPS")));
}

TEST(NodeConfig, AMemberSpeaksTls) {
  const test::TempDir folder;
  const std::string data_dir = folder.file("data");
  ASSERT_TRUE(
      security::install(make_member({"mountain", "north", "agent", "pond"}), data_dir).ok());
  const auto errors = [&](const std::string& text) {
    return ReadConfig(text, Role::agent, data_dir).errors;
  };
  EXPECT_THAT(errors("[broker]\nurl = \"mqtts://elsewhere\"\n"), IsEmpty());
  EXPECT_THAT(errors("[broker]\nurl = \"mqtt://127.0.0.1:1883\"\n"),
              ElementsAre(HasSubstr("a member of a fleet uses TLS")));
}

TEST(NodeConfig, RefusesTheBundleOfAnotherNode) {
  const test::TempDir folder;
  const std::string data_dir = folder.file("data"), file = folder.file("pond.bundle");
  const security::Member pond{"mountain", "north", "agent", "pond"};
  const security::Bundle own = make_member(pond);
  ASSERT_TRUE(security::install(own, data_dir).ok());
  const auto errors = [&] {
    return ReadConfig("bundle = \"" + file + "\"\n", Role::agent, data_dir).errors;
  };
  EXPECT_THAT(errors(), IsEmpty()) << "it may be gone";
  ASSERT_TRUE(security::write_private_file(file, write_bundle(own)).ok());
  EXPECT_THAT(errors(), IsEmpty());
  ASSERT_TRUE(security::write_private_file(file, write_bundle(make_member(pond))).ok());
  EXPECT_THAT(errors(), ElementsAre(HasSubstr("belongs to another node")));
}

TEST(NodeConfig, ABundleThatLastsLongerIsTaken) {
  const test::TempDir folder;
  const std::string data_dir = folder.file("data"), file = folder.file("pond.bundle");
  constexpr UtcMicros kDay = 86'400'000'000;
  const auto bundles =
      make_bundles({"mountain", "north", "agent", "pond"}, {kLate - 2 * kDay, kLate - kDay, kLate});
  ASSERT_TRUE(security::install(bundles[1], data_dir).ok());
  const auto takes = [&](const security::Bundle& bundle) {
    EXPECT_TRUE(security::write_private_file(file, write_bundle(bundle)).ok());
    return ReadConfig("bundle = \"" + file + "\"\n", Role::agent, data_dir)
        .config.bundle.has_value();
  };
  EXPECT_FALSE(takes(bundles[0]));
  EXPECT_FALSE(takes(bundles[1]));
  EXPECT_TRUE(takes(bundles[2]));
}

TEST(NodeConfig, AnAgentMayKeepLogsOfOthers) {
  const ReadConfig none("");
  EXPECT_EQ(none.options.interest, InterestScope::own);
  EXPECT_THAT(none.options.follows, IsEmpty());
  const ReadConfig read(
      "interest = \"fleet\"\n[[follow]]\nnode = \"pump\"\n"
      "[[follow]]\nnode = \"pond\"\ntrack = \"alarms\"\n");
  EXPECT_THAT(read.errors, IsEmpty());
  EXPECT_EQ(read.options.interest, InterestScope::fleet);
  ASSERT_EQ(read.options.follows.size(), 2u);
  EXPECT_EQ(read.options.follows[1].node, "pond");
  EXPECT_EQ(read.options.follows[1].track, "alarms");
  EXPECT_THAT(ReadConfig("interest = \"all\"\n").errors, ElementsAre(HasSubstr("interest")));
  EXPECT_THAT(ReadConfig("[[follow]]\ntrack = \"alarms\"\n").errors,
              ElementsAre(HasSubstr("node")));
  std::string many;
  for (int i = 0; i < 17; ++i) many += "[[follow]]\nnode = \"pump\"\n";
  EXPECT_THAT(ReadConfig(many).errors, ElementsAre(HasSubstr("at most 16")));
}

TEST(NodeConfig, AnAgentMayKeepTables) {
  EXPECT_FALSE(ReadConfig("").options.tables);
  const ReadConfig read("[tables]\n");
  EXPECT_THAT(read.errors, IsEmpty());
  EXPECT_TRUE(read.options.tables);
  EXPECT_FALSE(ReadConfig("[tables]\nenabled = false\n").options.tables);
  EXPECT_THAT(ReadConfig("[tables]\nkeep = 1\n").errors, ElementsAre(HasSubstr("keep")));
}

// An agent's certificate determines whose logs it may replicate, and whose it replicates by
// default.
TEST(NodeConfig, AMirrorsInterestIsCertified) {
  const auto with = [](const std::string& cell, const std::string& role, const std::string& lines) {
    const test::TempDir folder;
    const std::string data_dir = folder.file("data");
    EXPECT_TRUE(security::install(make_member({"mountain", cell, role, "pond"}), data_dir).ok());
    return ReadConfig(lines, Role::agent, data_dir);
  };
  EXPECT_EQ(with("north", "agent", "").options.interest, InterestScope::own);
  EXPECT_EQ(with("north", "mirror", "").options.interest, InterestScope::cell);
  const ReadConfig fleet = with("north,_backbone", "mirror", "");
  EXPECT_THAT(fleet.errors, IsEmpty());
  EXPECT_EQ(fleet.options.interest, InterestScope::fleet);
  EXPECT_THAT(fleet.options.cells, ElementsAre("north"));
  EXPECT_EQ(with("north,_backbone", "mirror", "interest = \"own\"\n").options.interest,
            InterestScope::own);
  EXPECT_THAT(with("north", "agent", "interest = \"cell\"\n").errors,
              ElementsAre(HasSubstr("has the role agent")));
  EXPECT_THAT(with("north", "agent", "[[follow]]\nnode = \"pump\"\n").errors,
              ElementsAre(HasSubstr("has the role agent")));
  EXPECT_THAT(with("north", "mirror", "interest = \"fleet\"\n").errors,
              ElementsAre(HasSubstr("needs a certificate for the backbone")));
}

// The broker connection may use certificates from an unrelated CA. HTTPS must still use the
// fleet's.
TEST(NodeConfig, HttpsShowsTheMembersOwnCertificate) {
  const test::TempDir folder;
  const security::Bundle other = make_member({"valley", "south", "agent", "other"});
  const std::string ca = folder.write("ca", other.membership.authority.to_pem());
  const std::string others = "[broker]\nurl = 'mqtts://x'\nca_file = \"" + ca +
                             "\"\ncert_file = \"" +
                             folder.write("cert", other.membership.certificate.to_pem()) +
                             "\"\nkey_file = \"" + folder.write("key", other.key_pem) + "\"\n";
  const std::string https = "[https]\nlisten = \"0.0.0.0:7443\"\n";
  EXPECT_EQ(ReadConfig(others + https, Role::gateway).config.member_files.certificate, "");
  const std::string data_dir = folder.file("data");
  ASSERT_TRUE(
      security::install(make_member({"mountain", "north", "gateway", "gate"}), data_dir).ok());
  const ReadConfig read(others + https, Role::gateway, data_dir);
  EXPECT_THAT(read.errors, IsEmpty());
  EXPECT_EQ(read.config.database.transport.ca_file, ca);
  EXPECT_EQ(read.config.member_files.authority, data_dir + "/fleet.crt");
  EXPECT_EQ(read.config.member_files.certificate, data_dir + "/node.crt");
  EXPECT_EQ(read.config.member_files.key, data_dir + "/node.key");
}

TEST(NodeConfig, EveryFileForTheBrokerMustBeReadable) {
  const test::TempDir folder;
  const std::string none = folder.file("none"), text = folder.write("text", "hello\n");
  const std::string cert = folder.write(
      "cert", make_member({"mountain", "north", "agent", "a"}).membership.certificate.to_pem());
  const std::string key =
      folder.write("key", make_member({"mountain", "north", "agent", "b"}).key_pem);
  const auto broker = [](const std::string& lines) {
    return ReadConfig("[broker]\nurl = 'mqtts://x'\n" + lines).errors;
  };
  const auto quoted = [](const std::string& file) { return " = \"" + file + "\"\n"; };
  EXPECT_THAT(broker("ca_file" + quoted(cert)), IsEmpty());
  EXPECT_THAT(broker("ca_file" + quoted(none)), ElementsAre(HasSubstr("ca_file: " + none)));
  EXPECT_THAT(broker("ca_file" + quoted(text)), ElementsAre(HasSubstr("ca_file: " + text)));
  EXPECT_THAT(broker("password_file" + quoted(none)), ElementsAre(HasSubstr("password_file: ")));
  EXPECT_THAT(broker("cert_file" + quoted(cert)),
              ElementsAre(HasSubstr("set both cert_file and key_file")));
  EXPECT_THAT(broker("cert_file" + quoted(cert) + "key_file" + quoted(none)),
              ElementsAre(HasSubstr("cert_file: " + none)));
  EXPECT_THAT(broker("cert_file" + quoted(cert) + "key_file" + quoted(key)),
              ElementsAre(HasSubstr("key values mismatch")));
}

TEST(NodeConfig, AnAgentTakesATenthOfItsDiskByDefault) {
  const test::TempDir folder;
  for (const auto& [disk_mib, limit_mib] :
       {std::pair(100U, 64U), {3000U, 300U}, {32'000U, 1024U}}) {
    DUNLIN_SMALL_DISK(disk, folder.file("disk"), std::size_t{disk_mib} << 20);
    const std::string data_dir = folder.file("disk/not/yet/made");
    EXPECT_EQ(ReadConfig("", Role::agent, data_dir).options.size_limit() >> 20, limit_mib);
    EXPECT_EQ(LogDatabaseOptions{{.data_dir = data_dir}}.size_limit() >> 20, limit_mib);
    EXPECT_EQ(
        ReadConfig("[storage]\nmax_bytes = '32MiB'", Role::agent, data_dir).options.size_limit() >>
            20,
        32U);
  }
}

TEST(NodeConfig, ATrackInheritsTheOverflowPolicyByDefault) {
  EXPECT_EQ(ReadConfig("").options.tracks.at(0).overflow, Overflow::drop_oldest);
  const ReadConfig mixed(
      "[storage]\noverflow = \"drop_alternate\"\n"
      "[[stream]]\nname = 'door'\ntrack = 'alarms'\n"
      "[[track]]\nname = \"alarms\"\noverflow = \"refuse_new\"\n");
  EXPECT_THAT(mixed.errors, IsEmpty());
  ASSERT_EQ(mixed.options.tracks.size(), 2u);
  EXPECT_EQ(mixed.options.tracks[0].overflow, Overflow::drop_alternate);
  EXPECT_EQ(mixed.options.tracks[1].overflow, Overflow::refuse_new);
  EXPECT_FALSE(ReadConfig("[storage]\noverflow = 'drop_oldest'\n", Role::gateway).errors.empty());
  EXPECT_EQ(LogDatabaseOptions({{}, Role::gateway}).size_limit(), 0u);
  EXPECT_THAT(ReadConfig("[storage]\noverflow = \"drop_all\"\n").errors,
              ElementsAre(HasSubstr("drop_oldest, refuse_new, drop_alternate")));
}

}  // namespace
}  // namespace dunlin::daemon
