// A device generates a key and exchanges a token for a certificate, through a gateway that need not
// be trusted. Later it renews the certificate. Uses real programs and a real mosquitto.
#include <gmock/gmock.h>

#include <nlohmann/json.hpp>
#include <sstream>

#include "common/security/bundle.h"
#include "common/security/token.h"
#include "dunlin/database.h"
#include "tests/support/faketime.h"
#include "tests/system/integration/membership.h"

namespace dunlin {
namespace {

class Enrolment : public Membership {
 protected:
  void SetUp() override {
    Membership::SetUp();
    if (IsSkipped() || HasFatalFailure()) return;
    start_issuer();
    ASSERT_EQ(dunlin({"device", "add", "front", "--gateway", "--cell", "north", "--host",
                      "localhost", "--out", bundle("front")}),
              0);
    front_ = std::make_unique<Member>(
        folder_,
        Member::Options{.name = "front",
                        .gateway = true,
                        .broker_url = url(),
                        .node_keys = "bundle = \"" + bundle("front") + "\"\ncells = [\"north\"]\n",
                        .more = "[https]\nlisten = \"127.0.0.1:0\"\n[authority]\nsocket = \"" +
                                issuer_socket() + "\"\n"});
    DUNLIN_ASSERT_OK(front_->start());
    const int port = front_->events("started").back()["https_port"];
    gateway_ = "https://localhost:" + std::to_string(port);
  }
  std::string issuer_socket() const { return folder_.file("authority.sock"); }
  void start_issuer() {
    std::filesystem::remove(folder_.file("issuer.log"));
    issuer_ = ChildProcess::start(
                  {.program = test::built_program("dunlin"),
                   .args = {"fleet", "serve", "--dir", fleet_, "--socket", issuer_socket()},
                   .env = {},
                   .output_file = folder_.file("issuer.log")})
                  .value();
    ASSERT_TRUE(test::eventually([&] {
      return read_file(folder_.file("issuer.log")).find("event=started") != std::string::npos;
    }));
  }
  // Writes a token for a device of this name into a file.
  std::string invite(const std::string& name) {
    const std::string file = folder_.file(name + ".token");
    EXPECT_EQ(
        run({"fleet", "token", name, "--cell", "north", "--gateway", gateway_, "--dir", fleet_},
            file),
        0);
    return file;
  }
  static int run(std::vector<std::string> args, const std::string& output,
                 std::vector<std::string> environment = {}) {
    std::filesystem::remove(output);
    return test::run_program({.program = test::built_program("dunlin"),
                              .args = std::move(args),
                              .env = std::move(environment),
                              .output_file = output})
        .value_or(-1);
  }
  int enrol(const std::string& token_file, const std::string& data_dir,
            std::vector<std::string> environment = {}) {
    return run({"join", "--timeout", "0s", "--token-file", token_file, "--data-dir", data_dir},
               said(), std::move(environment));
  }
  std::string said() const { return folder_.file("said"); }
  std::string data(const std::string& name) const { return folder_.file(name + "-data"); }
  Member enrolled(const std::string& name, std::vector<std::string> environment = {}) {
    return Member(folder_, {.name = name,
                            .broker_url = url(),
                            .node_keys = "cell = \"north\"\n",
                            .data_dir = data(name),
                            .environment = std::move(environment)});
  }

  ChildProcess issuer_;
  std::unique_ptr<Member> front_;
  std::string gateway_;
};

TEST_F(Enrolment, ATokenIsAllThatADeviceNeeds) {
  const std::string token = invite("late");
  ASSERT_EQ(enrol(token, data("late")), 0) << read_file(said());
  Member late = enrolled("late");
  DUNLIN_ASSERT_OK(late.start());
  ASSERT_TRUE(late.say("pond level=1i\n"));
  EXPECT_TRUE(test::eventually([&] { return front_->readings(late.node()) == 1; })) << late.log();
  // The same device may use the token again, and no other device may.
  EXPECT_EQ(enrol(token, data("late")), 0) << read_file(said());
  for (int again = 0; again < 2; ++again) EXPECT_NE(enrol(token, data("other")), 0);
  EXPECT_NE(read_file(said()).find("token_used_up"), std::string::npos) << read_file(said());
  const std::string key = read_file(data("late") + "/node.key");
  ASSERT_NE(key.find("PRIVATE KEY"), std::string::npos);
  const std::string secret = to_hex(security::read_token(read_file(token))->secret);
  for (const std::string& log :
       {read_file(folder_.file("issuer.log")), front_->log(), late.log()}) {
    EXPECT_EQ(log.find(secret), std::string::npos);
    EXPECT_EQ(log.find("PRIVATE KEY"), std::string::npos);
  }
  // The issuer logs only one security event.
  const std::string issuers = read_file(folder_.file("issuer.log"));
  const std::size_t told = issuers.find("event=security");
  ASSERT_NE(told, std::string::npos);
  EXPECT_EQ(issuers.find("event=security", told + 1), std::string::npos) << issuers;
}

TEST_F(Enrolment, AJoinedFolderIsAllThatTheLibraryNeeds) {
  ASSERT_EQ(enrol(invite("probe"), data("probe")), 0) << read_file(said());
  auto database = Database::open({.data_dir = data("probe")});
  ASSERT_TRUE(database.ok()) << database.error().message();
  Rows rows(1);
  rows.begin_row(1'700'000'000'000'000);
  rows.add_real(21.5);
  DUNLIN_ASSERT_OK(database->append({"air", {{"t", FieldType::float64}}}, std::move(rows)));
  DUNLIN_ASSERT_OK(database->sync(1, std::chrono::seconds(60)));
  EXPECT_EQ(front_->sql_integer("SELECT count(*) FROM air WHERE device = 'probe'"), 1);
}

TEST_F(Enrolment, AListGivesEachDeviceItsOwnToken) {
  const std::string tokens = folder_.file("tokens.csv");
  ASSERT_EQ(run({"fleet", "token", "--list", folder_.write("list.csv", "pond\nshed,south\n"),
                 "--cell", "north", "--gateway", gateway_, "--dir", fleet_},
                tokens),
            0);
  std::istringstream lines(read_file(tokens));
  for (const auto& [name, cell] : {std::pair{"pond", "north"}, {"shed", "south"}}) {
    std::string named, token;
    std::getline(std::getline(lines, named, ','), token);
    EXPECT_EQ(named, name);
    ASSERT_EQ(enrol(folder_.write("token", token), data(name)), 0) << read_file(said());
    ASSERT_EQ(run({"fleet", "show", "--dir", fleet_}, said()), 0);
    EXPECT_THAT(read_file(said()), testing::ContainsRegex(cell + std::string("[^\n]*") + name));
  }
}

// The device's clock shows 1970, so its certificates must be valid from 1970.
TEST_F(Enrolment, ADeviceWithoutAClockEnrolsAndConnects) {
  const std::string library = test::faketime_library();
  if (library.empty() && !std::getenv("CI")) GTEST_SKIP() << "faketime is not installed";
  const std::vector<std::string> past = test::clock_of_1970(library);
  ASSERT_EQ(enrol(invite("dazed"), data("dazed"), past), 0) << read_file(said());
  Member dazed = enrolled("dazed", past);
  DUNLIN_ASSERT_OK(dazed.start());
  ASSERT_TRUE(dazed.say("pond level=1i\n"));
  EXPECT_TRUE(test::eventually([&] { return front_->readings(dazed.node()) == 1; })) << dazed.log();
  EXPECT_EQ(run({"node", "renew", "--data-dir", data("dazed")}, said(), past), 0)
      << read_file(said());
}

TEST_F(Enrolment, DeviceTrustsOnlyTheAuthorityOfItsToken) {
  const std::string file = invite("late");
  const security::Token token = security::read_token(read_file(file)).value();
  // Enrolment must fail if the token names another fleet's authority, a host name that is not in
  // the gateway's certificate, or an address without a server.
  security::Token foreign = token, other_name = token, nobody = token;
  foreign.authority.bytes[0] ^= 1;
  other_name.gateways = {"https://127.0.0.1" + gateway_.substr(gateway_.rfind(':'))};
  nobody.gateways = {"https://localhost:" + std::to_string(test::free_port())};
  for (const auto& [bad, cause] : {std::pair{foreign, "another authority"},
                                   {other_name, "lacks this host"},
                                   {nobody, "cannot connect to https://"}}) {
    EXPECT_EQ(enrol(folder_.write("bad.token", security::write_token(bad)), data("late")), 1);
    EXPECT_THAT(read_file(said()), testing::HasSubstr(cause));
    EXPECT_FALSE(std::filesystem::exists(data("late") + "/node.crt"));
  }
  EXPECT_EQ(enrol(file, data("late")), 0) << read_file(said());
}

TEST_F(Enrolment, FailsUntilTheIssuerIsReachable) {
  const std::string token = invite("late");
  issuer_.kill(SIGKILL);
  ASSERT_TRUE(issuer_.wait(std::chrono::seconds(5)));
  EXPECT_EQ(enrol(token, data("late")), 1);
  EXPECT_NE(read_file(said()).find("HTTP 503"), std::string::npos) << read_file(said());
  const std::string key = read_file(data("late") + "/node.key");
  start_issuer();
  EXPECT_EQ(enrol(token, data("late")), 0) << read_file(said());
  EXPECT_EQ(read_file(data("late") + "/node.key"), key);
}

// A provisioning script can renew a certificate using only the certificate authority and the
// device's bundle file.
TEST_F(Enrolment, CommandRenewsABundleFile) {
  ASSERT_EQ(dunlin({"device", "add", "brief", "--cell", "north", "--days", "1", "--out",
                    bundle("brief")}),
            0);
  const std::string first = read_file(bundle("brief"));
  Member brief = make("brief");
  DUNLIN_ASSERT_OK(brief.start());
  EXPECT_EQ(brief.stop(), 0);
  const std::string installed = brief.data_dir() + "/node.crt";
  for (const std::string& file : {bundle("brief"), installed}) {
    ASSERT_EQ(dunlin({"device", "renew", file}), 0) << read_file(said());
    const std::string renewed = read_file(file);
    EXPECT_EQ(dunlin({"device", "renew", file}), 0);
    EXPECT_EQ(read_file(file), renewed);
  }
  const auto renewed = security::read_bundle(read_file(bundle("brief")));
  ASSERT_TRUE(renewed.ok()) << renewed.error().message();
  const auto former = security::read_bundle(first);
  EXPECT_EQ(renewed->key_pem, former->key_pem);
  EXPECT_EQ(renewed->membership.certificate.node(), former->membership.certificate.node());
  EXPECT_GT(renewed->membership.certificate.validity().until,
            former->membership.certificate.validity().until + UtcMicros{800} * 86'400'000'000);
  EXPECT_EQ(read_file(installed), renewed->membership.certificate.to_pem());
  DUNLIN_ASSERT_OK(brief.start());
  EXPECT_TRUE(test::eventually([&] { return !brief.events("broker_connected").empty(); }))
      << brief.log();

  ASSERT_EQ(dunlin({"device", "renew", bundle("watch"), "--host", "new.example.org"}), 0);
  EXPECT_EQ(security::read_bundle(read_file(bundle("watch")))->membership.certificate.hosts(),
            std::vector<std::string>{"new.example.org"});

  // A revoked member cannot renew its certificate.
  std::ofstream(bundle("brief"), std::ios::trunc) << first;
  EXPECT_EQ(dunlin({"device", "revoke", "brief", "--invalidate-all"}), 0);
  EXPECT_EQ(dunlin({"device", "renew", bundle("brief")}), 1);
  EXPECT_EQ(read_file(bundle("brief")), first);
}

TEST_F(Enrolment, AnAgentRenewsItsCertificateByItself) {
  ASSERT_EQ(dunlin({"device", "add", "brief", "--cell", "north", "--days", "1", "--out",
                    bundle("brief")}),
            0);
  security::Bundle first = security::read_bundle(read_file(bundle("brief"))).value();
  first.membership.addresses.gateway = gateway_;
  DUNLIN_ASSERT_OK(security::install(first, data("brief")));
  Member brief = enrolled("brief");
  DUNLIN_ASSERT_OK(brief.start());
  ASSERT_TRUE(test::eventually([&] { return brief.events("started").size() == 2; })) << brief.log();
  EXPECT_GT(security::load_membership(data("brief")).value()->certificate.validity().until,
            first.membership.certificate.validity().until);
}

// The agent uses a new certificate from its next connection on, without a restart.
TEST_F(Enrolment, ARenewedCertificateCountsWithoutARestart) {
  ASSERT_EQ(dunlin({"device", "add", "brief", "--cell", "north", "--days", "1", "--out",
                    bundle("brief")}),
            0);
  Member brief = make("brief");
  DUNLIN_ASSERT_OK(brief.start());
  ASSERT_TRUE(test::eventually([&] { return !brief.events("broker_connected").empty(); }));
  const std::string file = brief.data_dir() + "/node.crt";
  const std::string first = read_file(file);
  ASSERT_EQ(run({"node", "renew", "--data-dir", brief.data_dir(), "--gateway", gateway_}, said()),
            0)
      << read_file(said());
  const std::string renewed = read_file(file);
  EXPECT_NE(first, renewed);
  EXPECT_EQ(run({"node", "renew", "--data-dir", brief.data_dir(), "--gateway", gateway_}, said()),
            0);
  EXPECT_NE(read_file(said()).find("no need to renew yet"), std::string::npos) << read_file(said());
  EXPECT_EQ(read_file(file), renewed);

  // Replace the certificate file by one that the broker would refuse.
  std::ofstream(file, std::ios::trunc) << read_file(brief.data_dir() + "/fleet.crt");
  const std::size_t connects = brief.events("broker_connected").size();
  broker_.kill(SIGKILL);
  ASSERT_TRUE(broker_.wait(std::chrono::seconds(5)));
  start_broker();
  ASSERT_TRUE(test::eventually([&] { return front_->events("broker_connected").size() > 1; }));
  EXPECT_EQ(brief.events("broker_connected").size(), connects);
  std::ofstream(file, std::ios::trunc) << renewed;
  EXPECT_TRUE(test::eventually([&] { return brief.events("broker_connected").size() > connects; }))
      << brief.log();
}

}  // namespace
}  // namespace dunlin
