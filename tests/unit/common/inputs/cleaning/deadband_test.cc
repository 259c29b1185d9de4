#include "common/inputs/cleaning/deadband.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cmath>

#include "common/base/random.h"
#include "tests/support/fake_sink.h"

namespace dunlin::inputs {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;

constexpr std::int64_t kFirstSecond = 1'600'000'000;

std::string line_at(const std::string& text, std::int64_t second) {
  return text + " " + std::to_string(kFirstSecond + second) + "000000000\n";
}

// Runs a new input on these lines, as after a restart.
void run_lines(const std::string& keys, const std::string& lines, test::FakeSink& sink) {
  const test::MadeInput made =
      test::make_input("type = 'stdin'\nformat = 'line_protocol'\ndecimals = 0\n" + keys);
  ASSERT_THAT(made.errors, testing::IsEmpty());
  ASSERT_TRUE(made.input->take_sample({lines, ""}, sink).ok());
}

// Returns the seconds of the readings that are stored.
std::vector<std::int64_t> stored_seconds(
    const std::string& keys, const std::vector<std::pair<std::string, std::int64_t>>& readings) {
  std::string lines;
  for (const auto& [text, second] : readings) lines += line_at(text, second);
  test::FakeSink sink;
  run_lines(keys, lines, sink);
  std::vector<std::int64_t> seconds;
  for (const test::FakeSink::Batch& batch : sink.batches()) {
    for (const UtcMicros time : batch.rows.times())
      seconds.push_back(time / 1'000'000 - kFirstSecond);
  }
  std::ranges::sort(seconds);
  return seconds;
}

TEST(Deadband, StoresAChangeBeyondItAndAReadingAfterTheLongestPause) {
  EXPECT_THAT(stored_seconds("deadband = 0.1\npause_max = '1m'\n", {{"a t=0.3", 0},
                                                                    {"a t=0.4", 1},
                                                                    {"a t=0.2", 2},
                                                                    {"a t=0.41", 3},
                                                                    {"a t=0.41", 62},
                                                                    {"a t=0.41", 63}}),
              ElementsAre(0, 3, 63));
}

TEST(Deadband, AppliesAfterScalingAndOnlyToReadingsWithItsField) {
  EXPECT_THAT(stored_seconds("clean.raw = {scale = 0.1, rename = 't', deadband = 1}\n",
                             {{"a raw=100,door=true", 0},
                              {"a raw=109,door=true", 1},
                              {"a raw=109,door=false", 2},
                              {"a door=true", 3},
                              {"a raw=109,door=false", 4},
                              {"b n=1", 5},
                              {"b n=1", 6}}),
              ElementsAre(0, 2, 3, 4, 5, 6));
}

TEST(Deadband, TellsLargeIntegersApart) {
  EXPECT_THAT(stored_seconds("deadband = 0\n", {{"a n=9007199254740992i", 0},
                                                {"a n=9007199254740993i", 1},
                                                {"a n=9007199254740993i", 2}}),
              ElementsAre(0, 1));
}

TEST(Deadband, StoresLateReadingsAndTheNextOne) {
  EXPECT_THAT(
      stored_seconds(
          "deadband = 1\n",
          {{"a t=0", 0}, {"a t=0", 10}, {"a t=9", 5}, {"a t=9", 6}, {"a t=0", 11}, {"a t=0", 12}}),
      ElementsAre(0, 5, 6, 11));
}

TEST(Deadband, DoesNotCompareWithARefusedReading) {
  test::FakeSink sink;
  int appends = 0;
  sink.set_refuse([&](const StreamSchema&) -> Result<void> {
    if (++appends == 1) return {Errc::storage_full, "full"};
    return {};
  });
  // The new field makes the input append the first reading.
  run_lines("deadband = 1\n", line_at("a t=5", 0) + line_at("a u=1", 1) + line_at("a t=5", 2),
            sink);
  EXPECT_THAT(sink.lines(), testing::Contains(HasSubstr("t=5")));
}

TEST(Deadband, StoresAllReadingsOfSeriesWithoutRoomUntilOthersHaveEnded) {
  Deadband deadband({.all = 1, .fields = {}});
  const auto keeps = [&](int series, std::int64_t second) {
    Reading reading;
    reading.add_tag("id", std::to_string(series));
    reading.add_integer("n", 0);
    return deadband.keeps(reading, {second * 1'000'000});
  };
  for (int series = 0; series < 20'000; ++series) ASSERT_TRUE(keeps(series, 0));
  EXPECT_FALSE(keeps(0, 1));
  EXPECT_TRUE(keeps(19'999, 1));
  for (int i = 0; i < 20'000; ++i) keeps(19'999, 1000);
  EXPECT_FALSE(keeps(19'999, 1001));
}

TEST(Deadband, RefusesUselessSettings) {
  for (const char* keys : {"deadband = -1", "pause_max = '1m'", "deadband = 1\npause_max = '1h'"})
    EXPECT_EQ(test::make_input(std::string("type = 'stdin'\n") + keys).errors.size(), 1U) << keys;
}

// Compares the value that holds in each second with the measured one. A time-weighted mean is the
// mean of these values, so it cannot be further off than they are.
TEST(Deadband, KeepsTimeWeightedMeansRight) {
  constexpr std::int64_t kSeconds = 3000, kPause = 120;
  const std::map<std::string, double> widths{{"t", 0.5}, {"h", 2}};
  using Values = std::map<std::string, std::map<std::int64_t, double>>;  // by "room field", second
  Values measured, stored;
  std::map<std::string, double> now;
  Random random(39);
  test::FakeSink sink;
  std::string lines;
  for (std::int64_t second = 0; second < kSeconds; ++second) {
    const std::string room = "r" + std::to_string(random.below(3));
    std::string fields;
    for (const auto& [field, width] : widths) {
      double& value = now[room + " " + field];
      value += (random.unit() - 0.5) * width * (random.below(100) == 0 ? 20 : 0.3);
      value = std::round(value * 1000) / 1000;
      const bool missing = random.below(100) == 0;
      if (!missing) measured[room + " " + field][second] = value;
      fields += (fields.empty() ? " " : ",") + field + "=" + std::to_string(missing ? -999 : value);
    }
    lines += line_at("air,room=" + room + fields, second);
    if (second + 1 < kSeconds && random.below(500) > 0) continue;
    run_lines("missing = -999\ndeadband = 0.5\npause_max = '2m'\nclean.h.deadband = 2\n",
              std::exchange(lines, {}), sink);
  }
  EXPECT_LT(sink.rows(), kSeconds / 5U);
  for (const std::string& line : sink.lines()) {
    const std::int64_t second = std::stoll(line.substr(4)) / 1'000'000 - kFirstSecond;
    const std::string room = line.substr(line.find("room='") + 6, 2);
    for (const auto& [field, width] : widths) {
      const std::size_t at = line.find(" " + field + "=");
      if (at != line.npos) stored[room + " " + field][second] = std::stod(line.substr(at + 3));
    }
  }
  ASSERT_EQ(measured.size(), 6U);
  for (const auto& [lane, values] : measured) {
    for (const auto& [second, value] : values) {
      const auto after = stored[lane].upper_bound(second);
      ASSERT_NE(after, stored[lane].begin()) << lane;
      const auto [since, held] = *std::prev(after);
      ASSERT_NEAR(held, value, widths.at(lane.substr(3)) + 1e-6) << lane << " at " << second;
      ASSERT_LT(second - since, kPause) << lane;
    }
  }
}

}  // namespace
}  // namespace dunlin::inputs
