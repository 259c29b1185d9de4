// Reads CSV as people save it, through the input `file`.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <fstream>

#include "common/base/time/wall_clock.h"
#include "common/formats/number_spelling.h"
#include "tests/support/eventually.h"
#include "tests/support/fake_sink.h"
#include "tests/support/temp_dir.h"

namespace dunlin::formats {
namespace {

using testing::HasSubstr;

class SavedCsv : public testing::Test {
 protected:
  // Returns a line for each reading, with its time in UTC, and then the errors.
  std::string read(const std::string& text, const std::string& keys = "timezone = 'UTC'\n") {
    test::FakeSink sink;
    sink.set_now({kNow, false});
    auto made =
        test::make_input("type = 'csv'\nfile = '" + folder_.write("a.csv", text) + "'\n" + keys);
    if (!made.errors.empty()) return made.errors.front();
    const Result<void> done = made.input->run(sink, {});
    std::string out = shown(sink);
    for (const auto& report : sink.reports()) out += report.error.context;
    return done.ok() ? out : out + done.error().context;
  }
  static std::string shown(const test::FakeSink& sink) {
    std::string out;
    for (const std::string& line : sink.lines()) {
      const std::size_t time = line.find(' ') + 1,
                        fields = std::min(line.find(' ', time), line.size());
      out += utc_text(std::stoll(line.substr(time))).substr(0, 16) + line.substr(fields) + "\n";
    }
    return out;
  }

  static constexpr UtcMicros kNow = 1'800'000'000'000'000;  // 2027-01-15T08:00
  static constexpr char kClean[] = "2025-07-21T09:30 v=1234.5\n2025-07-21T13:45 v=-2\n";
  test::TempDir folder_;
};

TEST_F(SavedCsv, SeparatorsTitlesAndEmptyRowsChangeNothing) {
  for (const char* const text : {
           "when,v\n2025-07-21 09:30,1234.5\n2025-07-21 13:45,-2\n",
           "v|when\n1234.5|2025-07-21 09:30\n-2|2025-07-21 13:45\n",
           "\n\nwhen\tv\t\n\n2025-07-21 09:30\t1234.5\t\n  \n2025-07-21 13:45\t-2\t\n\t\t\n",
           "sep=;\nPump, north\nJuly, 2025\nwhen;v\n2025-07-21 09:30;1234,5\n2025-07-21 13:45;-2\n",
           "Meter,881\nFirst day,2025-07-21\n,\nwhen,v\n2025-07-21 09:30,1234.5\n2025-07-21 "
           "13:45,-2\n",
           "Site,Mill\nwhen,v\n,kW\n2025-07-21 09:30,1234.5\n2025-07-21 13:45,-2\n",
           "from,to\n2025-07-21,2025-07-22\n\nwhen,v\n2025-07-21 09:30,1234.5\n2025-07-21 "
           "13:45,-2\n",
           "when,v\n2025-07-21 09:30,1234.5\n\n2025-07-21 13:45,-2",
           "Serial,881\nwann,v\n1753090200,1234.5\n1753105500,-2\n",
       })
    EXPECT_EQ(read(text), kClean) << text;
  EXPECT_EQ(read("Report,\n\na,b\n1,2\n"), "2027-01-15T08:00 a=1 b=2\n");
}

TEST_F(SavedCsv, DatesMayHaveAnySpelling) {
  for (const auto& [first, second] : {
           std::pair("21.07.2025 9:30", "21.07.2025 13:45:00"),
           std::pair("7/21/25 9:30 AM", "7/21/25 1:45 pm"),
           std::pair("21-JUL-25 09.30.00", "21-Jul-25 13.45.00"),
           std::pair("Mon, 21 July 2025 11:30:00 +0200", "Mon, 21 July 2025 13:45:00 GMT"),
           std::pair("Jul 21, 2025, 9:30\u202fAM", "Jul 21, 2025 at 1:45 PM"),
           std::pair("2025年7月21日 9:30", "2025年7月21日 13:45"),
           std::pair("20250721T093000Z", "20250721 134500"),
           std::pair("21/07/2025 09:30 - 21/07/2025 13:45", "21/07/2025 13:45 - 21/07/2025 18:00"),
           std::pair("2025-07-21 11:30 CEST", "2025-07-21 09:45 EDT"),
       })
    EXPECT_EQ(read(std::string("x;v\n") + first + ";1234.5\n" + second + ";-2\n"), kClean) << first;
  EXPECT_EQ(read("x,v\n21.07.2025,1\n21.07.2025 00:15,2\n"),
            "2025-07-21T00:00 v=1\n2025-07-21T00:15 v=2\n");
  const std::string days = "Date,v\n45859.3958333333,1234.5\n45859.5729166667,-2\n";
  EXPECT_THAT(read(days), HasSubstr("\"spreadsheet\""));
  EXPECT_EQ(read(days, "time_format = 'spreadsheet'\ntimezone = 'UTC'\n"), kClean);
}

TEST_F(SavedCsv, ATimeMayHaveSeveralColumns) {
  for (const char* const text : {
           "Start (day);Start (clock);v\n21/07/2025;09:30:00;1234.5\n21/07/2025;13:45:00;-2\n",
           "clock,v,day\n9:30,1234.5,2025-07-21\n13:45,-2,2025-07-21\n",
           "d,c,half,v\n7/21/2025,9:30,AM,1234.5\n7/21/2025,1:45,PM,-2\n",
           "d,c,v\n20250721,09:30-13:45,1234.5\n20250721,13:45-18:00,-2\n",
       })
    EXPECT_EQ(read(text), kClean) << text;
  EXPECT_THAT(read("Day,Hour,v\n2025-07-21,1,5\n2025-07-21,2,6\n"),
              HasSubstr("\"Hour\" may have the time of day"));
}

TEST_F(SavedCsv, AMidnightGivesWayToAColumnOfTimes) {
  for (const std::string day : {"2025-07-21 00:00:00", "21.07.2025 0:00", "7/21/2025 12:00:00 AM"})
    EXPECT_EQ(read("Date,Time,v\n" + day + ",09:30:00,1234.5\n" + day + ",13:45:00,-2\n"), kClean)
        << day;
  EXPECT_THAT(read("Date,Time\n2025-07-21T00:00Z,09:30\n2025-07-21T00:00Z,13:45\n"),
              HasSubstr("\"Time\" may have the time of day"));
  EXPECT_EQ(read("Date,sunrise\n2025-07-21 00:00,05:10\n"), "2025-07-21T00:00 sunrise='05:10'\n");
}

TEST_F(SavedCsv, AnExactTimeWinsOverALocalOne) {
  for (const char* const text : {
           "Local time,UTC time\n2025-07-21 11:30,2025-07-21 09:30\n",
           "Time,UTC time,UTC Offset\n21.07.2025 11:30,21.07.2025 09:30,+02:00\n",
           "Time,sunrise,dt\n2025-07-21 11:30:00,1753067411,1753090200\n",
           "Time,UTC Offset,v\n2025-07-21 11:30,+02:00,1\n",
       })
    EXPECT_THAT(read(text, ""), testing::StartsWith("2025-07-21T09:30 ")) << text;
  EXPECT_THAT(read("Time,UTC Offset\n2025-07-21 11:30,120\n", ""), HasSubstr("ambiguous"));
}

TEST_F(SavedCsv, SkippedRowsStillStateTheZone) {
  EXPECT_EQ(read("lat,utc_offset_seconds\n1,7200\n\nx,v\n2025-07-21T11:30,1\n", "skip_rows = 3\n"),
            "2025-07-21T09:30 v=1\n");
}

TEST_F(SavedCsv, TheUsersWordsCount) {
  const std::string rows = "2025-07-21 09:30,1234.5\n2025-07-21 13:45,-2\n",
                    utc = "timezone = 'UTC'\n";
  EXPECT_EQ(read("when,w\n2020-01-01,7\nwhen,v\n" + rows, utc + "skip_rows = 2\n"), kClean);
  EXPECT_THAT(read(rows, utc + "header = false\n"),
              testing::StartsWith("2025-07-21T09:30 column_2=1234.5\n"));
  EXPECT_THAT(read(rows), HasSubstr("no header"));
  EXPECT_EQ(read("WHEN,V\n" + rows, utc + "time = 'when'\ncolumns = { v = 'v' }\n"), kClean);
  EXPECT_EQ(read("when,v\n" + rows, utc + "columns = { v = 'v' }\n"), kClean);
  EXPECT_EQ(read("when\n2025-07-21\n", "time = ''\n"), "2027-01-15T08:00 when='2025-07-21'\n");
}

TEST_F(SavedCsv, CountersVersionsAndOtherDatesAreNoTimes) {
  for (const char* const text :
       {"v,rx_bytes\n1,1753090200\n2,1753090300\n", "uptime,v\n12000,1\n", "firmware,v\n1.2.10,1\n",
        "v,calibrated\n1,2020-01-01\n2,2020-01-01\n"})
    EXPECT_THAT(read(text), testing::StartsWith("2027-01-15T08:00 ")) << text;
}

TEST_F(SavedCsv, ALateRowSettlesADoubt) {
  std::string dates = "x,v\n", numbers = "x;v\n";
  for (int i = 0; i < 400; ++i) {
    dates += "01/02/2025,1\n";
    numbers += "2025-02-01;1.200\n";
  }
  EXPECT_THAT(read(dates),
              HasSubstr(R"("01/02/2025" is ambiguous; choose "%d/%m/%Y" or "%m/%d/%Y")"));
  EXPECT_THAT(read(dates + "01/13/2025,1\n"), testing::StartsWith("2025-01-02T"));
  EXPECT_THAT(read(dates + "13/02/2025,1\n"), testing::StartsWith("2025-02-01T"));
  EXPECT_THAT(read(numbers), HasSubstr("\"1.200\" is ambiguous"));
  EXPECT_THAT(read(numbers + "2025-02-02;1.200,5\n"),
              testing::StartsWith("2025-02-01T00:00 v=1200\n"));
  EXPECT_THAT(read(numbers + "2025-02-02;0.5\n"), testing::StartsWith("2025-02-01T00:00 v=1.2"));
}

TEST_F(SavedCsv, NumbersMayHaveAnySpelling) {
  for (const auto& [first, second] :
       {std::pair("1,234.5", "\u22122"), std::pair("1234,5", "2-"), std::pair("1.234,5", "(2)"),
        std::pair("1\u00a0234,5", "-2"), std::pair("1'234.5", "-2"), std::pair("1.2345E+03", "-2"),
        std::pair("1.2345 kW", "-2 W")}) {
    for (const std::string delimiter : {",", ";"}) {
      EXPECT_EQ(read("x" + delimiter + "v\n2025-07-21 09:30" + delimiter + '"' + first +
                     "\"\n2025-07-21 13:45" + delimiter + second + "\n"),
                kClean)
          << first;
    }
  }
  EXPECT_THAT(read("x,v\n2025-07-21,\"1,200\"\n"), HasSubstr("\"1,200\" is ambiguous"));
  EXPECT_THAT(read("x,v,w\n2025-07-21,\"1,200\",0.5\n"), HasSubstr("v=1200 w=0.5"));
  EXPECT_THAT(read("x,v\n2025-07-21,20 °C\n2025-07-22,21 °C\n2025-07-23,70 °F\n"),
              HasSubstr("another unit"));
  for (const char* const text :
       {"192.168.100.200", "1,2,3", "12 34", "030 123", "5,", "-", "()", "1e"})
    EXPECT_FALSE(is_spelled_number(text)) << text;
}

TEST_F(SavedCsv, TextsStayTexts) {
  EXPECT_EQ(read("x,house,pins,v\n2025-07-21,12A,\"3,4\",0.5\n"),
            "2025-07-21T00:00 house='12A' pins='3,4' v=0.5\n");
  EXPECT_EQ(read("time,name,a,b\n2025-07-21T00:00:00.000000Z,pi,850 W,TRUE\n"),
            "2025-07-21T00:00 name='pi' a='850 W' b='TRUE'\n");
}

TEST_F(SavedCsv, TheZoneThatTheFileStatesApplies) {
  for (const char* const text : {
           "\"Time, GMT -04:00\",v\n2025-07-21 05:30,1234.5\n2025-07-21 09:45,-2\n",
           "Time zone: Europe/Berlin\nx,v\n21.07.2025 11:30,1234.5\n21.07.2025 15:45,-2\n",
           "lat,utc_offset_seconds\n1,7200\n\nx,v\n2025-07-21T11:30,1234.5\n2025-07-21T15:45,-2\n",
           "time_utc,v\n2025-07-21 09:30,1234.5\n2025-07-21 13:45,-2\n",
           "x (CET),v\n2025-07-21 09:30Z,1234.5\n2025-07-21 13:45Z,-2\n",
       })
    EXPECT_EQ(read(text, ""), kClean) << text;
  EXPECT_EQ(read("x,tz\n2025-11-02 01:30,EDT\n2025-11-02 01:30,EST\n", ""),
            "2025-11-02T05:30 tz='EDT'\n2025-11-02T06:30 tz='EST'\n");
  for (const char* const title :
       {"Times in CET", "(UTC+01:00) Amsterdam", "Saved at 10:00 GMT+01:00"})
    EXPECT_THAT(read(std::string(title) + "\nx,v\n2025-07-21 09:30,1\n", ""),
                HasSubstr("ambiguous"))
        << title;
  EXPECT_EQ(read("x GMT-04:00,v\n2025-07-21 09:30,1234.5\n2025-07-21 13:45,-2\n"), kClean)
      << "the user's zone wins";
}

TEST_F(SavedCsv, AFollowedFileMayBeginWithItsHeaderAlone) {
  const std::string file = folder_.write("a.csv", "Meter,881\nFirst day,2025-07-21\nTime,v\n,kW\n");
  test::FakeSink sink;
  sink.set_now({kNow, false});
  test::InputRun run(
      sink,
      test::make_input("type = 'csv'\nfollow = true\ntimezone = 'UTC'\nfile = '" + file + "'\n")
          .input);
  std::ofstream(file, std::ios::app) << "21.07.2025 09:30,1234.5\n21.07.2025 13:45,-2\n";
  ASSERT_TRUE(test::eventually([&] { return sink.rows() == 2; }));
  EXPECT_EQ(shown(sink), kClean);
}

}  // namespace
}  // namespace dunlin::formats
