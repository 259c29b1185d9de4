#include "common/core/log/tags.h"

#include <gtest/gtest.h>

#include <nlohmann/json.hpp>

namespace dunlin {
namespace {

TEST(Tags, AreSortedAndLeaveOutEmptyValues) {
  const std::vector<Field> fields = {{"room", FieldType::tag},
                                     {"note", FieldType::text},
                                     {"bed", FieldType::tag},
                                     {"wing", FieldType::tag},
                                     {"floor", FieldType::tag}};
  Rows rows(fields.size());
  rows.begin_row(0);
  for (const char* text : {"hall", "ok", ""}) rows.add_text(text);
  rows.add_missing();
  rows.add_text("1");
  const Tags tags = tags_of(fields, rows, 0);
  EXPECT_EQ(tags_json(tags), R"({"floor":"1","room":"hall"})");
  EXPECT_EQ(tags_text(tags), "floor=1, room=hall");
  EXPECT_EQ(tags_text({{"floor", ""}, {"room", "hall"}}), "room=hall");
  EXPECT_EQ(tag_value(tags, "room"), "hall");
  EXPECT_EQ(tag_value(tags, "bed"), "");
}

TEST(Tags, JsonKeepsEveryCharacter) {
  std::string ascii;
  for (int c = 0; c < 128; ++c) ascii += static_cast<char>(c);
  for (const Tags& tags : {Tags{}, Tags{{ascii, ascii}},
                           Tags{{"a\"", "\\"}, {"b\\", "\",\"c\":\""}, {"ü", "\\u0041€"}}}) {
    const std::string json = tags_json(tags);
    EXPECT_EQ(tags_from_json(json).value(), tags) << json;
    using Map = std::map<std::string, std::string>;
    EXPECT_EQ(nlohmann::json::parse(json).get<Map>(), Map(tags.begin(), tags.end())) << json;
  }
}

TEST(Tags, TruncatedJsonIsRefused) {
  const std::string json = tags_json({{"a", "\n\""}, {"b", "\\"}});
  for (std::size_t size = 0; size < json.size(); ++size)
    EXPECT_FALSE(tags_from_json(json.substr(0, size)).ok()) << size;
  EXPECT_FALSE(tags_from_json(json + "x").ok());
}

}  // namespace
}  // namespace dunlin
