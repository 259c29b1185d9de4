// Tests that an insert wins against an earlier delete which its author had not seen.
#include "common/tables/repeats.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <map>
#include <random>

#include "common/base/os/files.h"
#include "common/core/log/limits.h"
#include "tests/unit/common/tables/replica.h"

namespace dunlin::tables {
namespace {

using fixture::kNow;
using fixture::Replica;

constexpr const char* kJobs =
    "CREATE TABLE jobs(id INTEGER PRIMARY KEY, a, b, high INTEGER MAX, n INTEGER COUNTER)";

// A node that logs its repeats, as TableService does. An `old` one only merges, like 0.5.0.
struct Repeater : Replica {
  explicit Repeater(std::uint8_t number, bool is_old = false, Role role = Role::agent)
      : Replica(number, role), old(is_old) {
    if (!old) EXPECT_TRUE(tables().finish_building().ok());
  }
  void repeat() {
    for (std::size_t before = ~std::size_t{}; std::exchange(before, log().size()) != log().size();)
      keep(tables().repeat());
  }
  void hear(Replica& other) {
    EXPECT_EQ(pull(other).refused, 0U);
    repeat();
  }
  // Builds tables.db again from these logs, which include its own.
  void rebuild(const std::vector<Replica*>& logs) {
    ASSERT_TRUE(storage::delete_database(path()).ok());
    open();
    for (int round = 0; round < 2; ++round) {
      for (Replica* const each : logs) pull(*each);
    }
    ASSERT_TRUE(tables().finish_building().ok());
    repeat();
  }
  std::string jobs() const { return query("SELECT * FROM jobs ORDER BY id"); }
  const bool old;
};

void meet(const std::vector<Repeater*>& nodes) {
  for (int round = 0; round < 20; ++round) {
    std::size_t written = 0;
    for (Repeater* const reader : nodes) {
      const std::size_t before = reader->log().size();
      for (Repeater* const writer : nodes) reader->hear(*writer);
      written += reader->log().size() - before;
    }
    if (written == 0 && round > 0) return;
  }
  ADD_FAILURE() << "the nodes do not stop writing";
}

// `a_` has inserted and deleted a row, which `b_` and `c_` have not seen.
class LaterInsert : public testing::Test {
 protected:
  LaterInsert() {
    a_.define(kJobs);
    definer_.define(kJobs);
    meet(all_);
    a_.write("INSERT INTO jobs VALUES(1, 'old', 'old', 90, 100)", kNow + 10);
    a_.write("DELETE FROM jobs", kNow + 20);
  }
  void expect_everywhere(const std::string& rows) {
    meet(all_);
    Repeater newcomer(9);
    for (Repeater* const each : all_) each->compact();
    meet({&a_, &b_, &c_, &newcomer});
    for (Repeater* const each : {&a_, &b_, &c_, &newcomer})
      EXPECT_EQ(each->jobs(), rows) << each->node();
  }
  Repeater a_{1, /*is_old=*/true}, b_{2}, c_{3};
  Replica definer_{8};  // has the table and no rows
  const std::vector<Repeater*> all_{&a_, &b_, &c_};
};

TEST_F(LaterInsert, WinsWithoutTheDeletedValuesAndLeavesNoConflict) {
  b_.write("INSERT INTO jobs(id, a, high, n) VALUES(1, 'new', 5, 7)", kNow + 30);
  meet(all_);
  for (Repeater* const each : {&b_, &c_})
    EXPECT_EQ(each->query("SELECT count(*) FROM conflicts WHERE kept IS NULL"), "0\n");
  EXPECT_EQ(b_.query("SELECT count(*) FROM dunlin_repeats"), "0\n");
  expect_everywhere("1|new||5|7\n");
}

TEST_F(LaterInsert, LosesIfItIsEarlier) {
  b_.write("INSERT INTO jobs(id, a) VALUES(1, 'new')", kNow + 15);
  expect_everywhere("");
}

TEST_F(LaterInsert, WinsWithOnlyAKeyAgainstADeleteInASnapshot) {
  a_.compact();
  b_.write("INSERT INTO jobs(id) VALUES(1)", kNow + 30);
  expect_everywhere("1||||0\n");
}

TEST_F(LaterInsert, IsNeitherAnUpdateNorTheRowOfAMigration) {
  b_.apply(a_.self(), {a_.log()[1]});
  b_.write("REPLACE INTO jobs(id, a, n) VALUES(1, 'updated', 3)", kNow + 30);
  c_.define("MIGRATION 1 'seed'; INSERT INTO jobs(id, high) VALUES(1, 5)", kNow + 30);
  c_.rebuild({&c_, &definer_});
  expect_everywhere("");
}

TEST_F(LaterInsert, WinsFromAScriptThatAlsoDefines) {
  b_.define("CREATE INDEX by_a ON jobs(a); INSERT INTO jobs(id, a) VALUES(1, 'new')", kNow + 30);
  expect_everywhere("1|new|||0\n");
}

TEST_F(LaterInsert, KeepsItsFirstTime) {
  b_.write("INSERT INTO jobs(id, a, b) VALUES(1, 'b', 'b')", kNow + 30);
  b_.hear(a_);
  a_.write("INSERT INTO jobs(id, a) VALUES(1, 'a')", kNow + 31);
  expect_everywhere("1|a|b||0\n");
}

TEST_F(LaterInsert, OfTwoAuthorsMergesAndCountsOnce) {
  b_.write("INSERT INTO jobs(id, a, b, n) VALUES(1, 'b', 'b', 5)", kNow + 30);
  c_.write("INSERT INTO jobs(id, a, n) VALUES(1, 'c', 7)", kNow + 40);
  c_.hear(b_);
  c_.hear(a_);
  b_.hear(c_);  // the repeat arrives before the delete
  expect_everywhere("1|c|b||12\n");
}

TEST_F(LaterInsert, KeepsTheUpdatesOfANodeThatWasAway) {
  b_.write("INSERT INTO jobs(id, a, b, n) VALUES(1, 'b', 'b', 5)", kNow + 30);
  c_.hear(b_);
  c_.write("UPDATE jobs SET b = 'c', n = n + 2", kNow + 40);
  c_.hear(a_);
  EXPECT_EQ(c_.jobs(), "");
  c_.open();
  expect_everywhere("1|b|c||7\n");
}

TEST_F(LaterInsert, LosesToAStillLaterDeleteOfAnOldNode) {
  Repeater old(4, /*is_old=*/true);
  b_.write("INSERT INTO jobs(id, a) VALUES(1, 'new')", kNow + 30);
  old.apply(a_.self(), {a_.log()[0]});
  old.hear(b_);
  old.write("DELETE FROM jobs", kNow + 40);
  b_.hear(a_);
  EXPECT_EQ(b_.jobs(), "1|new|||0\n");
  b_.hear(old);
  expect_everywhere("");
}

TEST_F(LaterInsert, LosesToADeleteThatSawItThoughTheAuthorIsGoneAndTheClockIsBehind) {
  b_.write("INSERT INTO jobs(id, a) VALUES(1, 'new')", kNow + 30);
  c_.hear(b_);
  c_.write("DELETE FROM jobs", kNow + 1);
  b_.hear(a_);
  c_.hear(a_);
  c_.hear(b_);
  a_.hear(b_);
  a_.hear(c_);
  EXPECT_EQ(a_.jobs() + c_.jobs(), "");
}

TEST_F(LaterInsert, LosesToTheSnapshotOfADeleteThatSawIt) {
  b_.write("INSERT INTO jobs(id, a) VALUES(1, 'new')", kNow + 30);
  c_.hear(b_);
  c_.write("DELETE FROM jobs", kNow + 1);
  c_.hear(a_);
  c_.compact();
  b_.hear(c_);
  EXPECT_EQ(b_.jobs(), "");
}

TEST_F(LaterInsert, WinsAfterARebuildAndARestartAndIsRepeatedOnce) {
  b_.write("INSERT INTO jobs(id, a, n) VALUES(1, 'new', 7)", kNow + 30);
  b_.rebuild({&b_, &definer_});
  b_.pull(a_);
  b_.open();
  b_.repeat();
  const std::size_t logged = b_.log().size();
  b_.open();
  b_.repeat();
  b_.rebuild({&b_, &a_});
  b_.rebuild({&a_, &b_});
  EXPECT_EQ(b_.log().size(), logged);
  expect_everywhere("1|new|||7\n");
}

TEST_F(LaterInsert, IsNotRepeatedAgainWhenTheTablesLoseItsCommit) {
  b_.write("INSERT INTO jobs(id, a, n) VALUES(1, 'new', 7)", kNow + 30);
  b_.pull(a_);
  b_.append(b_.tables().repeat()->op.value());
  const std::size_t logged = b_.log().size();
  b_.open();
  b_.hear(b_);
  EXPECT_EQ(b_.log().size(), logged);
  expect_everywhere("1|new|||7\n");
}

TEST_F(LaterInsert, CountsOnceIfARestoredCopyRepeatsItInANewEpoch) {
  b_.write("INSERT INTO jobs(id, a, n) VALUES(1, 'new', 7)", kNow + 30);
  const std::vector<Entry> backup = b_.log();
  b_.hear(a_);
  const dunlin::test::TempDir folder;
  Author restored = b_.self();
  restored.log.epoch.value += 1;
  const auto copy = Tables::open(folder.file("tables.db"), restored, {}).value();
  ASSERT_TRUE(copy->apply(a_.self(), 0, std::span(a_.log()).first(1)).ok());
  ASSERT_TRUE(copy->apply(b_.self(), 0, backup).ok());
  ASSERT_TRUE(copy->finish_building().ok());
  copy->set_ended(b_.self().log, backup.size());
  ASSERT_TRUE(copy->apply(a_.self(), 0, a_.log()).ok());
  const Entry again{1, Hlc{}, {copy->repeat()->op.value()}};
  c_.hear(a_);
  c_.apply(restored, {again});
  EXPECT_EQ(c_.jobs(), "1|new|||7\n");
  c_.hear(b_);
  EXPECT_EQ(c_.jobs(), "1|new|||7\n");
}

TEST_F(LaterInsert, ThatHasLostInStoredLogsStaysLost) {
  Repeater upgraded(4, /*is_old=*/true);
  upgraded.define(kJobs);
  upgraded.write("INSERT INTO jobs(id, a) VALUES(1, 'new')", kNow + 30);
  upgraded.rebuild({&upgraded, &a_});
  EXPECT_EQ(upgraded.jobs(), "");
}

TEST_F(LaterInsert, WinsWithMoreRowsAndBytesThanOneChangeHas) {
  const std::string rows =
      "WITH RECURSIVE k(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM k WHERE i < 1000)"
      " INSERT INTO jobs(id, a, n) SELECT i, 'new', 1 FROM k";
  c_.write(rows, kNow + 21);
  c_.write("DELETE FROM jobs", kNow + 22);
  b_.write(rows, kNow + 30);
  for (const std::string column : {"a", "b"})
    b_.write("UPDATE jobs SET " + column + " = zeroblob(47900) WHERE id = 5", kNow + 31);
  for (int round = 0; round < 3; ++round) meet(all_);
  for (const Entry& entry : b_.log())
    EXPECT_LE(change_in(entry.ops[0]).value().cbor.size(), kEntryOpsBytesMax);
  EXPECT_EQ(a_.query("SELECT count(*), sum(n), max(length(a)), max(length(b)) FROM jobs"),
            "1000|1000|47900|47900\n");
}

// Nodes that are apart insert, update and delete one key, and hear each other at random. They must
// agree, count no addition twice, and keep the row if an insert is later than all deletes. If the
// only delete comes first, every later write must count.
void run_random_writes(std::uint64_t seed) {
  SCOPED_TRACE("seed " + std::to_string(seed));
  std::mt19937_64 random(seed);
  Repeater first(1), second(2), third(3, false, Role::gateway), old(4, /*is_old=*/true);
  const std::vector<Repeater*> all{&first, &second, &third, &old};
  const bool one_delete = seed % 2 == 0;
  first.define(kJobs);
  meet(all);
  UtcMicros now = kNow;
  old.write("INSERT INTO jobs(id, a, n) VALUES(1, 0, 1)", ++now);
  old.write("DELETE FROM jobs", ++now);
  // Each addition is a power of 4, so the digits of the sum tell how often each one counts.
  std::int64_t addition = 1, added = 0, last_value = 0;
  std::map<Repeater*, std::int64_t> of_node;
  std::int64_t given_up = 0;  // additions whose node has found its row deleted, and inserted anew
  bool insert_is_last = false, knows_delete = false;
  for (int step = 0; step < 40 && addition < std::int64_t{1} << 56; ++step) {
    Repeater& node = *all[random() % 3];
    const std::uint64_t what = random() % 100;
    const bool exists = !node.jobs().empty();
    if (what < 35) {
      addition *= 4;
      added += addition;
      last_value = ++now - kNow;
      insert_is_last = insert_is_last || !exists;
      if (!exists) given_up |= of_node[&node];
      of_node[&node] += addition;
      node.write(Sql{"INSERT INTO jobs(id, a, n) VALUES(1, ?1, ?2)"
                     " ON CONFLICT DO UPDATE SET a = ?1, n = n + ?2",
                     {last_value, addition}},
                 now);
    } else if (what < 50 && exists && !one_delete) {
      node.write("DELETE FROM jobs", ++now);
      insert_is_last = false;
    } else if (what < 90 && one_delete) {
      // The node hears all, in any order, but `old` only by chance or if another one has heard it.
      std::vector<Repeater*> others = all;
      knows_delete = knows_delete || random() % 4 == 0;
      if (!knows_delete) others.pop_back();
      std::shuffle(others.begin(), others.end(), random);
      for (Repeater* const other : others) node.hear(*other);
    } else if (what < 90) {
      node.hear(*all[random() % 4]);
    } else if (what < 95 || one_delete) {
      node.open();
    } else {
      node.compact();
    }
  }
  meet(all);
  for (Repeater* const each : all) each->compact();
  Repeater newcomer(5);
  meet({&newcomer, &first, &second, &third, &old});
  for (Repeater* const each : all) EXPECT_EQ(each->jobs(), newcomer.jobs());
  const std::int64_t sum = std::stoll(newcomer.query("SELECT ifnull(sum(n), 0) FROM jobs"));
  EXPECT_EQ(sum & ~added, 0) << "an addition counts twice, or a deleted one counts";
  if (insert_is_last) EXPECT_NE(newcomer.jobs(), "");
  if (!one_delete || added == 0) return;
  EXPECT_EQ(newcomer.query("SELECT a FROM jobs"), std::to_string(last_value) + "\n");
  EXPECT_EQ(sum | given_up, added);
}

TEST(Repeats, RandomWritesEndAlikeAndTheLastInsertStays) {
  const std::string given = environment_variable("DUNLIN_SEEDS");
  const std::uint64_t seeds = given.empty() ? 10 : std::stoull(given);
  for (std::uint64_t seed = 1; seed <= seeds && !testing::Test::HasFailure(); ++seed)
    run_random_writes(seed);
}

}  // namespace
}  // namespace dunlin::tables
