#include "common/api/auth/guard.h"

#include <gmock/gmock.h>
#include <unistd.h>

#include <nlohmann/json.hpp>
#include <set>

#include "common/api/auth/credential_endpoints.h"
#include "common/base/time/wall_clock.h"
#include "common/security/certificate.h"
#include "tests/support/eventually.h"
#include "tests/support/fake_node.h"
#include "tests/support/temp_dir.h"

namespace dunlin::api {
namespace {

using security::Certificate;
using security::NodeKey;

constexpr security::Validity kAlways{0, 4'000'000'000'000'000};
const std::string kHere("\x7f\0\0\1", 4), kThere("\xc0\xa8\1\7", 4);

class GuardTest : public testing::Test {
 protected:
  Certificate certificate(const std::string& role, const std::string& cell = "north,south") {
    const auto key = NodeKey::generate().value();
    return authority_.issue(key->public_key(), {"mountain", cell, role, "name"}, kAlways).value();
  }
  // Returns "200" on success, otherwise the HTTP status and the error code.
  std::string ask(const std::string& path, Bytes der) {
    const auto refused = guard_.refusal(
        {.method = "GET", .path = path, .client_certificate = std::move(der), .tls = true});
    if (!refused) return "200";
    const auto problem = nlohmann::json::parse(refused->body);
    return std::to_string(refused->status) + " " + problem.at("code").get<std::string>();
  }

  test::FakeNode node_;
  Guard guard_{node_, {.database = {{.cells = {"north", "south"}}}}, ""};
  security::Authority authority_ =
      security::Authority::create(NodeKey::generate().value(), "mountain", kAlways).value();
};

TEST_F(GuardTest, LetsReadersRead) {
  for (const std::string role : {"reader", "operator"})
    EXPECT_EQ(ask("/v1/sql", certificate(role).der()), "200") << role;
  for (const std::string role : {"agent", "gateway", "broker", "authority", "Reader", ""})
    EXPECT_EQ(ask("/v1/sql", certificate(role).der()), "403 not_allowed") << role;
  EXPECT_EQ(ask("/v1/sql", authority_.certificate().der()), "403 not_allowed");
  EXPECT_EQ(ask("/v1/sql", {1, 2, 3}), "403 not_allowed");
  EXPECT_EQ(ask("/v1/sql", {}), "401 no_token");
}

TEST_F(GuardTest, OnlyTheSocketAndTheOperatorWrite) {
  const auto allows = [&](const std::string& address, Bytes der) {
    const bool tls = !der.empty();
    return guard_
        .rights_of({.path = "/v1/sql",
                    .client_certificate = std::move(der),
                    .client_address = address,
                    .tls = tls})
        .write;
  };
  const std::string here("\x7f\0\0\1", 4), there("\x0a\0\0\1", 4), here6(8, '\0');
  EXPECT_FALSE(allows(here, {}));
  EXPECT_FALSE(allows(here6, {}));
  EXPECT_TRUE(guard_.rights_of({.client_address = here, .client_user = 1000}).admin);
  const Guard open{node_, {.http_anonymous_writes = true}, ""};
  EXPECT_TRUE(open.rights_of({.client_address = here}).write);
  EXPECT_TRUE(open.rights_of({.client_address = here6}).write);
  EXPECT_FALSE(open.rights_of({.client_address = there}).write);
  EXPECT_FALSE(open.rights_of({.client_address = here, .tls = true}).write);
  EXPECT_FALSE(open.rights_of({.client_address = here}).admin);
  EXPECT_FALSE(allows(there, {}));
  EXPECT_FALSE(allows("", {}));
  EXPECT_FALSE(guard_.rights_of({.client_address = here, .tls = true}).write) << "has no session";
  EXPECT_FALSE(allows(there, certificate("reader").der()));
  EXPECT_TRUE(allows(there, certificate("operator").der()));
}

TEST_F(GuardTest, AReaderReadsItsCells) {
  for (const std::string cell : {"north", "south", "north,east", "nort", "north,southern", ""})
    EXPECT_EQ(ask("/v1/nodes", certificate("reader", cell).der()), "403 not_allowed") << cell;
  EXPECT_EQ(ask("/v1/nodes", certificate("reader", "south,east,north").der()), "200");
  EXPECT_EQ(ask("/v1/nodes", certificate("operator", "").der()), "200");
}

TEST_F(GuardTest, OnlyBackboneReadersSeeDataFromOtherGateways) {
  node_.others = true;
  EXPECT_EQ(ask("/v1/nodes", certificate("reader", "north,south").der()), "403 not_allowed");
  EXPECT_EQ(ask("/v1/nodes", certificate("reader", "_backbone").der()), "200");
  EXPECT_EQ(ask("/v1/nodes", certificate("operator").der()), "200");
}

TEST_F(GuardTest, ARevokedClientReadsNothing) {
  const Certificate reader = certificate("reader"), other = certificate("reader");
  EXPECT_EQ(ask("/v1/nodes", reader.der()), "200");
  node_.out.insert(reader.node());
  EXPECT_EQ(ask("/v1/nodes", reader.der()), "403 revoked");
  EXPECT_EQ(ask("/v1/nodes", other.der()), "200");
  EXPECT_EQ(guard_.refused(), (std::map<std::string, std::uint64_t>{{"revoked", 1}}));
}

TEST_F(GuardTest, CountsClientsThatTlsRefuses) {
  guard_.note_no_handshake({}, {Errc::expired, "over"});
  guard_.note_no_handshake({}, {Errc::expired, "over"});
  guard_.note_no_handshake({}, {Errc::untrusted, "foreign"});
  guard_.note_no_handshake({}, {Errc::closed, "the server stops"});
  EXPECT_EQ(guard_.refused(),
            (std::map<std::string, std::uint64_t>{{"expired", 2}, {"untrusted", 1}}));
}

TEST_F(GuardTest, OnlyRoutesForAnybodyAreOpen) {
  using enum feature::Permission;
  http::Server server;
  guard_.serve(server, {{"GET", "/healthz", anybody, {}},
                        {"GET", "/v1/enrol", anybody, {}},
                        {"POST", "/v1/nodes", anybody, {}},
                        {"GET", "/metrics", read, {}}});
  for (const std::string path : {"/healthz", "/v1/enrol"}) EXPECT_EQ(ask(path, {}), "200") << path;
  for (const std::string path :
       {"/", "", "/readyz", "/metrics", "/v1/sql", "/v1/nodes", "/healthz/", "//healthz",
        "/HEALTHZ", "/healthz/../v1/sql", "/v1/enrol/../nodes", "/v1/enrolment", "/v1/users",
        "/v1/session", "/v1/stream"})
    EXPECT_EQ(ask(path, {}), "401 no_token") << path;
}

TEST_F(GuardTest, RefusesACertificateThatExpiredAfterTheHandshake) {
  const auto key = NodeKey::generate().value();
  const auto old =
      authority_.issue(key->public_key(), {"mountain", "", "operator", "a"}, {0, 1'000'000});
  EXPECT_EQ(ask("/v1/stream", old->der()), "403 expired");
}

TEST_F(GuardTest, PagesOfOtherSitesMayOnlyLinkHere) {
  const Bytes der = certificate("operator").der();
  const auto allows = [&](std::map<std::string, std::string> headers) {
    headers["host"] = "localhost:7380";
    http::Request request{.method = "GET", .path = "/v1/nodes", .headers = headers};
    request.client_address = kHere;
    request.loopback_user = ::geteuid;
    const bool allowed = !guard_.refusal(request);
    request.client_certificate = der;
    request.tls = true;
    const bool certified = !guard_.refusal(request);
    // A page with another origin has come through a proxy, whose user gives no rights.
    EXPECT_EQ(allowed, certified && headers["origin"].find("proxy") == std::string::npos);
    return certified;
  };
  EXPECT_TRUE(allows({{"origin", "http://localhost:7380"}, {"sec-fetch-site", "same-origin"}}));
  EXPECT_TRUE(allows({{"sec-fetch-site", "cross-site"}, {"sec-fetch-dest", "document"}}));
  EXPECT_TRUE(allows({{"origin", "https://proxy.example"}, {"sec-fetch-site", "same-origin"}}));
  EXPECT_TRUE(allows({{"origin", "http://proxy.example"}, {"x-requested-with", "console"}}));
  EXPECT_FALSE(allows({{"origin", "http://localhost:8000"}}));
  EXPECT_FALSE(allows({{"sec-fetch-site", "cross-site"}, {"sec-fetch-dest", "script"}}));
  EXPECT_FALSE(allows({{"sec-fetch-site", "same-site"}, {"sec-fetch-dest", "iframe"}}));
}

// A guard with three tokens, and routes like those of a node.
class TokenAccess : public testing::Test {
 protected:
  TokenAccess() { configure({}); }
  void configure(const daemon::NodeConfig& config) {
    using enum feature::Permission;
    guard_.emplace(node_, config, folder_.file(""));
    http::Server server;
    guard_->serve(server, {{"POST", "/write", append, {}},
                           {"GET", "/query", read, {}},
                           {"GET", "/ping", anybody, {}}});
  }
  static http::Request request(const std::string& path, const std::string& from,
                               const std::string& token = "") {
    http::Request made{.method = path == "/write" ? "POST" : "GET", .path = path};
    made.client_address = from;
    if (from == kHere) made.loopback_user = ::geteuid;
    if (!token.empty()) made.headers["authorization"] = "Token " + token;
    return made;
  }
  int status(const http::Request& asked) {
    return guard_->refusal(asked).value_or(http::Response()).status;
  }
  // Returns the statuses of a query and of a write.
  std::string rights(const std::string& from, const std::string& token = "", bool tls = false) {
    std::string statuses;
    for (const char* path : {"/query", "/write"}) {
      http::Request asked = request(path, from, token);
      asked.tls = tls;
      statuses += (statuses.empty() ? "" : " ") + std::to_string(status(asked));
    }
    return statuses;
  }

  test::TempDir folder_;
  test::FakeNode node_;
  AccessTokens tokens_{folder_.file("tokens.json")};
  const std::string reader_ = tokens_.add({"grafana", true, false}).value();
  const std::string writer_ = tokens_.add({"telegraf", false, true}).value();
  const std::string both_ = tokens_.add({"node-red", true, true}).value();
  std::optional<Guard> guard_;
};

TEST_F(TokenAccess, OtherMachinesAndHttpsHaveOnlyTheRightsOfTheirToken) {
  for (const auto& [from, tls] : {std::pair{kThere, false}, {kThere, true}, {kHere, true}}) {
    EXPECT_EQ(rights(from, "", tls), "401 401");
    EXPECT_EQ(rights(from, "root:root", tls), "401 401");
    EXPECT_EQ(rights(from, reader_, tls), "200 403");
    EXPECT_EQ(rights(from, writer_, tls), "403 200");
    EXPECT_EQ(rights(from, both_, tls), "200 200");
    EXPECT_FALSE(guard_->rights_of(request("/v1/sql", from, both_)).write);
  }
  EXPECT_EQ(status(request("/metrics", kThere)), 401);
  EXPECT_EQ(status(request("/ping", kThere)), 200);
  configure({.http_anonymous_writes = true});
  EXPECT_EQ(rights(kThere), "401 401");
  EXPECT_EQ(rights(kThere, "root:root"), "401 401");
  EXPECT_EQ(rights(kThere, "", true), "401 401");
}

TEST_F(TokenAccess, ThisMachineNeedsATokenUnlessTheConfigurationSaysOtherwise) {
  EXPECT_EQ(rights(kHere), "401 401");
  EXPECT_EQ(rights(kHere, writer_), "403 200");
  configure({.http_allow_loopback = true});
  for (const std::string& token : {std::string(), std::string("root:root"), reader_, writer_}) {
    EXPECT_EQ(rights(kHere, token), "200 200");
    EXPECT_FALSE(guard_->rights_of(request("/v1/sql", kHere, token)).write);
  }
  http::Request proxied = request("/write", kHere);
  proxied.headers["x-forwarded-for"] = "203.0.113.9";
  EXPECT_EQ(status(proxied), 401);
  proxied.method = "GET";
  proxied.path = "/metrics";
  EXPECT_EQ(status(proxied), 401);
  EXPECT_FALSE(Guard(node_, {}, "").refusal(proxied)) << "a node that never had a token";
  EXPECT_TRUE(Guard(node_, {.http_allow_loopback = false}, "").refusal(request("/query", kHere)));
}

TEST_F(TokenAccess, RevokingATokenEndsOnlyItsRequests) {
  http::Request stolen = request("/query", kHere, reader_),
                honest = request("/write", kThere, writer_);
  guard_->identify(stolen);
  guard_->identify(honest);
  EXPECT_EQ(stolen.client, "the token grafana");
  EXPECT_FALSE(honest.may_read);
  ASSERT_TRUE(guard_->tokens().revoke("grafana").ok());
  guard_->end_revoked_requests();
  EXPECT_TRUE(stolen.budget->revoked());
  EXPECT_FALSE(honest.budget->revoked());
}

TEST_F(GuardTest, ATokenEndsWithTheCertificateThatMadeIt) {
  const test::TempDir folder;
  const Certificate thief = certificate("operator");
  const daemon::NodeConfig config{};
  const feature::Context context({node_, config, ""});
  Guard first(node_, config, folder.file(""));
  http::Response made;
  for (const feature::Route& route : token_routes(context, first)) {
    if (route.method == "POST" && route.path == "/v1/tokens")
      made = route.handler(
          {.body = R"({"name":"door","read":true})", .client_certificate = thief.der()});
  }
  http::Request by_token{.method = "GET", .path = "/query", .tls = true}, direct = by_token;
  by_token.query.emplace("p", nlohmann::json::parse(made.body).at("token").get<std::string>());
  direct.client_certificate = thief.der();
  Guard restarted(node_, {}, folder.file(""));
  EXPECT_FALSE(restarted.refusal(by_token));
  node_.out.insert(thief.node());
  EXPECT_TRUE(restarted.refusal(by_token));
  restarted.identify(by_token);
  restarted.identify(direct);
  EXPECT_TRUE(
      test::eventually([&] { return by_token.budget->revoked() && direct.budget->revoked(); }));
}

TEST_F(TokenAccess, AWriterMayOnlyCreateAndListDatabases) {
  const auto asks = [&](const std::vector<std::string>& statements, const std::string& body = "") {
    http::Request asked = request("/query", kThere, writer_);
    for (const std::string& each : statements) asked.query.emplace("q", each);
    asked.body = body;
    return status(asked);
  };
  for (const char* harmless : {"SHOW DATABASES", " show databases;", R"(CREATE DATABASE "a b")"})
    EXPECT_EQ(asks({harmless}), 200) << harmless;
  for (const char* other : {"", "SHOW MEASUREMENTS", "CREATE DATABASE a; SELECT * FROM b"})
    EXPECT_EQ(asks({other}), 403) << other;
  EXPECT_EQ(asks({"SHOW DATABASES", "SELECT * FROM b"}), 403);
  EXPECT_EQ(asks({"SHOW DATABASES"}, "q=SELECT+*+FROM+b"), 403);
}

TEST_F(TokenAccess, ATokenAllowsAnyHostButNoForeignPage) {
  configure({.http_allow_loopback = true});
  const auto with = [&](http::Request asked, const char* name, const char* value) {
    asked.headers[name] = value;
    return status(asked);
  };
  EXPECT_EQ(with(request("/write", kHere), "host", "raspberrypi.local"), 403);
  EXPECT_EQ(with(request("/write", kHere, "root:root"), "host", "raspberrypi.local"), 403);
  EXPECT_EQ(with(request("/write", kThere, writer_), "host", "raspberrypi.local"), 200);
  EXPECT_EQ(with(request("/ping", kThere), "host", "raspberrypi.local"), 200);
  for (const std::string& token : {std::string(), both_}) {
    EXPECT_EQ(with(request("/write", kHere, token), "origin", "http://page.example"), 403);
    EXPECT_EQ(with(request("/write", kHere, token), "origin", "null"), 403);
    EXPECT_EQ(with(request("/query", kHere, token), "sec-fetch-site", "cross-site"), 403);
  }
}

TEST_F(TokenAccess, ARefusedWriterLearnsWhyAndAppearsInTheStatusUntilItMayWrite) {
  http::Request asked = request("/write", kThere, "hunter2");
  asked.headers["user-agent"] = "Telegraf";
  const http::Response refused = guard_->refusal(asked).value();
  const auto body = nlohmann::json::parse(refused.body);
  EXPECT_EQ(refused.content_type, "application/json");
  EXPECT_EQ(body.at("error"), "the password or token is unknown, or was revoked");
  EXPECT_EQ(body.at("message"), body.at("error"));
  EXPECT_EQ(status(request("/write", kThere, writer_)), 200) << "another program of that machine";
  ASSERT_EQ(guard_->problems().size(), 1U);
  EXPECT_THAT(guard_->problems()[0].cause,
              testing::HasSubstr(R"(1 write from 192.168.1.7 ("Telegraf"))"));
  asked.query.emplace("p", writer_);
  EXPECT_EQ(status(asked), 200);
  guard_->refused_writers().note_success(WritingClient(asked));
  EXPECT_TRUE(guard_->problems().empty());
}

AccessToken sensor_at(const std::string& name, const std::vector<std::string>& from) {
  return {.name = name, .append = true, .from = Networks::parse(from).value()};
}

TEST_F(TokenAccess, ASensorWritesByItsAddressUntilItIsRevoked) {
  EXPECT_EQ(guard_->tokens().add(sensor_at("cellar", {"192.168.1.4/30"})).value(), "");
  configure({});
  EXPECT_EQ(rights(kThere), "401 200");
  EXPECT_EQ(rights(kThere, "sensor:old"), "401 200");
  EXPECT_EQ(rights(kThere, "dunlin_revoked"), "401 401");
  EXPECT_EQ(rights(std::string("\xc0\xa8\1\x08", 4)), "401 401");
  for (const char* header : {"x-forwarded-for", "x-real-ip", "forwarded", "origin"}) {
    for (const std::string& from : {kHere, kThere}) {
      http::Request asked = request("/write", from);
      asked.headers = {{header, header[0] == 'o' ? "http://rebound" : "192.168.1.7"},
                       {"host", "rebound"}};
      EXPECT_EQ(status(asked), 401) << header;
    }
  }
  http::Request running = request("/write", kThere);
  guard_->identify(running);
  EXPECT_EQ(running.client, "the token cellar");
  guard_->end_revoked_requests();
  EXPECT_TRUE(running.budget->state().ok());
  ASSERT_TRUE(guard_->tokens().revoke("cellar").ok());
  guard_->end_revoked_requests();
  EXPECT_FALSE(running.budget->state().ok());
  EXPECT_EQ(rights(kThere), "401 401");
}

TEST_F(TokenAccess, ASensorKeepsItsPasswordInPrivateNetworks) {
  ASSERT_TRUE(guard_->tokens().add(sensor_at("cellar", {}), "o:l d").ok());
  configure({});
  EXPECT_EQ(rights(kThere, "sensor:o:l d"), "401 200");
  EXPECT_EQ(rights(kThere, "sensor:other"), "401 401");
  EXPECT_EQ(rights(kThere), "401 401");
  EXPECT_EQ(rights(kHere, "sensor:o:l d"), "401 401");
  EXPECT_EQ(rights("\x08\x08\x08\x08", "sensor:o:l d"), "401 401");
}

TEST_F(TokenAccess, RefusesTokensOfSensorsThatWouldAdmitTooMany) {
  EXPECT_FALSE(tokens_.add({"reads", true, true}, "old").ok());
  EXPECT_FALSE(tokens_.add(sensor_at("empty", {}), "").ok());
  for (const char* from : {"0.0.0.0/0", "127.0.0.1", "::1", "::/0"})
    EXPECT_FALSE(tokens_.add(sensor_at("proxy", {from})).ok()) << from;
  for (const char* from : {"", "cellar", "10.0.0.1/", "10.0.0.1/33", "10.1", "fd00::7"})
    EXPECT_FALSE(Networks::parse({from}).ok()) << from;
  ASSERT_TRUE(tokens_.add(sensor_at("all", {"private"})).ok());
  EXPECT_EQ(tokens_.add(sensor_at("one", {"10.0.0.1"})).error().code, Errc::exists);
}

TEST_F(TokenAccess, ASensorMayRetryWhileGuessersBlockItsAddress) {
  ASSERT_TRUE(guard_->tokens().add(sensor_at("cellar", {}), "old").ok());
  for (int i = 0; i < 4; ++i) EXPECT_EQ(status(request("/write", kThere, std::to_string(i))), 401);
  (void)status(request("/write", kThere, "the fifth guess"));
  EXPECT_EQ(status(request("/write", kThere, "old")), 503);
  EXPECT_EQ(status(request("/write", kThere, "dunlin_revoked")), 401);
}

TEST_F(TokenAccess, GuessersOfASensorsPasswordGetFewAttempts) {
  ASSERT_TRUE(tokens_.add(sensor_at("cellar", {}), "old").ok());
  Instant now = steady_now();
  const auto admits = [&](int host, const std::string& password) {
    const std::string from{10, 0, 0, static_cast<char>(host)};
    return tokens_.of_sensor(request("/write", from, password), now).has_value();
  };
  for (int i = 0; i < 20; ++i) EXPECT_FALSE(admits(1, "the same mistake"));
  EXPECT_TRUE(admits(1, "old"));
  EXPECT_TRUE(tokens_.problems().empty());
  for (int i = 0; i < 5; ++i) EXPECT_FALSE(admits(2, std::to_string(-1 - i)));
  EXPECT_FALSE(admits(2, "old"));
  EXPECT_EQ(tokens_.problems().at(0).code, "password_guessing");
  for (int i = 0; i < 250; ++i) EXPECT_FALSE(admits(10 + i % 100, std::to_string(i)));
  EXPECT_FALSE(admits(3, "old"));
  EXPECT_TRUE(admits(1, "old")) << "guessers do not lock out a sensor that has written";
  now += std::chrono::minutes(10);
  EXPECT_TRUE(admits(2, "old"));
}

}  // namespace
}  // namespace dunlin::api
