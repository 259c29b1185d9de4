#include "cli/import/field_joiner.h"

#include <gtest/gtest.h>

#include <random>
#include <sstream>

namespace dunlin::cli {
namespace {

using Order = FieldJoiner::Order;

struct GivenValue {
  std::string series;
  std::int64_t time;
  std::string key;
};

// Joins values, each of which is its own position. Expects what a map gives, in which the later
// value wins. Returns how many points left in more than one part.
std::size_t split_points(const std::vector<GivenValue>& values, Order order, std::size_t bytes) {
  using Points = std::map<std::pair<std::string, std::int64_t>, std::map<std::string, std::string>>;
  Points expected, got;
  std::size_t lines = 0;
  const auto take = [&](const FieldJoiner::Fields& point, std::size_t count) {
    std::istringstream fields{std::string(point.text)};
    std::map<std::string, std::string> own;
    for (std::string key, value;
         std::getline(fields, key, '=') && std::getline(fields, value, ',');)
      got[{std::string(point.series), point.time}][key] = own[key] = value;
    EXPECT_EQ(own.size(), count) << point.text;
    ++lines;
    return Result<void>();
  };
  FieldJoiner joiner(order, take, bytes);
  for (std::size_t i = 0; i < values.size(); ++i) {
    const auto& [series, time, key] = values[i];
    expected[{series, time}][key] = std::to_string(i);
    EXPECT_TRUE(joiner.add({series, time, key + "=" + std::to_string(i), i}).ok());
  }
  EXPECT_TRUE(joiner.finish().ok());
  EXPECT_EQ(joiner.fraction(), 1);
  EXPECT_TRUE(got == expected);
  return lines - expected.size();
}

TEST(FieldJoiner, JoinsSeriesThatComeFieldByFieldHoweverLargeTheyAre) {
  std::vector<GivenValue> values;
  for (const int size : {3, 700, 1, 40, 41, 900, 800, 20}) {
    for (const char* key : {"a", "ab", "b", "a"}) {
      for (int time = -1; time < size; ++time) values.push_back({std::to_string(size), time, key});
    }
  }
  for (const std::size_t bytes : {2000U, 9000U, 50'000U, 1U << 20})
    EXPECT_EQ(split_points(values, Order::by_series, bytes), 0U) << bytes;
}

TEST(FieldJoiner, TheLaterValueWinsInAnyOrder) {
  std::mt19937 random(1);
  std::vector<GivenValue> values;
  for (int i = 0; i < 5000; ++i) {
    values.push_back({std::to_string(random() % 7), static_cast<std::int64_t>(random() % 100),
                      std::string(1 + random() % 4, 'k')});
  }
  for (const std::size_t bytes : {4000U, 1U << 20})
    EXPECT_EQ(split_points(values, Order::any, bytes), 0U) << bytes;
  EXPECT_GT(split_points(values, Order::by_series, 4000), 0U);
  EXPECT_GT(split_points(values, Order::any, 1000), 0U) << "more runs than it may open";
}

TEST(FieldJoiner, SplitsAPointThatWouldBeTooLarge) {
  std::vector<GivenValue> values;
  for (const char letter : {'a', 'b', 'c'}) values.push_back({"m", 1, std::string(5000, letter)});
  EXPECT_EQ(split_points(values, Order::any, 1 << 20), 1U);
}

}  // namespace
}  // namespace dunlin::cli
