#include <gtest/gtest.h>

#include "tests/support/eventually.h"
#include "tests/support/fake_sink.h"
#include "tests/support/http_client.h"
#include "tests/support/mosquitto.h"

namespace dunlin::inputs {
namespace {

TEST(HttpInput, ASenderLearnsOfARefusalAndItsRetryIsStored) {
  const std::uint16_t port = test::free_port();
  test::FakeSink sink;
  const std::string settings =
      "type = 'http'\ntime = 'time'\nlisten = '127.0.0.1:" + std::to_string(port) + "'\n";
  sink.set_now({1'780'272'001'000'000, false});
  test::InputRun run(sink, test::make_input(settings).input);
  ASSERT_TRUE(test::eventually([&] { return test::http_get(port, "/").ok(); }));
  const auto send = [&] {
    return test::http_post(port, "/", R"({"time": 1780272000, "t": 1})")->status;
  };
  sink.set_refuse([](const StreamSchema&) { return Error{Errc::io, "the database closed"}; });
  EXPECT_EQ(send(), 503);
  sink.set_refuse([](const StreamSchema&) { return Error{Errc::storage_full, "no room"}; });
  EXPECT_EQ(send(), 507);
  sink.set_refuse({});
  for (int again = 0; again < 2; ++again) EXPECT_EQ(send(), 200);
  EXPECT_EQ(sink.rows(), 1U);
}

TEST(HttpInput, ASenderLearnsThatItsReadingExceedsALimit) {
  struct CrowdedSink : test::FakeSink {
    bool admits(const std::string&, bool) override { return false; }
  };
  const std::uint16_t port = test::free_port();
  CrowdedSink sink;
  const std::string settings = "type = 'http'\nlisten = '127.0.0.1:" + std::to_string(port) + "'\n";
  test::InputRun run(sink, test::make_input(settings).input);
  ASSERT_TRUE(test::eventually([&] { return test::http_get(port, "/").ok(); }));
  EXPECT_EQ(test::http_post(port, "/", R"({"t": 1})")->status, 413);
  EXPECT_EQ(sink.rows(), 0U);
}

}  // namespace
}  // namespace dunlin::inputs
