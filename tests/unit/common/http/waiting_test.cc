#include "common/http/waiting.h"

#include <gtest/gtest.h>

namespace dunlin::http {
namespace {

// Starts the next request and returns its name. The request counts as running until done().
int next(Waiting& waiting, int& ran) {
  const auto job = waiting.pop();
  if (!job) return 0;
  job->run();
  return ran;
}

TEST(Waiting, TheLeastServedClientIsNext) {
  Waiting waiting;
  int ran = 0;
  const auto push = [&](int number, const std::string& address) {
    waiting.push({address, [&ran, number] { ran = number; }});
  };
  for (const int number : {1, 2, 3}) push(number, "many");
  push(4, "one");
  EXPECT_EQ(next(waiting, ran), 1);
  EXPECT_EQ(next(waiting, ran), 4);
  EXPECT_EQ(next(waiting, ran), 2);
  push(5, "one");
  waiting.done({"many", {}});
  EXPECT_EQ(next(waiting, ran), 3) << "one of each is served, and it waited longer";
  EXPECT_EQ(next(waiting, ran), 5);
}

TEST(Waiting, RunsNoJobAfterClosing) {
  Waiting waiting;
  int ran = 0;
  waiting.push({"one", [&] { ran = 1; }});
  waiting.close();
  waiting.push({"one", [&] { ran = 2; }});
  EXPECT_EQ(next(waiting, ran), 0);
  EXPECT_EQ(ran, 0);
}

}  // namespace
}  // namespace dunlin::http
