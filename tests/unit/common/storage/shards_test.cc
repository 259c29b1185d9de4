#include "common/storage/shards.h"

#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>

#include "common/formats/format_table.h"
#include "common/query/follower.h"
#include "common/query/query.h"
#include "tests/support/segment_maker.h"
#include "tests/support/temp_dir.h"

namespace dunlin::storage {
namespace {

using dunlin::test::SegmentMaker;

// Has the same logs in one.db, and spread over log.db and its shards as version 0.1 stored them.
class ShardsTest : public testing::Test {
 protected:
  void SetUp() override {
    LogStore one = open("one.db").value();
    for (const std::int64_t shard : {0, 1, 3}) {
      const std::string name = shard == 0 ? "log.db" : "log-" + std::to_string(shard) + ".db";
      {
        LogStore part = open_file(name);
        for (int n = 0; n < 2; ++n) {
          SegmentMaker& maker = makers_.emplace_back();
          const Changes changes{
              .segments = {maker.open(name), maker.define(1), maker.samples(2), maker.samples(3)}};
          ASSERT_TRUE(one.commit(changes).ok() && part.commit(changes).ok());
        }
      }
      const std::string base = std::to_string(shard << 36);
      const std::string sql = "UPDATE logs SET id = id + " + base +
                              "; UPDATE segments SET id = id + " + base + ", log = log + " + base +
                              "; INSERT INTO meta SELECT 'rollbacks ' || max(id), '" +
                              std::to_string(shard + 1) + " 4' FROM logs";
      ASSERT_TRUE(
          Connection::open(folder_.file(name), SQLITE_OPEN_READWRITE)->execute(sql.c_str()).ok());
    }
  }
  LogStore open_file(const std::string& name) {
    return LogStore::open({.path = folder_.file(name), .fresh_epoch = Epoch{5}}, self_.node(),
                          *verifier_, nullptr)
        .value();
  }
  Result<LogStore> open(const std::string& name) {
    return open_merged({.path = folder_.file(name), .fresh_epoch = Epoch{5}}, self_.node(),
                       *verifier_, salvages_, [] {});
  }
  std::string answer(const std::string& name, const std::string& sql) {
    auto reader = query::Reader::open(folder_.file(name));
    const auto table = reader.ok() ? reader->query(sql) : reader.error();
    return table.ok() ? query::format_csv(*table) : table.error().message();
  }
  void expect_same_answers() {
    for (const char* sql :
         {"SELECT * FROM samples", "SELECT * FROM stream_stream1 ORDER BY time DESC, node",
          "SELECT hex(node), track, segments, bytes, hex(state) FROM logs ORDER BY 1, 2",
          "SELECT node, name FROM nodes ORDER BY 1", "SELECT count(DISTINCT rowid) FROM samples"})
      EXPECT_EQ(answer("log.db", sql), answer("one.db", sql)) << sql;
    EXPECT_TRUE(shards_beside(folder_.file("log.db")).empty());
  }

  dunlin::test::TempDir folder_;
  SegmentMaker self_;
  std::vector<SegmentMaker> makers_;
  std::unique_ptr<Verifier> verifier_ = security::make_mbedtls_verifier();
  std::vector<Salvage> salvages_;
};

TEST_F(ShardsTest, MergeIntoOneFileThatGoesOn) {
  EXPECT_TRUE(answer("log.db", "SELECT 1").starts_with("unsupported")) << "no partial answer";
  LogStore merged = open("log.db").value(), one = open("one.db").value();
  for (SegmentMaker& maker : makers_) {
    const Changes changes{.segments = {maker.samples(1)}};
    ASSERT_TRUE(one.commit(changes).ok() && merged.commit(changes).ok());
  }
  expect_same_answers();
  EXPECT_EQ(answer("log.db", "SELECT count(*) AS n FROM samples").substr(0, 5),
            answer("one.db", "SELECT 36 AS n").substr(0, 5));
  std::map<LogId, std::uint64_t> rollbacks;
  const auto logs = query::Follower::open(folder_.file("log.db"))->poll().value();
  for (const query::FollowedLog& log : logs) rollbacks[log.log] = log.rollbacks.times;
  EXPECT_EQ(rollbacks[makers_[3].log()], 2U);
  EXPECT_EQ(rollbacks[makers_[4].log()], 0U);
  EXPECT_EQ(rollbacks[makers_[5].log()], 4U);
}

TEST_F(ShardsTest, AShardThatACrashLeftBehindIsNotMergedTwice) {
  std::filesystem::copy(folder_.file("log-1.db"), folder_.file("saved"));
  ASSERT_TRUE(open("log.db").ok());
  std::filesystem::copy(folder_.file("saved"), folder_.file("log-1.db"));
  ASSERT_TRUE(open("log.db").ok());
  expect_same_answers();
}

TEST_F(ShardsTest, ADamagedShardIsSalvagedFirst) {
  std::fstream(folder_.file("log-3.db"), std::ios::in | std::ios::out) << std::string(100, 'x');
  ASSERT_TRUE(open("log.db").ok());
  EXPECT_EQ(salvages_.size(), 1U);
  expect_same_answers();
}

TEST_F(ShardsTest, AShardWithLogsThatAreHereAlreadyStaysAndIsAnError) {
  std::filesystem::copy(folder_.file("log-1.db"), folder_.file("log-2.db"));
  EXPECT_FALSE(open("log.db").ok());
  EXPECT_EQ(shards_beside(folder_.file("log.db")).front(), folder_.file("log-2.db"));
}

}  // namespace
}  // namespace dunlin::storage
