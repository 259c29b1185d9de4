#include "common/core/replication/link/budget.h"

#include <gtest/gtest.h>

namespace dunlin::replication {
namespace {

using namespace std::chrono_literals;

class BudgetTest : public testing::Test {
 protected:
  BudgetTest() { start({}); }
  void start(LinkMemory memory) {
    budget_ = Budget({.budget_bytes = 5'000'000, .billing_day = 15});
    budget_.start({now_, utc_}, std::move(memory));
    total_ = 0;
    pass(0s);
  }
  void pass(Duration length) { budget_.advance(now_ += length, utc_ += length.count()); }
  void use(std::uint64_t bytes) { budget_.count(total_ += bytes, 0); }
  std::uint64_t used() const { return budget_.report().used_bytes; }

  Instant now_{};
  UtcMicros utc_ = 1'797'292'800'000'000;  // 2026-12-15 00:00
  std::uint64_t total_ = 0;
  Budget budget_;
};

TEST_F(BudgetTest, AMonthEndsOnTheBillingDayAndTakesItsExtraBytesAlong) {
  use(1000);
  budget_.change().extra_bytes = 500;
  pass(31 * 24h - 1s);
  EXPECT_EQ(used(), 1000u);
  pass(1s);
  EXPECT_EQ(used(), 0u);
  EXPECT_EQ(budget_.report().budget_bytes, 5'000'000u);
  EXPECT_EQ(budget_.month_left(), 31 * 24h);
}

TEST_F(BudgetTest, AClockThatWasAheadGrantsNoSecondBudget) {
  use(1000);
  utc_ += 400 * kUtcDay;
  pass(1s);
  use(20);
  utc_ -= 400 * kUtcDay;
  pass(1s);
  EXPECT_EQ(used(), 1020u);
}

// Such a device cannot afford to ask for the time, and it may restart every day.
TEST_F(BudgetTest, AMonthEndsWithoutAClock) {
  use(4'990'000);
  LinkMemory stored = decode_link_memory(budget_.take_memory().value()).value();
  for (int day = 0; day < 33; ++day) {
    EXPECT_TRUE(day > 30 || stored.used_bytes >= 4'990'000) << day;
    budget_ = Budget({.budget_bytes = 5'000'000, .billing_day = 15});
    budget_.start({now_, 0, ClockSource::none}, stored);
    for (int hour = 0; hour < 24; ++hour) {
      budget_.advance(now_ += 1h, std::nullopt);
      if (const auto bytes = budget_.take_memory()) stored = decode_link_memory(*bytes).value();
    }
  }
  EXPECT_TRUE(budget_.affords(Budget::Use::routine, 1'000'000));
}

TEST_F(BudgetTest, ACrashNeverLowersTheCount) {
  LinkMemory stored;
  for (int step = 0; step < 200; ++step) {
    use(700);
    if (const auto bytes = budget_.take_memory()) stored = decode_link_memory(*bytes).value();
    if (step % 19 != 3) continue;
    const std::uint64_t before = used();
    start(stored);
    EXPECT_GE(used(), before);
    EXPECT_LE(used(), before + 4000);
  }
}

TEST_F(BudgetTest, EachUseLeavesRoomForTheMoreUrgentOnes) {
  use(3'000'000);
  EXPECT_FALSE(budget_.affords(Budget::Use::backlog, 1));
  EXPECT_TRUE(budget_.affords(Budget::Use::routine, 1'000'000));
  EXPECT_TRUE(budget_.runs_low());
  use(1'500'000);
  EXPECT_FALSE(budget_.affords(Budget::Use::routine, 1));
  EXPECT_TRUE(budget_.affords(Budget::Use::urgent, 400'000));
  budget_.spend(Budget::Use::urgent, 100'000);
  EXPECT_FALSE(budget_.affords(Budget::Use::urgent, 400'000));
}

TEST_F(BudgetTest, TheForecastExtendsTheRecentRateWithoutTheBacklog) {
  for (int hour = 0; hour < 240; ++hour) {
    pass(1h);
    use(hour == 230 ? 502'000 : 2000);
    if (hour == 230) budget_.spend(Budget::Use::backlog, 500'000);
  }
  EXPECT_NEAR(static_cast<double>(budget_.report().forecast_bytes), 500'000 + 744 * 2000, 50'000);
}

TEST(LinkMemory, KeepsItsFormat) {
  LinkMemory memory{1, 2, 3, 4, 5, 6, 7, 8, true, {{Epoch{8}, 9}}};
  memory.released[Epoch{8}].insert({2, 5});
  EXPECT_EQ(to_hex(encode_link_memory(memory)), "8b0102030405060708f581820809818208820203");
  EXPECT_EQ(decode_link_memory(encode_link_memory(memory)).value(), memory);
}

}  // namespace
}  // namespace dunlin::replication
