#include "common/storage/repair/salvage.h"

#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>

#include "common/base/random.h"
#include "common/core/codec/log_state_codec.h"
#include "tests/unit/common/storage/fleet_fixture.h"

namespace dunlin::storage {
namespace {

namespace fs = std::filesystem;

constexpr std::size_t kPage = 1024;
constexpr Seq kEntries = 2000;

// A store with a hundred segments, whose file the test then damages.
class SalvageTest : public fleet::FleetTest {
 protected:
  SalvageTest() : origin_(*store_, 5) { append(kEntries); }

  void append(Seq entries) { append(origin_, entries); }
  static void append(fleet::Origin& origin, Seq entries) {
    Random random(7);
    for (Seq seq = 1; seq <= entries; ++seq) {
      Samples samples{.stream = 1,
                      .boot = {},
                      .base = kStart + static_cast<std::int64_t>(seq),
                      .rows = Rows(1)};
      samples.rows.begin_row(samples.base);
      std::string text;
      while (text.size() < 300) text.push_back(static_cast<char>('!' + random.below(90)));
      samples.rows.add_text(text);
      origin.append({samples});
      if (seq % 20 == 0) origin.flush();
    }
  }

  // Simulates a clean shutdown, which leaves all data in the main database file.
  void close() {
    store_.reset();
    EXPECT_FALSE(fs::exists(path_ + "-wal"));
  }
  // Simulates a crash, which leaves some commits only in the WAL.
  void crash() {
    for (const char* suffix : {"", "-wal"}) fs::copy_file(path_ + suffix, path_ + ".copy" + suffix);
    store_.reset();
    for (const char* suffix : {"", "-wal"}) fs::rename(path_ + ".copy" + suffix, path_ + suffix);
  }
  static std::string bytes_of(const std::string& path) {
    std::ifstream file(path, std::ios::binary);
    return {std::istreambuf_iterator<char>(file), {}};
  }
  void overwrite(std::size_t first_page, std::size_t pages, char with = '\0') const {
    std::fstream file(path_, std::ios::in | std::ios::out | std::ios::binary);
    file.seekp(static_cast<std::streamoff>(first_page * kPage));
    file << std::string(pages * kPage, with);
  }
  // Returns SQLite's page count. The file may be larger, because it grows in chunks.
  std::size_t pages() const {
    Connection db = Connection::open(path_, SQLITE_OPEN_READONLY).value();
    return static_cast<std::size_t>(db.query_integer("PRAGMA page_count").value());
  }

  Result<LogStore> open(std::optional<LogStore::Salvage>* salvage) {
    return LogStore::open({.path = path_, .fresh_epoch = Epoch{99}}, own_key_->node(), *verifier_,
                          salvage);
  }
  // Opens a damaged file. Returns how many entries are left.
  std::uint64_t salvaged() {
    std::optional<LogStore::Salvage> report;
    const std::string main = bytes_of(path_);
    const std::string wal = bytes_of(path_ + "-wal");
    auto store = open(&report);
    EXPECT_TRUE(store.ok()) << store.error().message();
    if (!store.ok() || !report) {
      ADD_FAILURE() << "nothing was set aside";
      return 0;
    }
    EXPECT_TRUE(report->set_aside.starts_with(path_ + ".damaged-")) << report->set_aside;
    EXPECT_TRUE(bytes_of(report->set_aside) == main);
    EXPECT_TRUE(bytes_of(report->set_aside + "-wal") == wal);
    for (const char* left : {".salvaging", ".salvaged", ".salvaging-source"}) {
      EXPECT_FALSE(fs::exists(path_ + left)) << left;
    }
    EXPECT_EQ(store->load()->epoch, Epoch{99});
    const std::uint64_t held = held_in(*store);
    EXPECT_GE(report->entries, held);
    return held;
  }
  std::uint64_t held_in(LogStore& store) const {
    const auto contents = store.load();
    for (const LogState& state : contents->logs) {
      if (state.id() == origin_.log()) return state.held().count();
    }
    return 0;
  }

  fleet::Origin origin_;
};

TEST_F(SalvageTest, DamagedPagesInTheMiddleHideNoOtherPages) {
  close();
  overwrite(pages() / 2, 2, '\x5a');
  const std::uint64_t held = salvaged();
  EXPECT_GE(held, 1900u);
  EXPECT_LT(held, kEntries);
  std::optional<LogStore::Salvage> again;
  auto store = open(&again);
  ASSERT_TRUE(store.ok());
  EXPECT_FALSE(again);
  EXPECT_EQ(held_in(*store), held);
}

// A stored segment may have a bad signature: nodes skip that check if the hash chain links the
// segment to a verified later one. Salvage must accept such a segment by the same rule.
TEST_F(SalvageTest, ASuccessorVouchesForEntriesWithABadSignature) {
  const auto spoil = [&](Seq first, Seq last) {
    Connection db = Connection::open(path_, SQLITE_OPEN_READWRITE).value();
    Statement select = db.prepare(
                             "SELECT s.id, body FROM segments s JOIN logs l ON l.id = s.log"
                             " WHERE track = 1 AND first >= ?1 AND last <= ?2")
                           .value();
    Statement update = db.prepare("UPDATE segments SET body = ?2 WHERE id = ?1").value();
    select.bind(1, static_cast<std::int64_t>(first)).bind(2, static_cast<std::int64_t>(last));
    while (select.step().value()) {
      Bytes body(select.blob(1).begin(), select.blob(1).end());
      body.back() ^= 1;
      EXPECT_TRUE(update.bind(1, select.integer(0)).bind(2, ByteView(body)).run().ok());
    }
    EXPECT_TRUE(db.execute("UPDATE logs SET state = x'00'").ok());
  };
  close();
  spoil(1, 1980);
  EXPECT_EQ(salvaged(), kEntries);
  {
    Connection db = Connection::open(path_, SQLITE_OPEN_READWRITE).value();
    ASSERT_TRUE(db.execute("DELETE FROM segments WHERE first = 981").ok());
    ASSERT_TRUE(db.execute("UPDATE logs SET state = x'00'").ok());
  }
  EXPECT_EQ(salvaged(), 1000u);
  spoil(1981, 2000);
  EXPECT_EQ(salvaged(), 0u);
}

TEST_F(SalvageTest, RecoversReleasedAndAckedRanges) {
  const auto old = store_->oldest(origin_.log(), 100'000);
  ASSERT_TRUE(old.ok());
  std::vector<Release> releases;
  for (const OldSegment& segment : *old) releases.push_back(segment.release);
  IntervalSet durable;
  durable.insert({1, 1200});
  ASSERT_TRUE(store_->commit({.releases = releases, .acks = {{origin_.log(), durable}}}).ok());
  const IntervalSet released = store_->state(origin_.log())->released();
  ASSERT_GE(released.count(), 100u);
  close();
  overwrite(pages() / 2, 2, '\x5a');
  EXPECT_GE(salvaged(), 1700u - released.count());
  std::optional<LogStore::Salvage> none;
  auto store = open(&none);
  ASSERT_TRUE(store.ok());
  EXPECT_EQ(store->state(origin_.log())->released(), released);
  EXPECT_EQ(store->state(origin_.log())->acked(), durable);
}

// Salvage ignores a log's stored metadata if it contradicts the entries. Otherwise it could mistake
// missing entries for ones that were deleted on purpose.
TEST_F(SalvageTest, AStateThatDisagreesIsNotBelieved) {
  LogState other(origin_.log());
  other.release({1, 700}, {}, {});
  SegmentInfo info;
  info.first = 701;
  info.last = kEntries;
  info.before = Hash{1};
  info.after = Hash{2};
  other.admit(info);
  tamper("UPDATE logs SET state = x'" + to_hex(encode_log_state(other)) + "' WHERE track = 1");
  close();
  overwrite(pages() / 2, 2, '\x5a');
  EXPECT_GE(salvaged(), 1900u);
  std::optional<LogStore::Salvage> none;
  auto store = open(&none);
  ASSERT_TRUE(store.ok());
  EXPECT_TRUE(store->state(origin_.log())->released().empty());
}

TEST_F(SalvageTest, DamagedPagesAtTheEndHideNoOtherPages) {
  close();
  overwrite(pages() - 20, 20, '\x5a');
  EXPECT_GE(salvaged(), 1700u);
}

// Salvages a file in which the origin is the node itself.
class OwnSalvageTest : public SalvageTest {
 protected:
  LogState destroy_from(Seq first) {
    tamper("DELETE FROM segments WHERE first >= " + std::to_string(first));
    close();
    LogStore fresh = LogStore::open({.path = folder_.file("fresh.db"), .signer = &origin_.signer()},
                                    origin_.log().node, *verifier_, nullptr)
                         .value();
    LogStore::Salvage report;
    EXPECT_TRUE(salvage(path_, origin_.log().node, fresh, *verifier_, report).ok());
    const LogState state = *fresh.state(origin_.log());
    newest_ = fresh.read(state.id(), {state.head(), state.head()}, 0).value().at(0).bytes;
    return state;
  }
  Bytes newest_;  // the last segment of the salvaged log
};

TEST_F(OwnSalvageTest, AnEmptyEntryFollowsADestroyedEnd) {
  origin_.define(1, 1, {"air", {{"t", FieldType::int64, "Cel", 0}}});
  const LogState state = destroy_from(1901);
  EXPECT_EQ(parse_segment(newest_)->needs, 2u);
  EXPECT_EQ(state.missing().intervals(), (std::vector<Interval>{{1901, kEntries}}));
  EXPECT_EQ(state.head(), kEntries + 1);
  // A gateway that has the destroyed entries must see no fork.
  EXPECT_EQ(*state.hash_before(kEntries + 1), origin_.hash_of(kEntries));
}

TEST_F(OwnSalvageTest, NothingFollowsAnIntactEnd) {
  EXPECT_EQ(destroy_from(kEntries + 1).head(), kEntries);
}

TEST_F(OwnSalvageTest, NothingFollowsAnEndThatAGatewayHas) {
  ASSERT_TRUE(
      store_->commit({.acks = {{origin_.log(), IntervalSet().complement({1, kEntries})}}}).ok());
  EXPECT_EQ(destroy_from(1901).head(), 1900u);
}

TEST_F(SalvageTest, AFileThatEndsInTheMiddleGivesItsFirstHalf) {
  close();
  fs::resize_file(path_, pages() / 2 * kPage);
  // Half of the file remains, but fewer than half of the entries do, because stream definitions and
  // indexes also take up pages.
  EXPECT_GE(salvaged(), 860u);
}

TEST_F(SalvageTest, ALostHeaderCostsNoEntry) {
  close();
  overwrite(0, 1);
  EXPECT_EQ(salvaged(), kEntries);
}

// The public keys that verify the segments remain only in a table near the start of the file.
// Salvage must find that table although the file header is destroyed.
// The first block of an agent's file has the freelist and the root of the table of segments.
TEST_F(SalvageTest, LostRootsCostNoEntryBelowThem) {
  close();
  overwrite(0, 8, '\x5a');
  EXPECT_EQ(salvaged(), kEntries);
}

TEST_F(SalvageTest, ALostHeaderOfSmallPagesHidesNoTable) {
  const std::string path = folder_.file("small.db");
  {
    LogStore small = LogStore::open({.path = path, .fresh_epoch = Epoch{1}, .page_bytes = 1024},
                                    own_key_->node(), *verifier_, nullptr)
                         .value();
    fleet::Origin origin(small, 5);
    append(origin, 200);
  }
  {
    Connection db = Connection::open(path, SQLITE_OPEN_READWRITE).value();
    ASSERT_TRUE(
        db.execute("DELETE FROM segments WHERE log = (SELECT id FROM logs WHERE track = 0)").ok());
  }
  std::fstream(path, std::ios::in | std::ios::out | std::ios::binary) << std::string(1024, '\0');
  std::optional<LogStore::Salvage> report;
  const auto store = LogStore::open({.path = path, .fresh_epoch = Epoch{99}, .page_bytes = 1024},
                                    own_key_->node(), *verifier_, &report);
  ASSERT_TRUE(store.ok()) << store.error().message();
  ASSERT_TRUE(report);
  EXPECT_EQ(report->entries, 200u);
}

TEST_F(SalvageTest, AKeyIsFoundThoughItsLogIsNot) {
  ASSERT_TRUE(store_->used_bytes().ok());
  tamper("DELETE FROM segments WHERE log = (SELECT id FROM logs WHERE track = 0)");
  close();
  overwrite(pages() / 2, 2, '\x5a');
  EXPECT_GE(salvaged(), 1900u);
}

TEST_F(SalvageTest, TheWalOfACrashCountsAndStaysAsItIs) {
  tamper("PRAGMA wal_checkpoint(PASSIVE)");
  append(200);
  crash();
  ASSERT_GT(fs::file_size(path_ + "-wal"), 0u);
  overwrite(pages() / 2, 2, '\x5a');
  EXPECT_GE(salvaged(), kEntries + 100);
}

TEST_F(SalvageTest, SetsAsideACompletelyOverwrittenFile) {
  close();
  overwrite(0, pages(), '\x5a');
  EXPECT_EQ(salvaged(), 0u);
}

// A crash during salvage leaves an incomplete output file, which must not be used.
TEST_F(SalvageTest, StartsOverAfterACrashWhileSalvaging) {
  close();
  overwrite(pages() / 2, 2, '\x5a');
  std::ofstream(path_ + ".salvaging") << "half of a file";
  std::ofstream(path_ + ".salvaging-wal") << "and of its WAL";
  EXPECT_GE(salvaged(), 1900u);
}

// Simulates a crash at each step of replacing the damaged database with the salvaged one.
TEST_F(SalvageTest, GoesOnAfterACrashWhileExchanging) {
  crash();
  const std::string good = path_ + ".good";
  fs::copy_file(path_, good);
  fs::copy_file(path_ + "-wal", good + "-wal");
  {
    auto db = Connection::open(good, SQLITE_OPEN_READWRITE);
    ASSERT_TRUE(db.ok() && db->query_integer("PRAGMA wal_checkpoint(TRUNCATE)").ok());
  }
  for (const char* left : {"both", "main", "nothing"}) {
    SCOPED_TRACE(left);
    for (const char* suffix : {"", "-wal", "-shm"}) fs::remove(path_ + suffix);
    fs::copy_file(good, path_ + ".salvaged");
    if (*left != 'n') std::ofstream(path_) << "damaged";
    if (*left == 'b') std::ofstream(path_ + "-wal") << "damaged too";
    std::optional<LogStore::Salvage> report;
    auto store = open(&report);
    ASSERT_TRUE(store.ok()) << store.error().message();
    EXPECT_EQ(held_in(*store), kEntries);
    ASSERT_TRUE(report);
    EXPECT_EQ(bytes_of(report->set_aside), *left == 'n' ? "" : "damaged");
    EXPECT_EQ(bytes_of(report->set_aside + "-wal"), *left == 'b' ? "damaged too" : "");
    EXPECT_FALSE(fs::exists(path_ + ".salvaged"));
  }
}

}  // namespace
}  // namespace dunlin::storage
