#include "agent/import.h"

#include <gtest/gtest.h>

#include "agent/import_time.h"
#include "agent/stream_types.h"
#include "common/query/inspect.h"
#include "tests/support/temp_dir.h"

namespace dunlin::agent {
namespace {

class ImportTest : public ::testing::Test {
 protected:
  ImportTest() {
    config_.database.name = "test";
    config_.database.data_dir = folder_.file("data");
  }
  std::string count(const std::string& stream) {
    auto reader = query::Reader::open(folder_.file("data") + "/log.db");
    if (!reader.ok()) return reader.error().message();
    const auto table =
        reader->query("SELECT count(*) || ' ' || max(v) FROM \"stream_" + stream + '"');
    return table.ok() ? std::get<std::string>(table->rows[0][0]) : table.error().message();
  }
  test::TempDir folder_;
  daemon::NodeConfig config_;
};

TEST_F(ImportTest, AFileMayBeImportedAgain) {
  std::string text = "Datum;Uhrzeit;v\n";
  for (int i = 10; i < 30; ++i)
    text += std::to_string(i) + ".01.2024;9:00;" + std::to_string(i) + ",5\n";
  const std::string file = folder_.write("attic.csv", text);
  EXPECT_EQ(import_file(config_, {file, "--dry-run"}), 0);
  EXPECT_EQ(count("attic").substr(0, 9), "not_found");
  ASSERT_NE(std::freopen("/dev/null", "r", stdin), nullptr);
  EXPECT_EQ(import_file(config_, {file}), 1) << "nobody can answer";
  EXPECT_EQ(count("attic").substr(0, 9), "not_found");
  ASSERT_EQ(import_file(config_, {file, "--yes"}), 0);
  EXPECT_EQ(count("attic"), "20 29.5");
  const std::string copy = folder_.write("copy.csv", text + "30.01.2024;9:00;30,5\n");
  ASSERT_EQ(import_file(config_, {copy, "--stream", "attic", "--yes"}), 0);
  EXPECT_EQ(count("attic"), "21 30.5");
  // Importing a corrected row adds one reading and duplicates no others.
  text.replace(text.find("29,5"), 4, "99,5");
  ASSERT_EQ(import_file(config_, {folder_.write("attic.csv", text), "--yes"}), 0);
  EXPECT_EQ(count("attic"), "22 99.5");
  // In another time zone the same rows have different times, so they count as new readings.
  ASSERT_EQ(import_file(config_, {file, "--yes", "--timezone", "+01:00"}), 0);
  EXPECT_EQ(count("attic"), "42 99.5");
}

TEST_F(ImportTest, ALineOfAQuotedTextIsNoRow) {
  const std::string text = "x\n2026-01-01,forged\n1.2.2026,y\n1.2.2026,z";
  const std::string file = folder_.write("notes.csv", "time,v\n2024-01-01,\"" + text + "\"\n");
  ASSERT_EQ(import_file(config_, {file, "--yes"}), 0);
  EXPECT_EQ(count("notes"), "1 " + text);
}

TEST_F(ImportTest, AGrownFileMayRepeatItsEarlierRows) {
  std::string text = "time,v\n";
  for (const char* const wanted : {"2 1", "4 1", "6 1"}) {
    text += "2024-01-01,1\n2024-01-01,1\n";
    for (int again = 0; again < 2; ++again)
      ASSERT_EQ(import_file(config_, {folder_.write("pulses.csv", text), "--yes"}), 0);
    EXPECT_EQ(count("pulses").substr(0, 3), wanted);
  }
}

TEST_F(ImportTest, ReportsBadArgumentsAndFiles) {
  EXPECT_EQ(import_file(config_, {}), 2);
  EXPECT_EQ(import_file(config_, {"none.csv", "--yes"}), 1);
  const std::string file = folder_.write("a.csv", "time,v\n2024-01-01,1\n");
  EXPECT_EQ(import_file(config_, {file, "--yes", "--no-such-key", "1"}), 1);
  EXPECT_EQ(import_file(config_, {file, "--time"}), 2);
  const auto database = open_offline(config_.database);
  ASSERT_TRUE(database.ok());
  // The import fails while another process has the database open.
  EXPECT_EQ(import_file(config_, {file, "--yes"}), 1);
}

TEST_F(ImportTest, DetectsTimes) {
  const auto found = [&](const std::string& text) {
    const auto time = find_time_column(folder_.write("t.csv", text));
    return time.ok() ? time->time + "|" + time->format : time.error().context;
  };
  EXPECT_EQ(found("v,Timestamp\n1,1700000000\n"), "Timestamp|auto");
  EXPECT_EQ(found("Date,Time,v\n13/01/2024,18.00.00,1\n"), "Date Time|%d/%m/%Y %H.%M.%S");
  EXPECT_EQ(found("TOA5,x\nTIMESTAMP,v\nTS,V\n2024-01-01 0:10:00,1\n"), "TIMESTAMP|auto");
  EXPECT_NE(found("Date,v\n01/02/2024,1\n").find("ambiguous"), std::string::npos);
  EXPECT_EQ(found("\"Date Time, GMT+02:00\",t\n2024-01-31 10:00,1\n"), "Date Time, GMT+02:00|auto");
  EXPECT_EQ(found("t,last_changed\n1,2024-01-31T10:00:00Z\n2,2024-99-99\n3,2024-01-31\n"),
            "last_changed|auto");
  EXPECT_NE(found("a,b\n1,2\n").find("name it with --time"), std::string::npos);
}

TEST_F(ImportTest, TypesOfStreamsAreShownAndWidened) {
  const std::string file = folder_.write("air.csv", "time,v\n2024-01-01,1\n");
  ASSERT_EQ(import_file(config_, {file, "--yes"}), 0);
  const auto type = [&] {
    const auto table = query::inspect_streams(folder_.file("data") + "/log.db");
    return std::get<std::string>(table->rows.at(0).at(2)) +
           std::get<std::string>(table->rows[0][3]);
  };
  EXPECT_EQ(type(), "int64");
  EXPECT_EQ(stream_types(config_, {"air", "v", "decimal(2):Cel"}), 0);
  EXPECT_EQ(type(), "decimal(2)Cel");
  EXPECT_EQ(stream_types(config_, {"air", "v"}), 1);
  EXPECT_EQ(stream_types(config_, {"air", "v", "float"}), 1);
  // Setting the type that a field already has succeeds.
  EXPECT_EQ(stream_types(config_, {"air", "v", "decimal(2):Cel"}), 0);
  // A field cannot go back to a narrower type.
  EXPECT_EQ(stream_types(config_, {"air", "v", "int64"}), 1);
  EXPECT_EQ(stream_types(config_, {"air", "w", "int64"}), 1);  // the field does not exist
  EXPECT_EQ(type(), "decimal(2)Cel");
  EXPECT_EQ(stream_types(config_, {}), 0);
}

}  // namespace
}  // namespace dunlin::agent
