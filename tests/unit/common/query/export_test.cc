#include "common/query/export/export.h"

#include <gmock/gmock.h>

#include <sstream>

#include "tests/unit/common/storage/fleet_fixture.h"

namespace dunlin::query {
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

  // Returns the exported lines, or the text of the error.
  std::vector<std::string> lines(nlohmann::json request, std::size_t page_bytes = 1 << 20) {
    Reader reader = Reader::open(path_).value();
    request.emplace("stream", "air");
    std::vector<std::string> out;
    do {
      const Result<std::string> page = export_page(reader, request, page_bytes);
      if (!page.ok()) return {page.error().context};
      EXPECT_LT(page->size(), 5 * page_bytes + 500);
      std::istringstream text(*page);
      std::string line;
      std::getline(text, line);
      warnings_ += line;
      request["next"] = nlohmann::json::parse(line)["next"];
      while (std::getline(text, line)) out.push_back(line.substr(0, line.find('\r')));
      if (between_pages_) std::exchange(between_pages_, {})();
    } while (!request["next"].is_null());
    decoded_ = reader.segments_decoded();
    return out;
  }
  nlohmann::json rooms(const std::vector<std::string>& values) const {
    return {{GetParam(), values}};
  }

  std::function<void()> between_pages_;
  std::string warnings_;
  std::uint64_t decoded_ = 0;
  storage::fleet::Origin origin_;
};

TEST_P(TaggedExport, SmallPagesGiveEachReadingOnceInTheOrderOfTime) {
  std::vector<std::string> all = lines({}, 500), expected;
  all.erase(all.begin());
  EXPECT_TRUE(
      std::ranges::is_sorted(all, {}, [](const std::string& line) { return line.substr(0, 27); }));
  for (std::string& line : all) line.erase(0, 28);
  for (int n = 0; n < 400; ++n)
    expected.push_back("node," + (n % 3 == 0 ? "" : "r " + std::to_string(n % 3)) + "," +
                       std::to_string(n));
  std::ranges::sort(all);
  std::ranges::sort(expected);
  EXPECT_EQ(all, expected);
}

TEST_P(TaggedExport, SelectsByTagAndWritesTagsAsTags) {
  const std::string key = GetParam(), device = key == "name" ? "device_name" : "name";
  const auto second = lines({{"format", "line"}, {"tags", rooms({"r 2"})}});
  EXPECT_EQ(second.size(), 133U);
  EXPECT_EQ(second[0], "air," + device + "=node," + key + "=r\\ 2 n=2i 1700000000000000000");
  EXPECT_EQ(lines({})[0], "time," + device + "," + key + ",n");
  EXPECT_EQ(lines({{"tags", rooms({"", "r 1"})}}).size(), 1 + 267U);
  EXPECT_TRUE(lines({{"tags", {{"n", {"1"}}}}})[0].starts_with("the stream air has no tag n"));

  const auto newest = lines({{"format", "jsonl"}, {"tags", rooms({"r 2"})}, {"last", 2}});
  ASSERT_EQ(newest.size(), 3U);  // two have the same time
  EXPECT_TRUE(newest[0].ends_with(R"("tags":{")" + key + R"(":"r 2"},"fields":{"n":398}})"));
}

TEST_P(TaggedExport, WarnsOfValuesThatAnImportWouldChange) {
  origin_.define(
      2, 1, {"door", {{"b", FieldType::boolean}, {"s", FieldType::text}, {"k", FieldType::tag}}});
  origin_.define(3, 2, {"door", {{"b", FieldType::float64}}});
  Samples samples{.stream = 2, .boot = {}, .base = kStart, .rows = Rows(3)};
  samples.rows.begin_row(kStart);
  samples.rows.add_boolean(true);
  samples.rows.add_text("NA");
  samples.rows.add_text("007");
  origin_.append({samples});
  origin_.flush();
  lines({{"stream", "door"}, {"format", "line"}});
  EXPECT_THAT(warnings_, testing::HasSubstr("integers or booleans of b."));
  lines({{"stream", "door"}});
  EXPECT_THAT(warnings_, testing::HasSubstr("the type of b, k, s."));
}

TEST_P(TaggedExport, MeansKeepSeriesApart) {
  const std::string day = "2023-11-14T00:00:00.000000Z,node,";
  EXPECT_THAT(lines({{"every", "1d"},
                     {"options", nlohmann::json::array({"mean"})},
                     {"tags", rooms({"r 1", "r 2"})}}),
              testing::ElementsAre(testing::_, day + "r 1,199.0", day + "r 2,200.0"));
}

TEST_P(TaggedExport, AggregatesGroupsByLocalMonth) {
  EXPECT_THAT(lines({{"every", "1mo"},
                     {"timezone", "+01:00"},
                     {"options", {"last", "previous", "by=" + GetParam()}},
                     {"tags", rooms({"r 2"})}}),
              testing::ElementsAre(testing::_, "2023-11-01 00:00:00,\"\",r 2,398"));
}

TEST_P(TaggedExport, PagesChangeNoAggregate) {
  storage::fleet::Origin other(*store_, 1);
  other.define(1, 1, {"air", {{"n", FieldType::int64}}});
  other.append({storage::fleet::integers(1, {{kStart, {1}}, {kStart + 99 * kSecond, {100}}})});
  other.flush();
  std::vector<std::string> options{"previous", "linear", "by=device"};
  for (const AggregateType& type : aggregate_types())
    options.push_back(type.name + (type.argument.empty() ? "" : "(50)"));
  for (const std::string& option : options) {
    const nlohmann::json request{{"every", "2s"}, {"options", {option}}};
    const auto whole = lines(request);
    EXPECT_GT(whole.size(), 50U) << whole[0];
    EXPECT_EQ(lines(request, 300), whole) << option;
  }
}

TEST_P(TaggedExport, DecodesEachSegmentOfTheHeadOnlyAFewTimes) {
  for (std::int64_t n = 0; n < 200; ++n) {
    if (n == 0) origin_.define(2, 1, {"soil", {{"n", FieldType::int64}}});
    origin_.append({storage::fleet::integers(2, {{kStart + n * kSecond, {n}}})});
    origin_.flush();
  }
  EXPECT_EQ(lines({{"stream", "soil"}}, 300).size(), 201U);
  EXPECT_LT(decoded_, 3 * 200U);
  EXPECT_EQ(lines({{"stream", "soil"}, {"last", 3}}).size(), 4U);
  EXPECT_LT(decoded_, 20U);
}

TEST_P(TaggedExport, LeavesOutNothingSilently) {
  Samples empty{.stream = 1, .boot = {}, .base = 0, .rows = Rows(2)};
  empty.rows.begin_row(0);
  empty.rows.add_missing();
  empty.rows.add_text("hall");
  origin_.append({empty});
  empty.boot = 7;
  origin_.append({empty});
  origin_.flush();
  EXPECT_EQ(lines({}).at(1), "1970-01-01T00:00:00.000000Z,node,hall,");
  EXPECT_THAT(warnings_, testing::HasSubstr("whose time is unknown"));

  between_pages_ = [this] {
    for (std::uint64_t id = 2; id < 12; ++id) {
      StreamSchema wide{"air", {}};
      for (std::uint64_t i = 0; i < 200; ++i)
        wide.fields.push_back({"f" + std::to_string(200 * id + i), FieldType::int64});
      origin_.define(id, id, wide);
    }
  };
  EXPECT_THAT(lines({}, 500)[0], testing::HasSubstr("changed during the export"));
  EXPECT_THAT(lines({})[0], testing::HasSubstr("more than 1,900 fields"));
}

TEST_P(TaggedExport, SaysWhatItsFormatCannotHold) {
  lines({});
  EXPECT_THAT(warnings_, testing::HasSubstr(R"("warnings":[])"));
  origin_.define(2, 1,
                 {"gas",
                  {{"v", FieldType::float64, "L", 0, FieldKind::counter},
                   {"code", FieldType::text},
                   {"word", FieldType::text},
                   {"open", FieldType::boolean}}});
  Samples samples{.stream = 2, .boot = {}, .base = kStart, .rows = Rows(4)};
  samples.rows.begin_row(kStart);
  samples.rows.add_real(std::numeric_limits<double>::infinity());
  samples.rows.add_text("007");
  samples.rows.add_text("7 up");
  samples.rows.add_boolean(true);
  origin_.append({samples});
  origin_.flush();
  lines({{"stream", "gas"}, {"format", "line"}});
  EXPECT_THAT(warnings_, testing::HasSubstr("infinite values of v."));
  EXPECT_THAT(warnings_, testing::Not(testing::HasSubstr("the type")));
  lines({{"stream", "gas"}});
  EXPECT_THAT(warnings_, testing::HasSubstr("the type of code, open."));
}

TEST_P(TaggedExport, WarnsOfNamesThatLineProtocolCannotHold) {
  origin_.define(
      2, 1, {"disk", {{"drive", FieldType::tag}, {"in", FieldType::tag}, {"v", FieldType::int64}}});
  Samples samples{.stream = 2, .boot = {}, .base = kStart, .rows = Rows(3)};
  samples.rows.begin_row(kStart);
  samples.rows.add_text("C:\\");
  samples.rows.add_text("a\\b");
  samples.rows.add_integer(1);
  origin_.append({samples});
  origin_.flush();
  EXPECT_THAT(lines({{"stream", "disk"}})[1], testing::EndsWith(",C:\\,a\\b,1"));
  EXPECT_THAT(warnings_, testing::HasSubstr(R"("warnings":[])"));
  for (nlohmann::json request :
       {nlohmann::json::object(), nlohmann::json{{"every", "1d"}}, nlohmann::json{{"last", 1}}}) {
    warnings_.clear();
    request.update({{"stream", "disk"}, {"format", "line"}});
    lines(request);
    EXPECT_THAT(warnings_, testing::HasSubstr("for those of drive.")) << request;
  }
}

INSTANTIATE_TEST_SUITE_P(Tag, TaggedExport, testing::Values("room", "name"));

}  // namespace
}  // namespace dunlin::query
