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
using storage::fleet::Origin;

// A device writes lone readings to a gateway, which has two readers.
class CachedHead : public storage::fleet::FleetTest {
 protected:
  static constexpr std::uint64_t kAir = 1, kDoor = 2;

  CachedHead() {
    open_as_gateway();
    add_device();
    update();
  }

  Origin& add_device() {
    Origin& device = devices_.emplace_back(*store_, 7);
    device.define(kAir, 1, {"air", {{"n", FieldType::int64}, {"m", FieldType::int64}}});
    device.define(kDoor, 1, {"door", {{"n", FieldType::int64}, {"m", FieldType::int64}}});
    return device;
  }
  Seq write(std::int64_t n, std::uint64_t stream = kAir) {
    const Seq seq = devices_[0].append({integers(stream, {{kStart + n * kSecond, {n, -n}}})});
    devices_[0].flush();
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

  static std::int64_t sum(query::Reader& reader, const std::string& field = "n",
                          const std::string& stream = "air") {
    const auto table = reader.query(
        "SELECT CAST(total(" + field + ") AS INTEGER) FROM " + stream + "('1d', 'sum')", {}, {});
    return std::get<std::int64_t>(table.value().rows.at(0).at(0));
  }

  std::deque<Origin> devices_;
  std::shared_ptr<SharedHeadIndex> index_ = shared_for_file<SharedHeadIndex>(path_);
  std::optional<query::Reader> one_, other_;
  void SetUp() override {
    one_.emplace(*query::Reader::open(path_));
    other_.emplace(*query::Reader::open(path_));
  }
};

TEST_F(CachedHead, AnotherReaderDecodesOnlyTheNewSegments) {
  for (std::int64_t n = 1; n <= 4; ++n) write(n);
  EXPECT_EQ(sum(one_.value()), 10);
  tamper("UPDATE segments SET body = x'00' WHERE readings > 0");
  write(100);
  write(1000, kDoor);
  EXPECT_EQ(sum(other_.value(), "m"), -110);
  EXPECT_EQ(sum(other_.value(), "n", "door"), 1000);
}

TEST_F(CachedHead, ADamagedSegmentFailsOnlyTheQueriesThatNeedIt) {
  write(1);
  tamper("UPDATE segments SET body = substr(body, 1, length(body) - 9) WHERE readings > 0");
  write(7, kDoor);
  for (int i = 0; i < 2; ++i) {
    EXPECT_FALSE(one_.value().query("SELECT n FROM air('1d', 'sum')", {}, {}).ok());
    EXPECT_EQ(sum(one_.value(), "n", "door"), 7);
  }
}

TEST_F(CachedHead, AnotherBranchOfTheSameEntriesShows) {
  const Seq kept = write(1);
  write(20);
  EXPECT_EQ(sum(one_.value()), 21);
  devices_[0].roll_back(kept);
  EXPECT_EQ(sum(one_.value()), 1);
  devices_[0].append({integers(kAir, {{kStart + 20 * kSecond, {300, 0}}})});
  devices_[0].flush();
  EXPECT_EQ(sum(one_.value()), 301);
}

TEST_F(CachedHead, AnOlderSnapshotKeepsItsReadingsWhileTheHeadGrowsAndMerges) {
  const auto sum_in = [](Snapshot& snapshot) {
    SegmentScan scan(snapshot);
    EXPECT_TRUE(scan.start({.wanted = {.stream = "air"}, .only_unindexed = true}).ok());
    std::int64_t total = 0;
    while (scan.next().value()) {
      for (std::size_t row = scan.part().begin; row < scan.part().end; ++row)
        total += scan.part().columns->fields[0].integer(row);
    }
    return total;
  };
  for (std::int64_t n = 1; n <= 70; ++n) write(n);
  const auto read_late = [&](Snapshot& older) -> Result<void> {
    write(1000);
    EXPECT_EQ(sum(other_.value()), 3485);
    EXPECT_EQ(sum_in(older), 2485);
    merge();
    EXPECT_EQ(sum(other_.value()), 3485);
    EXPECT_EQ(sum_in(older), 2485);
    return {};
  };
  ASSERT_TRUE(one_.value().scan(std::chrono::minutes(1), read_late).ok());
  EXPECT_EQ(sum(one_.value()), 3485);
}

TEST_F(CachedHead, StaysWithinItsBoundAndDropsWhatNoQueryUses) {
  constexpr std::int64_t kDevices = 50, kRows = 8000;
  std::vector<storage::fleet::IntegerRow> rows;
  rows.reserve(kRows);
  for (std::int64_t row = 0; row < kRows; ++row) rows.push_back({kStart + row, {1, 2}});
  for (std::int64_t i = 0; i < kDevices; ++i) {
    Origin& device = add_device();
    for (auto part = rows.begin(); part != rows.end(); part += 2000)
      device.append({integers(kAir, {part, part + 2000})});
    device.flush();
  }
  update();
  for (int i = 0; i < 2; ++i) EXPECT_EQ(sum(one_.value()), kDevices * kRows);
  EXPECT_GT(cached_bytes(), HeadCache::kBytesMax / 10 * 9);
  EXPECT_LE(cached_bytes(), HeadCache::kBytesMax);
  for (int i = 0; i < HeadCache::kIdleSweepsMax; ++i) update(true);
  EXPECT_EQ(cached_bytes(), 0U);
}

// Points of two schemas come late and again, with missing cells and many different texts.
TEST_F(CachedHead, AnswersEqualThoseOfAReaderWithoutTheCache) {
  constexpr std::uint64_t kNarrow = 3, kWide = 4;
  StreamSchema schema{"soil",
                      {{"_db", FieldType::tag}, {"bed", FieldType::tag}, {"n", FieldType::int64}}};
  devices_[0].define(kNarrow, 1, schema);
  schema.fields.push_back({"note", FieldType::text});
  devices_[0].define(kWide, 2, schema);
  Random random(1);
  for (std::int64_t step = 0; step < 240 && !HasFailure(); ++step) {
    const bool wide = random.below(2) == 0;
    const std::int64_t late =
        random.below(12) == 0 ? static_cast<std::int64_t>(random.below(9)) : 0;
    Samples point{
        .stream = wide ? kWide : kNarrow, .boot = {}, .base = kStart, .rows = Rows(wide ? 4U : 3U)};
    point.rows.begin_row(kStart + (step - late) * kSecond);
    point.rows.add_text("home");
    point.rows.add_text("b" + std::to_string(random.below(step < 100 ? 1U : 3U)));
    random.below(9) == 0 ? point.rows.add_missing() : point.rows.add_integer(step);
    if (wide) point.rows.add_text("note " + std::to_string(random.below(60)));
    devices_[0].append({std::move(point)});
    write(step, kDoor);
    merge();
    ASSERT_TRUE(step != 170 || test::compact_all(*store_).ok());
    if (random.below(8) != 0) continue;

    const std::string copy = folder_.file("copy" + std::to_string(step));
    auto file = storage::Connection::open(path_, SQLITE_OPEN_READWRITE);
    ASSERT_TRUE(storage::vacuum_into(*file, copy).ok());
    query::Reader plain = *query::Reader::open(copy);
    const std::string recent = " WHERE time >= " + std::to_string(kStart + (step - 9) * kSecond);
    for (const std::string& rows :
         {std::string("soil('1s', 'last')"), "soil('1s', 'first')" + recent,
          std::string("soil('1m', 'count')"), "soil('1s', 'count')" + recent}) {
      const std::string sql = "SELECT * FROM " + rows + " ORDER BY time, bed";
      EXPECT_EQ(one_.value().query(sql, {}, {}).value().rows, plain.query(sql, {}, {}).value().rows)
          << sql;
    }
  }
  EXPECT_GT(cached_bytes(), 0U);
}

}  // namespace
}  // namespace dunlin::series
