// Tests how a write gets from the thread that polls to the disk, and its answer back.
#include <gtest/gtest.h>

#include <algorithm>
#include <atomic>
#include <future>
#include <nlohmann/json.hpp>

#include "common/api/write/posted_body.h"
#include "common/api/write/quick_appender.h"
#include "common/node/node.h"
#include "tests/support/eventually.h"
#include "tests/support/http_client.h"
#include "tests/support/listing_appender.h"
#include "tests/support/served.h"
#include "tests/support/temp_dir.h"

namespace dunlin::api {
namespace {

class WriteEndpointsTest : public testing::TestWithParam<Role> {
 protected:
  void SetUp() override {
    LogDatabaseOptions& options = served_.config.database;
    options.data_dir = folder_.file("data");
    options.name = "home";
    options.role = GetParam();
    options.tracks.front().flush_interval = std::chrono::minutes(10);
    served_.config.http_anonymous_writes = true;
    auto opened = LogDatabase::open(options);
    ASSERT_TRUE(opened.ok()) << opened.error().message();
    database_ = *std::move(opened);
    served_.prepare(node(), database_->path());
    served_.context.value().tables_version = [] { return std::uint64_t{1}; };
    served_.context.value().appender = feature::make_appender(*database_, node(), options, {}, {});
    served_.start();
    ASSERT_EQ(write(0), 204);
  }

  node::Node& node() const { return node::Node::of(*database_); }
  int write(int n, const std::string& padding = "") const {
    const std::string line =
        padding + "air t=" + std::to_string(n) + " " + std::to_string(1'700'000'000 + n);
    const auto answer = test::http_post(served_.port, "/write?db=d&precision=s", line);
    return answer.ok() ? answer->status : 0;
  }
  std::int64_t ask(const std::string& sql) const {
    const auto answer =
        test::http_post(served_.port, "/v1/sql", nlohmann::json{{"sql", sql}}.dump());
    if (!answer.ok() || answer->status != 200) return -1;
    return nlohmann::json::parse(answer->body)["rows"][0][0].get<std::int64_t>();
  }
  bool has_taken(std::uint64_t readings) const {
    return test::eventually(
        [&] { return node().brief_report().stats.readings_appended == readings; });
  }
  static bool waits(const std::future<int>& answer) {
    return answer.wait_for(std::chrono::seconds(0)) == std::future_status::timeout;
  }

  test::TempDir folder_;
  std::unique_ptr<LogDatabase> database_;
  test::Served served_;
};

TEST_P(WriteEndpointsTest, AStalledDiskBlocksOnlyTheWritersWhichThenShareACommit) {
  constexpr int kWriters = 12;  // more than the handler threads
  const std::string large = "#" + std::string(20'000, 'x') + "\n";
  std::vector<std::future<int>> answers;
  {
    const auto stalled = std::make_shared<std::atomic<bool>>();
    std::promise<void> gate;  // its end lets the disk go on
    node().disk().post([stalled, opened = gate.get_future().share()] {
      *stalled = true;
      opened.wait();
    });
    ASSERT_TRUE(test::eventually([&] { return stalled->load(); }));
    for (int n = 1; n <= kWriters; ++n)
      answers.push_back(
          std::async(std::launch::async, [&, n] { return write(n, n % 2 == 0 ? large : ""); }));
    ASSERT_TRUE(has_taken(1 + kWriters));
    EXPECT_EQ(test::http_get(served_.port, "/health")->status, 200);
    EXPECT_EQ(ask("SELECT count(*) FROM air"), 1);
    EXPECT_TRUE(std::ranges::all_of(answers, waits));
  }
  for (std::future<int>& answer : answers) EXPECT_EQ(answer.get(), 204);
  EXPECT_EQ(ask("SELECT count(*) FROM air"), 1 + kWriters);
  auto log = storage::Connection::open(database_->path(), SQLITE_OPEN_READONLY).value();
  EXPECT_EQ(log.query_integer("SELECT max(readings) FROM segments").value(), kWriters);
}

TEST_P(WriteEndpointsTest, TheAnswerComesOnlyAfterTheCommit) {
  auto other = storage::Connection::open(database_->path(), SQLITE_OPEN_READWRITE).value();
  ASSERT_TRUE(other.execute("BEGIN IMMEDIATE").ok());  // the commit begins, and cannot end
  std::future<int> answer = std::async(std::launch::async, [&] { return write(1); });
  EXPECT_TRUE(has_taken(2));
  EXPECT_EQ(ask("SELECT count(*) FROM air"), 1);
  EXPECT_TRUE(waits(answer));
  ASSERT_TRUE(other.execute("ROLLBACK").ok());
  EXPECT_EQ(answer.get(), 204);
  for (int n = 2; n < 20; ++n) {
    ASSERT_EQ(write(n), 204);
    EXPECT_EQ(other.query_integer("SELECT sum(readings) FROM segments").value(), n + 1);
  }
}

INSTANTIATE_TEST_SUITE_P(Roles, WriteEndpointsTest, testing::Values(Role::agent, Role::gateway));

// Takes some batches without a wait, and then none.
struct BusyLog final : feature::Appender {
  Now now() override { return {test::ListingAppender::kNow + calls++}; }
  Result<void> check_tags(const feature::PostedReadings&) override { return {}; }
  Result<void> check_room() override { return {}; }
  Result<void> flush() override { return {}; }
  Result<std::size_t> append(feature::PostedReadings posted) override {
    if (!posted.waits && quick_batches-- <= 0) return {Errc::backpressure, "busy"};
    return listing.append(std::move(posted));
  }

  int quick_batches = 0, calls = 0;
  test::ListingAppender listing;
};

TEST(QuickAppender, StoresAndRefusesTheSameWhereverItGivesUp) {
  const std::string text = "a v=1\nb v=2 2\nb surplus=3 3\nb v=4 4\nc v=5\n";
  BusyLog plain;
  const auto expected = PostedBody::open(plain, {}).value();
  ASSERT_TRUE(expected->feed(text, true).ok());
  ASSERT_EQ(expected->counts().refused, 1U);
  for (int batches = 0; batches < 8; ++batches) {
    BusyLog log;
    log.quick_batches = batches;
    QuickAppender quick(log);
    auto body = PostedBody::open(quick, {}).value();
    const bool done = body->feed(text, true).ok();
    EXPECT_EQ(quick.gave_up(), !done);
    if (!done) {
      quick.resume();
      body = PostedBody::open(quick, {}).value();
      EXPECT_TRUE(body->feed(text, true).ok());
    }
    EXPECT_EQ(log.listing.lines(), plain.listing.lines()) << batches;
    EXPECT_EQ(body->counts().stored, 4U);
    EXPECT_EQ(body->counts().refused, 1U);
  }
}

}  // namespace
}  // namespace dunlin::api
