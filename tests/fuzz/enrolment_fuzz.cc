// Sends arbitrary enrolment requests to the certificate issuer, which must return a certificate or
// a client error. Only a device that proves it has the enrolment token may join the fleet.
#include <filesystem>
#include <nlohmann/json.hpp>

#include "common/base/telemetry/log.h"
#include "common/http/json_text.h"
#include "gateway/server/authority/enrolment.h"
#include "gateway/server/authority/fleet_folder.h"
#include "gateway/server/authority/issuer.h"
#include "tests/fuzz/fuzz.h"
#include "tests/fuzz/open_token.h"
#include "tests/support/temp_dir.h"

namespace dunlin::fuzz {

namespace {

using nlohmann::json;

constexpr UtcMicros kNow = 1'800'000'000'000'000;

// A fleet without members and with one valid token.
class OpenFleet {
 public:
  OpenFleet() {
    telemetry::set_level(telemetry::Level::error);
    DUNLIN_CHECK(server::Fleet::create(folder_, {"mountain", {"broker"}}, kNow).ok());
    open();
  }
  const std::string& folder() const { return folder_; }
  std::vector<security::Certificate> members() const {
    return server::Fleet::open(folder_).value().members().all().value();
  }
  bool has_members() const { return !members().empty(); }
  void begin_anew() {
    std::filesystem::remove(folder_ + "/members.db");
    DUNLIN_CHECK(server::MemberStore::create(folder_).ok());
    open();
  }

 private:
  void open() {
    const security::Token token = open_token();
    const security::Member member{"mountain", "north", "agent", "pond"};
    const server::JoinToken stored{
        .member = member, .until = kNow + 1, .id = token.id, .secret = token.secret};
    DUNLIN_CHECK(server::Fleet::open(folder_)->members().add_token(stored, kNow).ok());
  }

  test::TempDir dir_;
  std::string folder_ = dir_.file("fleet");
};

// Returns whether a request proves that its sender has the token.
bool is_proved(const json& body) {
  const security::Token token = open_token();
  const std::string request = body.at("request");
  std::vector<std::string> hosts;
  for (const json& each : body.value("hosts", json())) hosts.push_back(each.get<std::string>());
  const Hash right =
      security::prove(token.secret, server::proven_text(request, text_of(body, "name"), hosts));
  return body.at("token") == token.id &&
         from_hex(body.at("proof").get<std::string>()).value() ==
             Bytes(right.begin(), right.end()) &&
         security::read_request(request).ok();
}

}  // namespace

void take(ByteView input) {
  static OpenFleet fleet;
  const std::string body(as_text(input));
  server::Issuer issuer(fleet.folder(), 300);  // a new one has counted no failures
  const http::Response answer = issuer.answer(body, kNow);
  DUNLIN_CHECK(answer.status == 200 || (answer.status >= 400 && answer.status < 500));
  DUNLIN_CHECK((answer.status == 200) == fleet.has_members());
  if (answer.status != 200) return;
  const json asked = json::parse(body);
  DUNLIN_CHECK(is_proved(asked));
  const auto members = fleet.members();
  DUNLIN_CHECK(members.size() == 1 && members[0].member()->name == "pond");
  const Result<security::Request> request =
      security::read_request(asked.at("request").get<std::string>());
  DUNLIN_CHECK(members[0].public_key() == request->public_key);
  const security::Certificate authority = server::Fleet::open(fleet.folder())->authority();
  const Result<security::Membership> read =
      server::read_answer(answer.body, authority, request->public_key);
  DUNLIN_CHECK(read.ok() && read->certificate.der() == members[0].der());
  fleet.begin_anew();
}

}  // namespace dunlin::fuzz
