#include "common/series/cursor.h"

#include <gtest/gtest.h>

#include "common/base/random.h"
#include "common/query/query.h"
#include "tests/support/compaction.h"
#include "tests/unit/common/storage/fleet_fixture.h"

namespace dunlin::query {
namespace {

class OrderedReadings : public storage::fleet::FleetTest {
 protected:
  using Order = SeriesCursor::Order;
  // The label, the time, and the two values of a reading.
  using Line = std::tuple<std::string, UtcMicros, std::int64_t, std::string>;

  OrderedReadings() {
    open_as_gateway();
    for (std::uint64_t epoch : {10U, 11U}) {
      origins_.emplace_back(*store_, epoch)
          .define(1, 1,
                  {"air",
                   {{"room", FieldType::tag},
                    {"sensor", FieldType::tag},
                    {"n", FieldType::int64},
                    {"s", FieldType::text}}});
    }
  }

  // Writes readings of nine series on each device. Times repeat, and some readings come late.
  void write(int entries) {
    for (int entry = 0; entry < entries; ++entry) {
      Samples samples{.stream = 1, .boot = {}, .base = clock_, .rows = Rows(4)};
      for (int i = 0; i < 100; ++i) {
        clock_ += below(2) * kSecond;
        const UtcMicros time = clock_ - (below(10) == 0 ? below(500) * kSecond : 0);
        const std::string room(1, static_cast<char>('a' + below(3)));
        const std::string text(static_cast<std::size_t>(below(20)), 'x');
        samples.rows.begin_row(time);
        samples.rows.add_text(room);
        samples.rows.add_text(std::to_string(below(3)));
        samples.rows.add_integer(std::ssize(written_));
        samples.rows.add_text(text);
        written_.emplace_back(room, time, std::ssize(written_), text);
      }
      storage::fleet::Origin& origin = origins_[static_cast<std::size_t>(entry % 2)];
      origin.append({std::move(samples)});
      origin.flush();
    }
  }

  // Returns the readings by room, and stops after `limit` of them.
  std::vector<Line> read(Selector request, Order order, std::size_t bytes_max,
                         std::size_t limit = 1'000'000) {
    request.label = [](const SeriesName& series) {
      return std::optional(std::string(tag_value(*tags_from_json(series.tags), "room")));
    };
    std::vector<Line> lines;
    Reader reader = *Reader::open(path_);
    const auto take = [&](Snapshot& context) -> Result<void> {
      std::optional<SeriesCursor> cursor;
      std::map<std::uint32_t, std::pair<UtcMicros, std::int64_t>> last_of_series;
      const auto add = [&](const Batch& batch) {
        EXPECT_LE(batch.bytes(), 4 * bytes_max);
        for (std::size_t row = 0; row < batch.size(); ++row) {
          const std::pair now(batch.times[row], batch.fields[0][row].integer);
          lines.emplace_back(cursor->series(batch.series_at(row)).label, now.first, now.second,
                             batch.fields[1][row].text());
          if (order != Order::by_series) continue;
          EXPECT_LT(std::exchange(last_of_series[batch.series], now), now);
        }
        return Result<void>();
      };
      cursor.emplace(context, request, *choose_fields(*context.catalog, "air", {"n", "s"}),
                     SeriesCursor::Hints{.order = order, .early = add, .bytes_max = bytes_max});
      while (*cursor->next_group()) {
        if (any_order_) cursor->allow_any_order();
        while (const Batch* const batch = *cursor->next()) {
          DUNLIN_TRY(add(*batch));
          if (lines.size() >= limit) return {};
        }
      }
      return {};
    };
    EXPECT_TRUE(reader.scan(std::chrono::minutes(5), take).ok());
    decoded_ = reader.segments_decoded();
    return lines;
  }

  void expect_all_in_order() {
    for (int round = 0; round < 8; ++round) {
      const bool newest_first = round % 2 == 1;
      Selector request{.reversed = round % 4 >= 2};
      if (round >= 4) request.time_min = kStart + below(300) * kSecond;
      if (round >= 4) request.time_max = clock_ - below(300) * kSecond;
      std::vector<Line> expected = written_;
      std::erase_if(expected, [&](const Line& line) {
        return std::get<1>(line) < request.time_min || std::get<1>(line) > request.time_max;
      });
      std::vector<Line> lines =
          read(request, newest_first ? Order::newest_first : Order::oldest_first,
               round % 3 == 0 ? 1 << 20 : 6000);
      EXPECT_TRUE(std::ranges::is_sorted(lines, {}, [&](const Line& line) {
        return std::pair(std::get<0>(line)[0] * (request.reversed ? -1 : 1),
                         std::get<1>(line) * (newest_first ? -1 : 1));
      })) << round;
      std::ranges::sort(expected);
      std::ranges::sort(lines);
      EXPECT_TRUE(lines == expected) << round << ": " << lines.size() << " of " << expected.size();
      lines = read(request, newest_first ? Order::any : Order::by_series, 6000);
      std::ranges::sort(lines);
      EXPECT_TRUE(lines == expected) << round << ": " << lines.size() << " of " << expected.size();
    }
  }

  std::int64_t below(std::uint64_t limit) {
    return static_cast<std::int64_t>(random_.below(limit));
  }

  Random random_{7};
  std::deque<storage::fleet::Origin> origins_;
  std::vector<Line> written_;
  UtcMicros clock_ = kStart;
  std::uint64_t decoded_ = 0;
  bool any_order_ = false;
};

TEST_F(OrderedReadings, ComeOnceAndInOrderWithinAnyMemory) {
  write(16);
  expect_all_in_order();
  ASSERT_TRUE(test::compact_all(*store_, {.merges = false}).ok());
  expect_all_in_order();
  write(8);
  expect_all_in_order();
}

TEST_F(OrderedReadings, InAnyOrderEachChunkIsDecodedOnce) {
  write(16);
  ASSERT_TRUE(test::compact_all(*store_).ok());
  write(1);
  any_order_ = true;
  std::vector<Line> lines = read({}, Order::oldest_first, 6000);
  EXPECT_EQ(decoded_, 2 * 9 + 1U);
  std::ranges::sort(lines);
  std::ranges::sort(written_);
  EXPECT_TRUE(lines == written_);
}

TEST_F(OrderedReadings, ACallerThatStopsEarlySparesTheOtherChunks) {
  for (int block = 0; block < 6; ++block) {
    write(4);
    clock_ += 1000 * kSecond;
    ASSERT_TRUE(test::compact_all(*store_, {.merges = false}).ok());
  }
  const Selector one_room{.where = {{"room", {"a"}}}};
  read(one_room, Order::newest_first, 1 << 20);
  const std::uint64_t for_all = decoded_;
  EXPECT_FALSE(read(one_room, Order::newest_first, 1 << 20, 1).empty());
  EXPECT_LT(decoded_, for_all / 3);
}

}  // namespace
}  // namespace dunlin::query
