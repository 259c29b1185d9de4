#include "gateway/server/authority/issuer.h"

#include <gtest/gtest.h>

#include <filesystem>
#include <nlohmann/json.hpp>

#include "common/security/private_file.h"
#include "gateway/server/authority/card_copy.h"
#include "gateway/server/authority/fleet_folder.h"
#include "tests/support/temp_dir.h"

namespace dunlin::server {
namespace {

using nlohmann::json;
using security::Certificate;
using security::NodeKey;

constexpr UtcMicros kIssuedAt = 1'800'000'000'000'000;
constexpr UtcMicros kIssuerDay = 86'400'000'000;
constexpr int kDays = 300;

std::string read_text(const std::string& path) {
  return security::read_private_file(path).value();
}

class IssuerTest : public testing::Test {
 protected:
  IssuerTest() {
    const Fleet fleet =
        Fleet::create(folder_, {"mountain", {"broker"}, 8883, "https://gate:7443"}, kIssuedAt)
            .value();
    authority_ = fleet.authority().node();
  }
  security::Token make(const JoinToken& plan) {
    Fleet fleet = Fleet::open(folder_).value();
    return make_join_token(fleet, plan, plan.until - kIssuerDay).value();
  }
  security::Token invite(const std::string& name, UtcMicros until = kIssuedAt + kIssuerDay) {
    return make({{"", "north", "agent", name}, name.empty() ? 0 : 1, until});
  }
  http::Response post(const std::string& path, const json& sent, UtcMicros now = kIssuedAt) {
    return issuer_.administer({.method = "POST", .path = path, .body = sent.dump()}, now);
  }
  static std::string request_of(const NodeKey& key) {
    return make_request(key, key.node().to_string()).value();
  }
  static json body(const NodeKey& key, const security::Token& token, const std::string& name = "") {
    return json::parse(join_request(token, request_of(key), name, {"gate"}));
  }
  http::Response ask(const json& body, UtcMicros now = kIssuedAt) {
    return issuer_.answer(body.dump(), now);
  }
  // Returns "200" on success, otherwise the HTTP status and the error code.
  std::string outcome(const json& body, UtcMicros now = kIssuedAt) {
    const http::Response response = ask(body, now);
    if (response.status == 200) return "200";
    const json problem = json::parse(response.body);
    return std::to_string(response.status) + " " + problem.at("code").get<std::string>();
  }
  static json signed_part(const http::Response& response) {
    return json::parse(json::parse(response.body).at("answer").get<std::string>());
  }
  Certificate certificate(const http::Response& response) {
    EXPECT_EQ(response.status, 200) << response.body;
    return Certificate::from_pem(signed_part(response).at("certificate").get<std::string>())
        .value();
  }

  test::TempDir dir_;
  std::string folder_ = dir_.file("fleet");
  Issuer issuer_{folder_, kDays};
  NodeId authority_;
  std::unique_ptr<NodeKey> key_ = NodeKey::generate().value();
  std::unique_ptr<NodeKey> other_ = NodeKey::generate().value();
};

TEST_F(IssuerTest, IssuesACertificateForTheKeyThatPresentsAToken) {
  const security::Token token = invite("pond");
  const http::Response answer = ask(body(*key_, token));
  const Certificate issued = certificate(answer);
  Fleet fleet = Fleet::open(folder_).value();
  EXPECT_TRUE(verify(issued, fleet.authority(), kIssuedAt).ok());
  EXPECT_EQ(issued.node(), key_->node());
  EXPECT_EQ(*issued.member(), (security::Member{"mountain", "north", "agent", "pond"}));
  EXPECT_EQ(issued.validity().until, kIssuedAt + kDays * kIssuerDay);
  EXPECT_TRUE(issued.hosts().empty());
  EXPECT_EQ(fleet.members().all()->size(), 1u);
  const json read = signed_part(answer);
  EXPECT_EQ(read.at("broker"), "mqtts://broker:8883");
  EXPECT_EQ(read.at("gateway"), "https://gate:7443");
  EXPECT_EQ(Certificate::from_pem(read.at("authority").get<std::string>())->der(),
            fleet.authority().der());
}

TEST_F(IssuerTest, AnAnswerThatWasLostIsGivenAgain) {
  const security::Token token = invite("pond");
  const Certificate first = certificate(ask(body(*key_, token)));
  EXPECT_EQ(certificate(ask(body(*key_, token), kIssuedAt + 5 * kIssuerDay)).der(), first.der());
  // Simulate a crash after the token was marked as used but before the certificate was saved.
  auto members = storage::Connection::open(folder_ + "/members.db", SQLITE_OPEN_READWRITE);
  ASSERT_TRUE(members->execute("DELETE FROM members").ok());
  EXPECT_EQ(outcome(body(*key_, token)), "200");
  // Simulate a crash before the broker's ACL was written.
  const std::string rights = folder_ + "/broker/acl";
  std::filesystem::resize_file(rights, 0);
  EXPECT_EQ(outcome(body(*key_, token)), "200");
  EXPECT_NE(read_text(rights).find(first.node().to_string()), std::string::npos);
}

TEST_F(IssuerTest, ATokenWorksOnceAndOnlyUntilItExpires) {
  const security::Token token = invite("pond");
  EXPECT_EQ(outcome(body(*key_, token), kIssuedAt + kIssuerDay + 1), "403 token_expired");
  EXPECT_EQ(outcome(body(*key_, token)), "200");
  EXPECT_EQ(outcome(body(*other_, token)), "409 token_used_up");
  EXPECT_EQ(Fleet::open(folder_)->members().all()->size(), 1u);
}

TEST_F(IssuerTest, RefusesRequestsWithoutAToken) {
  const security::Token token = invite("pond");
  security::Token guessed = token;
  guessed.secret[3] ^= 1;
  EXPECT_EQ(outcome(body(*key_, guessed)), "403 token_unknown");
  guessed = security::make_token({"https://gate:7443"}, authority_);
  EXPECT_EQ(outcome(body(*key_, guessed)), "403 token_unknown");
  guessed.id = "../" + token.id;
  EXPECT_EQ(outcome(body(*key_, guessed)), "403 token_unknown");
  // An eavesdropper cannot replay an enrolment request with a different key.
  json stolen = body(*key_, token);
  stolen["request"] = request_of(*other_);
  EXPECT_EQ(outcome(stolen), "403 token_unknown");
  stolen = body(*key_, invite(""), "shed");
  stolen["name"] = "barn";
  EXPECT_EQ(outcome(stolen), "403 token_unknown");
  // Nobody can request a certificate for another device's key.
  std::string forged = request_of(*key_);
  forged[forged.size() - 60] = forged[forged.size() - 60] == 'A' ? 'B' : 'A';
  const std::string proof = to_hex(security::prove(token.secret, proven_text(forged, "", {})));
  const std::string said = outcome({{"request", forged}, {"token", token.id}, {"proof", proof}});
  EXPECT_TRUE(said == "403 bad_signature" || said == "400 malformed") << said;
  EXPECT_TRUE(Fleet::open(folder_)->members().all()->empty());
  EXPECT_EQ(outcome(body(*key_, token)), "200") << "and the token is still good";
}

TEST_F(IssuerTest, RefusesMalformedRequests) {
  const security::Token token = invite("pond");
  for (const std::string text : {"", "[]", "{", "{\"request\": 7}", "null", "\xff"}) {
    EXPECT_EQ(issuer_.answer(text, kIssuedAt).status, 400) << text;
  }
  const std::string deep = std::string(100'000, '[') + std::string(100'000, ']');
  for (const std::string& text : {deep, "{\"request\":" + deep + "}"})
    EXPECT_EQ(issuer_.answer(text, kIssuedAt).status, 400);
  json short_proof = body(*key_, token);
  short_proof["proof"] = "00";
  EXPECT_EQ(outcome(short_proof), "400 malformed");
}

TEST_F(IssuerTest, NamesAreNotGivenTwice) {
  const security::Token one = invite("pond"), two = invite("pond");
  EXPECT_EQ(outcome(body(*key_, one)), "200");
  EXPECT_EQ(outcome(body(*other_, two)), "409 name_taken");
}

TEST_F(IssuerTest, AGivenNameIsReservedAndFindsItsMember) {
  const security::Token early = invite("pond");
  EXPECT_EQ(outcome(body(*key_, invite("pi"))), "200");
  const json name{{"name", "pond"}, {"node", key_->node().to_string()}, {"shown", true}};
  ASSERT_EQ(post("/v1/members/names", {{"names", json::array({name})}}).status, 200);
  EXPECT_EQ(outcome(body(*other_, early)), "409 name_taken");
  EXPECT_EQ(outcome(body(*other_, invite(""), "Pond")), "409 name_taken");
  Fleet fleet = Fleet::open(folder_).value();
  EXPECT_FALSE(fleet.check_free({"mountain", "south", "agent", "pond"}, other_->node()).ok());
  EXPECT_EQ(fleet.members().called("pond")->at(0).node(), key_->node());
}

TEST_F(IssuerTest, AnExpiredMemberReturnsWithAToken) {
  const security::Token token = invite("pond", kIssuedAt + 1000 * kIssuerDay);
  const Certificate first = certificate(ask(body(*key_, token)));
  const UtcMicros late = kIssuedAt + (kDays + 1) * kIssuerDay;
  EXPECT_EQ(outcome(body(*other_, invite("pond", late + kIssuerDay)), late), "409 name_taken");
  const Certificate second = certificate(ask(body(*key_, invite("pond", late + kIssuerDay)), late));
  EXPECT_EQ(second.node(), first.node());
  EXPECT_EQ(second.validity().until, late + kDays * kIssuerDay);
  EXPECT_EQ(Fleet::open(folder_)->members().all()->size(), 1u);
  EXPECT_EQ(outcome(body(*key_, token), late + (kDays + 1) * kIssuerDay), "403 expired");
  ASSERT_TRUE(Fleet::open(folder_)->revoke(key_->node(), {}, kIssuedAt).ok());
  EXPECT_EQ(outcome(body(*key_, invite("pond", 2 * late)), late), "403 revoked");
}

TEST_F(IssuerTest, RenewsCertificatesThatExpireSoon) {
  const security::Token token = invite("pond");
  const Certificate first = certificate(ask(body(*key_, token)));
  const json renewal{{"request", request_of(*key_)}};
  EXPECT_EQ(certificate(ask(renewal, kIssuedAt + 199 * kIssuerDay)).der(), first.der());
  const Certificate second = certificate(ask(renewal, kIssuedAt + 201 * kIssuerDay));
  EXPECT_EQ(second.validity().until, kIssuedAt + (201 + kDays) * kIssuerDay);
  EXPECT_EQ(*second.member(), *first.member());
  EXPECT_EQ(second.node(), first.node());
  EXPECT_EQ(outcome(renewal, kIssuedAt + (202 + kDays) * kIssuerDay), "403 expired");
  EXPECT_EQ(outcome({{"request", request_of(*other_)}}), "403 unknown");
}

TEST_F(IssuerTest, RenewsAGatewayWithItsHosts) {
  std::unique_ptr<NodeKey> key;
  {
    Fleet fleet = Fleet::open(folder_).value();
    const security::Member member{"mountain", "north,south", "gateway", "gate"};
    const auto bundle =
        fleet.make_bundle(member, kIssuedAt, 10, {"gate.example.org", "10.0.0.7"}).value();
    ASSERT_TRUE(fleet.record({&bundle.membership.certificate, 1}).ok());
    EXPECT_EQ(bundle.membership.certificate.validity().from, 0) << "devices wake in 1970";
    key = NodeKey::from_pem(bundle.key_pem).value();
  }
  const Certificate renewed = certificate(ask({{"request", request_of(*key)}}));
  EXPECT_EQ(renewed.hosts(), (std::vector<std::string>{"gate.example.org", "10.0.0.7"}));
  EXPECT_EQ(renewed.validity().until, kIssuedAt + kDays * kIssuerDay);
}

TEST_F(IssuerTest, ADeviceChoosesNoNameThatExistsInAnyCellOrSpelling) {
  ASSERT_EQ(outcome(body(*key_, invite("Pond 1"))), "200");
  invite("barn");
  const security::Token token = make({{"", "south", "agent", ""}, 0, kIssuedAt + 1});
  for (const char* name : {"pond-1", "POND_1", "pond.1.", "Barn"})
    EXPECT_EQ(outcome(body(*other_, token, name)), "409 name_taken") << name;
  for (const std::string& name : std::vector<std::string>{"", "p\u043end-1", "a\nuser b",
                                                          "Operator", key_->node().to_string()})
    EXPECT_EQ(outcome(body(*other_, token, name)), "400 invalid_argument") << name;
  EXPECT_EQ(post("/v1/join-tokens", {{"name", "pond-1"}, {"cell", "north"}}).status, 409);
  EXPECT_EQ(certificate(ask(body(*key_, token, "renamed"))).member()->name, "Pond 1");
  ASSERT_TRUE(Fleet::open(folder_)->revoke(key_->node(), {}, kIssuedAt).ok());
  EXPECT_EQ(outcome(body(*other_, token, "pond-1")), "409 name_taken");
  EXPECT_EQ(outcome(body(*other_, token, "pond-11")), "200");
}

TEST_F(IssuerTest, StrangersAreLimitedUnlistedAndHoldUpNobody) {
  const security::Token token = invite("");
  security::Token guessed = token;
  guessed.secret[0] ^= 1;
  const json guess = body(*other_, guessed, "pond");
  {
    const Fleet locked = Fleet::open(folder_).value();
    for (const json& each : {guess, json{{"request", request_of(*other_)}}})
      EXPECT_FALSE(json::parse(ask(each).body).contains("device"));
    for (int n = 0; ask(guess).status != 429; ++n) ASSERT_LT(n, 1000);
  }
  const json honest = body(*key_, token, "pond");
  for (int n = 0; n < 25; ++n) EXPECT_EQ(outcome(honest), "200");
}

TEST_F(IssuerTest, AGatewayHasPowerOverOrdinaryDevicesOnly) {
  const UtcMicros late = kIssuedAt + (kDays + 1) * kIssuerDay;
  const security::Token ordinary = invite("", late + 1);
  for (const char* role : {"gateway", "mirror", "operator", "reader"}) {
    const auto key = NodeKey::generate().value();
    const json request = body(*key, make({{"", "north", role, role}, 1, kIssuedAt + 1}));
    const json about{{"node", key->node().to_string()}, {"evidence", request.dump()}};
    EXPECT_EQ(post("/v1/members/readmit", about, late).status, 403) << role;
    EXPECT_EQ(certificate(ask(request)).member()->role, role);
    for (const std::string verb : {"revoke", "replace", "readmit"})
      EXPECT_EQ(post("/v1/members/" + verb, about, late).status, 403) << role << verb;
    EXPECT_EQ(outcome(body(*key, ordinary, "pond"), late), "403 expired") << role;
    EXPECT_EQ(post("/v1/join-tokens", {{"role", role}, {"cell", "north"}}).status, 403);
  }
  for (const char* cell : {"_backbone", "north,_backbone", "#", "invented"})
    EXPECT_EQ(post("/v1/join-tokens", {{"cell", cell}}).status, 400) << cell;
  EXPECT_EQ(post("/v1/members/revoke", {{"node", authority_.to_string()}}).status, 404);
  EXPECT_TRUE(Fleet::open(folder_)->revocations()->empty());
}

TEST_F(IssuerTest, AGatewayCannotFillTheFolderOrExtendARevocation) {
  ASSERT_EQ(outcome(body(*key_, invite("pond"))), "200");
  const std::string id = key_->node().to_string();
  EXPECT_EQ(json::parse(post("/v1/members/revoke", {{"node", id}}).body).at("complete"), false);
  for (const int last : {5, 9}) {
    const json end{
        {"epoch", "01"}, {"track", 1}, {"proven", last}, {"proven_hash", to_hex(Hash{})}};
    const json device{{"node", id}, {"logs", json::array({end})}};
    EXPECT_EQ(post("/v1/members/revoke", {{"node", id}, {"nodes", json::array({device})}}).status,
              200);
    EXPECT_EQ(Fleet::open(folder_)->revocations()->at(key_->node()).ends.at(0).last, 5u);
  }
  EXPECT_EQ(post("/v1/members/readmit", {{"node", id}}).status, 403);
  auto db = storage::Connection::open(folder_ + "/members.db", SQLITE_OPEN_READWRITE).value();
  ASSERT_TRUE(db.run("WITH RECURSIVE n(i) AS (VALUES(1) UNION SELECT i + 1 FROM n LIMIT 1000)"
                     " INSERT INTO tokens(id, until, from_gateway) SELECT i, ?, 1 FROM n",
                     kIssuedAt)
                  .ok());
  EXPECT_EQ(post("/v1/join-tokens", {{"cell", "north"}}).status, 413);
  EXPECT_EQ(post("/v1/join-tokens", {{"cell", "north"}}, kIssuedAt + 1).status, 200);
  EXPECT_EQ(db.query_integer("SELECT sum(from_gateway) FROM tokens").value(), 1000);
}

TEST_F(IssuerTest, AReadmittedDeviceGetsItsCertificateByRenewing) {
  ASSERT_EQ(outcome(body(*key_, invite("pond"))), "200");
  const UtcMicros late = kIssuedAt + (kDays + 1) * kIssuerDay;
  const json renewal{{"request", request_of(*key_)}};
  EXPECT_EQ(json::parse(ask(renewal, late).body).at("device").at("may_readmit"), true);
  EXPECT_EQ(post("/v1/members/readmit", {{"node", key_->node().to_string()}}, late).status, 200);
  EXPECT_GT(certificate(ask(renewal, late)).validity().until, late);
}

TEST_F(IssuerTest, RefusesRevokedMembers) {
  const security::Token token = invite("pond"), more = invite("pond 2");
  EXPECT_EQ(outcome(body(*key_, token)), "200");
  ASSERT_TRUE(Fleet::open(folder_)->revoke(key_->node(), {}, kIssuedAt).ok());
  EXPECT_EQ(outcome(body(*key_, token)), "403 revoked");
  EXPECT_EQ(outcome(body(*key_, more)), "403 revoked");
  EXPECT_EQ(outcome({{"request", request_of(*key_)}}), "403 revoked");
}

class IssuerCopyTest : public IssuerTest {
 protected:
  json claim(const NodeKey& key) {
    const json plain{{"request", request_of(key)}};
    return json::parse(with_copy_claim(plain.dump(), card_, key.node()).value());
  }
  // Decides on `other_`, at a gateway that has five entries of the original.
  int decide(const std::string& decision, const std::string& name = "") {
    const std::string id = key_->node().to_string();
    const json end{{"epoch", "01"}, {"track", 1}, {"proven", 5}, {"proven_hash", to_hex(Hash{})}};
    const json device{{"node", id}, {"logs", json::array({end})}};
    return post("/v1/members/approve", {{"as", decision},
                                        {"name", name},
                                        {"replaces", id},
                                        {"evidence", claim(*other_).dump()},
                                        {"nodes", json::array({device})}})
        .status;
  }
  json listed() { return json::parse(ask(claim(*other_)).body).at("device"); }
  std::vector<Revoke::End> ends() {
    return Fleet::open(folder_)->revocations()->at(key_->node()).ends;
  }

  CardCopy card_{{{certificate(ask(body(*key_, invite("pond")))), {}, {}}, key_->to_pem().value()},
                 "lake",
                 "B",
                 {{Epoch{1}, Track{1}, 9, Hash{9}}, {Epoch{1}, Track{1}, 3, Hash{3}}}};
};

TEST_F(IssuerCopyTest, ListsOnlyKeysThatTheOriginalHasSignedFor) {
  json swapped = claim(*other_);
  swapped["request"] = request_of(*NodeKey::generate().value());
  card_.original.key_pem = other_->to_pem().value();
  for (const json& each : {swapped, claim(*other_)}) {
    EXPECT_EQ(outcome(each), "403 bad_signature");
    EXPECT_FALSE(json::parse(ask(each).body).contains("device"));
  }
  EXPECT_NE(decide("new", "lake"), 200);
}

TEST_F(IssuerCopyTest, ACopyNeitherReservesNorTakesAName) {
  EXPECT_EQ(listed().at("name"), "lake");
  EXPECT_EQ(outcome(body(*NodeKey::generate().value(), invite(""), "lake")), "200");
  EXPECT_EQ(listed().at("name"), "pond-" + other_->node().to_string().substr(0, 4));
  EXPECT_EQ(decide("new", "Lake"), 409);
  EXPECT_EQ(outcome(claim(*other_)), "403 copied");
  EXPECT_EQ(decide("new", "sea"), 200);
  EXPECT_EQ(certificate(ask(claim(*other_))).member()->name, "sea");
  EXPECT_EQ(decide("replacement"), 409);
  EXPECT_TRUE(Fleet::open(folder_)->revocations()->empty());
}

TEST_F(IssuerCopyTest, AReplacementKeepsTheLaterEntriesOnTheCard) {
  ASSERT_EQ(decide("replacement"), 200);
  EXPECT_TRUE(ends() == (std::vector<Revoke::End>{card_.ends[0], {Epoch{1}, Track{1}, 5, {}}}));
  EXPECT_EQ(listed().at("name"), "pond");
  EXPECT_EQ(listed().at("replaces"), key_->node().to_string());
}

TEST_F(IssuerCopyTest, AnInvalidationStays) {
  ASSERT_TRUE(Fleet::open(folder_)->revoke(key_->node(), {}, kIssuedAt).ok());
  EXPECT_EQ(listed().at("original").at("revoked"), true);
  ASSERT_EQ(decide("replacement"), 200);
  EXPECT_TRUE(ends().empty());
}

TEST_F(IssuerCopyTest, DismissingCoversAllCopiesOnceTheOriginalIsRevoked) {
  const json next = claim(*NodeKey::generate().value());
  ASSERT_EQ(decide("dismissed"), 200);
  EXPECT_EQ(outcome(claim(*other_)), "403 dismissed");
  EXPECT_EQ(outcome(next), "403 copied");
  ASSERT_TRUE(Fleet::open(folder_)->lock_out(key_->node(), kIssuedAt).ok());
  ASSERT_EQ(decide("dismissed"), 200);
  EXPECT_EQ(outcome(next), "403 dismissed");
  EXPECT_EQ(outcome(body(*other_, invite("sea"))), "200");
}

TEST_F(IssuerCopyTest, AGatewayCannotApproveTheCopyOfAMirror) {
  const auto key = NodeKey::generate().value();
  const security::Token token = make({{"", "north", "mirror", "mirror"}, 1, kIssuedAt + 1});
  card_.original = {{certificate(ask(body(*key, token))), {}, {}}, key->to_pem().value()};
  EXPECT_EQ(decide("new", "sea"), 403);
  EXPECT_EQ(decide("replacement"), 403);
}

}  // namespace
}  // namespace dunlin::server
