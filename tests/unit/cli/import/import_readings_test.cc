#include "cli/import/import_readings.h"

#include <gtest/gtest.h>

#include "cli/import/import_settings.h"
#include "common/node/log_database.h"
#include "common/query/inspect.h"
#include "tests/support/temp_dir.h"

namespace dunlin::cli {
namespace {

class ImportTest : public ::testing::Test {
 protected:
  ImportTest() {
    LogDatabaseOptions options;
    options.name = "test";
    options.data_dir = folder_.file("data");
    database_ = LogDatabase::open(options).value();
  }
  bool imports(ImportOptions options) {
    const auto store = [&](const StreamSchema& schema, Rows rows, const auto& copies) {
      return database_->append_new(schema, std::move(rows), {}, copies);
    };
    return import_readings(std::move(options), store).ok() &&
           database_->flush(std::chrono::minutes(1)).ok();
  }
  std::string count(const std::string& stream) {
    auto reader = query::Reader::open(folder_.file("data") + "/log.db");
    if (!reader.ok()) return reader.error().message();
    const auto table =
        reader->query("SELECT count(*) || ' ' || max(v) FROM \"stream_" + stream + '"');
    return table.ok() ? std::get<std::string>(table->rows[0][0]) : table.error().message();
  }
  test::TempDir folder_;
  std::unique_ptr<LogDatabase> database_;
};

TEST_F(ImportTest, AFileMayBeImportedAgain) {
  std::string text = "Datum;Uhrzeit;v\n";
  for (int i = 10; i < 30; ++i)
    text += std::to_string(i) + ".01.2024;9:00;" + std::to_string(i) + ",5\n";
  const std::string file = folder_.write("attic.csv", text);
  EXPECT_TRUE(imports({.file = file, .dry_run = true}));
  EXPECT_NE(count("attic").find("no table called"), std::string::npos);
  ASSERT_NE(std::freopen("/dev/null", "r", stdin), nullptr);
  EXPECT_FALSE(imports({file})) << "nobody can answer";
  EXPECT_NE(count("attic").find("no table called"), std::string::npos);
  ASSERT_TRUE(imports({.file = file, .yes = true}));
  EXPECT_EQ(count("attic"), "20 29.5");
  const std::string copy = folder_.write("copy.csv", text + "30.01.2024;9:00;30,5\n");
  ASSERT_TRUE(imports({.file = copy, .yes = true, .keys = {{"stream", "attic"}}}));
  EXPECT_EQ(count("attic"), "21 30.5");
  // Importing a corrected row adds one reading and duplicates no others.
  text.replace(text.find("29,5"), 4, "99,5");
  ASSERT_TRUE(imports({.file = folder_.write("attic.csv", text), .yes = true}));
  EXPECT_EQ(count("attic"), "22 99.5");
  // In another time zone the same rows have different times, so they count as new readings.
  ASSERT_TRUE(imports({.file = file, .yes = true, .keys = {{"timezone", "+01:23"}}}));
  EXPECT_EQ(count("attic"), "42 99.5");
}

TEST_F(ImportTest, ALineOfAQuotedTextIsNoRow) {
  const std::string text = "x\n2026-01-01,forged\n1.2.2026,y\n1.2.2026,z";
  const std::string file = folder_.write("notes.csv", "time,v\n2024-01-01,\"" + text + "\"\n");
  ASSERT_TRUE(imports({.file = file, .yes = true}));
  EXPECT_EQ(count("notes"), "1 " + text);
}

TEST_F(ImportTest, ARowWithTooMuchTextIsLeftOutWhole) {
  const std::string text =
      "time,v,note\n2024-01-01,1,short\n2024-01-02,2," + std::string(20'000, 'x') + "\n";
  EXPECT_FALSE(imports({.file = folder_.write("notes.csv", text), .yes = true}));
  ASSERT_TRUE(database_->flush(std::chrono::minutes(1)).ok());
  EXPECT_EQ(count("notes").substr(0, 3), "1 1");
}

TEST_F(ImportTest, AGrownFileMayRepeatItsEarlierRows) {
  std::string text = "time,v\n";
  for (const char* const wanted : {"2 1", "4 1", "6 1"}) {
    text += "2024-01-01,1\n2024-01-01,1\n";
    for (int again = 0; again < 2; ++again)
      ASSERT_TRUE(imports({.file = folder_.write("pulses.csv", text), .yes = true}));
    EXPECT_EQ(count("pulses").substr(0, 3), wanted);
  }
}

TEST_F(ImportTest, ReportsBadArgumentsAndFiles) {
  EXPECT_FALSE(imports({.file = "none.csv", .yes = true}));
  const std::string file = folder_.write("a.csv", "time,v\n2024-01-01,1\n");
  EXPECT_FALSE(imports({.file = file, .yes = true, .keys = {{"header", "perhaps"}}}));
  EXPECT_FALSE(imports({.file = file, .yes = true, .columns = {"w=w:int64"}}));
  EXPECT_TRUE(imports({.file = file, .yes = true, .columns = {"v=v:int64"}}));
}

TEST_F(ImportTest, TheTimeFormatSettlesADoubt) {
  for (const auto& [time, format] :
       {std::pair("23/01/14", "%y/%m/%d"), std::pair("2023010100", "%Y%m%d%H")}) {
    const std::string file = folder_.write("a.csv", std::string("Date,v\n") + time + ",1.5\n");
    EXPECT_FALSE(imports({.file = file, .yes = true}));
    EXPECT_TRUE(imports({.file = file, .yes = true, .keys = {{"time_format", format}}}));
  }
  EXPECT_EQ(count("a"), "2 1.5");
}

TEST_F(ImportTest, HintsOnlyAtWhatIsInDoubt) {
  const auto hints = [&](const std::string& text, const char* option) {
    testing::internal::CaptureStdout();
    const bool imported = imports({.file = folder_.write("a.csv", text), .dry_run = true});
    const std::string shown = testing::internal::GetCapturedStdout();
    EXPECT_TRUE(imported) << text;
    return shown.find(option) != shown.npos;
  };
  EXPECT_TRUE(hints("created_at,v\n2024-01-01 10:00,1\n", "--timezone"));
  EXPECT_FALSE(hints("time,v\n2024-01-01 10:00+02:00,1\n", "--timezone"));
  EXPECT_TRUE(hints("time\tv\n2024-01-01\t1.012\n2024-01-02\t998\n", "--decimal"));
  EXPECT_FALSE(hints("time\tv\n2024-01-01\t1.012\n2024-01-02\t0.998\n", "--decimal"));
  EXPECT_FALSE(hints("time,v\n2024-01-01,1.012\n", "--decimal"));
}

TEST_F(ImportTest, DetectsTimes) {
  const auto found = [&](const std::string& text) {
    ImportOptions options{.file = folder_.write("t.csv", text)};
    const Result<ImportSurvey> survey = complete_settings(options);
    if (!survey.ok()) return survey.error().context;
    const std::string& note = survey->notes.at(0);
    const std::size_t format = note.find("read as \"") + 9;
    return options.keys["time"] + "|" + note.substr(format, note.size() - format - 1);
  };
  EXPECT_EQ(found("v,Timestamp\n1,1700000000\n"), "Timestamp|auto");
  EXPECT_EQ(found("Date,Time,v\n13/01/2024,18.00.00,1\n"), "Date Time|%d/%m/%Y %H.%M.%S");
  EXPECT_EQ(found("TOA5,x\nTIMESTAMP,v\nTS,V\n2024-01-01 0:10:00,1\n"), "TIMESTAMP|auto");
  EXPECT_NE(found("Date,v\n01/02/2024,1\n").find("ambiguous"), std::string::npos);
  EXPECT_EQ(found("\"Date Time, GMT+02:00\",t\n2024-01-31 10:00,1\n"), "Date Time, GMT+02:00|auto");
  EXPECT_EQ(found("t,last_changed\n1,2024-01-31T10:00:00Z\n2,2024-99-99\n3,2024-01-31\n"),
            "last_changed|auto");
  EXPECT_NE(found("Date,v\n23/01/14,1\n").find("or \"%y/%m/%d\""), std::string::npos);
  EXPECT_EQ(found("Date,v\n2019/06/14 01:00:00 pm,1\n"), "Date|%Y/%m/%d %I:%M:%S %p");
  EXPECT_EQ(found("v,seen\n1,1700000000\n"), "seen|auto");
  EXPECT_EQ(found("2024-01-31,1\n"), "column_1|auto");
  EXPECT_NE(found("a,b\n1,2\n").find("name it with --time"), std::string::npos);
}

TEST_F(ImportTest, AppliesTheZoneThatItShows) {
  ImportOptions options{
      .file = folder_.write("a.csv",
                            "lat,utc_offset_seconds\n1,-21600\n\ntime,v\n2026-01-14T00:00,1\n")};
  ASSERT_TRUE(complete_settings(options).ok());
  EXPECT_EQ(options.keys["timezone"], "UTC-06:00");
}

TEST_F(ImportTest, TheEntitiesOfHomeAssistantAreSeries) {
  const std::string file =
      folder_.write("a.csv", "entity_id,state,last_changed\nsensor.a,1,2026-03-14T10:00:00Z\n");
  const std::vector<std::string> entity{"entity_id"};
  for (const std::vector<std::string>& given : {std::vector<std::string>(), entity}) {
    ImportOptions options{.file = file, .tags = given};
    ASSERT_TRUE(complete_settings(options).ok());
    EXPECT_EQ(options.tags, entity);
  }
}

TEST_F(ImportTest, EqualValuesOfDifferentSeriesAreAllStoredOnce) {
  const std::string file =
      folder_.write("a.csv", "time,room,v\n2024-01-01 10:00,07,1\n2024-01-01 10:00,7,1\n");
  for (const char* site : {"site=north", "site=south", "site=north"})
    ASSERT_TRUE(imports({.file = file, .yes = true, .tags = {"room", site}}));
  EXPECT_EQ(count("a"), "4 1");
  EXPECT_FALSE(imports({.file = file, .yes = true, .tags = {"rom"}}));
}

}  // namespace
}  // namespace dunlin::cli
