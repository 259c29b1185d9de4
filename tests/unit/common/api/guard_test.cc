#include "common/api/guard.h"

#include <gtest/gtest.h>

#include <nlohmann/json.hpp>
#include <set>

#include "common/security/certificate.h"
#include "tests/support/fake_node.h"

namespace dunlin::api {
namespace {

using security::Certificate;
using security::NodeKey;

constexpr security::Validity kAlways{0, 4'000'000'000'000'000};

class GuardTest : public testing::Test {
 protected:
  Certificate certificate(const std::string& role, const std::string& cell = "north,south") {
    const auto key = NodeKey::generate().value();
    return authority_.issue(key->public_key(), {"mountain", cell, role, "name"}, kAlways).value();
  }
  // Returns "200" on success, otherwise the HTTP status and the error code.
  std::string ask(const std::string& path, Bytes der) {
    const auto refused =
        guard_.https_refusal({.method = "GET", .path = path, .client_certificate = std::move(der)});
    if (!refused) return "200";
    const auto problem = nlohmann::json::parse(refused->body);
    return std::to_string(refused->status) + " " + problem.at("code").get<std::string>();
  }

  test::FakeNode node_;
  Guard guard_{node_, {"north", "south"}, {}};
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
  EXPECT_EQ(ask("/v1/sql", {}), "401 no_certificate");
}

TEST_F(GuardTest, OnlyTheSocketAndTheOperatorWrite) {
  const auto allows = [&](const std::string& address, Bytes der) {
    const bool tls = !der.empty();
    return !guard_.write_refusal({.path = "/v1/sql",
                                  .client_certificate = std::move(der),
                                  .client_address = address,
                                  .tls = tls});
  };
  const std::string here("\x7f\0\0\1", 4), there("\x0a\0\0\1", 4), here6(8, '\0');
  EXPECT_FALSE(allows(here, {}));
  EXPECT_FALSE(allows(here6, {}));
  EXPECT_FALSE(guard_.write_refusal({.client_address = here, .client_user = 1000}));
  const Guard open{node_, {}, {}, true};
  EXPECT_EQ(open.writer_of({.client_address = here}), "anonymous");
  EXPECT_EQ(open.writer_of({.client_address = here6}), "anonymous");
  EXPECT_FALSE(open.writer_of({.client_address = there}));
  EXPECT_FALSE(open.writer_of({.client_address = here, .tls = true}));
  EXPECT_FALSE(allows(there, {}));
  EXPECT_FALSE(allows("", {}));
  EXPECT_TRUE(guard_.write_refusal({.client_address = here, .tls = true})) << "has no session";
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
  EXPECT_EQ(ask("/v1/nodes", certificate("reader", "_core").der()), "200");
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
  guard_.note_no_handshake({Errc::expired, "over"});
  guard_.note_no_handshake({Errc::expired, "over"});
  guard_.note_no_handshake({Errc::untrusted, "foreign"});
  guard_.note_no_handshake({Errc::closed, "the server stops"});
  EXPECT_EQ(guard_.refused(),
            (std::map<std::string, std::uint64_t>{{"expired", 2}, {"untrusted", 1}}));
}

TEST_F(GuardTest, OnlyRoutesForAnybodyAreOpen) {
  using enum feature::Permission;
  http::Server server;
  guard_.serve(server, guard_.routes());
  guard_.serve(server, {{"GET", "/healthz", anybody, {}},
                        {"GET", "/v1/enrol", anybody, {}},
                        {"POST", "/v1/nodes", anybody, {}},
                        {"GET", "/metrics", read, {}}});
  for (const std::string path : {"/healthz", "/v1/enrol", "/console.js"})
    EXPECT_EQ(ask(path, {}), "200") << path;
  for (const std::string path :
       {"/", "", "/readyz", "/metrics", "/v1/sql", "/v1/nodes", "/healthz/", "//healthz",
        "/HEALTHZ", "/healthz/../v1/sql", "/v1/enrol/../nodes", "/v1/enrolment", "/v1/ticket",
        "/v1/session", "/v1/stream"})
    EXPECT_EQ(ask(path, {}), "401 no_certificate") << path;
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
    const http::Request request{
        .method = "GET", .path = "/v1/nodes", .headers = headers, .client_certificate = der};
    EXPECT_EQ(!guard_.https_refusal(request), !guard_.http_refusal(request));
    return !guard_.http_refusal(request);
  };
  EXPECT_TRUE(allows({{"origin", "http://localhost:7380"}, {"sec-fetch-site", "same-origin"}}));
  EXPECT_TRUE(allows({{"sec-fetch-site", "cross-site"}, {"sec-fetch-dest", "document"}}));
  EXPECT_FALSE(allows({{"origin", "http://localhost:8000"}}));
  EXPECT_FALSE(allows({{"sec-fetch-site", "cross-site"}, {"sec-fetch-dest", "script"}}));
  EXPECT_FALSE(allows({{"sec-fetch-site", "same-site"}, {"sec-fetch-dest", "iframe"}}));
}

}  // namespace
}  // namespace dunlin::api
