#include "common/core/replication/origin/stream_mapping.h"

#include <gtest/gtest.h>

namespace dunlin::replication {
namespace {

const StreamSchema kRoomAsField{"air", {{"room", FieldType::decimal, "m", 1}, {"t"}}};
const StreamSchema kRoomAsTag{"air", {{"room", FieldType::tag}, {"t"}}};

TEST(StreamMapping, AFieldBecomesATagAndBackInItsPlace) {
  const Define first = map_stream(kRoomAsField, Rows(2), {}, 1)->latest;
  const StreamMapping tagged =
      map_stream({"air", {{"t"}, {"room", FieldType::tag}}}, Rows(2), first, 2).value();
  EXPECT_TRUE(tagged.defines);
  EXPECT_EQ(tagged.latest, (Define{2, 2, kRoomAsTag}));
  EXPECT_EQ(map_stream(kRoomAsField, Rows(2), tagged.latest, 3)->latest,
            (Define{3, 3, kRoomAsField}));
}

TEST(StreamMapping, TheNewestKindCountsButSourcesThatDisagreeSettle) {
  std::vector<Define> log;
  Define latest{};
  const auto write = [&](FieldKind kind) {
    const StreamSchema schema{"meter", {{"v", FieldType::float64, "", 0, kind}}};
    StreamMapping mapping = map_stream(schema, Rows(1), latest, log.size() + 1).value();
    if (mapping.defines) reuse_definition(mapping, log);
    latest = mapping.latest;
    if (mapping.defines) log.push_back(latest);
    return log.back().schema.fields[0].kind;
  };
  EXPECT_EQ(write(FieldKind::counter), FieldKind::counter);
  EXPECT_EQ(write(FieldKind::unknown), FieldKind::counter);
  EXPECT_EQ(write(FieldKind::state), FieldKind::state);
  EXPECT_EQ(write(FieldKind::counter), FieldKind::counter);
  for (int i = 0; i < 100; ++i) write(i % 2 == 0 ? FieldKind::state : FieldKind::counter);
  EXPECT_EQ(log.size(), 6U);
}

TEST(StreamMapping, NamesOfStatesNeverCostAReading) {
  Field field;
  for (int i = 0; i < 16; ++i) field.states.push_back({std::to_string(i), std::string(32, 'x')});
  StreamSchema schema{"doors", {}};
  for (int i = 0; i < 200; ++i) schema.fields.emplace_back(field).name = std::to_string(i);
  const Define first = map_stream(schema, Rows(200), {}, 1).value().latest;
  EXPECT_EQ(first.schema.fields[0].states, field.states);
  EXPECT_FALSE(map_stream(schema, Rows(200), first, 2).value().defines);
}

TEST(StreamMapping, SourcesThatDisagreeOnATagReuseTheirDefinitions) {
  const std::vector<Define> earlier = {{1, 1, kRoomAsField}, {2, 2, kRoomAsTag}};
  StreamMapping back = map_stream(kRoomAsField, Rows(2), earlier[1], 3).value();
  reuse_definition(back, earlier);
  EXPECT_FALSE(back.defines);
  EXPECT_EQ(back.latest, earlier[0]);

  StreamMapping wider = map_stream({"air", {{"humidity"}}}, Rows(1), back.latest, 3).value();
  reuse_definition(wider, earlier);
  EXPECT_TRUE(wider.defines);
  EXPECT_EQ(wider.latest.version, 3U);
}

TEST(StreamMapping, ATagMustBeText) {
  Rows rows(2);
  rows.begin_row(0);
  rows.add_integer(7);
  rows.add_real(1);
  const StreamMapping mapping = map_stream(kRoomAsTag, rows, {}, 1).value();
  EXPECT_EQ(mapping.latest.schema, kRoomAsTag);
  EXPECT_EQ(row_sizes(mapping, rows).error().code, Errc::invalid_argument);
}

TEST(StreamMapping, ALaterSmallSchemaDisplacesFieldsAdoptedFromAWideOne) {
  Define wide{1, 1, {"air", {}}, "garden"};
  for (int i = 0; i < 255; ++i) wide.schema.fields.push_back({"j" + std::to_string(i)});
  const Define small{3, 1, {"air", {{"_db", FieldType::tag}, {"h"}}}, "house"};
  const StreamSchema point{"air", {{"_db", FieldType::tag}, {"t"}}};
  Define own = map_shared_stream(point, Rows(2), {}, 2, {&wide}, true).value().latest;
  own = map_shared_stream(point, Rows(2), own, 4, {&wide, &small}, true).value().latest;
  EXPECT_EQ(own.schema.fields.back().name, "h");
  EXPECT_FALSE(map_shared_stream(point, Rows(2), own, 5, {&wide, &small}, true).value().defines);
}

TEST(StreamMapping, AdoptedFieldsGiveWayAndEndWithTheirSource) {
  Define other{1, 1, {"air", {}}, "garden"}, own;
  for (int i = 0; i < 256; ++i) other.schema.fields.push_back({"j" + std::to_string(i)});
  const auto write = [&](const std::string& field) {
    const StreamSchema point{"air", {{"_db", FieldType::tag}, {field}}};
    const StreamMapping mapping =
        map_shared_stream(point, Rows(2), own, own.id + 2, {&other}, true).value();
    own = mapping.latest;
    return mapping.defines;
  };
  EXPECT_TRUE(write("t"));
  EXPECT_EQ(own.adopted.size(), 254U);
  EXPECT_TRUE(write("u"));
  EXPECT_FALSE(write("j7"));
  EXPECT_EQ(own.adopted.size(), 252U);
  other.schema.fields.clear();
  EXPECT_TRUE(write("t"));
  EXPECT_EQ(own.schema, (StreamSchema{"air", {{"_db", FieldType::tag}, {"t"}, {"j7"}, {"u"}}}));
}

}  // namespace
}  // namespace dunlin::replication
