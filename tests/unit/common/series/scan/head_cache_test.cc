#include "common/series/scan/head_cache.h"

#include "common/base/random.h"
#include "common/query/query.h"
#include "common/series/scan/head_index.h"
#include "common/series/scan/segment_scan.h"
#include "common/series/shared_for_file.h"
#include "common/storage/logs/log_file.h"
#include "common/storage/page_checksums.h"
#include "tests/support/compaction.h"
#include "tests/unit/common/storage/fleet_fixture.h"

namespace dunlin::series {
namespace {

using storage::fleet::integers;

// A device writes lone readings to a gateway, which has two readers.
class CachedHead : public storage::fleet::FleetTest {
 protected:
  static constexpr std::uint64_t kAir = 1, kDoor = 2;

  CachedHead() {
    open_as_gateway();
    device_.emplace(*store_, 7);
    device_->define(kAir, 1, {"air", {{"n", FieldType::int64}, {"m", FieldType::int64}}});
    device_->define(kDoor, 1, {"door", {{"n", FieldType::int64}, {"m", FieldType::int64}}});
    update();
  }

  Seq write(std::int64_t n, std::uint64_t stream = kAir) {
    const Seq seq = device_->append({integers(stream, {{kStart + n * kSecond, {n, -n}}})});
    device_->flush();
    return seq;
  }
  void update(bool prune = false) {
    auto db = storage::open_log_file(path_);
    ASSERT_TRUE(index_->update(*db, prune).ok());
  }
  void merge() {
    for (int step = 0; step < 8; ++step) ASSERT_TRUE(store_->merge_step().ok());
  }
  std::size_t cached_bytes() const { return index_->get()->cache()->bytes(); }

  static std::int64_t sum(query::Reader& reader, const std::string& of = "n) FROM air") {
    const auto table = reader.query("SELECT sum(" + of, {}, {});
    const auto* const found = std::get_if<std::int64_t>(&table.value().rows.at(0).at(0));
    return found != nullptr ? *found : 0;
  }

  std::optional<storage::fleet::Origin> device_;
  std::shared_ptr<SharedHeadIndex> index_ = shared_for_file<SharedHeadIndex>(path_);
  query::Reader one_ = *query::Reader::open(path_), other_ = *query::Reader::open(path_);
};

TEST_F(CachedHead, AnotherReaderNeedsNoRowOfASegmentThatWasRead) {
  for (std::int64_t n = 1; n <= 4; ++n) write(n);
  EXPECT_EQ(sum(one_), 10);
  tamper("UPDATE segments SET body = x'00', streams = x'00' WHERE readings > 0");
  write(100);
  write(1000, kDoor);
  EXPECT_EQ(sum(other_, "m) FROM air"), -110);
  EXPECT_EQ(sum(other_, "n) FROM air('latest')"), 100);
  EXPECT_EQ(sum(other_, "n) FROM door"), 1000);
}

TEST_F(CachedHead, ADamagedSegmentFailsEachQuery) {
  write(1);
  tamper("UPDATE segments SET body = substr(body, 1, length(body) - 9) WHERE readings > 0");
  for (int i = 0; i < 2; ++i) EXPECT_FALSE(one_.query("SELECT n FROM air", {}, {}).ok());
  EXPECT_EQ(cached_bytes(), 0U);
}

TEST_F(CachedHead, AnotherBranchOfTheSameEntriesShows) {
  const Seq kept = write(1);
  write(20);
  EXPECT_EQ(sum(one_), 21);
  device_->roll_back(kept);
  write(300);
  EXPECT_EQ(sum(one_), 301);
}

TEST_F(CachedHead, AMergedSegmentReplacesItsPartsAndAnOlderSnapshotStillHasThem) {
  for (std::int64_t n = 1; n <= 70; ++n) write(n);
  EXPECT_EQ(sum(one_), 2485);
  const std::size_t of_parts = cached_bytes();
  const auto read_late = [&](Snapshot& older) -> Result<void> {
    write(1000);
    merge();
    EXPECT_EQ(sum(other_), 3485);
    EXPECT_LT(cached_bytes(), of_parts / 2);
    SegmentScan scan(older);
    DUNLIN_TRY(scan.start({.wanted = {.stream = "air"}}));
    std::int64_t total = 0;
    while (scan.next().value()) total += scan.part().columns->fields[0].integer(scan.part().begin);
    EXPECT_EQ(total, 2485);
    return {};
  };
  ASSERT_TRUE(one_.scan(std::chrono::minutes(1), read_late).ok());
  EXPECT_EQ(sum(one_), 3485);
}

TEST_F(CachedHead, StaysWithinItsBoundAndDropsWhatNoQueryUses) {
  constexpr std::int64_t kSegments = 130, kRows = 3000;
  for (std::int64_t segment = 0; segment < kSegments; ++segment) {
    std::vector<storage::fleet::IntegerRow> rows;
    for (std::int64_t row = 0; row < kRows; ++row)
      rows.push_back({kStart + segment * kRows + row, {1, 2}});
    device_->append({integers(kAir, rows)});
    device_->flush();
  }
  write(5, kDoor);
  EXPECT_EQ(sum(one_, "n) FROM door"), 5);
  const std::size_t of_door = cached_bytes();
  for (int i = 0; i < 2; ++i) EXPECT_EQ(sum(one_), kSegments * kRows);
  EXPECT_GT(cached_bytes(), HeadCache::kBytesMax / 10 * 9);
  EXPECT_LE(cached_bytes(), HeadCache::kBytesMax);
  for (int i = 0; i < HeadCache::kIdleSweepsMax; ++i) {
    EXPECT_EQ(sum(one_, "n) FROM door"), 5);
    update(true);
  }
  EXPECT_EQ(cached_bytes(), of_door);
}

// A rowid, a place in the log or a type must not depend on where the columns came from.
TEST_F(CachedHead, RowsEqualThoseOfAReaderWithoutTheCache) {
  const std::string questions[] = {"SELECT rowid, seq, row, time, m FROM stream_air",
                                   "SELECT * FROM door ORDER BY time DESC LIMIT 9",
                                   "SELECT * FROM air WHERE n < 30 OR time > 1700000050000000",
                                   "SELECT * FROM samples WHERE stream = 'air'"};
  Random random(1);
  for (int step = 0; step < 150 && !HasFailure(); ++step) {
    const auto n = static_cast<std::int64_t>(random.below(100));
    write(n, random.below(3) == 0 ? kDoor : kAir);
    merge();
    ASSERT_TRUE(random.below(90) != 0 || test::compact_all(*store_).ok());
    if (step % 10 != 0) continue;
    const std::string copy = folder_.file("copy" + std::to_string(step));
    auto file = storage::Connection::open(path_, SQLITE_OPEN_READWRITE);
    ASSERT_TRUE(storage::vacuum_into(*file, copy).ok());
    query::Reader plain = *query::Reader::open(copy);
    for (const std::string& sql : questions)
      EXPECT_EQ(one_.query(sql, {}, {}).value().rows, plain.query(sql, {}, {}).value().rows) << sql;
  }
  EXPECT_GT(cached_bytes(), 0U);
}

}  // namespace
}  // namespace dunlin::series
