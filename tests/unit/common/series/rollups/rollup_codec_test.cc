#include "common/series/rollups/rollup_codec.h"

#include <gtest/gtest.h>

#include "common/base/random.h"
#include "common/query/series_names.h"
#include "common/series/rollups/rolled_points.h"
#include "gateway/retention/rollup_builder.h"
#include "tests/support/vectors/golden.h"

namespace dunlin::query {
namespace {

constexpr UtcMicros kValueStep = 60'000'000;

std::vector<gateway::TimedValue> each_minute(std::int64_t count,
                                             const std::function<Datum(std::int64_t)>& value) {
  std::vector<gateway::TimedValue> values;
  for (std::int64_t i = 0; i < count; ++i) values.push_back({i * kValueStep, value(i)});
  return values;
}

// Three hours that rise by 0.1 each minute, with one stray value and one word.
std::vector<gateway::TimedValue> counter_values() {
  return each_minute(180, [](std::int64_t i) {
    return i == 70 ? Datum::of_text("off") : Datum::of_decimal(i == 90 ? 0 : 1000 + i, 1);
  });
}

// A door opens after 20 minutes. The second hour has too many different words for a state.
std::vector<gateway::TimedValue> text_values() {
  return each_minute(120, [](std::int64_t i) {
    constexpr std::string_view kLetters = "abcdefghijk";
    return Datum::of_text(i < 20   ? "shut"
                          : i < 60 ? "open"
                                   : kLetters.substr(static_cast<std::size_t>(i % 11), 1));
  });
}

Bytes stored_hours(const std::vector<Rollup>& rollups) {
  RolledHours hours;
  for (const Rollup& each : rollups) {
    RolledHour& hour = hours[start_of_hour(each.times.first)];
    hour.readings += each.totals.count;
    hour.fields[0].push_back(each);
  }
  return encode_hours(hours);
}

std::vector<Rollup> stored_rollups(const std::vector<Rollup>& rollups, WantedRollups wanted = {}) {
  std::vector<Rollup> out;
  EXPECT_TRUE(*read_field(stored_hours(rollups), 0, wanted, {}, out));
  return out;
}

void expect_same_rollups(const std::vector<Rollup>& got, const std::vector<Rollup>& wanted) {
  ASSERT_EQ(got.size(), wanted.size());
  const auto exact = [](const Rollup& of) {
    return std::tuple(of.times, of.single, of.first.kind, of.first.value(), of.last.value(),
                      of.pause, of.totals.count, of.totals.min, of.totals.max,
                      of.totals.sum.value());
  };
  for (std::size_t i = 0; i < got.size(); ++i) {
    const Rollup &a = got[i], &b = wanted[i];
    EXPECT_TRUE(exact(a) == exact(b)) << i;
    for (const auto member : {&Rollup::resets, &Rollup::area, &Rollup::squares})
      EXPECT_NEAR(a.*member, b.*member, 1e-6 + 1e-12 * std::abs(b.*member));
    if (!b.direction) continue;
    EXPECT_LT(std::abs(a.direction.value() - *b.direction), 1e-9);
  }
}

TEST(RollupCodec, HasItsGoldenBytes) {
  std::vector<Rollup> rollups = gateway::roll_up_values(counter_values());
  rollups[0].first = rollups[0].last = {};  // as for a text that is only counted
  Bytes totals, order;
  append_field(totals, 0, std::vector{rollups[3]}, Detail::totals);
  append_field(order, 0, gateway::roll_up_values(counter_values(), Detail::order), Detail::order);
  const RollupBody body{{{"a", {}}, {"b", {5, 9}}}, {{{{"room", "hall"}}, stored_hours(rollups)}}};
  const RolledPoints points{"air", {5, 9}, {{LogId{}, {1, 3}}}};
  storage::ChunkRecord record{};
  record.times = {0, 10};
  record.body = RollupBody{{}, {TaggedHours{}}}.encode();
  points.append_to(record);
  EXPECT_EQ(RolledPoints::of_record(record)->writes, points.writes);
  test::expect_golden(
      "rollups.txt", "Rollups of a counter with a stray value and a word (log_format.md).",
      {{"totals", "the totals of 58 values", totals},
       {"order", "three cached hours", order},
       {"record", "these hours as a record that follows two corrections", body.encode()},
       {"points", "a record of merged points of a renamed stream, without hours", record.body},
       {"texts", "an hour of two states, and an hour of free text",
        stored_hours(gateway::roll_up_values(text_values()))}});
  EXPECT_EQ(RollupBody::of_record(body.encode())->followed, body.followed);
  EXPECT_EQ(encode_hours(*decode_hours(body.series[0].hours)), body.series[0].hours);
}

TEST(RollupCodec, EveryKindOfNumberComesBack) {
  Random random(1);
  for (std::size_t round = 0; round < 60; ++round) {
    const std::vector<Rollup> rollups = gateway::roll_up_values(each_minute(200, [&](std::int64_t) {
      const auto n = static_cast<std::int64_t>(random.below(2000)) - 100;
      return std::array{Datum::of_boolean(n % 2 == 0),
                        Datum::of_decimal(n, 2),
                        Datum::of_integer(n * (std::int64_t{1} << 51) + 1),
                        Datum::of_integer(n),
                        Datum::of_real(static_cast<double>(n) / 7),
                        Datum::of_real(static_cast<double>(n) / 10)}[round % 6];
    }));
    expect_same_rollups(stored_rollups(rollups), rollups);
  }
}

TEST(RollupCodec, StatesKeepTheirChangesAndFreeTextItsEnds) {
  const std::vector<gateway::TimedValue> values = text_values();
  const std::vector<Rollup> whole = stored_rollups(gateway::roll_up_values(values));
  std::vector<std::tuple<Value, Value, bool, std::uint64_t>> found;
  for (const Rollup& each : whole)
    found.emplace_back(each.first.value(), each.last.value(), each.steady, each.totals.count);
  EXPECT_EQ(found,
            (decltype(found){
                {"shut", "shut", true, 20}, {"open", "open", true, 40}, {"f", "j", false, 60}}));
  for (auto cut = values.begin() + 1; cut != values.end(); ++cut) {
    std::vector<Rollup> pieces = stored_rollups(gateway::roll_up_values({values.begin(), cut}));
    std::ranges::copy(stored_rollups(gateway::roll_up_values({cut, values.end()})),
                      std::back_inserter(pieces));
    expect_same_rollups(gateway::join_rollups(pieces, {}), whole);
  }
}

TEST(RollupCodec, DoublesWithFewDecimalsTakeLittleRoom) {
  Random random(1);
  const auto temperature = [&](std::int64_t) {
    return Datum::of_real(static_cast<double>(200 + random.below(10)) / 10);
  };
  EXPECT_LT(stored_hours(gateway::roll_up_values(each_minute(60 * 720, temperature))).size(),
            720U * 14);
}

TEST(RollupCodec, JoinedPiecesEqualTheWhole) {
  const std::vector<gateway::TimedValue> values = counter_values();
  for (auto cut = values.begin() + 1; cut != values.end(); ++cut) {
    std::vector<Rollup> pieces = stored_rollups(gateway::roll_up_values({values.begin(), cut}));
    std::ranges::copy(stored_rollups(gateway::roll_up_values({cut, values.end()})),
                      std::back_inserter(pieces));
    expect_same_rollups(gateway::join_rollups(pieces, {}),
                        stored_rollups(gateway::roll_up_values(values)));
    const TimeSpan raw{cut->time - 1, cut->time - 1};
    const std::vector<TimeSpan> spans =
        *read_spans(stored_hours(gateway::join_rollups(pieces, {&raw, 1})), 0);
    EXPECT_TRUE(std::ranges::none_of(spans, std::bind_front(&TimeSpan::overlaps, raw)));
  }
}

TEST(RollupCodec, TheReaderJoinsHoursWithTheResetsBetweenThem) {
  const auto counter = [](std::int64_t i) {
    return Datum::of_integer(i < 120 ? 5000 + i : i - 120);
  };
  const JoinUntil until = [](UtcMicros) { return 3 * kHourMicros - 1; };
  const std::vector<Rollup> found =
      stored_rollups(gateway::roll_up_values(each_minute(240, counter)), {Detail::order, &until});
  ASSERT_EQ(found.size(), 6U);
  EXPECT_EQ(found[2].times, (TimeSpan{2 * kValueStep, 179 * kValueStep}));
  EXPECT_EQ(found[2].resets, 5119);
}

TEST(RollupCodec, TakesAnyBytes) {
  const Bytes good = stored_hours(gateway::roll_up_values(counter_values()));
  for (std::size_t size = 1; size < good.size(); ++size)
    EXPECT_FALSE(decode_hours(ByteView(good).first(size)).ok());
  for (std::size_t bit = 0; bit < good.size() * 8; ++bit) {
    Bytes bytes = good;
    bytes[bit / 8] = static_cast<std::uint8_t>(bytes[bit / 8] ^ 1 << bit % 8);
    Result<RolledHours> hours = decode_hours(bytes);
    if (!hours.ok()) {
      EXPECT_EQ(hours.error().code, Errc::corrupt);
      continue;
    }
    for (auto& [start, hour] : *hours) hour.fields[0] = gateway::join_rollups(hour.fields[0], {});
    EXPECT_TRUE(decode_hours(encode_hours(*hours)).ok()) << bit;
  }
}

}  // namespace
}  // namespace dunlin::query
