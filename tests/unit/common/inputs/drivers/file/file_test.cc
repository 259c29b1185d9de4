
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <fstream>

#include "common/formats/csv_reader.h"
#include "common/inputs/input.h"
#include "tests/support/eventually.h"
#include "tests/support/fake_sink.h"
#include "tests/support/temp_dir.h"

namespace dunlin::inputs {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::SizeIs;

class CsvInputTest : public ::testing::Test {
 protected:
  CsvInputTest() { sink_.set_now({1'800'000'000'000'000, false}); }
  // Replays `text` through a CSV input and waits for it to finish.
  Result<void> replay(std::string_view text, const std::string& keys) {
    const std::string file = dir_.write("data.csv", text);
    auto made = test::make_input("type = \"csv\"\nfile = \"" + file + "\"\n" + keys);
    EXPECT_THAT(made.errors, IsEmpty());
    return test::InputRun(sink_, std::move(made.input)).wait();
  }
  // Returns the fields of each row.
  std::vector<std::string> lines() const {
    std::vector<std::string> out = sink_.lines();
    for (std::string& line : out) {
      line.erase(0, std::min(line.find(' ', line.find(' ') + 1), line.size() - 1) + 1);
    }
    return out;
  }
  test::TempDir dir_;
  test::FakeSink sink_;
};

TEST_F(CsvInputTest, MapsColumnsToTypedFields) {
  ASSERT_TRUE(replay("id,date,time,t,h\n1,2026-01-01,00:00:00.5,21.5,40\n"
                     "2,2026-01-01,00:00:01,NA,\n",
                     "stream = \"room\"\ntime = \"date time\"\n[input.columns]\n"
                     "h = \"humidity:double\"\nt = \"temperature:decimal(2):Cel\"\n")
                  .ok());
  EXPECT_THAT(sink_.lines(), ElementsAre("room 1767225600500000 humidity=40 temperature=2150",
                                         "room 1767225601000000"));
  EXPECT_EQ(sink_.batches()[0].schema.fields[1],
            (Field{"temperature", FieldType::decimal, "Cel", 2}));
}

TEST_F(CsvInputTest, APatternStoresEachRowOfEachFileOnce) {
  const auto write = [&](int day, const std::string& text) {
    std::ofstream(dir_.file("day" + std::to_string(day) + ".csv"), std::ios::app) << text;
  };
  const auto row = [](int n) {
    return std::to_string(1'799'999'000 + n) + "," + std::to_string(n) + "\n";
  };
  const auto input = [&](const std::string& keys) {
    return test::make_input("type = 'csv'\ntime = 't'\nfile = '" + dir_.file("day*.csv") + "'\n" +
                            keys)
        .input;
  };
  const auto has = [&](std::size_t rows) {
    return test::eventually([&] { return sink_.rows() >= rows; });
  };
  EXPECT_THAT(input("")->run(sink_, {}).error().context, HasSubstr("no file matches"));
  write(1, "t,n\n" + row(1));
  {
    test::InputRun run(sink_, input("follow = true"));
    ASSERT_TRUE(has(1));
    write(1, row(2) + "1799999003,3");  // the last row is not complete
    write(2, "t,n\n" + row(4));
    ASSERT_TRUE(has(3));
    write(1, "3\n");
    ASSERT_TRUE(has(4));
  }
  EXPECT_THAT(sink_.reports(), IsEmpty());
  write(2, row(5));
  write(3, "other,columns\n1,2\n");
  write(4, "t,n\n" + row(6));
  ASSERT_TRUE(input("")->run(sink_, {}).ok());
  EXPECT_THAT(lines(), testing::UnorderedElementsAre("n=1", "n=2", "n=33", "n=4", "n=5", "n=6"));
  ASSERT_THAT(sink_.reports(), SizeIs(1));
  EXPECT_THAT(sink_.reports()[0].error.context, HasSubstr("day3.csv"));
}

TEST_F(CsvInputTest, InfersTheTypeOfEachValue) {
  ASSERT_TRUE(
      replay(
          "ts,n,d,f,s,,none\n100001,1,1.5,1.0000000000001,a,7,\n100002,-2,1.25,2,\"b,\"\"c\",8,\n"
          "100003,,3,3,,9,NaN\n",
          "time = \"ts\"\ntime_format = \"unix\"\nrepeat = false\n")
          .ok());
  EXPECT_THAT(lines(), ElementsAre("n=1 d=1.5 f=1 s='a' column_6=7",
                                   "n=-2 d=1.25 f=2 s='b,\"c' column_6=8", "d=3 f=3 column_6=9"));
}

// After 1000 rows, the rain column gets its first fraction and the voltage gets more decimals.
TEST_F(CsvInputTest, AColumnMayCarryFractionsLater) {
  std::string text = "time,rain,volt\n";
  for (int i = 0; i < 1200; ++i) {
    text += std::to_string(1'700'000'000 + i) + (i == 1003 ? ",0.2," : ",0,") +
            (i < 1000 ? "3.9\n" : "3.8" + std::to_string(99 - i % 90) + "\n");
  }
  ASSERT_TRUE(replay(text, "time = \"time\"\n").ok());
  EXPECT_THAT(sink_.reports(), IsEmpty());
  ASSERT_EQ(sink_.rows(), 1200u);
  EXPECT_EQ(lines()[1003], "rain=0.2 volt=3.886");
}

TEST_F(CsvInputTest, MalformedRowsAreReportedAndSkipped) {
  std::string text =
      "ts,v,w\n100001,1,1\n2\n3,3,3,3\nx,4,4\n100005,five,5\n6,\"6,6\n\n100009,9,9,,\n,,\n";
  ASSERT_TRUE(replay(text,
                     "time = \"ts\"\ntime_format = \"unix\"\n[input.columns]\n"
                     "v = \"v:int64\"\nw = \"w\"\n")
                  .ok());
  // An invalid value does not affect the other values.
  EXPECT_THAT(lines(), ElementsAre("v=1 w=1", "w=5", "v=9 w=9"));
  std::vector<std::string> places;
  for (const auto& report : sink_.reports()) {
    places.push_back(report.where.substr(report.where.rfind(':')));
  }
  EXPECT_THAT(places, ElementsAre(":3", ":4", ":5", ":6", ":7"));
}

// Some data loggers write four header lines: title, column names, units and aggregation types.
TEST_F(CsvInputTest, ReadsAHeaderOfSeveralLines) {
  ASSERT_TRUE(replay("\"TOA5\",\"Hut\",\"CR6\"\n\"TS\",\"Volt\",\"Air\"\n\"at\",\"V\",\"Cel\"\n"
                     "\"\",\"Min\",\"Avg\"\n\"2024-03-01 10:00:00\",13.02,\"NAN\"\n"
                     "\"2024-03-01 10:10:00\",13.1,-0.05\n",
                     "time = \"TS\"\n")
                  .ok());
  EXPECT_THAT(sink_.lines(), ElementsAre("csv 1709287200000000 Volt=13.02",
                                         "csv 1709287800000000 Volt=13.1 Air=-0.05"));
  EXPECT_EQ(sink_.batches()[0].schema.fields[1].unit, "Cel");
  EXPECT_THAT(sink_.reports(), IsEmpty());
}

TEST_F(CsvInputTest, ReadsDecimalCommasAndOtherHabitsOfSpreadsheets) {
  // A byte-order mark, blanks and an extra separator.
  ASSERT_TRUE(replay("\ufeffZeit; Temp °C ;Menge;\n1.3.2024 9:05;21,5 ;1.021,25;\n01.03.2024 "
                     "09:15; 9,9; -3;\n",
                     "time = \"Zeit\"\ntime_format = \"%d.%m.%Y %H:%M\"\n")
                  .ok());
  EXPECT_THAT(lines(), ElementsAre("Temp \u00b0C=21.5 Menge=1021.25", "Temp \u00b0C=9.9 Menge=-3"));
  EXPECT_EQ(sink_.batches()[0].rows.time(0), 1'709'283'900'000'000);
}

TEST_F(CsvInputTest, RefusesADoubtfulDecimalSign) {
  for (const char* text : {"a;b\n9.673;1\n", "a\tb\n9.673\t1,5\n", "a;b\n1,012;2.5\n"})
    EXPECT_THAT(replay(text, "").error().context, HasSubstr("--decimal")) << text;
  ASSERT_TRUE(replay("a;b\n9.673;1\n", "decimal = ','\n").ok());
  ASSERT_TRUE(replay("a;b\n9.673;2.5\n", "").ok());
  ASSERT_TRUE(replay("a\tb\n9.673\t3\n", "").ok());
  EXPECT_THAT(lines(), ElementsAre("a=9673 b=1", "a=9.673 b=2.5", "a=9.673 b=3"));
}

TEST_F(CsvInputTest, TakesNoLocalTimeForUtcIfTheFileStatesAnotherZone) {
  const std::string text = "x,utc_offset_seconds\n1,7200\n\nt,v\n2024-06-01T00:00";
  EXPECT_TRUE(replay(text + ",2\n", "time = 't'\ntimezone = 'UTC+02:00'\n").ok());
  EXPECT_TRUE(replay(text + "Z,3\n", "time = 't'\n").ok());
  EXPECT_THAT(lines(), ElementsAre("v=2", "v=3"));
  EXPECT_THAT(replay("t,tz\n2024-01-01,GMT\n2024-06-01,BST\n", "time = 't'\n").error().context,
              HasSubstr("zone BST"));
}

TEST_F(CsvInputTest, RefusesToIgnoreAPartOfTheTime) {
  const char* const halves = "t,h,v\n2024-06-01 01:00,PM,1\n";
  for (const auto& [text, keys, error] :
       {std::tuple("time,v\n10:00,1\n", "", "cannot recognise the format"),
        std::tuple("t (EDT),v\n2024-06-01,1\n", "time = 't (EDT)'\n", "zone EDT"),
        std::tuple("t,tz_cd\n2024-06-01,CDT\n", "time = 't'\n", "zone CDT"),
        std::tuple(halves, "time = 't'\n", "AM or PM")})
    EXPECT_THAT(replay(text, keys).error().context, HasSubstr(error));
  EXPECT_THAT(lines(), IsEmpty());
  ASSERT_TRUE(replay(halves, "time = 't h'\ntime_format = '%F %I:%M %p'\n").ok());
  EXPECT_EQ(sink_.batches()[0].rows.time(0), 1'717'246'800'000'000);
  EXPECT_TRUE(replay("t,shift,tz\n2024-06-01 13:00Z,PM,EDT\n", "time = 't'\n").ok());
  EXPECT_TRUE(replay("time,v\n12.5,1\n", "").ok());
  EXPECT_TRUE(replay("time,v\n2024-06-01,1\n", "shift_to_now = true\n").ok());
}

TEST_F(CsvInputTest, RefusesLinesWithoutLineFeeds) {
  EXPECT_THAT(replay("a,b\r1,2\r", "").error().context, HasSubstr("carriage return"));
}

TEST_F(CsvInputTest, StopsAtAHeaderWithOtherColumns) {
  for (int again = 0; again < 2; ++again) {
    EXPECT_THAT(
        replay("t,a\n100001,1\nt,a\n100002,t\nt,b\n100003,3\n", "time = 't'\n").error().context,
        HasSubstr(":5: a second header"));
  }
  EXPECT_THAT(lines(), ElementsAre("a=1", "a='t'"));
}

TEST_F(CsvInputTest, NoticesASecondHeaderWithoutTimes) {
  for (int again = 0; again < 2; ++again) {
    EXPECT_THAT(replay("a,b\n1,2\na,b\n3,4\nb,c\n5,6\n", "").error().context,
                HasSubstr(":5: a second header"));
  }
  EXPECT_THAT(lines(), ElementsAre("a=1 b=2", "a=3 b=4"));
  ASSERT_TRUE(replay("c,d\n1,2\nERR,ERR\nd,3\nd,NA\n", "").ok());
  EXPECT_THAT(sink_.reports(), SizeIs(0));
  ASSERT_TRUE(replay("e,f\n1,2\ng,h\n", "").ok());
  EXPECT_THAT(sink_.reports(), SizeIs(1));
}

TEST_F(CsvInputTest, TakesNoReadingForTheHeader) {
  const Result<void> read = replay("hall,21\nhall,22\n", "");
  ASSERT_FALSE(read.ok());
  EXPECT_THAT(read.error().context, HasSubstr("the header has a number"));
  ASSERT_TRUE(replay("hall,21\nhall,22\n", "header = false\n").ok());
  EXPECT_THAT(lines(), SizeIs(2));
}

TEST(CsvReader, AProgramMayChangeItsHeader) {
  CsvFormat format;
  format.time = "t";
  CsvReader reader(format, false);
  Reading reading;
  for (const char* line : {"t,a", "1,1", "b,t", "2,19500101"})
    ASSERT_TRUE(reader.read(line, reading).ok());
  EXPECT_EQ(reading.values.at(0).field.name, "b");
  EXPECT_EQ(reading.time_us, -631'152'000'000'000);
}

TEST_F(CsvInputTest, SplitsColumnsAtBlanksAndSkipsLeadingRows) {
  ASSERT_TRUE(replay("made by hand\n\n  t    h\n 21.5   40\n 9.25  41  \n",
                     "skip_rows = 2\ndelimiter = \" \"\n")
                  .ok());
  EXPECT_THAT(lines(), ElementsAre("t=21.5 h=40", "t=9.25 h=41"));
}

TEST_F(CsvInputTest, KeepsTimesInOrderWhenSummerTimeEnds) {
  ASSERT_TRUE(replay("Date Time\tT\n10/27/24 01:30:00.0\t11.38\n10/27/24 02:30:00.0\t11.20\n"
                     "10/27/24 02:30:00.0\t11.05\n10/27/24 03:30:00.0\t10.90\n",
                     "time = \"Date Time\"\ntime_format = \"%m/%d/%y %H:%M:%S\"\n"
                     "timezone = \"CET-1CEST,M3.5.0,M10.5.0/3\"\n")
                  .ok());
  constexpr std::int64_t kHour = 3'600'000'000, kFirst = 1'729'985'400'000'000;  // 23:30 UTC
  EXPECT_THAT(sink_.batches()[0].rows.times(),
              ElementsAre(kFirst, kFirst + kHour, kFirst + 2 * kHour, kFirst + 3 * kHour));
}

TEST_F(CsvInputTest, RowsWithoutATimeAreOneIntervalApart) {
  ASSERT_TRUE(replay("1;2\n3;4\n", "header = false\ndelimiter = \";\"\ninterval = \"10s\"\n").ok());
  EXPECT_THAT(sink_.lines(), ElementsAre("csv 1800000000000000 column_1=1 column_2=2",
                                         "csv 1800000010000000 column_1=3 column_2=4"));
}

TEST_F(CsvInputTest, ShiftsRecordedTimesToNow) {
  sink_.set_now({5'000'000, true});
  ASSERT_TRUE(
      replay("ts,v\n100,1\n102,2\n", "time = \"ts\"\ntime_format = \"unix\"\nshift_to_now = true\n")
          .ok());
  EXPECT_THAT(sink_.lines(), ElementsAre("csv 5000000 v=1", "csv 7000000 v=2"));
  EXPECT_TRUE(sink_.batches()[0].provisional);
}

TEST_F(CsvInputTest, BatchesAreBounded) {
  std::string text = "ts,v\n";
  for (int i = 0; i < 1250; ++i) text += std::to_string(100'000 + i) + ",1\n";
  ASSERT_TRUE(replay(text, "time = \"ts\"\ntime_format = \"unix\"\n").ok());
  EXPECT_THAT(sink_.batches(), SizeIs(3));
  EXPECT_EQ(sink_.rows(), 1250u);
}

TEST_F(CsvInputTest, SpeedKeepsThePausesOfTheRecording) {
  const auto begin = std::chrono::steady_clock::now();
  ASSERT_TRUE(replay("ts,v\n90000,1\n90000,2\n90005,3\n", "time = \"ts\"\nspeed = 100\n").ok());
  EXPECT_GE(std::chrono::steady_clock::now() - begin, std::chrono::milliseconds(50));
  EXPECT_THAT(sink_.batches(), SizeIs(2));  // rows with the same time are stored together
  EXPECT_EQ(sink_.rows(), 3u);
}

TEST_F(CsvInputTest, RepeatGoesOnInTimeUntilStopped) {
  const std::string file = dir_.write("data.csv", "ts,v\n10,1\n12,2\n");
  auto made = test::make_input("type = \"csv\"\nfile = \"" + file +
                               "\"\ntime = \"ts\"\ntime_format = \"unix\"\nrepeat = true\n"
                               "speed = 1000\n");
  test::InputRun run(sink_, std::move(made.input));
  ASSERT_TRUE(test::eventually([&] { return sink_.rows() >= 5; }));
  ASSERT_TRUE(run.stop().ok());
  const auto lines = sink_.lines();
  EXPECT_EQ(lines[2], "csv 14000000 v=1");
  EXPECT_EQ(lines[3], "csv 16000000 v=2");
  EXPECT_EQ(lines[4], "csv 18000000 v=1");
}

TEST_F(CsvInputTest, StopsInALongPause) {
  const std::string file = dir_.write("data.csv", "ts,v\n0,1\n86400,2\n");
  auto made = test::make_input("type = \"csv\"\nfile = \"" + file +
                               "\"\ntime = \"ts\"\ntime_format = \"unix\"\nspeed = 1\n");
  test::InputRun run(sink_, std::move(made.input));
  ASSERT_TRUE(test::eventually([&] { return sink_.rows() == 1; }));
  EXPECT_TRUE(run.stop().ok());
  EXPECT_EQ(sink_.rows(), 1u);
}

TEST_F(CsvInputTest, ResumesAtItsPositionAfterARestart) {
  const std::string keys = "time = \"ts\"\n";
  std::string text = "ts,v\n100001,1\n100002,2\n100003,3";  // the last line is incomplete
  ASSERT_TRUE(replay(text, keys).ok());
  ASSERT_TRUE(replay(text, keys).ok());
  EXPECT_THAT(lines(), ElementsAre("v=1", "v=2", "v=3"));
  ASSERT_TRUE(replay(text + "\n100004,4\n", keys).ok());
  EXPECT_THAT(lines(), ElementsAre("v=1", "v=2", "v=3", "v=4"));
  // No reading is stored twice when a row is corrected, old rows vanish and the logger restarts.
  for (int again = 0; again < 2; ++again)
    ASSERT_TRUE(replay("ts,v\n100001,1\n100002,2\n100003,9\n100004,4\n", keys).ok());
  EXPECT_EQ(lines().back(), "v=9");
  ASSERT_TRUE(replay("ts,v\n100003,3\n100004,4\n100005,5\n", keys).ok());
  ASSERT_TRUE(replay("ts,v\n100001,1\n", keys).ok());
  EXPECT_THAT(lines(), ElementsAre("v=1", "v=2", "v=3", "v=4", "v=9", "v=5"));
  EXPECT_THAT(sink_.reports(), IsEmpty());
}

TEST_F(CsvInputTest, AQuotedCellMayHaveLineBreaks) {
  const std::string text = "ts,v\r\n100001,\"x\n100002,forged\r\n\n\"\"y\"\r\nwrong,1\n";
  for (int again = 0; again < 2; ++again) ASSERT_TRUE(replay(text, "time = \"ts\"\n").ok());
  EXPECT_THAT(lines(), ElementsAre("v='x\n100002,forged\r\n\n\"y'"));
  EXPECT_THAT(sink_.reports().at(0).where, testing::EndsWith(":6"));
}

TEST_F(CsvInputTest, RowsWithoutATimeAreStoredOnce) {
  ASSERT_TRUE(replay("v\n1\n2\n", "").ok());
  ASSERT_TRUE(replay("v\n1\n2\n3\n", "").ok());
  EXPECT_THAT(lines(), ElementsAre("v=1", "v=2", "v=3"));
}

class CsvFollowTest : public CsvInputTest {
 protected:
  void append(std::string_view text) const {
    std::ofstream(file_, std::ios::app | std::ios::binary) << text;
  }
  void overwrite(std::string_view start) const {
    std::fstream(file_, std::ios::in | std::ios::out | std::ios::binary) << start;
  }
  std::unique_ptr<Input> input() const {
    return test::make_input("type = \"csv\"\nfile = \"" + file_ +
                            "\"\ntime = \"ts\"\nfollow = true\n")
        .input;
  }
  bool comes_to(std::size_t rows) const {
    return test::eventually([&] { return sink_.rows() == rows; });
  }
  const std::string file_ = dir_.write("data.csv", "ts,v\n1700000001,1\n17000");
};

TEST_F(CsvFollowTest, FollowsAGrowingFile) {
  {
    test::InputRun run(sink_, input());
    ASSERT_TRUE(comes_to(1));
    append("00002,2\n1700000003,3\n");
    ASSERT_TRUE(comes_to(3));
    EXPECT_TRUE(run.stop().ok());
  }
  append("1700000004,4\n");
  test::InputRun run(sink_, input());
  ASSERT_TRUE(comes_to(4));
  EXPECT_TRUE(run.stop().ok());
  EXPECT_THAT(lines(), ElementsAre("v=1", "v=2", "v=3", "v=4"));
}

TEST_F(CsvFollowTest, OldRowsDoNotGetThePresentTime) {
  dir_.write("data.csv", "ts,v\n2023010100,1\n1700000002,2\n");
  test::InputRun run(sink_, input());
  ASSERT_TRUE(comes_to(1));
  EXPECT_THAT(lines(), ElementsAre("v=2"));
  EXPECT_THAT(sink_.reports(), SizeIs(1));
}

TEST_F(CsvFollowTest, FollowsARotatedFile) {
  test::InputRun run(sink_, input());
  ASSERT_TRUE(comes_to(1));
  const std::string old = file_ + ".1";
  std::ofstream writer(file_, std::ios::app | std::ios::binary);
  std::filesystem::rename(file_, old);
  dir_.write("data.csv", "ts,v\n1700000005,5\n");
  (writer << "00002,2\n").flush();  // the logger still writes to the old file
  ASSERT_TRUE(comes_to(3));
  EXPECT_TRUE(run.stop().ok());
  // The file is rotated again while the agent does not run.
  append("1700000006,6\n");
  std::filesystem::rename(file_, old);
  dir_.write("data.csv", "ts,v\n1700000007,7\n");
  test::InputRun next(sink_, input());
  ASSERT_TRUE(comes_to(5));
  EXPECT_TRUE(next.stop().ok());
  EXPECT_THAT(lines(), ElementsAre("v=1", "v=2", "v=5", "v=6", "v=7"));
}

// Like `copytruncate` of logrotate. The logger writes no second header.
TEST_F(CsvFollowTest, FollowsAFileThatIsCopiedAndTruncated) {
  test::InputRun run(sink_, input());
  ASSERT_TRUE(comes_to(1));
  std::filesystem::copy_file(file_, file_ + ".1");
  // Simulate data that was written just before the file was rotated.
  std::ofstream(file_ + ".1", std::ios::app) << "00002,2\n";
  std::filesystem::resize_file(file_, 0);
  append("1700000003,3\n");
  ASSERT_TRUE(comes_to(3));
  EXPECT_TRUE(run.stop().ok());
  EXPECT_THAT(lines(), ElementsAre("v=1", "v=2", "v=3"));
}

// The old end of the file now lies within a row, or at the new end.
TEST_F(CsvFollowTest, NoticesAnOverwrittenFileThatIsNoShorter) {
  dir_.write("data.csv", "ts,v\n1700000001,1\n");
  test::InputRun run(sink_, input());
  ASSERT_TRUE(comes_to(1));
  overwrite("ts,v\n1700000002,2\n");
  ASSERT_TRUE(comes_to(2));
  overwrite("ts,v\n1700000003,3333\n");
  ASSERT_TRUE(comes_to(3));
  EXPECT_TRUE(run.stop().ok());
  EXPECT_THAT(lines(), ElementsAre("v=1", "v=2", "v=3333"));
  EXPECT_THAT(sink_.reports(), IsEmpty());
}

TEST_F(CsvFollowTest, WarnsOfRowsWithoutTimesThatItDidNotSeeArrive) {
  struct : test::FakeSink {
    void doubt_times(const std::string&) override { ++doubts; }
    std::atomic<int> doubts = 0;
  } sink;
  dir_.write("data.csv", "v\n1\n");
  test::InputRun run(
      sink, test::make_input("type = \"csv\"\nfollow = true\nfile = \"" + file_ + "\"\n").input);
  ASSERT_TRUE(test::eventually([&] { return sink.rows() == 1; }));
  append("2\n3\n");
  ASSERT_TRUE(test::eventually([&] { return sink.rows() == 3; }));
  EXPECT_EQ(sink.doubts, 0);
  overwrite("v\n9\n");  // edits the first row
  ASSERT_TRUE(test::eventually([&] { return sink.rows() == 6; }));
  EXPECT_EQ(sink.doubts, 1);
  std::filesystem::rename(dir_.write("next", "v\n9\n2\n3\n"), file_);  // these rows may be new
  ASSERT_TRUE(test::eventually([&] { return sink.doubts == 2; }));
  overwrite("v\n1\n");  // these are new, although the first file had the same
  EXPECT_TRUE(test::eventually([&] { return sink.rows() == 9; }));
}

TEST_F(CsvFollowTest, LeavesOutARowThatARotationHasCut) {
  append("00002,10");
  test::InputRun run(sink_, input());
  ASSERT_TRUE(comes_to(1));
  std::filesystem::copy_file(file_, file_ + ".1");
  dir_.write("data.csv", "4\n1700000003,3\n1700000004,4");
  ASSERT_TRUE(comes_to(2));
  std::filesystem::rename(dir_.write("next", "ts,v\n1700000004,44\n"), file_);  // as rsync does
  ASSERT_TRUE(comes_to(3));
  EXPECT_THAT(lines(), ElementsAre("v=1", "v=3", "v=44"));
  EXPECT_FALSE(sink_.reports().empty());
}

TEST_F(CsvFollowTest, ReportsAMissingHeaderAndReadsTheRowsOnceItIsThere) {
  dir_.write("data.csv", "1700000001,1\n");
  test::InputRun run(sink_, input());
  ASSERT_TRUE(test::eventually([&] { return !sink_.reports().empty(); }));
  overwrite("ts,v\n1700000001,1\n");
  EXPECT_TRUE(comes_to(1));
}

TEST_F(CsvFollowTest, WaitsForTheRestOfAJsonDocument) {
  dir_.write("data.csv", "{\n\"v\":1}\n{\n");
  const std::string keys = "type = \"file\"\nformat = \"json\"\nfollow = true\n";
  test::InputRun run(sink_, test::make_input(keys + "file = \"" + file_ + "\"\n").input);
  ASSERT_TRUE(comes_to(1));
  append("\"v\":2}\n");
  EXPECT_TRUE(comes_to(2));
  EXPECT_THAT(sink_.reports(), IsEmpty());
}

TEST_F(CsvFollowTest, ReportsRotatedFilesThatItCannotFollow) {
  dir_.write("data.csv.1.gz", "");
  for (const std::size_t rows : {2U, 3U}) {  // the second run knows the file
    append("0000" + std::to_string(rows) + ",2\n17000");
    test::InputRun run(sink_, input());
    ASSERT_TRUE(comes_to(rows));
    EXPECT_THAT(sink_.reports(), SizeIs(1));
  }
}

TEST_F(CsvInputTest, RereadsRowsThatTheLogRefused) {
  sink_.set_refuse(
      [](const StreamSchema&) -> Result<void> { return {Errc::storage_full, "full"}; });
  EXPECT_EQ(replay("ts,v\n100001,1\n", "time = \"ts\"\n").error().code, Errc::storage_full);
  sink_.set_refuse({});
  ASSERT_TRUE(replay("ts,v\n100001,1\n", "time = \"ts\"\n").ok());
  EXPECT_THAT(lines(), ElementsAre("v=1"));
}

TEST_F(CsvInputTest, MissingFilesAndColumnsAreErrorsOfTheRun) {
  auto made = test::make_input("type = \"csv\"\nfile = \"" + dir_.file("none.csv") + "\"\n");
  EXPECT_EQ(test::InputRun(sink_, std::move(made.input)).wait().error().code, Errc::not_found);
  const auto wrong = replay("time,temp\n1,2\n", "[input.columns]\ntmep = \"t\"\n");
  ASSERT_FALSE(wrong.ok());
  EXPECT_THAT(wrong.error().context, HasSubstr("did you mean \"temp\""));
  EXPECT_EQ(replay("", "").error().code, Errc::truncated);
  EXPECT_EQ(replay("a,b\nx,y,z\n", "repeat = true\n").error().code, Errc::malformed);
  EXPECT_FALSE(
      test::InputRun(sink_, test::make_input("type = \"csv\"\nfile = \"/\"\n").input).wait().ok());
}

TEST_F(CsvInputTest, AbsurdLinesAreSkipped) {
  ASSERT_TRUE(replay("ts,v\n90001,1\n2," + std::string(3 << 20, '9') + "\n90003,3\n",
                     "time = \"ts\"\ntime_format = \"unix\"\n[input.columns]\nv = \"v:int64\"\n")
                  .ok());
  EXPECT_THAT(sink_.lines(), ElementsAre("csv 90001000000 v=1", "csv 90003000000 v=3"));
  EXPECT_THAT(sink_.reports(), SizeIs(1));
}

TEST_F(CsvInputTest, ReadsTheIntelLabData) {
  const char* data = std::getenv("DUNLIN_DATA");
  if (data == nullptr) GTEST_SKIP() << "DUNLIN_DATA does not point to a folder of data sets";
  const std::string packed = std::string(data) + "/intel_lab/mote1_full_43047rows.csv.xz";
  if (!std::filesystem::exists(packed)) GTEST_SKIP() << packed << " does not exist";
  std::FILE* pipe = ::popen(("xz -dc '" + packed + "'").c_str(), "r");
  ASSERT_NE(pipe, nullptr);
  std::string text;
  char buffer[65536];
  for (std::size_t n; (n = std::fread(buffer, 1, sizeof buffer, pipe)) > 0;) text.append(buffer, n);
  ASSERT_EQ(::pclose(pipe), 0);
  ASSERT_TRUE(replay(text,
                     "time = \"date time\"\n[input.columns]\n"
                     "temp = \"temperature:decimal(4):Cel\"\n"
                     "humidity = \"humidity:decimal(4):%\"\nlight = \"light:decimal(2):lx\"\n"
                     "voltage = \"voltage:decimal(5):V\"\n")
                  .ok());
  EXPECT_EQ(sink_.rows() + sink_.reports().size(), 43'047u);
  EXPECT_GT(sink_.rows(), 43'000u);
  EXPECT_EQ(sink_.lines()[0],
            "csv 1077929956027850 temperature=199884 humidity=370933 light=4508 voltage=269964");
}

TEST(CsvRow, SplitsAtDelimitersOutsideQuotes) {
  CsvRow row;
  ASSERT_TRUE(row.split(R"(a,,"b ""c"",d",)", ',').ok());
  EXPECT_THAT(row.cells(), ElementsAre("a", "", "b \"c\",d", ""));
  ASSERT_TRUE(row.split("", ',').ok());
  EXPECT_THAT(row.cells(), ElementsAre(""));
  EXPECT_FALSE(row.split("\"a", ',').ok());
  EXPECT_FALSE(row.split("\"a\"b", ',').ok());
}

}  // namespace
}  // namespace dunlin::inputs
