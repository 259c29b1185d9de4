#include "cli/client/stream_reader.h"

#include "common/ingest/formats/export_format.h"
#include "tests/unit/common/storage/fleet_fixture.h"

namespace dunlin::cli {
namespace {

// The parameter is the name of the tag. A tag called `name` has no plain column in SQL.
class TaggedExport : public storage::fleet::FleetTest,
                     public testing::WithParamInterface<std::string> {
 protected:
  // Reading n has the time n / 4, and the room n % 3. Room 0 stands for no tag.
  TaggedExport() : origin_(*store_, 1) {
    origin_.define(1, 1, {"air", {{"n", FieldType::int64}, {GetParam(), FieldType::tag}}});
    Samples samples{.stream = 1, .boot = {}, .base = kStart, .rows = Rows(2)};
    for (std::int64_t n = 0; n < 400; ++n) {
      samples.rows.begin_row(kStart + n / 4 * kSecond);
      samples.rows.add_integer(n);
      samples.rows.add_text(n % 3 == 0 ? "" : "r " + std::to_string(n % 3));
    }
    origin_.append({samples});
    origin_.flush();
  }

  StreamReader open() const {
    return StreamReader::open(open_rows({.data_dir = folder_.file("")}).value(), "air").value();
  }
  // Returns the exported lines, or the text of the error.
  std::vector<std::string> lines(const std::string& name,
                                 const StreamReader::Selection& selection) const {
    const StreamReader reader = open();
    const query::ExportFormat format(name, reader.fields());
    std::vector<std::string> out;
    const Result<void> done = reader.read(
        selection, [&](const query::Reading& reading) { return Result(format.line(reading)); },
        [&](std::string_view line) {
          out.emplace_back(line);
          return Result<void>();
        });
    return done.ok() ? out : std::vector{done.error().context};
  }

  storage::fleet::Origin origin_;
};

TEST_P(TaggedExport, SmallPagesGiveEachReadingOnceInTheOrderOfTime) {
  std::vector<std::string> all = lines("csv", {.page_bytes_max = 3000}), expected;
  EXPECT_TRUE(
      std::ranges::is_sorted(all, {}, [](const std::string& line) { return line.substr(0, 27); }));
  for (std::string& line : all) line.erase(0, 28);
  for (int n = 0; n < 400; ++n)
    expected.push_back("node," + (n % 3 == 0 ? "" : "r " + std::to_string(n % 3)) + "," +
                       std::to_string(n) + "\r\n");
  std::ranges::sort(all);
  std::ranges::sort(expected);
  EXPECT_EQ(all, expected);
}

TEST_P(TaggedExport, SelectsByTagAndWritesTagsAsTags) {
  const std::string key = GetParam(), device = key == "name" ? "device_name" : "name";
  const StreamReader::Selection second{.where = {{key, {"r 2"}}}};
  EXPECT_EQ(lines("line", second).size(), 133U);
  EXPECT_EQ(lines("line", second)[0],
            "air," + device + "=node," + key + "=r\\ 2 n=2i 1700000000000000000\n");
  EXPECT_TRUE(lines("jsonl", second)[0].ends_with(R"("tags":{")" + key +
                                                  R"(":"r 2"},"fields":{"n":2}})"
                                                  "\n"));
  EXPECT_EQ(query::ExportFormat("csv", open().fields()).header(),
            "time," + device + "," + key + ",n\r\n");
  EXPECT_EQ(lines("csv", {.where = {{key, {"", "r 1"}}}}).size(), 267U);
  EXPECT_TRUE(
      lines("csv", {.where = {{"n", {"1"}}}})[0].starts_with("the stream air has no tag n"));

  const auto newest = open().newest(2, second.where).value();
  ASSERT_EQ(newest.size(), 2U);
  EXPECT_EQ(newest[1].fields[0].second, SqlValue(std::int64_t{398}));
  EXPECT_EQ(newest[1].tags, (Tags{{key, "r 2"}}));
}

TEST_P(TaggedExport, MeansKeepSeriesApart) {
  const StreamReader::Selection days{.periods = StreamReader::Periods{"1d"},
                                     .where = {{GetParam(), {"r 1", "r 2"}}}};
  std::vector<std::string> means = lines("csv", days);
  std::ranges::sort(means);
  const std::string day = "2023-11-14T00:00:00.000000Z,node,";
  EXPECT_EQ(means, (std::vector{day + "r 1,199.0\r\n", day + "r 2,200.0\r\n"}));
}

TEST_P(TaggedExport, AggregatesGroupsByLocalMonth) {
  const StreamReader::Selection months{
      .periods = StreamReader::Periods{"1mo", "+01:00", "last", "previous", "", {GetParam()}},
      .where = {{GetParam(), {"r 2"}}}};
  EXPECT_EQ(lines("csv", months),
            std::vector<std::string>{"2023-10-31T23:00:00.000000Z,\"\",r 2,398\r\n"});
}

INSTANTIATE_TEST_SUITE_P(Tag, TaggedExport, testing::Values("room", "name"));

}  // namespace
}  // namespace dunlin::cli
