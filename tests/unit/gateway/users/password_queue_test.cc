#include "gateway/users/password_queue.h"

#include <gtest/gtest.h>

#include "tests/support/eventually.h"
#include "tests/support/manual_clock.h"

namespace dunlin::gateway {
namespace {

class PasswordQueueTest : public testing::Test {
 protected:
  using Attempt = std::shared_ptr<http::Deferred>;
  Attempt attempt(const PasswordQueue::Client& client, int status) {
    return queue_.submit(client, [status] { return http::Response{.status = status}; }).deferred;
  }
  static int outcome(const Attempt& made) {
    return test::eventually([&] { return made->has_output(); }) ? made->take().head->status : 0;
  }

  test::ManualClock clock_;
  PasswordQueue queue_;
};

TEST_F(PasswordQueueTest, FailuresDelayAClientButDoNotLockItOut) {
  for (int i = 0; i < 5; ++i) ASSERT_EQ(outcome(attempt({"proxy"}, 401)), 401);
  const Attempt owner = attempt({"proxy"}, 200);
  EXPECT_EQ(outcome(attempt({"elsewhere"}, 200)), 200);
  EXPECT_FALSE(owner->has_output());
  EXPECT_EQ(queue_.problems().size(), 1U);
  for (std::size_t i = 1; i < PasswordQueue::kPerClientMax; ++i) attempt({"proxy"}, 401);
  EXPECT_EQ(outcome(attempt({"proxy"}, 401)), 429);
  clock_.advance(std::chrono::seconds(5));
  EXPECT_EQ(outcome(owner), 200);
}

TEST_F(PasswordQueueTest, ManyAddressesShareOneRateThatSparesKnownBrowsers) {
  for (int i = 0; i < 30; ++i) ASSERT_EQ(outcome(attempt({std::to_string(i)}, 401)), 401);
  Attempt last;
  for (std::size_t i = 0; i < PasswordQueue::kStrangersMax; ++i)
    last = attempt({std::to_string(i % 4)}, 401);
  const Attempt newcomer = attempt({"newcomer"}, 200);
  EXPECT_EQ(outcome(last), 429);
  EXPECT_EQ(outcome(attempt({"a browser of ada", false}, 200)), 200);
  EXPECT_FALSE(newcomer->has_output());
  clock_.advance(std::chrono::minutes(1));
  EXPECT_EQ(outcome(newcomer), 200);
}

}  // namespace
}  // namespace dunlin::gateway
