// Exports the history of a device with many series.
#include <gmock/gmock.h>

#include <sstream>

#include "common/query/export/export.h"
#include "common/series/corrections/correction.h"
#include "tests/support/compaction.h"
#include "tests/unit/common/storage/fleet_fixture.h"

namespace dunlin::query {
namespace {

class SeriesExport : public storage::fleet::FleetTest {
 protected:
  using Lines = std::vector<std::string>;
  static constexpr std::int64_t kRooms = 30, kMinutes = 60;

  void SetUp() override {
    open_as_gateway();
    origin_.define(1, 1, {"air", {{"room", FieldType::tag}, {"t", FieldType::decimal, "", 1}}});
    write(0, kMinutes);
    ASSERT_TRUE(test::compact_all(*store_).ok());
  }

  // Writes a reading of each room in each of these minutes. Room 0 has ten times as many.
  void write(std::int64_t first, std::int64_t end) {
    for (std::int64_t minute = first; minute < end; ++minute) {
      Samples samples{.stream = 1, .boot = {}, .base = kStart, .rows = Rows(2)};
      for (std::int64_t i = 0; i < kRooms + 9; ++i) {
        const std::int64_t time = kStart + (minute * 60 + i) * kSecond, tenths = minute * 60 + i;
        const std::string room = "r" + std::to_string(i < kRooms ? i : 0);
        samples.rows.begin_row(time);
        samples.rows.add_text(room);
        samples.rows.add_integer(std::abs(tenths));
        written_.push_back(
            "air,name=node,room=" + room + " t=" + std::to_string(std::abs(tenths) / 10) + "." +
            std::to_string(std::abs(tenths) % 10) + " " + std::to_string(time) + "000");
      }
      origin_.append({samples});
    }
    origin_.flush();
  }

  // Writes a reading for each of some further rooms.
  void write_rooms(int first, int end) {
    Samples samples{.stream = 1, .boot = {}, .base = kStart, .rows = Rows(2)};
    for (int i = first; i < end; ++i) {
      const std::string room = "r" + std::to_string(i);
      samples.rows.begin_row(kStart);
      samples.rows.add_text(room);
      samples.rows.add_integer(5);
      written_.push_back("air,name=node,room=" + room + " t=0.5 " + std::to_string(kStart) + "000");
    }
    origin_.append({samples});
    origin_.flush();
  }

  // Returns the exported lines, or the text of the error. Calls `between` after each page.
  Lines lines(nlohmann::json request, const std::function<void(int page)>& between = {}) {
    Reader reader = Reader::open(path_).value();
    // NOLINTNEXTLINE(bugprone-easily-swappable-parameters)
    const auto count = [](unsigned, void* rows, void* statement, void*) {
      const std::string_view sql = sqlite3_sql(static_cast<sqlite3_stmt*>(statement));
      *static_cast<std::size_t*>(rows) += sql.contains("history_series") ? 1 : 0;
      return 0;
    };
    EXPECT_TRUE(reader
                    .scan(std::chrono::seconds(1),
                          [&](series::Snapshot& snapshot) {
                            sqlite3_trace_v2(snapshot.db->raw(), SQLITE_TRACE_ROW, count, &listed_);
                            return Result<void>();
                          })
                    .ok());
    request.update({{"stream", "air"}, {"format", "line"}});
    Lines out;
    for (int number = 1; number == 1 || !request["next"].is_null(); ++number) {
      const Result<std::string> page = export_page(reader, request, 16'000);
      if (!page.ok()) return {page.error().context};
      std::istringstream text(*page);
      std::string line;
      std::getline(text, line);
      request["next"] = nlohmann::json::parse(line)["next"];
      while (std::getline(text, line)) out.push_back(line);
      if (between) between(number);
    }
    decoded_ = reader.segments_decoded();
    return out;
  }

  static std::string time_of(const std::string& line) { return line.substr(line.rfind(' ')); }
  static std::string series_of(const std::string& line) { return line.substr(0, line.find(' ')); }
  // Keeps the order within each series.
  static Lines by_series(Lines all) {
    std::ranges::stable_sort(all, {}, series_of);
    return all;
  }
  Lines written_by_time() const {
    Lines all = written_;
    std::ranges::sort(all, {}, time_of);
    return all;
  }

  storage::fleet::Origin origin_{*store_, 1};
  Lines written_;
  std::uint64_t decoded_ = 0;
  std::size_t listed_ = 0;  // the series that were read from the index
  const nlohmann::json all_ = nlohmann::json::object();
};

TEST_F(SeriesExport, DecodesEachChunkAboutOnce) {
  EXPECT_EQ(by_series(lines(all_)), by_series(written_));
  EXPECT_LT(decoded_, 2U * kRooms);
}

TEST_F(SeriesExport, SortsByTimeOnRequestOrIfTheSeriesAreFew) {
  EXPECT_EQ(lines({{"by_time", true}}), written_);
  const Lines few = lines({{"tags", {{"room", {"r1", "r2", "r3"}}}}});
  EXPECT_EQ(few.size(), 3U * kMinutes);
  EXPECT_TRUE(std::ranges::is_sorted(few, {}, time_of));
}

TEST_F(SeriesExport, KeepsToItsRange) {
  const Lines some(written_.begin() + 39, written_.end() - 39);
  EXPECT_EQ(by_series(lines(
                {{"from", kStart + 60 * kSecond}, {"to", kStart + (kMinutes - 1) * 60 * kSecond}})),
            by_series(some));
}

TEST_F(SeriesExport, HasEachReadingOnceWhileOthersArriveAndAreCompacted) {
  write(-2, 0);  // late readings wait in the head
  write(kMinutes, kMinutes + 2);
  const Lines all = lines(all_, [this](int page) {
    if (page > 4) return;
    write(kMinutes + 1 + page, kMinutes + 2 + page);
    EXPECT_TRUE(page % 2 == 1 || test::compact_all(*store_).ok());
  });
  EXPECT_EQ(by_series(all), by_series(written_by_time()));
}

TEST_F(SeriesExport, APageListsOnlyItsOwnSeries) {
  write_rooms(100, 1100);
  write(kMinutes, 4 * kMinutes);  // pages cut room 0
  ASSERT_TRUE(test::compact_all(*store_).ok());
  write_rooms(1090, 1110);  // ten of these series are only in the head
  const Lines all =
      lines(all_, [this](int page) { EXPECT_TRUE(page != 9 || test::compact_all(*store_).ok()); });
  EXPECT_EQ(by_series(all), by_series(written_));
  EXPECT_LT(listed_, 11U * 1040);  // the export has over 30 pages
}

TEST_F(SeriesExport, GoesOnWhenOtherExportsHaveTakenTheRoomOfItsList) {
  write_rooms(100, 600);
  ASSERT_TRUE(test::compact_all(*store_).ok());
  Reader other = Reader::open(path_).value();
  const Lines all = lines(all_, [&other](int page) {
    for (int i = 0; page == 2 && i < 32; ++i)
      EXPECT_TRUE(export_page(other, {{"stream", "air"}}, 100).ok());
  });
  EXPECT_EQ(by_series(all), by_series(written_));
}

// A series with a new name would move in the order, so that it came twice or never.
TEST_F(SeriesExport, FailsIfTagsAreCorrectedMeanwhile) {
  using series::Correction;
  storage::Connection tables = *storage::Connection::open(
      folder_.file("tables.db"), SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE);
  ASSERT_TRUE(tables
                  .execute("CREATE TABLE fleet_corrections(id, time, action, streams, details,"
                           " reason, requested_by)")
                  .ok());
  const Correction rename{.action = Correction::Action::rename_tag,
                          .tags = {{"room", {"r9"}}},
                          .set = {{"room", "attic"}},
                          .columns = {{"room", Correction::Column::Kind::tag, "room", "TEXT"}}};
  const Lines all = lines(all_, [&](int page) {
    EXPECT_TRUE(page > 1 || tables
                                .run("INSERT INTO fleet_corrections VALUES('c1', 1, ?,"
                                     " '[\"air\"]', ?, '', '')",
                                     rename.action_name(), rename.details())
                                .ok());
  });
  EXPECT_THAT(all, testing::ElementsAre(testing::HasSubstr("tags were corrected")));
}

}  // namespace
}  // namespace dunlin::query
