#include <gtest/gtest.h>

#include <atomic>
#include <optional>

#include "common/base/config/table.h"
#include "common/http/server.h"
#include "gateway/sinks/clickhouse/client.h"

namespace dunlin::gateway::clickhouse {
namespace {

// Chooses between storing and dropping a repeated block as ClickHouse's
// isDeduplicationEnabledForInsert() does, with the default settings of an old or a new version.
class DeduplicatingServer {
 public:
  explicit DeduplicatingServer(bool newer) : is_newer(newer) {
    server_.route("POST", "/", [this](const http::Request& request) { return answer(request); });
    url = "http://127.0.0.1:" + std::to_string(server_.start("127.0.0.1:0").value());
  }
  void stop() { server_.stop(); }

  std::atomic<bool> is_newer;
  std::atomic<int> stored = 0, questions = 0;
  std::string url;

 private:
  http::Response answer(const http::Request& request) {
    const std::optional<std::string> choice = request.parameter("deduplicate_insert");
    if (choice && !is_newer) return {.status = 404, .body = "Code: 115, Unknown setting"};
    if (request.body.starts_with("SELECT")) {
      questions += 1;
      return {.body = is_newer ? "deduplicate_insert\n" : ""};
    }
    const bool deduplicates =
        is_newer ? choice != "disable" : request.parameter("insert_deduplicate") != "0";
    if (stored == 0 || !deduplicates) stored += 1;
    return {};
  }

  http::Server server_;
};

Client clickhouse_client_of(const std::string& urls) {
  auto document = config::Document::parse("url = " + urls + "\n", "sink.toml", {});
  return {RemoteServer(document->root(), "http", std::chrono::seconds(60)), "dunlin", {}};
}

bool inserts_the_same_block(Client& client) {
  NativeBlock block;
  block.add("n", "UInt32").add(std::uint32_t{7});
  block.rows = 1;
  return client.insert("air", block).ok();
}

TEST(ClickHouseClient, ANewServerStoresARepeatedBlock) {
  DeduplicatingServer server(true);
  Client client = clickhouse_client_of("'" + server.url + "'");
  for (int n = 0; n < 3; ++n) ASSERT_TRUE(inserts_the_same_block(client));
  EXPECT_EQ(server.stored.load(), 3);
  EXPECT_EQ(server.questions.load(), 1);
}

TEST(ClickHouseClient, AnOldServerGetsTheNewSettingOnlyAfterItsUpgrade) {
  DeduplicatingServer server(false);
  Client client = clickhouse_client_of("'" + server.url + "'");
  for (int n = 0; n < 2; ++n) ASSERT_TRUE(inserts_the_same_block(client));
  server.is_newer = true;
  ASSERT_TRUE(inserts_the_same_block(client));
  EXPECT_EQ(server.stored.load(), 3);
  server.is_newer = false;
  EXPECT_FALSE(inserts_the_same_block(client));
  ASSERT_TRUE(inserts_the_same_block(client));
  EXPECT_EQ(server.stored.load(), 4);
}

TEST(ClickHouseClient, EachServerOfAListGetsItsOwnSetting) {
  DeduplicatingServer older(false), newer(true);
  Client client = clickhouse_client_of("['" + older.url + "', '" + newer.url + "']");
  ASSERT_TRUE(inserts_the_same_block(client));
  older.stop();
  // The attempt that meets the closed connection may fail.
  ASSERT_TRUE(inserts_the_same_block(client) || inserts_the_same_block(client));
  ASSERT_TRUE(inserts_the_same_block(client));
  EXPECT_EQ(newer.stored.load(), 2);
}

}  // namespace
}  // namespace dunlin::gateway::clickhouse
