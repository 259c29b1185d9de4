// Tests device enrolment against legitimate, untrusted and malicious gateways.
#include "gateway/server/authority/enrolment.h"

#include <gtest/gtest.h>

#include <atomic>
#include <chrono>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <nlohmann/json.hpp>

#include "common/http/server.h"
#include "common/security/private_file.h"
#include "gateway/server/authority/fleet_folder.h"
#include "gateway/server/authority/issuer.h"
#include "gateway/server/authority/join_tokens.h"
#include "tests/support/temp_dir.h"

namespace dunlin::server {

namespace {

using nlohmann::json;
using security::Authority;
using security::Membership;
using security::NodeKey;

constexpr security::Validity kAlways{0, 4'000'000'000'000'000};

class AnswerTest : public testing::Test {
 protected:
  static Authority make_authority() {
    return Authority::create(NodeKey::generate().value(), "mountain", kAlways).value();
  }
  Membership member(Authority& authority, security::Addresses addresses) const {
    return {
        authority.issue(key_->public_key(), {authority.fleet(), "north", "agent", "pond"}, kAlways)
            .value(),
        authority.certificate(), std::move(addresses)};
  }
  Errc refused(const std::string& body) const {
    const auto read = read_answer(body, authority_.certificate(), key_->public_key());
    EXPECT_FALSE(read.ok()) << body;
    return read.ok() ? Errc{} : read.error().code;
  }

  std::unique_ptr<NodeKey> key_ = NodeKey::generate().value();
  Authority authority_ = make_authority();
  Membership member_ = member(authority_, {"mqtts://broker:8883", "https://gate"});
  std::string body_ = write_answer(member_, authority_.key()).value();
};

TEST_F(AnswerTest, IsReadAsWritten) {
  const auto read = read_answer(body_, authority_.certificate(), key_->public_key());
  ASSERT_TRUE(read.ok()) << read.error().message();
  EXPECT_EQ(read->certificate.der(), member_.certificate.der());
  EXPECT_EQ(read->authority.der(), authority_.certificate().der());
  EXPECT_EQ(read->addresses, member_.addresses);
}

TEST_F(AnswerTest, ARelayCannotAlterTheAnswer) {
  const json good = json::parse(body_);
  for (const char* key : {"broker", "gateway"}) {
    for (const std::string value : {"mqtts://other:8883", "", "mqtt://10.0.0.1"}) {
      json body = good;
      json text = json::parse(good.at("answer").get<std::string>());
      text[key] = value;
      body["answer"] = text.dump();
      EXPECT_EQ(refused(body.dump()), Errc::bad_signature) << key << value;
    }
  }
  json unsigned_one = good;
  unsigned_one.erase("signature");
  EXPECT_EQ(refused(unsigned_one.dump()), Errc::malformed);
  for (const std::string body : {"", "[]", "null", "{\"answer\":7}"})
    EXPECT_EQ(refused(body), Errc::malformed);
}

TEST_F(AnswerTest, RefusesAnAnswerFromAnotherAuthorityOrForAnotherKey) {
  Authority other = make_authority();
  EXPECT_EQ(refused(write_answer(member(other, {}), other.key()).value()), Errc::bad_signature);
  EXPECT_EQ(refused(write_answer(member(other, {}), authority_.key()).value()), Errc::untrusted);
  key_ = NodeKey::generate().value();
  EXPECT_EQ(refused(body_), Errc::untrusted);
}

using security::Certificate;

constexpr UtcMicros kDay = 86'400'000'000;
constexpr security::Validity kNoEnd{0, 4'000'000'000'000'000};

// OpenSSL checks certificate validity against the real system clock.
UtcMicros machine_time() {
  const auto now = std::chrono::system_clock::now().time_since_epoch();
  return std::chrono::duration_cast<std::chrono::microseconds>(now).count();
}

class EnrolTest : public testing::Test {
 protected:
  EnrolTest() {
    const Fleet fleet = Fleet::create(folder_, {"mountain", {"broker"}}, now_).value();
    root_ = fleet.authority().to_pem();
  }
  // Starts a fake gateway with a certificate issued by `by`. Each test supplies the request
  // handler.
  void serve(Authority& by, const std::string& role = "gateway",
             security::Validity valid = kNoEnd) {
    const auto key = NodeKey::generate().value();
    const security::Member member{by.fleet(), "north", role, "gate"};
    const Certificate shown =
        by.issue(key->public_key(), member, valid, {"localhost", "broker"}).value();
    const http::TlsFiles files{write("gate.crt", shown.to_pem()),
                               write("gate.key", key->to_pem().value()),
                               write("gate.ca", by.certificate().to_pem())};
    server_ = std::make_unique<http::Server>(
        http::ServerOptions{.tls = http::TlsContext::load(files).value()});
    server_->route("GET", "/v1/authority",
                   [this](const http::Request&) { return http::Response{.body = root_}; });
    server_->route("POST", "/v1/enrol", [this](const http::Request& request) {
      asked_ += 1;
      shown_ = request.client_certificate;
      return issuer_.answer(request.body, now_);
    });
    gateway_ = "https://localhost:" + std::to_string(server_->start("127.0.0.1:0").value());
  }
  Authority own() {
    return Authority::load(
               NodeKey::from_pem(security::read_private_file(folder_ + "/authority.key").value())
                   .value(),
               Certificate::from_pem(root_).value())
        .value();
  }
  std::string write(const std::string& name, const std::string& text) {
    std::ofstream(dir_.file(name)) << text;
    return dir_.file(name);
  }
  security::Token invite() {
    Fleet fleet = Fleet::open(folder_, {}).value();
    const JoinToken plan{.member = {"mountain", "north", "agent", "pond"}, .until = now_ + kDay};
    return make_join_token(fleet, plan, now_, gateway_).value();
  }

  test::TempDir dir_;
  std::string folder_ = dir_.file("fleet"), data_dir_ = dir_.file("data");
  UtcMicros now_ = machine_time();
  Issuer issuer_{folder_, 300};
  std::string root_;  // the CA certificate that the fake gateway presents
  std::atomic<int> asked_{0};
  Bytes shown_;  // the certificate of the last client
  std::unique_ptr<http::Server> server_;
  std::string gateway_;
};

TEST_F(EnrolTest, MakesAMember) {
  Authority authority = own();
  serve(authority);
  const auto membership = enrol(invite(), data_dir_, now_);
  ASSERT_TRUE(membership.ok()) << membership.error().message();
  EXPECT_EQ(membership->addresses, (security::Addresses{"mqtts://broker:8883", gateway_}));
  EXPECT_EQ(security::load_membership(data_dir_).value()->certificate.der(),
            membership->certificate.der());
}

TEST_F(EnrolTest, KeepsTheHostThatWorkedAlsoAtRenewals) {
  Authority authority = own();
  serve(authority);
  security::Token token = invite();
  token.gateways = {"https://127.0.0.1:1", gateway_, "https://broker:1"};
  const security::Addresses reachable{"mqtts://localhost:8883", gateway_};
  EXPECT_EQ(enrol(token, data_dir_, now_)->addresses, reachable);
  EXPECT_EQ(renew(data_dir_, "", now_)->addresses, reachable);
}

TEST_F(EnrolTest, NamesTheClockIfTheGatewaysCertificateIsNotValidNow) {
  Authority authority = own();
  serve(authority, "gateway", {0, now_ - kDay});
  EXPECT_NE(enrol(invite(), data_dir_, now_).error().context.find("clock"), std::string::npos);
  EXPECT_EQ(asked_, 0);
}

TEST_F(EnrolTest, AnExpiredMemberEnrolsAgain) {
  Authority authority = own();
  serve(authority);
  const security::Token token = invite();
  const Certificate first = enrol(token, data_dir_, now_)->certificate;
  EXPECT_EQ(enrol(token, data_dir_, now_)->certificate.der(), first.der());
  now_ = first.validity().until + kDay;
  const auto again = enrol(invite(), data_dir_, now_);
  ASSERT_TRUE(again.ok()) << again.error().message();
  EXPECT_EQ(again->certificate.node(), first.node());
  EXPECT_GT(again->certificate.validity().until, now_);
  EXPECT_EQ(security::load_membership(data_dir_).value()->certificate.der(),
            again->certificate.der());
}

TEST_F(EnrolTest, ARenewingMemberShowsItsCertificate) {
  Authority authority = own();
  serve(authority);
  const Certificate first = enrol(invite(), data_dir_, now_)->certificate;
  EXPECT_TRUE(shown_.empty());
  now_ = first.validity().until - kDay;
  const Certificate second = renew(data_dir_, "", now_)->certificate;
  EXPECT_EQ(shown_, first.der());
  EXPECT_GT(second.validity().until, first.validity().until);
  now_ = second.validity().until + kDay;
  const auto late = renew(data_dir_, "", now_);
  EXPECT_TRUE(!late.ok() && late.error().code == Errc::untrusted) << "and is told so";
  EXPECT_TRUE(shown_.empty());
}

// Enrolment trusts only the fleet's certificate authority and ignores the system's trust store.
TEST_F(EnrolTest, TrustsTheAuthorityAlone) {
  Authority world = Authority::create(NodeKey::generate().value(), "world", kNoEnd).value();
  serve(world);
  ::setenv("SSL_CERT_FILE", dir_.file("gate.ca").c_str(), 1);
  EXPECT_EQ(enrol(invite(), data_dir_, now_).error().code, Errc::untrusted);
  ::unsetenv("SSL_CERT_FILE");
  EXPECT_EQ(asked_, 0);
  EXPECT_FALSE(std::filesystem::exists(data_dir_ + "/node.crt"));
}

// Forge a certificate that contains the authority's public key but was signed with another key.
TEST_F(EnrolTest, TheAuthorityVouchesForItsCertificate) {
  Authority authority = own();
  serve(authority);
  Bytes der = authority.certificate().der();
  der.back() ^= 1;  // corrupts the certificate's signature
  root_ = Certificate::from_der(der)->to_pem();
  EXPECT_EQ(enrol(invite(), data_dir_, now_).error().code, Errc::untrusted);
  EXPECT_EQ(asked_, 0);
}

TEST_F(EnrolTest, RefusesAServerWithAnotherRole) {
  Authority authority = own();
  serve(authority, "broker");
  EXPECT_EQ(enrol(invite(), data_dir_, now_).error().code, Errc::untrusted);
  EXPECT_EQ(asked_, 0);
}

}  // namespace

}  // namespace dunlin::server
