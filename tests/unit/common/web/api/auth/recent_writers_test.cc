#include "common/web/api/auth/recent_writers.h"

#include <gmock/gmock.h>

namespace dunlin::api {
namespace {

TEST(RecentWriters, OnlyAClientThatKeepsTryingIsAProblem) {
  RecentWriters writers;
  const auto write = [&](UtcMicros second) { writers.add({}, "no token", second * 1'000'000); };
  const auto is_problem = [&](UtcMicros second) {
    return writers.problems(second * 1'000'000).at(0).severity == Problem::Severity::warning;
  };
  for (int second = 0; second < 10; ++second) write(second);  // a scanner
  EXPECT_FALSE(is_problem(10));
  for (const int second : {10'000, 10'300, 10'600}) {  // a sensor
    write(second);
    EXPECT_EQ(is_problem(second), second == 10'600);
  }
  EXPECT_TRUE(is_problem(11'000));
  EXPECT_FALSE(is_problem(11'300));
}

TEST(RecentWriters, KeepsTheNewestClientsForAnHour) {
  RecentWriters writers;
  const auto from = [](char last) {
    return http::Request{.client_address = std::string{10, 0, 0, last}};
  };
  for (char client = 2; client < 100; ++client) {
    writers.add(from(1), "no token", client);
    writers.add(from(client), "no token", client);
  }
  const std::vector<Problem> problems = writers.problems(100);
  ASSERT_EQ(problems.size(), RecentWriters::kClientsMax);
  EXPECT_THAT(problems[0].cause, testing::HasSubstr("98 writes from 10.0.0.1,"));
  EXPECT_EQ(problems[0].since, 2);
  EXPECT_TRUE(writers.problems(100 + Recurrence::kRemembered.count()).empty());
}

}  // namespace
}  // namespace dunlin::api
