#include "common/series/rollup_codec.h"

#include <gtest/gtest.h>

#include <cmath>

#include "common/base/random.h"

namespace dunlin::query {
namespace {

Totals totals(std::initializer_list<double> values, std::uint8_t decimals) {
  Totals out;
  for (const double value : values) {
    out.count += 1;
    out.numbers += 1;
    out.min = std::min(out.min, value);
    out.max = std::max(out.max, value);
    const double scaled = value * kPowersOfTen[decimals];
    if (scaled == std::floor(scaled)) {
      out.sum.add(static_cast<std::int64_t>(scaled), decimals);
    } else {
      out.sum.add(value);
    }
  }
  return out;
}

void expect_equal(const DayTotals& got, const DayTotals& want) {
  for (std::size_t hour = 0; hour < want.size(); ++hour) {
    EXPECT_EQ(got[hour].count, want[hour].count);
    EXPECT_EQ(got[hour].numbers, want[hour].numbers);
    EXPECT_EQ(got[hour].min, want[hour].min);
    EXPECT_EQ(got[hour].max, want[hour].max);
    EXPECT_EQ(got[hour].sum.value(), want[hour].sum.value());
  }
}

TEST(DayTotalsTest, HasTheBytesOfItsDocument) {
  DayTotals day;
  day[0] = totals({1.0, 1.5}, 1);
  const Bytes bytes = encode_day(day);
  EXPECT_EQ(to_hex(bytes), "01000100040014001e0032");
  expect_equal(*decode_day(bytes), day);
}

TEST(DayTotalsTest, EveryDayComesBack) {
  Random random(1);
  for (int round = 0; round < 500; ++round) {
    DayTotals day;
    for (Totals& hour : day) {
      if (random.below(3) == 0) continue;
      const auto mantissa = [&] { return static_cast<double>(random.below(100'000)) - 50'000; };
      hour = round % 3 == 0 ? totals({mantissa() / 8, mantissa() / 7}, 0)
                            : totals({mantissa() / 4, mantissa() / 4}, 2);
      // Sometimes add text values, which raise the count but not the numeric totals.
      if (random.below(10) == 0) hour.count += 1 + random.below(3);
    }
    if (round % 5 == 0) day[3] = {.count = 7};  // an hour in which all values are text
    const Bytes bytes = encode_day(day);
    const Result<DayTotals> back = decode_day(bytes);
    ASSERT_TRUE(back.ok()) << back.error().message();
    expect_equal(*back, day);
    for (std::size_t size = 0; size < bytes.size(); ++size)
      EXPECT_FALSE(decode_day(ByteView(bytes).first(size)).ok());
  }
}

TEST(DayTotalsTest, RefusesForeignBytes) {
  EXPECT_FALSE(decode_day({}).ok());
  // An unknown flag is invalid.
  EXPECT_FALSE(decode_day(*from_hex("01040100040014001e0032")).ok());
  // A value cannot have 19 decimal places.
  EXPECT_FALSE(decode_day(*from_hex("01001300040014001e0032")).ok());
  // Hour 24 is invalid, because the hours of a day are 0 to 23.
  EXPECT_FALSE(decode_day(*from_hex("80808008000100040014001e0032")).ok());
  // Trailing bytes are invalid.
  EXPECT_FALSE(decode_day(*from_hex("01000100040014001e003200")).ok());
}

}  // namespace
}  // namespace dunlin::query
