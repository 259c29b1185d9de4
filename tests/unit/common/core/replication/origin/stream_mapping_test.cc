#include "common/core/replication/origin/stream_mapping.h"

#include <gtest/gtest.h>

#include "common/base/random.h"
#include "common/base/row_parts.h"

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
  EXPECT_EQ(check_rows(mapping, rows).error.value().code, Errc::invalid_argument);
}

TEST(StreamMapping, EachTextMustBeUtf8ThoughTheirBufferIs) {
  Rows rows(2);
  rows.begin_row(0);
  rows.add_text("a long room \xc2");
  rows.add_text("\xb0");
  const StreamMapping mapping = map_stream(kRoomAsTag, rows, {}, 1).value();
  EXPECT_TRUE(check_rows(mapping, rows).error);
  rows.set_text(0, 0, "\xc2\xb0");
  rows.set_text(0, 1, "");
  EXPECT_FALSE(check_rows(mapping, rows).error);
}

// Returns some of the fields a to d, now and then twice or with another type or metadata.
StreamSchema random_air(Random& random) {
  StreamSchema schema{"air", {}};
  for (std::uint64_t left = random.below(4); left > 0; --left) {
    const std::uint64_t which = random.below(4);
    Field& field = schema.fields.emplace_back();
    field.name = std::string(1, static_cast<char>('a' + which));
    field.type = static_cast<FieldType>(random.below(20) == 0 ? random.below(6) : which + 2);
    if (random.below(10) == 0) field.decimals = static_cast<std::uint8_t>(random.below(3));
    if (random.below(20) == 0) field.unit = random.below(2) == 0 ? "m" : "s";
    if (random.below(20) == 0) field.kind = static_cast<FieldKind>(random.below(6));
    if (random.below(20) == 0) field.label = random.below(2) == 0 ? "x" : "\n";
  }
  return schema;
}

TEST(StreamMapping, RemappingFieldsAgreesWithMappingAnew) {
  Random random(1);
  int remapped = 0;
  for (int stream = 0; stream < 100; ++stream) {
    StreamMapping known;
    for (int i = 0; i < 30; ++i) {
      const StreamSchema incoming = random_air(random);
      Rows rows(incoming.fields.size());
      rows.resize(1);
      if (rows.fields() > 0 && random.below(4) == 0) rows.set_integer(0, 0, 1);
      const Result<StreamMapping> anew = map_stream(incoming, rows, known.latest, 1);
      if (remap_fields(known, incoming) && check_rows(known, rows).fits) {
        ASSERT_TRUE(anew.ok());
        ASSERT_FALSE(anew->defines);
        ASSERT_EQ(known.columns, anew->columns);
        remapped += 1;
      }
      if (anew.ok()) known = *anew;
    }
  }
  EXPECT_GT(remapped, 300);
}

TEST(StreamMapping, ARangeOfRowsIsReorderedAndScaled) {
  const Field tag{"room", FieldType::tag}, fine{"t", FieldType::decimal, "", 2};
  const Define latest{1, 1, {"air", {tag, {"absent"}, fine}}};
  Rows rows(2), expected(3);
  for (const std::int64_t value : {std::int64_t{7}, std::int64_t{8}, INT64_MAX}) {
    rows.begin_row(value % 10);
    rows.add_decimal(value, -1);
    rows.add_text(std::to_string(value % 100));
  }
  RowParts::series(rows) = {10, 11, 12};
  expected.resize(2);
  expected.set_time(0, 8);
  expected.set_text(0, 0, "8");
  expected.set_integer(0, 2, 8000);
  expected.set_time(1, 7);
  expected.set_text(1, 0, "7");
  expected.set_text(1, 2, "9223372036854775807e1");
  const StreamMapping mapping =
      map_stream({"air", {{"t", FieldType::decimal}, tag}}, rows, latest, 2).value();
  Samples samples{1, {}, 0, Rows(3)};
  add_rows(mapping, rows, 1, 3, samples);
  EXPECT_EQ(samples, (Samples{1, {}, 8, expected}));
  EXPECT_EQ(RowParts::series(samples.rows), (std::vector<std::uint64_t>{11, 12}));
}

TEST(StreamMapping, CopiedTextsTakeNoMoreRoomThanTheirCellsNeed) {
  Rows rows(1);
  rows.resize(4);
  rows.set_text(0, 0, "hall");
  rows.set_text(1, 0, std::string(1000, 'x'));
  rows.set_text(2, 0, "attic");
  RowParts::cells(rows)[3] = rows.cell(0, 0);
  const StreamMapping mapping =
      map_stream({"air", {{"room", FieldType::tag}}}, rows, {}, 1).value();
  Samples samples{1, {}, 0, Rows(1)};
  add_rows(mapping, rows, 2, 4, samples);
  EXPECT_EQ(RowParts::text(samples.rows), "attichall");
  add_rows(mapping, rows, 0, 4, samples);
  EXPECT_EQ(RowParts::text(samples.rows).size(), 9U + 1009);
  EXPECT_EQ(samples.rows.text(samples.rows.cell(1, 0)), "hall");
  EXPECT_EQ(samples.rows.text(samples.rows.cell(5, 0)), "hall");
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
