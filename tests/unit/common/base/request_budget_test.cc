#include "common/base/request_budget.h"

#include <gtest/gtest.h>

#include <thread>

namespace dunlin {
namespace {

// Readers have 12 MiB together and 9 MiB each. Uploads have half of that.
class RequestBudgets : public testing::Test {
 protected:
  RequestBudgets() { RequestBudget::set_machine_memory(32 << 20); }
  ~RequestBudgets() override {
    for (void* block : blocks_) RequestBudget::release(block);
    RequestBudget::set_machine_memory(0);
  }
  // Starts a request that keeps its memory unless it fails.
  std::string_view take(RequestBudget::Options options, std::size_t kibibytes) {
    const RequestBudget::Scope scope(std::make_shared<RequestBudget>(std::move(options)));
    blocks_.push_back(RequestBudget::allocate(kibibytes << 10));
    const Result<void> fits = RequestBudget::check();
    if (fits.ok()) running_.push_back(RequestBudget::running());
    return fits.ok() ? "ok" : to_string(fits.error().code);
  }

  std::vector<void*> blocks_;
  std::vector<std::shared_ptr<RequestBudget>> running_;
};

TEST_F(RequestBudgets, RefuseOnlyGreedyClients) {
  EXPECT_EQ(take({"a"}, 10'000), "too_large");
  EXPECT_EQ(take({"a"}, 8000), "ok");
  EXPECT_EQ(take({"a"}, 2000), "backpressure");
  EXPECT_EQ(take({"b"}, 4000), "ok");
  EXPECT_EQ(take({"c"}, 4000), "backpressure");
  EXPECT_EQ(take({"c"}, 500), "ok");
  EXPECT_EQ(take({.client = "a", .upload = true}, 4000), "ok");
  running_.clear();
  EXPECT_EQ(take({.client = "operator", .trusted = true}, 10'000), "ok");
}

TEST_F(RequestBudgets, GetBackWhatOtherThreadsRelease) {
  const RequestBudget::Scope scope;
  for (int part = 0; part < 10; ++part) {
    void* const block = RequestBudget::allocate(4 << 20);
    EXPECT_FALSE(RequestBudget::exhausted());
    std::thread(RequestBudget::release, block).join();
  }
}

TEST_F(RequestBudgets, EndAfterTheirProcessorTime) {
  const RequestBudget::Scope scope(
      std::make_shared<RequestBudget>(RequestBudget::Options{.time_max = {}}));
  while (!RequestBudget::exhausted()) {
  }
  EXPECT_EQ(RequestBudget::outcome().error().code, Errc::timeout);
}

}  // namespace
}  // namespace dunlin
