#include "common/inputs/sources/file_sources.h"

#include <gtest/gtest.h>

#include "tests/support/temp_dir.h"

namespace dunlin::inputs {
namespace {

class FileSourcesTest : public ::testing::Test {
 protected:
  // Writes a file with a row for each hour, restarts the input, and returns the file's tag.
  std::string add(const std::string& name, std::pair<int, int> hours, int value,
                  const std::string& field = "t") {
    std::string text = "time," + field + "\n";
    for (int hour = hours.first; hour <= hours.second; ++hour)
      text += std::to_string(1'700'000'000 + hour * 3600) + "," + std::to_string(value) +
              (varies_ && hour % 2 == 1 ? ".5\n" : "\n");
    paths_.push_back(dir_.write(name, text));
    Result<config::Document> keys = config::Document::parse("", "test.toml", {});
    const InputFormat format =
        InputFormat::from(keys->root(), "csv", "s", DataFormat::Source::file);
    FileSources sources({.memory = dir_.file("input")}, format, {});
    sources.set_files(paths_);
    return sources.tag_of(paths_.back());
  }

  test::TempDir dir_;
  std::vector<std::string> paths_;
  bool varies_ = false;
};

TEST_F(FileSourcesTest, TwoLoggersStayApartOnLaterDays) {
  EXPECT_EQ(add("freezer-2026-06-01.csv", {0, 23}, -18), "");
  EXPECT_EQ(add("kitchen-2026-06-01.csv", {0, 23}, 22), "kitchen");
  EXPECT_EQ(add("kitchen-2026-06-02.csv", {24, 24}, 22), "kitchen");
  EXPECT_EQ(add("freezer-2026-06-02.csv", {24, 24}, -18), "");
  EXPECT_EQ(add("cellar-2026-06-03.csv", {48, 48}, 12), "cellar");
}

TEST_F(FileSourcesTest, NumberedFilesFollowTheirOwnLogger) {
  EXPECT_EQ(add("room1-001.csv", {0, 9}, 20), "");
  EXPECT_EQ(add("room2-001.csv", {0, 9}, 22), "room2-001");
  EXPECT_EQ(add("room2-002.csv", {10, 19}, 22), "room2-001");
  EXPECT_EQ(add("room1-002.csv", {10, 19}, 20), "");
}

TEST_F(FileSourcesTest, OneLoggerMayNameItsFilesAsItLikes) {
  EXPECT_EQ(add("january.csv", {0, 9}, 1), "");
  EXPECT_EQ(add("february.csv", {9, 19}, 2), "");
  EXPECT_EQ(add("export.csv", {15, 29}, 2), "");  // repeats rows
  EXPECT_EQ(add("humidity.csv", {0, 29}, 50, "h"), "");
}

TEST_F(FileSourcesTest, AFileThatFollowsWithFarValuesIsOfAnotherLogger) {
  varies_ = true;
  EXPECT_EQ(add("freezer.csv", {0, 9}, -18), "");
  EXPECT_EQ(add("kitchen.csv", {10, 19}, 22), "kitchen");
}

TEST_F(FileSourcesTest, TheValuesOfOneLoggerMayDrift) {
  varies_ = true;
  EXPECT_EQ(add("january.csv", {0, 9}, 4), "");
  EXPECT_EQ(add("february.csv", {10, 19}, 5), "");
  EXPECT_EQ(add("july.csv", {100, 109}, 25), "");
}

TEST_F(FileSourcesTest, ASerialNumberMayLookLikeADate) {
  EXPECT_EQ(add("10810523.csv", {0, 9}, -18), "");
  EXPECT_EQ(add("20110512.csv", {0, 9}, 22), "20110512");
}

TEST_F(FileSourcesTest, DatedFilesMayReviseEachOther) {
  EXPECT_EQ(add("prices_20260601.csv", {0, 47}, 30), "");
  EXPECT_EQ(add("prices_20260602.csv", {24, 71}, 31), "");
}

}  // namespace
}  // namespace dunlin::inputs
