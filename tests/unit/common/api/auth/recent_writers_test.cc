#include "common/api/auth/recent_writers.h"

#include <gmock/gmock.h>

namespace dunlin::api {
namespace {

constexpr UtcMicros kWriterSecond = 1'000'000;

// Without a method, the client is a connection that has sent no request.
WritingClient writer_at(char host, const std::string& method = "POST") {
  return WritingClient({.method = method, .client_address = std::string{10, 0, 0, host}});
}

TEST(RecentWriters, OnlyAClientThatKeepsTryingIsAProblem) {
  RecentWriters writers;
  const auto write = [&](UtcMicros second) {
    writers.add(writer_at(1), {}, second * kWriterSecond);
  };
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
  for (char client = 2; client < 100; ++client) {
    writers.add(writer_at(1), {}, client);
    writers.add(writer_at(client), {}, client);
  }
  const std::vector<Problem> problems = writers.problems(100);
  ASSERT_EQ(problems.size(), RecentWriters::kClientsMax + 1);
  EXPECT_THAT(problems[0].cause, testing::HasSubstr("98 writes from 10.0.0.1,"));
  EXPECT_EQ(problems[0].since, 2);
  EXPECT_TRUE(writers.problems(100 + Recurrence::kRemembered.count()).empty());
}

TEST(RecentWriters, MoreWritersThanPlacesAreAProblem) {
  RecentWriters writers;
  for (int second = 0; second <= 40; second += 10) {
    for (char host = 1; host <= 20; ++host)
      writers.add(writer_at(host), {}, second * kWriterSecond + host);
  }
  EXPECT_EQ(writers.problems(41 * kWriterSecond).back().severity, Problem::Severity::warning);
}

TEST(RecentWriters, OneAddressDisplacesNoOtherAndNoCauseShowsASecret) {
  RecentWriters writers;
  writers.add(writer_at(1), {kBadRequest, R"(invalid precision "s?p=hunter2")"}, 0);
  for (int n = 0; n < 20; ++n) {
    WritingClient stranger = writer_at(2);
    stranger.program = std::to_string(n);
    writers.add(stranger, {}, kWriterSecond);
  }
  EXPECT_THAT(
      writers.problems(kWriterSecond).at(0).cause,
      testing::AllOf(testing::HasSubstr("10.0.0.1,"), testing::EndsWith(R"(precision "s....)")));
}

TEST(RecentWriters, APortScanIsNoProblemAndDisplacesNoWriter) {
  RecentWriters writers;
  writers.add(writer_at(1), {}, 0);
  for (char scanner = 2; scanner < 100; ++scanner) {
    for (const int second : {1, 1, 2, 20, 20, 40})
      writers.add(writer_at(scanner, ""), {http::kHasNoTls}, second * kWriterSecond);
  }
  const std::vector<Problem> problems = writers.problems(40 * kWriterSecond);
  ASSERT_EQ(problems.size(), RecentWriters::kClientsMax);
  EXPECT_THAT(problems[0].cause, testing::HasSubstr("1 write from 10.0.0.1,"));
  for (const Problem& each : problems) EXPECT_EQ(each.severity, Problem::Severity::notice);
}

TEST(RecentWriters, AHandshakeThatKeepsFailingIsAProblem) {
  RecentWriters writers;
  for (int second = 0; second <= 40; second += 10)
    writers.add(writer_at(1, ""), {http::kServerCertificate}, second * kWriterSecond);
  EXPECT_EQ(writers.problems(40 * kWriterSecond).at(0).severity, Problem::Severity::warning);
  writers.note_success(writer_at(1));
  EXPECT_TRUE(writers.problems(40 * kWriterSecond).empty());
}

TEST(RecentWriters, AWorkingProgramDoesNotHideARefusedOneWithItsAddress) {
  for (const char* reason : {http::kNoRoute, kMayRetry}) {
    RecentWriters writers;
    for (int second = 0; second <= 30; second += 10) {
      writers.add(writer_at(1), {reason}, second * kWriterSecond);
      writers.note_success(writer_at(1));
    }
    EXPECT_EQ(writers.problems(30 * kWriterSecond).size(), reason == kMayRetry ? 0U : 1U);
  }
}

}  // namespace
}  // namespace dunlin::api
