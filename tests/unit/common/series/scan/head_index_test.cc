#include "common/series/scan/head_index.h"

#include "common/base/random.h"
#include "common/query/query.h"
#include "common/series/shared_for_file.h"
#include "common/storage/logs/log_file.h"
#include "tests/support/compaction.h"
#include "tests/unit/common/storage/fleet_fixture.h"

namespace dunlin::series {
namespace {

// Twenty devices write lone points.
class IndexedHead : public storage::fleet::FleetTest {
 protected:
  static constexpr std::size_t kDevices = 20;

  IndexedHead() {
    open_as_gateway();
    for (std::size_t i = 0; i < kDevices; ++i) add_device();
    reader_.emplace(*query::Reader::open(path_));
  }

  void add_device() {
    devices_.emplace_back(*store_, 7)
        .define(
            1, 1,
            {"air", {{"_db", FieldType::tag}, {"room", FieldType::tag}, {"n", FieldType::int64}}});
  }
  void append(std::size_t device, std::uint64_t room, std::int64_t second) {
    Samples point{.stream = 1, .boot = {}, .base = kStart, .rows = Rows(3)};
    point.rows.begin_row(kStart + second * kSecond);
    point.rows.add_text("home");
    point.rows.add_text("r" + std::to_string(room));
    point.rows.add_integer(model_[room][device][second] = ++written_);
    devices_[device].append({std::move(point)});
  }
  void write(std::size_t device, std::uint64_t room, std::int64_t second) {
    append(device, room, second);
    devices_[device].flush();
  }
  void update(bool prune = false) {
    auto db = storage::open_log_file(path_);
    ASSERT_TRUE(index_->update(*db, prune).ok());
  }

  std::int64_t sum_of(const std::string& rows) {
    const auto table = reader_->query("SELECT CAST(total(n) AS INTEGER) FROM " + rows, {}, {});
    return std::get<std::int64_t>(table.value().rows.at(0).at(0));
  }
  std::uint64_t decoded_for(const std::string& rows) {
    const std::uint64_t before = reader_->segments_decoded();
    EXPECT_GT(sum_of(rows), 0);
    return reader_->segments_decoded() - before;
  }
  void expect_right(std::uint64_t room) {
    std::int64_t all = 0, latest = 0, latest_of_fleet = 0;
    for (const auto& [its_room, by_device] : model_) {
      for (const auto& [device, points] : by_device) {
        latest_of_fleet += points.rbegin()->second;
        if (its_room != room) continue;
        latest += points.rbegin()->second;
        for (const auto& [second, n] : points) all += n;
      }
    }
    const std::string where = " WHERE room = 'r" + std::to_string(room) + "'";
    EXPECT_EQ(sum_of("air" + where), all);
    EXPECT_EQ(sum_of("air('1h', 'sum')" + where), all);
    EXPECT_EQ(sum_of("(SELECT n FROM air" + where + " ORDER BY time DESC LIMIT 9999)"), all);
    EXPECT_EQ(sum_of("air('latest')" + where), latest);
    EXPECT_EQ(sum_of("air('latest')"), latest_of_fleet);
  }

  std::deque<storage::fleet::Origin> devices_;
  std::shared_ptr<SharedHeadIndex> index_ = shared_for_file<SharedHeadIndex>(path_);
  std::optional<query::Reader> reader_;
  // The values by room, device and second.
  std::map<std::uint64_t, std::map<std::size_t, std::map<std::int64_t, std::int64_t>>> model_;
  std::int64_t written_ = 0;
};

TEST_F(IndexedHead, AQueryDecodesOnlyTheSegmentsThatItNeeds) {
  update();
  for (std::int64_t second = 0; second < 8; ++second) {
    for (std::size_t i = 0; i < kDevices; ++i) write(i, i, second);
    if (second == 4) update();
  }
  EXPECT_EQ(decoded_for("air WHERE room = 'r3'"), 8U);
  EXPECT_EQ(decoded_for("air('1h') WHERE room = 'r3'"), 1U);  // the joined head
  EXPECT_EQ(decoded_for("air('latest')"), kDevices);
}

TEST_F(IndexedHead, AnswersMatchAModelWhateverTheAgeOfTheIndex) {
  Random random(1);
  for (std::int64_t step = 0; step < 300 && !HasFailure(); ++step) {
    SCOPED_TRACE(step);
    const std::size_t device = random.below(random.below(2) == 0 ? 2 : devices_.size());
    const std::uint64_t room = random.below(4) == 0 ? random.below(30) : device;
    write(device, room, step / 8 - static_cast<std::int64_t>(random.below(3)));
    if (random.below(8) == 0) update(random.below(2) == 0);
    if (random.below(60) == 0) add_device();
    ASSERT_TRUE(random.below(70) != 0 || test::compact_all(*store_).ok());
    ASSERT_TRUE(store_->merge_step().ok());
    expect_right(random.below(2) == 0 ? room : random.below(30));
  }
}

TEST_F(IndexedHead, ALogWithTooManySeriesIsReadWholeUntilTheyAreCompacted) {
  for (std::uint64_t room = 0; room < HeadIndex::kSeriesMax + 9; ++room) append(0, room, 0);
  devices_[0].flush();
  update();
  expect_right(HeadIndex::kSeriesMax + 5);
  ASSERT_TRUE(test::compact_all(*store_).ok());
  write(0, 0, 1);
  write(1, 999, 1);
  EXPECT_EQ(decoded_for("air WHERE room = 'r999'"), 2U);
  update(true);
  EXPECT_EQ(decoded_for("air WHERE room = 'r999'"), 1U);
}

TEST_F(IndexedHead, AQueryDoesWithoutTheIndexWhileItIsFarBehind) {
  update();
  write(0, 0, 0);
  for (std::int64_t second = 0; second < 3000; ++second) write(1, 1, second);
  EXPECT_GT(decoded_for("air WHERE room = 'r0'"), 1U);
  expect_right(0);
  update();
  write(1, 1, 3000);
  EXPECT_EQ(decoded_for("air WHERE room = 'r0'"), 1U);
}

TEST_F(IndexedHead, EntriesThatReturnToTheHeadAreFound) {
  write(0, 5, 0);
  ASSERT_TRUE(test::compact_all(*store_).ok());
  update();
  expect_right(5);
  const Catalog::Log log = *reader_->catalog().find(devices_[0].log());
  const auto take_back = [&log](storage::Connection& db) {
    return storage::History(db).remove_entries(log.id, log.log, {1, 1});
  };
  ASSERT_TRUE(store_->change_history(take_back).ok());
  expect_right(5);
  update();
  expect_right(5);
}

}  // namespace
}  // namespace dunlin::series
