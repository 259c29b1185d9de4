#include "gateway/enrolment/authority_link.h"

#include <gtest/gtest.h>
#include <unistd.h>

#include "common/http/server.h"
#include "common/node/local_socket.h"
#include "tests/support/fake_node.h"
#include "tests/support/http_client.h"
#include "tests/support/temp_dir.h"

namespace dunlin::gateway {
namespace {

TEST(AuthorityLink, RelaysEnrolmentsAndListsOnlyProvenRefusals) {
  const test::TempDir folder;
  test::FakeNode fake;
  const daemon::NodeConfig config{.issuer = folder.file("socket")};
  Context context({fake, config, ""});
  AuthorityLink link(context, std::nullopt, "", nullptr);
  http::Server front, authority;
  front.route("POST", "/v1/enrol", std::bind_front(&AuthorityLink::enrol, &link));
  const auto port = static_cast<std::uint16_t>(front.start("127.0.0.1:0").value());
  const auto post = [&](const std::string& body) {
    return test::http_post(port, "/v1/enrol", body).value();
  };
  EXPECT_NE(post("{}").body.find("issuer_not_reached"), std::string::npos);

  const auto socket = node::LocalSocket::listen(folder.file(""), "socket", SOCK_STREAM).value();
  authority.route("POST", "/v1/enrol", [](const http::Request& request) {
    const bool refuses = request.body.find("code") != std::string::npos;
    return http::Response{.status = refuses ? 409 : 200, .body = request.body};
  });
  authority.start(FileDescriptor(::dup(socket.fd())));
  EXPECT_EQ(post(std::string(16 * 1024 + 1, 'x')).status, 413);
  EXPECT_EQ(post(R"({"code": "token_unknown"})").status, 409);
  EXPECT_TRUE(context.problems().all().empty());
  const std::string device =
      R"("device": {"name": "pond", "node": ")" + NodeId{}.to_string() + "\"}}";
  EXPECT_EQ(post(R"({"code": "name_taken", )" + device).status, 409);
  EXPECT_EQ(context.problems().all().at(0).cause,
            "The device \"pond\" is refused. Its name is taken.");
  EXPECT_EQ(post("{" + device).body, "{}\n");
  EXPECT_TRUE(context.problems().all().empty());
}

TEST(RefusedDevices, TheCopiesOfOneCardHideNoOthers) {
  RefusedDevices list;
  const auto copy = [&](const std::string& name, int n) {
    list.add({.node = node_id_of(as_bytes(name + std::to_string(n))),
              .name = name,
              .reason = "copied",
              .original = RefusedDevice::Original{node_id_of(as_bytes(name)), name, false}});
  };
  copy("pond", 0);
  for (int n = 0; n < 40; ++n) copy("barn", n);
  EXPECT_EQ(list.all().size(), 1 + RefusedDevices::kOfTokenMax);
  const NodeId stolen = list.all().front().original->node;
  list.review({}, [&](const NodeId& id) { return id == stolen; }, 0);
  ASSERT_EQ(list.problems().size(), 2u);
  EXPECT_NE(list.problems()[1].cause.find("the revoked device \"barn\""), std::string::npos);
}

TEST(RefusedDevices, AFloodDisplacesOnlyItsOwnEntries) {
  RefusedDevices list;
  list.add({.node = {}, .name = "pond", .reason = "expired", .may_readmit = true});
  const auto flood = [&](const std::string& reason, const std::string& token) {
    for (int n = 0; n < 520; ++n)
      list.add({node_id_of(as_bytes(reason + std::to_string(n))), "a", reason, "", token});
  };
  flood("token_expired", "stolen");
  EXPECT_EQ(list.all().size(), 1 + RefusedDevices::kOfTokenMax);
  flood("revoked", "");
  EXPECT_EQ(list.all().size(), RefusedDevices::kAllMax);
  ASSERT_EQ(list.problems().size(), 11u);
  EXPECT_NE(list.problems()[0].cause.find("pond"), std::string::npos);
  list.review({}, [](const NodeId&) { return false; }, kUtcDay / 2);
  ASSERT_EQ(list.all().size(), 1u);
  list.review({}, [](const NodeId&) { return true; }, 0);
  EXPECT_FALSE(list.all().at(0).may_readmit);
}

}  // namespace
}  // namespace dunlin::gateway
