#include "cli/client/log_ends.h"

#include <gtest/gtest.h>

#include <nlohmann/json.hpp>

#include "common/core/log/limits.h"
#include "common/http/server.h"
#include "gateway/server/authority/revocation.h"

namespace dunlin::cli {
namespace {

using nlohmann::json;

Result<std::vector<Revoke::End>> ends_of(const Target& gateway, const NodeId& node) {
  DUNLIN_ASSIGN(const json report, report_about(gateway, {node}));
  return server::ends_in(report, node);
}

// A fake gateway that reports a single node with the given logs.
class GatewayTest : public testing::Test {
 protected:
  GatewayTest() {
    server_.route("GET", "/v1/nodes", [this](const http::Request&) {
      const json node{{"node", NodeId{}.to_string()}, {"logs", logs_}};
      return http::Response{.body = json{{"nodes", {node}}}.dump()};
    });
    url_ = "http://127.0.0.1:" + std::to_string(server_.start("127.0.0.1:0").value());
  }
  static json log(std::uint64_t epoch, std::uint64_t proven, int track = 1) {
    Bytes epoch_bytes;
    for (int shift = 56; shift >= 0; shift -= 8)
      epoch_bytes.push_back(static_cast<std::uint8_t>(epoch >> shift));
    return {{"epoch", to_hex(epoch_bytes)},
            {"track", track},
            {"proven", proven},
            {"proven_hash", to_hex(Bytes(32, 7))}};
  }

  json logs_ = json::array();
  http::Server server_;
  std::string url_;
};

TEST_F(GatewayTest, ReportsTheProvenEndsOfANodesLogs) {
  logs_ = {log(5, 12), log(6, 0)};
  const auto ends = ends_of({url_}, NodeId{}).value();
  ASSERT_EQ(ends.size(), 1u);
  EXPECT_EQ(ends[0].epoch, Epoch{5});
  EXPECT_EQ(ends[0].last, 12u);
  NodeId other;
  other.bytes.fill(1);
  EXPECT_TRUE(ends_of({url_}, other)->empty());
}

TEST_F(GatewayTest, RefusesPlainHttpToOtherMachines) {
  for (const char* url : {"http://10.0.0.1:7380", "127.0.0.1:7380", "http://127.0.0.1.example.org",
                          "http://me@10.0.0.1:7380"})
    EXPECT_EQ(ends_of({url}, NodeId{}).error().code, Errc::invalid_argument) << url;
}

TEST_F(GatewayTest, ListsEveryLogAndOnlyTheOldestGaps) {
  for (std::uint64_t n = 1; n <= 1000; ++n) logs_.push_back(log(n, 5000));
  for (std::uint64_t n = 1; n <= 900; ++n) logs_[0]["before_gaps"].push_back(log(1, 2 * n));
  for (std::uint64_t n : {7U, 9U}) logs_[999]["before_gaps"].push_back(log(1000, n));
  const auto ends = ends_of({url_}, NodeId{}).value();
  EXPECT_EQ(ends.size(), 1000u + 2 + 128);
  EXPECT_EQ(std::ranges::count(ends, Epoch{1000}, &Revoke::End::epoch), 3);
}

TEST_F(GatewayTest, NamesTheEntryBeforeEachGap) {
  logs_.push_back(log(5, 12));
  logs_[0]["before_gaps"].push_back(log(5, 7));
  const Revoke revoke{NodeId{}, ends_of({url_}, NodeId{}).value()};
  ASSERT_EQ(revoke.ends.size(), 2u);
  EXPECT_EQ(revoke.end_of({NodeId{}, Epoch{5}, kSamplesTrack})->last, 12u);
}

TEST_F(GatewayTest, RefusesImpossibleLogs) {
  logs_ = {log(1, kSeqMax + 1)};
  EXPECT_EQ(ends_of({url_}, NodeId{}).error().code, Errc::malformed);
  logs_ = {{{"epoch", 7}}};
  EXPECT_EQ(ends_of({url_}, NodeId{}).error().code, Errc::malformed);
}

}  // namespace
}  // namespace dunlin::cli
