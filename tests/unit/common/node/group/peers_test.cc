// Tests groups of programs that use the library, on loopback.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>

#include "common/base/time/wall_clock.h"
#include "common/node/log_database.h"
#include "common/node/node.h"
#include "common/security/keys.h"
#include "common/tables/service/table_service.h"
#include "tests/support/assert_ok.h"
#include "tests/support/event_list.h"
#include "tests/support/eventually.h"
#include "tests/support/temp_dir.h"

namespace dunlin {
namespace {

using namespace std::chrono_literals;
using test::eventually;
using testing::HasSubstr;
namespace fs = std::filesystem;

struct Program {
  std::unique_ptr<LogDatabase> db;
  std::unique_ptr<SharedTables> tables;

  explicit Program(const DatabaseOptions& options)
      : db(*LogDatabase::open({options})),
        tables(tables::TableService::start(node::Node::of(*db), options.data_dir)) {}
  // Returns whether another peer soon has all that this one has written.
  bool delivers() const {
    return eventually([&] { return db->check_delivery()->peers > 0U; });
  }
  // Returns the first value of a query, or -1.
  std::int64_t number(const std::string& sql) const {
    const Result<SqlResult> result = db->query(sql);
    const bool found = result.ok() && !result->rows.empty();
    const auto* const value = found ? std::get_if<std::int64_t>(&result->rows[0][0]) : nullptr;
    return value == nullptr ? -1 : *value;
  }
  std::string warnings(const std::string& sql) const {
    std::string text;
    const Result<SqlResult> result = db->query(sql);
    for (const Warning& each : result->warnings) text += each.text;
    return text;
  }
  // Appends the readings `first` to `last`, each with its number as the time in seconds.
  void append(std::int64_t first, std::int64_t last, std::size_t bytes = 8) const {
    const StreamSchema schema{"air", {{"n", FieldType::int64}, {"text", FieldType::text}}};
    Rows rows(2);
    for (std::int64_t n = first; n <= last; ++n) {
      rows.begin_row(1'700'000'000'000'000 + n * 1'000'000);
      rows.add_integer(n);
      rows.add_text(noise(bytes));
    }
    DUNLIN_ASSERT_OK(db->append(schema, std::move(rows)));
    DUNLIN_ASSERT_OK(db->flush(30s));
  }
  static std::string noise(std::size_t bytes) {
    Bytes random(bytes);
    security::random_bytes(random);
    return to_hex(random);
  }
  std::uint64_t lag() const {
    std::uint64_t entries = 0;
    for (const auto& node : node::Node::of(*db).report().nodes) {
      for (const auto& log : node.logs) entries += log.missing_entries;
    }
    return entries;
  }
};

class Peers : public testing::Test {
 protected:
  DatabaseOptions peer(const std::string& name, std::uint64_t bytes_max = 64 << 20) const {
    return {.name = name,
            .data_dir = folder_.file(name),
            .group = {.key = key_, .listen = "127.0.0.1:0"},
            .bytes_max = bytes_max};
  }
  std::string refusal(const DatabaseOptions& options) const {
    const auto opened = LogDatabase::open({options});
    return opened.ok() ? "" : opened.error().context;
  }

  test::TempDir folder_;
  std::string key_ = make_group_key();
};

TEST_F(Peers, ShareTablesAndReadingsAndCanWaitForEachOther) {
  Program a(peer("a"));
  const auto made = a.tables->write("CREATE TABLE stock(item TEXT PRIMARY KEY, n INTEGER COUNTER)");
  DUNLIN_ASSERT_OK(made);
  a.append(1, 10);
  EXPECT_THAT(a.tables->wait_for_peers(*made, 1, 0ms).error().context, HasSubstr("0 of 1 other"));
  EXPECT_EQ(a.db->check_delivery()->peers, 0U);
  test::EventList events(*a.tables);

  Program b(peer("b"));
  ASSERT_TRUE(a.delivers());
  EXPECT_EQ(b.number("SELECT sum(n) FROM air WHERE device = 'a'"), 55);
  EXPECT_TRUE(events.gets(Event::Kind::peer_up, b.db->node_id()));
  ASSERT_TRUE(eventually([&] { return b.number("SELECT count(*) FROM stock") == 0; }));
  for (const Program* const each : {&a, &b}) {
    const auto added = each->tables->write(
        "INSERT INTO stock VALUES('fuse', 2) ON CONFLICT DO UPDATE SET n = n + 2");
    DUNLIN_ASSERT_OK(each->tables->wait_for_peers(*added, 1, 30s));
  }
  for (const Program* const each : {&a, &b})
    EXPECT_TRUE(eventually([&] { return each->number("SELECT n FROM stock") == 4; }));
  EXPECT_TRUE(events.gets(Event::Kind::caught_up, b.db->node_id()));
  EXPECT_EQ(b.warnings("SELECT * FROM air"), "");
}

TEST_F(Peers, CarryChangesBetweenThoseThatNeverMeet) {
  {
    Program a(peer("a")), b(peer("b"));
    DUNLIN_ASSERT_OK(a.tables->put("valve", "open"));
    a.append(1, 3);
    ASSERT_TRUE(a.delivers());
  }
  Program b(peer("b")), c(peer("c"));
  EXPECT_TRUE(eventually([&] { return *c.tables->get("valve") == "open"; }));
  EXPECT_TRUE(eventually([&] { return c.number("SELECT sum(n) FROM air") == 6; }));
}

TEST_F(Peers, AScriptKeepsItsLogsAtEachStartButARestoredFolderBeginsNewOnes) {
  Program other(peer("other"));
  DUNLIN_ASSERT_OK(other.tables->write("CREATE TABLE runs(id PRIMARY KEY, n INTEGER COUNTER)"));
  std::int64_t runs = 0;
  const auto run_script = [&](bool offline) {
    DatabaseOptions options = peer("script");
    if (offline) options.group = {};
    Program script(options);
    ASSERT_TRUE(eventually([&] { return script.number("SELECT count(*) FROM runs") >= 0; }));
    DUNLIN_ASSERT_OK(
        script.tables->write("INSERT INTO runs VALUES(1, 1) ON CONFLICT DO UPDATE SET n = n + 1"));
    runs += 1;
    script.append(runs, runs);
    if (!offline) ASSERT_TRUE(script.delivers());
  };
  const std::string epochs = "SELECT count(DISTINCT epoch) FROM stream_air";
  for (int n = 0; n < 3; ++n) run_script(n == 1);
  fs::copy(folder_.file("script"), folder_.file("backup"));
  for (int n = 0; n < 2; ++n) run_script(false);
  EXPECT_EQ(other.number(epochs), 1);

  fs::copy(folder_.file("backup"), folder_.file("script"),
           fs::copy_options::recursive | fs::copy_options::overwrite_existing);
  run_script(true);
  run_script(false);
  Program script(peer("script"));
  for (const Program* const each : {&other, &script}) {
    EXPECT_TRUE(eventually([&] { return each->number("SELECT n FROM runs") == runs; }));
    EXPECT_TRUE(eventually([&] { return each->number("SELECT count(*) FROM air") == runs; }));
    EXPECT_EQ(each->number(epochs), 2);
  }
}

TEST_F(Peers, ARestoredPeerCanWaitAfterItHasFetchedItsOwnEntries) {
  Program other(peer("other"));
  Program(peer("script")).append(1, 1);
  fs::copy(folder_.file("script"), folder_.file("backup"));
  for (const std::int64_t n : {2, 3}) {
    Program script(peer("script"));
    ASSERT_TRUE(eventually([&] { return script.number("SELECT count(*) FROM air") == n - 1; }));
    script.append(n, n);
    ASSERT_TRUE(script.delivers());
    script.tables.reset();
    script.db.reset();
    fs::remove_all(folder_.file("script"));
    fs::copy(folder_.file("backup"), folder_.file("script"));
  }
}

TEST_F(Peers, TheSizeLimitDropsTheOldestOfAllPeersAndAnswersSaySo) {
  constexpr std::uint64_t kLimit = 2 << 20;
  Program small(peer("small", kLimit));
  test::EventList events(*small.tables);
  small.append(1, 300, 1000);
  {
    Program large(peer("large"));
    ASSERT_TRUE(small.delivers());
    for (std::int64_t n = 301; n < 3300; n += 300) {
      large.append(n, n + 299, 1000);
      ASSERT_TRUE(large.delivers());
    }
    EXPECT_TRUE(events.gets(Event::Kind::cut, small.db->node_id()));
    EXPECT_TRUE(eventually([&] { return small.number("SELECT min(n) FROM air") > 1300; }));
    EXPECT_EQ(large.number("SELECT count(*) FROM air"), 3300) << "a copy elsewhere drops nothing";
    EXPECT_EQ(large.warnings("SELECT count(*) FROM air"), "");
  }
  EXPECT_EQ(small.number("SELECT max(n) - min(n) + 1 - count(*) FROM air"), 0);
  EXPECT_EQ(small.number("SELECT max(n) FROM air"), 3300);
  EXPECT_GT(small.number("SELECT count(*) FROM air"), 1000);

  // A newcomer cannot get the dropped readings. It must say so too, and must not lag for ever.
  Program late(peer("late"));
  ASSERT_TRUE(eventually([&] { return late.number("SELECT max(n) FROM air") == 3300; }));
  for (const Program* const each : {&small, &late}) {
    EXPECT_TRUE(eventually([&] { return each->lag() == 0; }));
    for (const std::string name : {"small", "large"}) {
      EXPECT_TRUE(eventually([&] {
        return each->warnings("SELECT count(*) FROM air")
                   .find("has cut the readings of " + name + " before ") != std::string::npos;
      })) << each->warnings("SELECT count(*) FROM air");
    }
    const std::string recent =
        "SELECT n FROM air WHERE device = 'large' AND time > '2023-11-14 23:05'";
    EXPECT_TRUE(eventually([&] {
      return each->warnings(recent).find("has cut") == std::string::npos;
    })) << each->warnings(recent);
  }
}

TEST_F(Peers, ANewFolderAnswersAtOnce) {
  for (int n = 0; n < 5; ++n) {
    const Program program(peer("new" + std::to_string(n)));
    DUNLIN_ASSERT_OK(program.tables->get("valve"));
  }
}

// A peer, and an agent without a broker, wait for no Ack.
TEST_F(Peers, AProgramThatIsAloneCanWriteForEver) {
  constexpr std::uint64_t kLimit = 4 << 20;
  const DatabaseOptions agent{.data_dir = folder_.file("agent"), .bytes_max = kLimit};
  for (const DatabaseOptions& options : {peer("alone", kLimit), agent}) {
    Program alone(options);
    alone.append(1, 100);
    for (int n = 0; n < 300; ++n)
      DUNLIN_ASSERT_OK(alone.tables->put("page", Program::noise(20'000)));
    EXPECT_EQ(alone.number("SELECT count(*) FROM air"), 100);
  }
}

// The log reaches the limit before it is three times as large as the snapshot.
TEST_F(Peers, AFullLogIsCompactedEarly) {
  Program alone(peer("alone", 4 << 20));
  for (int n = 0; n < 200; ++n) {
    const std::string key = "page" + std::to_string(n % 35), page = Program::noise(20'000);
    ASSERT_TRUE(eventually([&] { return alone.tables->put(key, page).ok(); })) << n;
  }
}

TEST_F(Peers, FreeEachOthersChangesWhenTablesFillHalfOfTheirLimit) {
  constexpr std::uint64_t kLimit = 4 << 20;
  Program a(peer("a", kLimit)), b(peer("b", kLimit));
  for (int n = 0; n < 250; ++n) {
    const std::string key = "page" + std::to_string(n % 24), page = Program::noise(20'000);
    ASSERT_TRUE(eventually([&] { return a.tables->put(key, page).ok(); })) << n;
  }
  ASSERT_TRUE(a.delivers());
  EXPECT_TRUE(eventually([&] { return b.tables->put("valve", "open").ok(); }));
}

// Inserts photos until the node refuses one, and returns their number.
int fill_with_photos(const Program& program) {
  EXPECT_TRUE(program.tables->write("CREATE TABLE photos(id INTEGER PRIMARY KEY, data)").ok());
  for (std::int64_t id = 0; id < 500; ++id) {
    Bytes photo(20'000);
    security::random_bytes(photo);
    const auto written = program.tables->write("INSERT INTO photos VALUES(?1, ?2)", {id, photo});
    if (written.ok()) continue;
    EXPECT_EQ(written.error().code, Errc::storage_full);
    return static_cast<int>(id);
  }
  ADD_FAILURE() << "the tables never became full";
  return 0;
}

TEST_F(Peers, WriteAgainRightAfterTheyHaveFreedFullTables) {
  constexpr std::uint64_t kLimit = 2 << 20;
  int name = 0;
  for (const char* const way : {"DELETE FROM photos WHERE id % 5 < 2", "DROP TABLE photos",
                                "UPDATE photos SET data = NULL"}) {
    const DatabaseOptions options = peer(std::to_string(++name), kLimit);
    fill_with_photos(Program(options));
    const Program restarted(options);
    DUNLIN_ASSERT_OK(restarted.tables->write("DELETE FROM photos WHERE id = 0"));
    DUNLIN_ASSERT_OK(restarted.tables->write(way));
    DUNLIN_ASSERT_OK(restarted.tables->put("valve", "open"));
  }
}

TEST_F(Peers, FreeTheRoomOfRowsThatAnotherPeerHasDeleted) {
  constexpr std::uint64_t kLimit = 2 << 20;
  Program a(peer("a", kLimit)), b(peer("b", kLimit));
  const int photos = fill_with_photos(a);
  ASSERT_TRUE(eventually([&] { return b.number("SELECT count(*) FROM photos") == photos; }));
  DUNLIN_ASSERT_OK(b.tables->write("DELETE FROM photos WHERE id % 5 < 2"));
  for (const Program* const each : {&a, &b})
    EXPECT_TRUE(eventually([&] { return each->tables->put("valve", "open").ok(); }));
}

TEST_F(Peers, AnOfflineAgentDeletesFromItsFullTables) {
  Program agent({.data_dir = folder_.file("agent"),
                 .broker_url = "mqtt://127.0.0.1:1",
                 .bytes_max = 2 << 20});
  fill_with_photos(agent);
  DUNLIN_ASSERT_OK(agent.tables->write("DELETE FROM photos"));
  DUNLIN_ASSERT_OK(agent.tables->write("DROP TABLE photos"));
}

TEST_F(Peers, AnOfflineAgentRefusesChangesOfTablesAtHalfItsLimitAndKeepsItsReadings) {
  constexpr std::int64_t kLimit = 4 << 20;
  Program agent(
      {.data_dir = folder_.file("agent"), .broker_url = "mqtt://127.0.0.1:1", .bytes_max = kLimit});
  agent.append(1, 100);
  Result<SharedTables::Written> put = SharedTables::Written();
  for (int n = 0; n < 300 && put.ok(); ++n) put = agent.tables->put("page", Program::noise(20'000));
  ASSERT_FALSE(put.ok());
  EXPECT_EQ(put.error().code, Errc::storage_full);
  EXPECT_THAT(put.error().context, HasSubstr("half of the size limit"));
  EXPECT_THAT(agent.number("SELECT sum(length(body)) FROM segments"),
              testing::AllOf(testing::Gt(kLimit / 4), testing::Lt(kLimit / 2)));
  agent.append(101, 200);
  EXPECT_EQ(agent.number("SELECT count(*) FROM air"), 200);
}

TEST_F(Peers, ANodeIsInAGroupOrInAFleet) {
  DatabaseOptions options = peer("a");
  options.broker_url = "mqtt://127.0.0.1:1";
  EXPECT_THAT(refusal(options), HasSubstr("never both"));
  EXPECT_FALSE(fs::exists(options.data_dir));
  EXPECT_EQ(refusal(peer("a")), "");
  options.group = {};
  EXPECT_THAT(refusal(options), HasSubstr("belongs to a group"));

  options = peer("b");
  options.tracks[0].age_max = 1h;
  EXPECT_THAT(refusal(options), HasSubstr("no other limits"));
  options = peer("b");
  options.group.key = "secret";
  EXPECT_THAT(refusal(options), HasSubstr("password"));
}

TEST_F(Peers, AProgramThatWasAloneBringsItsDataIntoAGroupAndKeepsItWithANewKey) {
  {
    Program alone({.name = "a", .data_dir = folder_.file("a")});
    DUNLIN_ASSERT_OK(alone.tables->put("first", "1"));
    alone.append(1, 4);
  }
  for (const char* const newcomer : {"b", "c"}) {
    key_ = make_group_key();
    Program a(peer("a")), other(peer(newcomer));
    EXPECT_TRUE(eventually([&] { return *other.tables->get("first") == "1"; }));
    EXPECT_TRUE(eventually([&] { return other.number("SELECT sum(n) FROM air") == 10; }));
  }
}

TEST_F(Peers, ACopiedFolderBecomesAPeerOfItsOwnWithoutItsNodeKey) {
  {
    Program original(peer("original"));
    DUNLIN_ASSERT_OK(original.tables->put("first", "1"));
    original.append(1, 4);
  }
  fs::copy(folder_.file("original"), folder_.file("copy"));
  fs::remove(folder_.file("copy/node.key"));
  Program original(peer("original")), copy(peer("copy"));
  DUNLIN_ASSERT_OK(copy.tables->put("second", "2"));
  copy.append(5, 5);
  original.append(6, 6);
  for (const Program* const each : {&original, &copy}) {
    EXPECT_TRUE(eventually([&] { return each->number("SELECT sum(value) FROM kv") == 3; }));
    EXPECT_TRUE(eventually([&] { return each->number("SELECT sum(n) FROM air") == 21; }));
  }
}

}  // namespace
}  // namespace dunlin
