#include "gateway/summaries/summary_writer.h"

#include <filesystem>
#include <fstream>

#include "common/query/query.h"
#include "common/query/summary_file.h"
#include "tests/unit/common/storage/fleet_fixture.h"

namespace dunlin::query {
namespace {

using storage::fleet::FleetTest;
using storage::fleet::integers;
using storage::fleet::Origin;

class Summaries : public FleetTest {
 protected:
  Summaries() : origin_(*store_, 7), writer_(*SummaryWriter::open(path_)) {
    origin_.define(1, 1, {"air", {{"t", FieldType::decimal, "Cel", 1}}});
  }

  // Appends a reading an hour for `days`, as one segment a day.
  void write_days(std::int64_t first, std::int64_t days) {
    for (std::int64_t day = first; day < first + days; ++day) {
      for (std::int64_t hour = 0; hour < 24; ++hour)
        origin_.append({integers(1, {{day * kDayMicros + hour * kHourMicros, {day * 10}}})});
      origin_.flush();
    }
  }
  void update() {
    const Result<void> updated = writer_.update({});
    ASSERT_TRUE(updated.ok()) << updated.error().message();
  }
  // Returns "DAY:COUNT:MEAN" of each day, from the summaries where they exist.
  std::string days() {
    Result<Reader> reader = Reader::open(path_);
    const Result<Table> table = reader->query(
        "SELECT (time / 86400000000) || ':' || count || ':' || CAST(mean AS INTEGER)"
        " FROM series('air', 't', '1d')");
    std::string out;
    if (!table.ok()) return table.error().message();
    for (const auto& row : table->rows) out += std::get<std::string>(row[0]) + ' ';
    decoded_ = reader->segments_decoded();
    return out;
  }
  // Deletes entries, as retention does.
  void release(Seq first, Seq last) {
    const auto old = store_->oldest(origin_.log(), 1, first);
    ASSERT_TRUE(old.ok() && !old->empty());
    ASSERT_EQ(old->front().release.interval, (Interval{first, last}));
    ASSERT_TRUE(store_->commit({.releases = {old->front().release}}).ok());
  }

  Origin origin_;
  SummaryWriter writer_;
  std::uint64_t decoded_ = 0;
};

TEST_F(Summaries, OutliveTheReadings) {
  write_days(1, 3);
  update();
  release(1, 24);
  EXPECT_EQ(days(), "1:24:1 2:24:2 3:24:3 ");
  EXPECT_EQ(decoded_, 0);
  std::filesystem::remove(summary_file(path_));
  EXPECT_EQ(days(), "2:24:2 3:24:3 ");
}

TEST_F(Summaries, AreCorrectedByLateReadings) {
  write_days(1, 2);
  update();
  origin_.append({integers(1, {{kDayMicros + 1, {260}}})});
  origin_.flush();
  EXPECT_EQ(days(), "1:25:2 2:24:2 ");
  EXPECT_EQ(decoded_, 1);
  update();
  EXPECT_EQ(days(), "1:25:2 2:24:2 ");
  EXPECT_EQ(decoded_, 0);
}

TEST_F(Summaries, FollowARollback) {
  write_days(1, 4);
  update();
  release(1, 24);
  origin_.roll_back(72);
  // Until the summaries are updated, queries use only the stored readings.
  EXPECT_EQ(days(), "2:24:2 3:24:3 ");
  update();
  // Retention has deleted the first day's readings, but the query still gets that day's summary.
  EXPECT_EQ(days(), "1:24:1 2:24:2 3:24:3 ");
  EXPECT_EQ(decoded_, 0);
}

TEST_F(Summaries, TakeTheReadingsOfAnotherBranch) {
  // The newest day gets two readings, and the rollback below removes only the second.
  origin_.append({integers(1, {{kDayMicros, {10}}})});
  origin_.append({integers(1, {{5 * kDayMicros, {50}}})});
  origin_.flush();
  origin_.append({integers(1, {{5 * kDayMicros + 1, {70}}})});
  origin_.flush();
  update();
  EXPECT_EQ(days(), "1:1:1 5:2:6 ");
  origin_.roll_back(2);
  origin_.append({integers(1, {{5 * kDayMicros + 2, {90}}, {6 * kDayMicros, {60}}})});
  origin_.flush();
  EXPECT_EQ(days(), "1:1:1 5:2:7 6:1:6 ");
  update();
  EXPECT_EQ(days(), "1:1:1 5:2:7 6:1:6 ");
  EXPECT_EQ(decoded_, 0);
}

TEST_F(Summaries, EndWhereARevocationSays) {
  write_days(1, 3);
  update();
  release(1, 24);
  const auto second = store_->oldest(origin_.log(), 1, 25);
  ASSERT_TRUE(second.ok() && !second->empty());
  Revoke revoke{.node = origin_.log().node, .ends = {}};
  revoke.ends.push_back({origin_.log().epoch, kSamplesTrack, 48, second->front().release.after});
  ASSERT_TRUE(store_->commit({.revocations = {{Hlc::of(1, 0), revoke}}}).ok());
  update();
  EXPECT_EQ(days(), "1:24:1 2:24:2 ");
  EXPECT_EQ(decoded_, 0);
}

TEST_F(Summaries, GiveUpTheOldestDaysFirst) {
  write_days(1, 200);
  update();
  const std::string all = days();
  EXPECT_EQ(decoded_, 0);
  ASSERT_TRUE(writer_.trim(4 * 1024).ok());
  EXPECT_EQ(days(), all);  // the query computes the trimmed days from their readings
  EXPECT_GT(decoded_, 0);
  const std::uint64_t decoded = decoded_;
  update();
  // A late reading arrives that is older than the oldest remaining summary.
  origin_.append({integers(1, {{kDayMicros, {10}}})});
  origin_.flush();
  update();
  EXPECT_EQ(days(), "1:25:1 " + all.substr(all.find(' ') + 1));
  EXPECT_LE(decoded_, decoded + 1);
}

TEST_F(Summaries, ReplaceADamagedFile) {
  write_days(1, 2);
  update();
  const std::string file = summary_file(path_);
  for (const char* suffix : {"", "-wal", "-shm"}) std::filesystem::remove(file + suffix);
  std::ofstream(file) << std::string(8192, 'x');
  EXPECT_EQ(days(), "1:24:1 2:24:2 ");
  Result<SummaryWriter> again = SummaryWriter::open(path_);
  ASSERT_TRUE(again.ok()) << again.error().message();
  EXPECT_TRUE(std::filesystem::exists(again->damaged_file()));
  ASSERT_TRUE(again->update({}).ok());
  EXPECT_EQ(days(), "1:24:1 2:24:2 ");
  EXPECT_EQ(decoded_, 0);
}

TEST_F(Summaries, NeverStopAQuery) {
  write_days(1, 2);
  update();
  Result<storage::Connection> db =
      storage::Connection::open(summary_file(path_), SQLITE_OPEN_READWRITE);
  ASSERT_TRUE(db->execute("DROP TABLE fields").ok());
  EXPECT_EQ(days(), "1:24:1 2:24:2 ");
}

TEST_F(Summaries, BeginAnewAfterADamagedRow) {
  write_days(1, 2);
  update();
  Result<storage::Connection> db =
      storage::Connection::open(summary_file(path_), SQLITE_OPEN_READWRITE);
  ASSERT_TRUE(db->execute("UPDATE days SET hours = x'ff'").ok());
  EXPECT_EQ(days(), "1:24:1 2:24:2 ");
  write_days(2, 1);
  EXPECT_EQ(writer_.update({}).error().code, Errc::corrupt);
  writer_ = *SummaryWriter::open(path_);
  update();
  EXPECT_EQ(days(), "1:24:1 2:48:2 ");
  EXPECT_EQ(decoded_, 0);
}

}  // namespace
}  // namespace dunlin::query
