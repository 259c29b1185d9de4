#include <gmock/gmock.h>

#include <thread>

#include "common/formats/line_protocol.h"
#include "common/ingest/streams.h"
#include "common/inputs/intake.h"
#include "tests/support/fake_sink.h"
#include "tests/support/random_lines.h"

namespace dunlin::ingest {
namespace {

TEST(KnownLines, NeedNoReadingOnceTheirStreamHasTheirTagsAndFields) {
  const formats::LineDialect dialect{formats::TimeUnit::nanos, 6, "d"};
  SelfDefiningStreams streams(SelfDefiningStreams::Times::believed);
  test::FakeSink sink;
  const auto known = [&](std::string_view line) {
    return streams.add_known_line(line, dialect, {9}, sink);
  };
  const std::string_view first = R"(°C,room=a\ b,n=1 v=1i,s\ t="x" 1001)";
  EXPECT_FALSE(known(first));
  formats::Reading reading;
  ASSERT_TRUE(formats::parse_line(first, dialect.precision, reading, 6, "d").ok());
  ASSERT_TRUE(streams.add(reading, {9}, sink).ok());
  EXPECT_TRUE(known(first));
  EXPECT_TRUE(known(R"(°C,n=2 s\ t="\"",v=t)"));
  for (const char* line : {"°C,x=1 v=1", "°C x=1", "°C n=1", "°C v=1,v=2", "°C _ns=1i", "°C v=1 x"})
    EXPECT_FALSE(known(line)) << line;
  ASSERT_TRUE(streams.flush(sink).ok());
  const std::string row = "°C 1 _db='d' room='a b' n='1' v=1 s t='x' _ns=1";
  EXPECT_THAT(sink.lines(), testing::ElementsAre(row, row, "°C 9 _db='d' n='2' v=true s t='\"'"));
}

// Describes the batches and errors of an input that gets random lines.
// NOLINTNEXTLINE(bugprone-easily-swappable-parameters)
std::vector<std::string> random_input(std::uint64_t seed, std::size_t cache_bytes) {
  const test::CacheBound bound(cache_bytes);
  test::RandomLines lines(seed);
  auto document = config::Document::parse(seed % 4 == 0 ? "decimals = 0" : "", "test.toml", {});
  config::Table table = document->root();
  test::FakeSink sink;
  // Now and then the log has no room for a field, so that the others move.
  sink.set_refuse([&](const StreamSchema& schema) -> Result<void> {
    if (!lines.one_in(15)) return {};
    return Error{Errc::too_large, "no room", "fields_dropped",
                 "1" + std::string(schema.fields.size() - 1, '0')};
  });
  SelfDefiningStreams streams;
  inputs::Intake intake(inputs::InputFormat::from(table, "line_protocol", "s"), "x", streams, sink);
  for (int piece = 0; piece < 8; ++piece) {
    sink.set_now({1'700'000'000'000'000 + piece, lines.one_in(3)});
    EXPECT_TRUE(intake.feed(lines.text(150)).ok());
    EXPECT_TRUE(streams.flush(sink).ok());
  }
  std::vector<std::string> said{std::to_string(streams.stamped())};
  for (const auto& [schema, rows, provisional] : sink.batches())
    said.push_back(test::batch_text(schema, rows, provisional));
  for (const auto& report : sink.reports()) said.push_back(report.where + report.error.message());
  return said;
}

TEST(KnownLines, GiveAnInputTheSameBatchesAndErrors) {
  for (std::uint64_t seed = 1; seed <= 30; ++seed) {
    const std::vector<std::string> without = random_input(seed, 0);
    ASSERT_THAT(without, testing::Each(testing::Not(testing::HasSubstr("stale"))));
    for (const std::size_t bytes : {400U, 1U << 20})
      ASSERT_THAT(random_input(seed, bytes), testing::ElementsAreArray(without)) << seed;
  }
}

TEST(SeriesCache, GrowsOnlyToItsBoundWhileWritersShareIt) {
  const test::CacheBound bound(256 << 10);
  EXPECT_EQ(SeriesCache::shared().bytes(), 0U);
  const auto write = [](const std::string& database) {
    SeriesCache::Reader reader;
    for (int i = 0; i < 20'000; ++i) {
      const std::string id = std::to_string(i % 2 == 0 ? i : i % 100);
      const SeriesCache::Series* const series = reader.find("m,id=" + id + " v=1", database);
      ASSERT_NE(series, nullptr);
      ASSERT_EQ(series->text, database + id);
      ASSERT_EQ(reader.names(), database.empty() ? "m\nid\n" : "m\n_db\nid\n");
    }
  };
  {
    const std::jthread a(write, "a"), b(write, "b"), none(write, "");
  }
  EXPECT_EQ(SeriesCache::shared().bytes(), 256U << 10);
}

TEST(SeriesKeys, FollowAddedTagsAndIgnoreTheOrderOfTags) {
  const StreamSchema narrow{"s", {{"a", FieldType::tag}}};
  const StreamSchema wide{"s", {{"a", FieldType::tag}, {"b", FieldType::tag}}};
  Rows rows(1), swapped(2);
  rows.begin_row(1);
  rows.add_text("x");
  rows.reached("file", {7, 8});
  add_series_keys(narrow, rows);
  widen(rows, 2);
  add_tag(rows, 0, 1, name_hash("b"), "y");
  EXPECT_THAT(RowParts::series(rows), testing::SizeIs(1));
  EXPECT_EQ(rows.reached(0), (SourcePosition{7, 8}));
  swapped.begin_row(1);
  swapped.add_text("y");
  swapped.add_text("x");
  const std::uint64_t key = SeriesKeys(wide, rows).series(0);
  EXPECT_EQ(SeriesKeys({"s", {wide.fields[1], wide.fields[0]}}, swapped).series(0), key);
  EXPECT_NE(SeriesKeys(wide, swapped).series(0), key);
}

}  // namespace
}  // namespace dunlin::ingest
