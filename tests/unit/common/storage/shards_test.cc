#include "common/storage/shards.h"

#include <gtest/gtest.h>

#include <filesystem>
#include <set>

#include "common/formats/format_table.h"
#include "common/query/inspect.h"
#include "tests/support/segment_maker.h"
#include "tests/support/temp_dir.h"

namespace dunlin::storage {
namespace {

using dunlin::test::SegmentMaker;
using dunlin::test::TempDir;

class ShardsTest : public testing::Test {
 protected:
  Result<Shards> open(std::size_t spread, const std::string& name = "log.db") {
    salvages_.clear();
    return Shards::open(
        {.path = folder_.file(name), .fresh_epoch = Epoch{5}, .authority = authority_.node()},
        self_.node(), spread, *verifier_, salvages_);
  }
  // Stores a segment in the right shard.
  static void store(Shards& shards, const SegmentRecord& segment) {
    const auto outcomes =
        shards.stores[shards.placement.of(segment.info.log.node)].commit({.segments = {segment}});
    ASSERT_TRUE(outcomes.ok()) << outcomes.error().message();
    EXPECT_EQ(outcomes->front().kind, WriteOutcome::Kind::stored);
  }
  static void store(Shards& shards, SegmentMaker& maker) {
    store(shards, maker.open());
    store(shards, maker.define(1));
    for (int i = 0; i < 3; ++i) store(shards, maker.samples(2));
  }
  // Adds nodes until every shard has some, because a node's random key decides its shard.
  static std::vector<SegmentMaker> fill_every_shard(Shards& shards) {
    std::vector<SegmentMaker> makers;
    for (std::set<std::size_t> used; used.size() < shards.stores.size() || makers.size() < 12;) {
      store(shards, makers.emplace_back());
      used.insert(shards.placement.of(makers.back().node()));
    }
    return makers;
  }
  static std::set<std::size_t> files_of(const Shards& shards, const NodeId& node) {
    std::set<std::size_t> found;
    for (std::size_t shard = 0; shard < shards.stores.size(); ++shard) {
      if (!shards.stores[shard].logs_of(node).empty()) found.insert(shard);
    }
    return found;
  }
  static std::set<LogId> logs_in(const LogStore::Contents& contents) {
    std::set<LogId> logs;
    for (const LogState& log : contents.logs) logs.insert(log.id());
    return logs;
  }

  TempDir folder_;
  SegmentMaker self_, authority_;
  std::unique_ptr<Verifier> verifier_ = security::make_mbedtls_verifier();
  std::vector<LogStore::Salvage> salvages_;
};

TEST_F(ShardsTest, OneShardUsesOneFile) {
  Shards shards = open(1).value();
  store(shards, self_);
  SegmentMaker other;
  store(shards, other);
  EXPECT_EQ(shards.stores.size(), 1u);
  EXPECT_FALSE(std::filesystem::exists(folder_.file("log-1.db")));
  EXPECT_EQ(shards.stores.front().logs().size(), 4u);
}

TEST_F(ShardsTest, NodesStayInPlaceWhenTheShardCountChanges) {
  std::vector<SegmentMaker> makers(24);
  std::map<NodeId, std::size_t> home;
  std::size_t begun = 0;
  {
    Shards shards = open(1).value();
    store(shards, self_);
  }
  for (const std::size_t spread : {1u, 2u, 4u, 1u, 3u, 2u}) {
    SCOPED_TRACE(spread);
    Shards shards = open(spread).value();
    // Changing the shard count loses no entries, and existing logs stay in their shard.
    std::set<LogId> logs{self_.log(), self_.log(kControlTrack)};
    for (std::size_t i = 0; i < begun; ++i) {
      const NodeId& node = makers[i].node();
      logs.insert({makers[i].log(), makers[i].log(kControlTrack)});
      EXPECT_EQ(shards.placement.of(node), home.at(node));
      store(shards, makers[i].define(2 + spread));
      store(shards, makers[i].samples());
      EXPECT_EQ(files_of(shards, node), std::set<std::size_t>{home.at(node)});
    }
    EXPECT_EQ(logs_in(shards.contents), logs);
    EXPECT_EQ(shards.contents.nodes.size(), begun + 1);
    // New nodes are spread over only the configured number of shards.
    for (const std::size_t end = begun + 4; begun < end; ++begun) {
      store(shards, makers[begun]);
      home[makers[begun].node()] = shards.placement.of(makers[begun].node());
      EXPECT_LT(home[makers[begun].node()], spread);
    }
  }
  EXPECT_EQ(further_shards(folder_.file("log.db")), (std::vector<std::size_t>{1, 2, 3}));
}

TEST_F(ShardsTest, RowIdsIdentifyTheirShard) {
  Shards shards = open(3).value();
  fill_every_shard(shards);
  for (std::size_t shard = 0; shard < 3; ++shard) {
    auto db = Connection::open(shard_file(folder_.file("log.db"), shard), SQLITE_OPEN_READONLY);
    ASSERT_TRUE(db.ok());
    for (const char* sql : {"SELECT min(id) FROM logs", "SELECT max(id) FROM logs",
                            "SELECT min(id) FROM segments", "SELECT max(id) FROM segments"})
      EXPECT_EQ(shard_of_id(*db->query_integer(sql)), shard) << sql;
  }
}

TEST_F(ShardsTest, AFileInAnothersPlaceIsRefused) {
  {
    Shards shards = open(3).value();
    fill_every_shard(shards);
  }
  std::filesystem::rename(folder_.file("log-2.db"), folder_.file("log-1.db"));
  const auto refused = open(3);
  ASSERT_FALSE(refused.ok());
  EXPECT_EQ(refused.error().code, Errc::invalid_argument);
}

// Every shard needs all revocations to resolve forks, so missing ones are copied at start-up.
TEST_F(ShardsTest, CopiesAMissedRevocationToEveryShardAtTheStart) {
  const SegmentMaker out;
  Revoke revoke{.node = out.node(), .ends = {}};
  {
    Shards shards = open(3).value();
    store(shards, authority_.open());
    // Commit to only one shard, as if the power failed before the others committed.
    store(shards, authority_.control({revoke}));
  }
  const Shards shards = open(3).value();
  ASSERT_EQ(shards.contents.revocations.size(), 1u);
  for (std::size_t shard = 0; shard < 3; ++shard) {
    auto db = Connection::open(shard_file(folder_.file("log.db"), shard), SQLITE_OPEN_READONLY);
    EXPECT_EQ(*db->query_integer("SELECT count(*) FROM revocations"), 1) << shard;
  }
}

TEST_F(ShardsTest, ADamagedFileIsSalvagedAloneAndKeepsItsNumber) {
  std::vector<SegmentMaker> makers;
  {
    Shards shards = open(2).value();
    makers = fill_every_shard(shards);
  }
  {  // damage the last page of the second shard
    Connection db = Connection::open(folder_.file("log-1.db"), SQLITE_OPEN_READONLY).value();
    const std::int64_t pages = db.query_integer("PRAGMA page_count").value();
    std::filesystem::resize_file(folder_.file("log-1.db"),
                                 static_cast<std::uintmax_t>(pages - 1) * 4096);
  }
  Shards shards = open(2).value();
  ASSERT_EQ(salvages_.size(), 1u);
  EXPECT_TRUE(std::filesystem::path(salvages_[0].set_aside)
                  .filename()
                  .string()
                  .starts_with("log-1.db.damaged-"));
  for (SegmentMaker& maker : makers) {
    const std::size_t home = shards.placement.of(maker.node());
    EXPECT_EQ(home, std::hash<NodeId>{}(maker.node()) % 2);
  }
  EXPECT_EQ(further_shards(folder_.file("log.db")), std::vector<std::size_t>{1});
}

// ---- SQL ----

constexpr const char* kQueries[] = {
    "SELECT * FROM samples",
    "SELECT * FROM stream_stream1",
    "SELECT count(*), min(time), max(time), count(DISTINCT node) FROM samples",
    "SELECT node, count(*) FROM stream_stream1 GROUP BY node ORDER BY node",
    "SELECT * FROM samples WHERE seq BETWEEN 2 AND 4",
    "SELECT * FROM samples WHERE time > 1767225603000000 AND stream = 'stream1'",
    "SELECT * FROM samples WHERE node = (SELECT min(node) FROM samples)",
    ("SELECT a.node, a.seq, a.value FROM stream_stream1 a JOIN stream_stream1 b ON a.value = "
     "b.value"
     " AND a.node = b.node AND a.seq = b.seq"),
    "SELECT count(DISTINCT rowid) FROM samples",
    "SELECT * FROM samples WHERE seq = 1 OR time > 1767225604000000",
    "SELECT lower(hex(node)), track, segments, bytes FROM logs ORDER BY node, track",
    "SELECT count(*), sum(readings), sum(length(body)) FROM segments",
    "SELECT l.track, sum(s.readings) FROM segments s JOIN logs l ON l.id = s.log GROUP BY 1",
    "SELECT name, count(*) FROM nodes GROUP BY name",
    "SELECT id, version, name FROM streams ORDER BY node, id",
    "SELECT count(*) FROM anchored_spans",
};

std::string answer(const std::string& path, const std::string& sql) {
  auto reader = query::Reader::open(path);
  if (!reader.ok()) return reader.error().message();
  const auto table = reader->query(sql);
  return table.ok() ? query::format_csv(*table) : table.error().message();
}

TEST_F(ShardsTest, ShardingDoesNotChangeQueryResults) {
  Shards one = open(1, "one.db").value(), many = open(4, "many.db").value();
  std::vector<SegmentMaker> makers(16);
  const auto both = [&](const SegmentRecord& segment) {
    store(one, segment);
    store(many, segment);
  };
  for (std::size_t i = 0; i < makers.size(); ++i) {
    both(makers[i].open("node " + std::to_string(i % 5)));
    both(makers[i].define(1));
    for (std::size_t n = 0; n <= i % 4; ++n) both(makers[i].samples(1 + n));
  }
  for (const char* sql : kQueries)
    EXPECT_EQ(answer(folder_.file("many.db"), sql), answer(folder_.file("one.db"), sql)) << sql;
  const auto logs = query::inspect(folder_.file("many.db"));
  ASSERT_TRUE(logs.ok()) << logs.error().message();
  EXPECT_EQ(query::format_csv(*logs), query::format_csv(*query::inspect(folder_.file("one.db"))));
}

TEST_F(ShardsTest, AnOpenReaderSeesNewReadingsInEveryShard) {
  Shards shards = open(3).value();
  store(shards, self_);
  query::Reader reader = query::Reader::open(folder_.file("log.db")).value();
  EXPECT_EQ(reader.schemas(), (std::vector<std::string>{"main", "shard1", "shard2"}));
  std::vector<SegmentMaker> makers(8);
  std::int64_t nodes = 1;
  for (SegmentMaker& maker : makers) {
    store(shards, maker);
    const auto table = reader.query("SELECT count(DISTINCT node) FROM stream_stream1");
    ASSERT_TRUE(table.ok()) << table.error().message();
    EXPECT_EQ(std::get<std::int64_t>(table->rows[0][0]), ++nodes);
    // A join that selects no column must also see the readings of the newly added node.
    const auto joined = reader.query(
        "SELECT count(*) FROM stream_stream1 a JOIN stream_stream1 b USING (node, seq)");
    EXPECT_EQ(std::get<std::int64_t>(joined->rows[0][0]), 6 * nodes);
  }
}

TEST_F(ShardsTest, AReaderCannotModifyAnyShard) {
  { const Shards shards = open(3).value(); }
  query::Reader reader = query::Reader::open(folder_.file("log.db")).value();
  for (const char* sql : {"INSERT INTO shard1.meta VALUES('a', 1)", "DELETE FROM shard1.segments",
                          "DROP VIEW temp.segments", "DETACH shard1", "ATTACH 'other.db' AS other",
                          "PRAGMA shard1.user_version = 9", "PRAGMA shard1.wal_checkpoint",
                          "UPDATE shard1.sqlite_schema SET sql = ''", "DELETE FROM segments"}) {
    const auto refused = reader.query(sql);
    ASSERT_FALSE(refused.ok()) << sql;
    EXPECT_EQ(refused.error().code, Errc::invalid_argument) << sql;
  }
  EXPECT_TRUE(reader.query("SELECT count(*) FROM shard2.segments").ok());
}

}  // namespace
}  // namespace dunlin::storage
