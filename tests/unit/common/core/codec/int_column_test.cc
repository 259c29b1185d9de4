#include "common/core/codec/int_column.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <limits>
#include <numeric>

#include "common/base/random.h"

namespace dunlin {
namespace {

using Ints = std::vector<std::int64_t>;
constexpr std::int64_t kLeast = std::numeric_limits<std::int64_t>::min();
constexpr std::int64_t kGreatest = std::numeric_limits<std::int64_t>::max();

Bytes encoded(const Ints& values) {
  Bytes out;
  append_ints(values, out);
  return out;
}

Result<Ints> decoded(ByteView bytes, std::size_t count) {
  PayloadReader in(bytes);
  Ints values(count);
  DUNLIN_TRY(read_ints(in, values));
  if (!in.at_end()) return in.error(Errc::malformed, "trailing");
  return values;
}

void expect_same_column(const Ints& values) {
  const Bytes bytes = encoded(values);
  EXPECT_EQ(bytes.size(), values.empty() ? 0 : plan_ints(values).size());
  const auto back = decoded(bytes, values.size());
  ASSERT_TRUE(back.ok()) << back.error().message();
  EXPECT_EQ(*back, values) << to_hex(bytes);
  for (std::size_t size = 0; size < bytes.size(); ++size) {
    EXPECT_FALSE(decoded(ByteView(bytes).first(size), values.size()).ok()) << size;
  }
}

// Makes a column of `count` values of a random kind.
Ints random_column(Random& random, std::size_t count) {
  Ints values;
  const std::uint64_t kind = random.below(8);
  const unsigned bits = static_cast<unsigned>(random.below(64)) + 1;
  const std::uint64_t unit = random.below(3) == 0 ? 1 + random.below(1'000'000) : 1;
  auto at = static_cast<std::uint64_t>(random.next());
  for (std::size_t i = 0; i < count; ++i) {
    const std::uint64_t noise = random.next() >> (64 - bits);
    switch (kind) {
      case 0:
        at = noise * unit;
        break;
      case 1:
        at += noise * unit;
        break;
      case 2:
        at += (1000 + noise % 5) * unit;
        break;
      case 3:
        at = random.below(20) == 0 ? random.next() : at;
        break;
      case 4:
        at = (noise - noise / 2) * unit;
        break;
      case 5:
        at = random.below(2) == 0 ? 0x8000000000000000ULL : 0x7fffffffffffffffULL;
        break;
      case 6:
        at = random.below(6);
        break;
      default:
        at += i % 40 == 0 ? random.next() : random.below(16) * unit;
        break;
    }
    values.push_back(static_cast<std::int64_t>(at));
  }
  return values;
}

TEST(IntColumn, WritesTheDocumentedBytes) {
  EXPECT_EQ(to_hex(encoded({})), "");
  EXPECT_EQ(to_hex(encoded({-1})), "0001");
  EXPECT_EQ(to_hex(encoded({7, 7, 7})), "000e");
  EXPECT_EQ(to_hex(encoded({0, 300})), "0100d804");
  EXPECT_EQ(to_hex(encoded({1000, 3000, 6000, 10000})), "02e807d00f040608");
  // These values are packed into one bit each.
  EXPECT_EQ(to_hex(encoded({1, 0, 1, 1, 0, 1, 0, 0})), "040100012d");
  EXPECT_EQ(to_hex(encoded({1000, 2000, 3000, 4000})), "04e807d00f02e4");
  EXPECT_EQ(to_hex(encoded({9000, 19000, 29000, 39000, 49000, 59000, 69000})),
            "06904ed08c010200");  // evenly spaced values need no bits per value
}

TEST(IntColumn, RoundTripsExtremes) {
  expect_same_column({});
  expect_same_column({kLeast});
  expect_same_column({kLeast, kGreatest});
  expect_same_column({kGreatest, kLeast, kGreatest, 0, -1, 1});
  expect_same_column({0, kLeast, 0, kLeast});
  // The differences between these values overflow 64 bits and have a common divisor.
  expect_same_column({kLeast, kGreatest - 2, kLeast, kGreatest - 2});
  Ints powers;
  for (int bit = 0; bit < 63; ++bit) powers.push_back(std::int64_t{1} << bit);
  expect_same_column(powers);
}

TEST(IntColumn, RoundTripsRandomColumns) {
  for (std::uint64_t seed = 1; seed <= 3000; ++seed) {
    SCOPED_TRACE(seed);
    Random random(seed);
    expect_same_column(random_column(random, random.below(seed % 10 == 0 ? 300 : 40)));
    if (HasFailure()) return;
  }
}

// Returns the size in each mode by the rules of wire_format.md, for values within 2^52 of 0.
std::array<std::size_t, 7> documented_sizes(const Ints& values) {
  const auto differences = [](Ints of) {
    std::adjacent_difference(of.begin(), of.end(), of.begin());
    of.erase(of.begin());
    return of;
  };
  const auto varints = [](const Ints& of) {
    std::size_t size = 0;
    for (const std::int64_t each : of) size += varint_size(zigzag(each));
    return size;
  };
  const auto packed = [](const Ints& of, bool is_signed) {
    std::size_t size = 0;
    for (std::size_t i = 0; i < of.size(); i += 32) {
      const std::size_t count = std::min<std::size_t>(32, of.size() - i);
      std::uint64_t bits = 0;
      for (const std::int64_t each : std::span(of).subspan(i, count))
        bits |= is_signed ? zigzag(each) : static_cast<std::uint64_t>(each);
      size += 1 + (count * static_cast<std::size_t>(std::bit_width(bits)) + 7) / 8;
    }
    return size;
  };
  Ints steps = differences(values), distances = values;
  std::int64_t scale = 0;
  for (const std::int64_t step : steps) scale = std::gcd(scale, step);
  const std::int64_t minimum = std::ranges::min(values);
  for (std::int64_t& each : steps) each /= scale;
  for (std::int64_t& each : distances) each = (each - minimum) / scale;
  const std::size_t head = 1 + varint_size(static_cast<std::uint64_t>(scale));
  const std::size_t head1 = head + varints({values[0]}), head2 = head1 + varints({steps[0]});
  return {SIZE_MAX,
          1 + varints(values),
          head1 + varints(steps),
          head2 + varints(differences(steps)),
          head + varints({minimum}) + packed(distances, false),
          head1 + packed(steps, true),
          head2 + packed(differences(steps), true)};
}

// The planner and the writers have special cases for narrow values, whole blocks and the scale 1.
TEST(IntColumn, EveryWidthHasTheDocumentedSizeAndRoundTripsInEveryMode) {
  for (std::uint64_t seed = 0; seed < 1500; ++seed) {
    SCOPED_TRACE(seed);
    Random random(seed);
    const std::uint64_t largest = (2ULL << seed % 40) - random.below(2);
    const std::int64_t unit = seed % 3 == 0 ? 1000 : 1;
    const std::int64_t offset = unzigzag(random.next() >> (13 + random.below(51)));
    Ints values(2 + random.below(110));
    for (std::int64_t& value : values) {
      const std::uint64_t noise = seed % 7 == 0
                                      ? random.below(2) * largest
                                      : random.below(largest) >> random.below(1 + seed % 29);
      value = offset + static_cast<std::int64_t>(noise) * unit;
    }
    if (std::ranges::min(values) == std::ranges::max(values)) continue;
    const std::array<std::size_t, 7> sizes = documented_sizes(values);
    IntPlan plan = plan_ints(values);
    ASSERT_EQ(plan.mode, static_cast<IntMode>(std::ranges::min_element(sizes) - sizes.begin()));
    ASSERT_EQ(plan.size(), std::ranges::min(sizes));
    for (std::size_t mode = 2; mode < sizes.size(); ++mode) {
      ASSERT_EQ(plan.sizes[mode], sizes[mode]) << mode;
      plan.mode = static_cast<IntMode>(mode);
      Bytes bytes;
      append_ints(values, plan, bytes);
      ASSERT_EQ(decoded(bytes, values.size()).value(), values) << mode;
    }
  }
}

TEST(IntColumn, AcceptsEveryModeForTheSameValues) {
  const Ints values = {10, 20, 30};
  const char* const columns[] = {
      "0114283c",    // each value as a varint
      "020a140202",  // differences between values, stored as 1 with a scale factor of 10
      "0201141414",  // differences between values, stored as 10 with a scale factor of 1
      "030a140200",  // the first difference between values, then the change in that difference (0)
      "040a140224",  // offsets 0, 1, 2 from the minimum, in two bits each
      "050a14020a",  // differences between values, packed into two bits each
      "060a140200",  // changes in the difference between values; all are 0 and take no bits
  };
  for (const char* const hex : columns) {
    const auto bytes = from_hex(hex);
    ASSERT_TRUE(bytes.ok());
    const auto back = decoded(*bytes, 3);
    ASSERT_TRUE(back.ok()) << hex << ": " << back.error().message();
    EXPECT_EQ(*back, values) << hex;
  }
}

TEST(IntColumn, DecodesASingleValueInEveryMode) {
  for (const char* hex : {"000e", "010e", "02010e", "03010e", "04010e00", "05010e", "06010e"}) {
    const auto bytes = from_hex(hex);
    ASSERT_TRUE(bytes.ok());
    const auto back = decoded(*bytes, 1);
    ASSERT_TRUE(back.ok()) << hex << ": " << back.error().message();
    EXPECT_EQ(*back, Ints{7}) << hex;
  }
}

TEST(IntColumn, RefusesMalformedColumns) {
  const struct {
    const char* hex;
    std::size_t count;
    Errc code;
  } cases[] = {
      {"", 1, Errc::truncated},
      {"07", 1, Errc::malformed},                      // invalid: an unknown encoding
      {"008000", 1, Errc::malformed},                  // a varint with a needless byte
      {"0080808080808080808002", 1, Errc::malformed},  // a varint of 65 bits
      {"00808080808080808080808000", 1, Errc::malformed},
      {"020002", 1, Errc::malformed},                    // invalid: a scale factor of 0
      {"028180808080808080800102", 1, Errc::malformed},  // invalid: a scale factor above 2^63
      {"04010039", 1, Errc::malformed},                  // packed values of 57 bits are too wide
      {"04010003ff", 2, Errc::malformed},                // non-zero padding bits
      {"0401000301", 3, Errc::truncated},
  };
  for (const auto& c : cases) {
    const auto bytes = from_hex(c.hex);
    ASSERT_TRUE(bytes.ok());
    const auto back = decoded(*bytes, c.count);
    ASSERT_FALSE(back.ok()) << c.hex;
    EXPECT_EQ(back.error().code, c.code) << c.hex;
  }
  // Invalid varints must also be detected in a long column, where the decoder reads several at
  // once.
  Bytes bytes = encoded(Ints{0, 1'000'000'007, -5, 2'000'000'011, 77, 3'000'000'019});
  ASSERT_EQ(bytes[0], 1);
  bytes.insert(bytes.begin() + 1, {std::uint8_t{0x80}, std::uint8_t{0x00}});
  bytes.resize(bytes.size() + 16);
  EXPECT_FALSE(decoded(bytes, 7).ok());
}

TEST(IntColumn, FlippedBitsNeverCrash) {
  std::size_t refused = 0;
  for (std::uint64_t seed = 1; seed <= 60; ++seed) {
    Random random(seed);
    const Ints values = random_column(random, 1 + random.below(80));
    Bytes bytes = encoded(values);
    for (std::size_t bit = 0; bit < bytes.size() * 8; ++bit) {
      const auto mask = static_cast<std::uint8_t>(1 << bit % 8);
      bytes[bit / 8] ^= mask;
      const auto back = decoded(bytes, values.size());
      if (!back.ok()) ++refused;
      bytes[bit / 8] ^= mask;
    }
    const auto back = decoded(bytes, values.size());
    ASSERT_TRUE(back.ok());
    EXPECT_EQ(*back, values);
  }
  EXPECT_GT(refused, 0u);
}

TEST(Varint, HasThePredictedSizeAndRoundTripsWithZigzag) {
  EXPECT_EQ(varint_size(0), 1u);
  for (unsigned bit = 0; bit < 64; ++bit) {
    std::uint8_t buffer[kVarintBytesMax];
    for (const std::uint64_t value : {1ULL << bit, (1ULL << bit) - 1, ~0ULL >> bit}) {
      const std::uint8_t* const end = put_varint(buffer, value);
      EXPECT_EQ(static_cast<std::size_t>(end - buffer), varint_size(value)) << value;
      PayloadReader in({buffer, varint_size(value)});
      const auto back = in.varint();
      ASSERT_TRUE(back.ok());
      EXPECT_EQ(*back, value);
      EXPECT_EQ(zigzag(unzigzag(value)), value);
    }
  }
  EXPECT_EQ(zigzag(0), 0u);
  EXPECT_EQ(zigzag(-1), 1u);
  EXPECT_EQ(zigzag(1), 2u);
  EXPECT_EQ(zigzag(kLeast), ~0ULL);
}

}  // namespace
}  // namespace dunlin
