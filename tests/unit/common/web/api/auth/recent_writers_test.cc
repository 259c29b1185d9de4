#include "common/web/api/auth/recent_writers.h"

#include <gmock/gmock.h>

namespace dunlin::api {
namespace {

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
