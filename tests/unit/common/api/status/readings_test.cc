#include "common/api/status/readings.h"

#include <gmock/gmock.h>

#include "tests/unit/common/storage/fleet_fixture.h"

namespace dunlin::api {
namespace {

using storage::fleet::Origin;
using testing::ElementsAre;

class ReadingsTest : public storage::fleet::FleetTest {
 protected:
  static constexpr std::int64_t kHour = 3600 * kSecond;

  static void define_air(Origin& origin) {
    origin.define(1, 1,
                  {"air",
                   {{"t", FieldType::decimal, "Cel", 1},
                    {"open", FieldType::boolean, "", 0},
                    {"state", FieldType::text, "", 0}}});
  }
  static void write(Origin& origin, std::int64_t time) {
    Samples samples{.stream = 1, .boot = {}, .base = time, .rows = Rows(3)};
    samples.rows.begin_row(time);
    samples.rows.add_integer(215);
    samples.rows.add_boolean(true);
    samples.rows.add_text("on");
    origin.append({samples});
    origin.flush();
  }
  // Returns the readings that the /metrics page would show at the time kStart.
  std::vector<std::string> shown(const Readings::Fields& fields) {
    telemetry::MetricsPage page;
    Readings(path_, fields).add_to(page, kStart);
    std::vector<std::string> out;
    left_out_.clear();
    if (page.families.empty()) return out;
    for (const auto& [value, labels] : page.families.front().samples)
      out.push_back(labels[0].second + "." + labels[1].second + " " + std::to_string(value));
    for (const auto& [values, labels] : page.families.back().samples) {
      if (values > 0)
        left_out_ += labels[0].second + " " + std::to_string(static_cast<int>(values)) + " ";
    }
    return out;
  }
  std::string left_out_;
};

TEST_F(ReadingsTest, ShowNumbersAndCountOmittedFields) {
  Origin fresh(*store_, 1), old(*store_, 2);
  define_air(fresh);
  define_air(old);
  write(fresh, kStart - 23 * kHour);
  write(old, kStart - 25 * kHour);
  EXPECT_THAT(shown({{"air", {"t", "open"}}}), ElementsAre("air.t 21.500000", "air.open 1.000000"));
  EXPECT_EQ(left_out_, "old 2 ");
  EXPECT_THAT(shown({{"air", {"*"}}}), ElementsAre("air.t 21.500000", "air.open 1.000000"));
  EXPECT_EQ(left_out_, "old 2 text 2 ");
  EXPECT_THAT(shown({{"*", {"*"}}, {"air", {"t"}}}),
              testing::UnorderedElementsAre("air.t 21.500000", "air.open 1.000000"));
  EXPECT_THAT(shown({{"air", {"t", "wind"}}, {"water", {"level"}}}),
              ElementsAre("air.t 21.500000"));
  EXPECT_EQ(left_out_, "old 1 unknown 2 ");
  EXPECT_THAT(shown({}), ElementsAre());
  EXPECT_EQ(left_out_, "");
}

TEST_F(ReadingsTest, ShowNoValueFromTheFarFuture) {
  Origin origin(*store_, 1);
  define_air(origin);
  write(origin, kStart + 2 * kHour);
  EXPECT_THAT(shown({{"air", {"t"}}}), ElementsAre("air.t 21.500000"));
  write(origin, kStart + 25 * kHour);
  EXPECT_THAT(shown({{"air", {"t"}}}), ElementsAre());
  EXPECT_EQ(left_out_, "future 1 ");
}

TEST_F(ReadingsTest, ShowNoNumberAfterAWord) {
  Origin origin(*store_, 1);
  define_air(origin);
  write(origin, kStart - kHour);
  origin.define(2, 1, {"air", {{"t", FieldType::text, "", 0}}});
  Samples samples{.stream = 2, .boot = {}, .base = kStart, .rows = Rows(1)};
  samples.rows.begin_row(kStart);
  samples.rows.add_text("unavailable");
  origin.append({samples});
  origin.flush();
  EXPECT_THAT(shown({{"air", {"t"}}}), ElementsAre());
  EXPECT_EQ(left_out_, "text 1 ");
}

TEST_F(ReadingsTest, ShowAtMostAThousandValues) {
  std::vector<Field> fields;
  for (int i = 0; i < 250; ++i)
    fields.push_back({"f" + std::to_string(i), FieldType::int64, "", 0});
  for (std::uint64_t device = 0; device < 5; ++device) {
    Origin origin(*store_, device + 1);
    Samples samples{.stream = 1, .boot = {}, .base = kStart, .rows = Rows(fields.size())};
    samples.rows.begin_row(kStart);
    for (std::size_t i = 0; i < fields.size(); ++i) samples.rows.add_integer(1);
    for (std::uint64_t stream = 1; stream <= 2; ++stream) {
      origin.define(stream, 1, {"s" + std::to_string(stream), fields});
      samples.stream = stream;
      origin.append({samples});
    }
    origin.flush();
  }
  EXPECT_EQ(shown({{"s1", {"*"}}, {"s2", {"*"}}}).size(), Readings::kShownMax);
  EXPECT_EQ(left_out_, "too_many 1500 ");
}

TEST_F(ReadingsTest, HaveTagsAsLabelsAndKeepTheirPlacesAmongPassingCars) {
  Origin origin(*store_, 1);
  origin.define(
      1, 1,
      {"road", {{"name", FieldType::tag}, {"lane-1", FieldType::tag}, {"v", FieldType::int64}}});
  const auto write_series = [&](const std::string& prefix, int count) {
    Samples samples{.stream = 1, .boot = {}, .base = kStart, .rows = Rows(3)};
    for (int i = 0; i < count; ++i) {
      samples.rows.begin_row(kStart);
      samples.rows.add_text(prefix + std::to_string(i));
      samples.rows.add_text("x");
      samples.rows.add_integer(7);
    }
    origin.append({samples});
    origin.flush();
  };
  Readings readings(path_, {{"road", {"*"}}});
  write_series("sensor", 1);
  telemetry::MetricsPage before, after;
  EXPECT_TRUE(readings.add_to(before, kStart).empty());
  ASSERT_EQ(before.families.front().samples.size(), 1U);
  const auto sensor = before.families.front().samples[0];
  using testing::Pair;
  EXPECT_THAT(sensor.second,
              ElementsAre(Pair("stream", "road"), Pair("field", "v"), testing::_, testing::_,
                          Pair("tag__lane_2d1", "x"), Pair("name__tag", "sensor0"),
                          Pair("tags", "lane-1=x, name=sensor0")));
  write_series("bus", 600);
  write_series("car", 600);
  const std::vector<Problem> problems = readings.add_to(after, kStart);
  EXPECT_EQ(after.families.front().samples.size(), Readings::kShownMax);
  EXPECT_THAT(after.families.front().samples, testing::Contains(sensor));
  ASSERT_EQ(problems.size(), 1U);
  EXPECT_THAT(problems[0].cause, testing::HasSubstr("\"road\" has the most, and its tag \"name\""));
}

TEST(ScrapedLabels, AreValidAndDiffer) {
  std::set<std::string> labels{"stream", "field", "node", "name", "tags", "job", "instance"};
  for (const char* tag : {"device", "name", "node", "stream", "field", "job", "instance", "tags",
                          "job__tag", "__name__", "a-b", "a.b", "a_b", "a_2db", "1st", "\u00e4"}) {
    const std::string label = scraped_label_of(tag);
    EXPECT_THAT(label, testing::MatchesRegex("[a-z][a-z0-9_]*"));
    EXPECT_TRUE(labels.insert(label).second) << tag;
  }
  EXPECT_EQ(scraped_label_of("device"), "device");
}

TEST_F(ReadingsTest, CountFieldsThatCouldNotBeRead) {
  path_ = folder_.file("missing.db");
  EXPECT_THAT(shown({{"air", {"t", "open"}}}), ElementsAre());
  EXPECT_EQ(left_out_, "failed 2 ");
}

}  // namespace
}  // namespace dunlin::api
