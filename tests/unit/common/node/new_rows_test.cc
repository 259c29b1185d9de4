#include "common/node/new_rows.h"

#include <gtest/gtest.h>

#include "common/node/log_database.h"
#include "tests/support/temp_dir.h"

namespace dunlin::node {
namespace {

TEST(NewRows, AreLeftOutByTimeAndValuesWhateverTheirTypes) {
  const test::TempDir folder;
  const auto database =
      LogDatabase::open({{.name = "test", .data_dir = folder.file("data")}}).value();
  const StreamSchema air{"air", {{"t", FieldType::decimal, "Cel", 1}, {"state", FieldType::text}}};
  const auto add = [](Rows& rows, std::int64_t time, std::int64_t tenths, std::string_view state) {
    rows.begin_row(time);
    rows.add_integer(tenths);
    state.empty() ? rows.add_missing() : rows.add_text(state);
  };
  Rows rows(2);
  add(rows, 1000, 215, "ON");
  add(rows, 2000, 220, "");
  add(rows, 2000, 220, "");
  EXPECT_EQ(database->append_new(air, rows).value(), 3U);
  ASSERT_TRUE(database->flush(std::chrono::seconds(10)).ok());
  EXPECT_EQ(database->append_new(air, rows).value(), 0U);

  // Append the same numbers again as doubles, in a schema with one more field that stays empty.
  const StreamSchema wider{
      "air", {{"x", FieldType::int64}, {"t", FieldType::float64}, {"state", FieldType::text}}};
  Rows others(3);
  const auto add_wider = [&](std::int64_t time, double t, std::string_view state) {
    others.begin_row(time);
    others.add_missing();
    others.add_real(t);
    state.empty() ? others.add_missing() : others.add_text(state);
  };
  add_wider(1000, 21.5, "ON");   // this reading is already stored
  add_wider(1000, 21.5, "OFF");  // this reading is new, because one value differs
  // The database has this reading twice, so only the third copy is new.
  for (int i = 0; i < 3; ++i) add_wider(2000, 22, "");
  add_wider(3000, 21.5, "ON");  // this reading is new, because its time is later
  EXPECT_EQ(database->append_new(wider, others).value(), 3U);
  database->close();
}

TEST(NewRows, KnowANumberThatIsTooLongForItsField) {
  const test::TempDir folder;
  const auto database =
      LogDatabase::open({{.name = "test", .data_dir = folder.file("data")}}).value();
  const StreamSchema air{"air", {{"t", FieldType::decimal, "", 1}}};
  Rows rows(1);
  rows.begin_row(1000);
  rows.add_text("18446744073709551615");
  EXPECT_EQ(database->append_new(air, rows).value(), 1U);
  ASSERT_TRUE(database->flush(std::chrono::seconds(10)).ok());
  EXPECT_EQ(database->append_new(air, rows).value(), 0U);
}

TEST(NewRows, NeedOneCellForEachField) {
  const test::TempDir folder;
  const auto database =
      LogDatabase::open({{.name = "test", .data_dir = folder.file("data")}}).value();
  const StreamSchema air{"air", {{"a"}, {"b"}}};
  for (const std::vector<int>& widths : {std::vector{2, 1}, {3}, {1, 3}}) {
    Rows rows(2);
    for (const int width : widths) {
      rows.begin_row(1000);
      for (int cell = 0; cell < width; ++cell) rows.add_real(1);
    }
    EXPECT_FALSE(database->append(air, rows).ok());
    EXPECT_FALSE(database->append_since_boot(air, rows).ok());
    EXPECT_FALSE(database->append_new(air, rows).ok());
  }
}

TEST(NewRows, TellSeriesApart) {
  const test::TempDir folder;
  const auto database =
      LogDatabase::open({{.name = "test", .data_dir = folder.file("data")}}).value();
  const auto store = [&](FieldType type, std::initializer_list<std::string_view> rooms) {
    Rows rows(2);
    for (const std::string_view room : rooms) {
      rows.begin_row(1000);
      room == "none" ? rows.add_missing() : rows.add_text(room);
      rows.add_real(21.5);
    }
    const std::size_t stored = database->append_new({"air", {{"room", type}, {"t"}}}, rows).value();
    EXPECT_TRUE(database->flush(std::chrono::seconds(10)).ok());
    return stored;
  };
  EXPECT_EQ(store(FieldType::text, {"attic"}), 1U);
  EXPECT_EQ(store(FieldType::tag, {"attic", "hall", "none"}), 2U);
  EXPECT_EQ(store(FieldType::tag, {"hall", ""}), 0U);
  EXPECT_EQ(store(FieldType::tag, {"cellar"}), 1U);
}

}  // namespace
}  // namespace dunlin::node
