// check: medium -- Seeds/*/[2-9]
#include "common/query/sql/latest_table.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cmath>

#include "common/base/random.h"
#include "common/query/query.h"
#include "common/series/snapshot.h"
#include "tests/support/compaction.h"
#include "tests/unit/common/storage/fleet_fixture.h"

namespace dunlin::query {
namespace {

using storage::fleet::FleetTest;
using storage::fleet::Origin;

class LatestTest : public FleetTest {
 protected:
  static void define_air(Origin& origin) {
    origin.define(1, 1,
                  {"air",
                   {{"t", FieldType::decimal, "Cel", 1},
                    {"h", FieldType::float64, "%", 0},
                    {"s", FieldType::text, "", 0}}});
  }
  // Returns one reading in which only the field `t` has a value.
  static Samples t_at(std::int64_t time, std::int64_t tenths) {
    Samples samples{.stream = 1, .boot = {}, .base = time, .rows = Rows(3)};
    samples.rows.begin_row(time);
    samples.rows.add_integer(tenths);
    samples.rows.add_missing();
    samples.rows.add_missing();
    return samples;
  }
  std::string answer(const std::string& sql) {
    Result<Reader> reader = Reader::open(path_);
    const Result<Table> table = reader->query(sql);
    decoded_ = reader->segments_decoded();
    return table.ok() ? text_of_rows(*table) : table.error().context;
  }
  static std::string text_of_rows(const Table& table) {
    std::string out;
    for (const auto& row : table.rows) {
      for (const Value& value : row) {
        if (const auto* integer = std::get_if<std::int64_t>(&value))
          out += std::to_string(*integer);
        if (const auto* real = std::get_if<double>(&value)) out += std::to_string(*real);
        if (const auto* text = std::get_if<std::string>(&value)) out += *text;
        out += ' ';
      }
      out += "| ";
    }
    return out;
  }
  std::uint64_t decoded_ = 0;  // segments that the last query decoded
};

// Devices with random readings: late ones, missing values, several epochs, boots without a clock
// and devices that stopped long ago.
class LatestAnswers : public LatestTest, public testing::WithParamInterface<int> {
 protected:
  void write(Origin& origin, std::int64_t clock, int entries) {
    define_air(origin);
    // Map the uptime of boot 1 to UTC. Boot 2 gets no such mapping, so its readings have no time.
    origin.append(kControlTrack, {TimeAnchor{.boot = 1, .boot_id = "b", .utc_us = clock}});
    origin.flush(kControlTrack);
    const std::int64_t start = clock;
    Seq last = 0;
    for (int entry = 1; entry <= entries; ++entry) {
      Samples samples{.stream = 1, .boot = {}, .base = clock, .rows = Rows(3)};
      if (random_.below(8) == 0) samples.boot = 1 + random_.below(2);
      for (std::uint64_t i = random_.below(4) + 1; i > 0; --i) {
        clock += 1 + static_cast<std::int64_t>(random_.below(40 * kSecond));
        const std::uint64_t late = random_.below(5) == 0 ? random_.below(kHourMicros) : 0;
        samples.rows.begin_row(samples.boot ? clock - start
                                            : clock - static_cast<std::int64_t>(late));
        if (random_.below(3) == 0) {
          samples.rows.add_integer(static_cast<std::int64_t>(random_.below(500)));
        } else {
          samples.rows.add_missing();
        }
        samples.rows.add_real(random_.below(9) == 0 ? std::nan("")
                                                    : static_cast<double>(random_.below(100)));
        if (random_.below(90) == 0) {
          samples.rows.add_text(std::to_string(random_.below(1000)));
        } else {
          samples.rows.add_missing();
        }
      }
      last = origin.append({samples});
      if (entry == entries - 1 || (entry < entries && random_.below(3) == 0)) origin.flush();
    }
    origin.store(last - 3, last);  // store a segment that overlaps earlier ones
  }
  Random random_{static_cast<std::uint64_t>(GetParam())};
};

TEST_P(LatestAnswers, MatchAPlainQuery) {
  if (GetParam() % 2 == 0) open_as_gateway();
  for (std::uint64_t device = 0; device < 7; ++device) {
    Origin origin(*store_, 10 + device);
    const bool dead = device >= 5;
    write(origin, kStart - (dead ? 500 * kHourMicros : 0), dead ? 30 : 60);
    if (device % 2 == 1) {  // every second device loses its database and starts new logs
      origin.set_epoch(100 + device);
      write(origin, kStart + static_cast<std::int64_t>(random_.below(kHourMicros)), 20);
    }
  }
  if (GetParam() % 4 == 0) {
    ASSERT_TRUE(test::compact_all(*store_).ok());
  }
  const std::string order = " ORDER BY device, node, instr('ths', field)";
  const auto plain = [&](const std::string& fields) {
    return answer(
        "SELECT time, node, device, field, value, stream, tags FROM (SELECT *, row_number() OVER "
        "(PARTITION BY "
        "node, field ORDER BY nth) AS newer FROM (SELECT *, dense_rank() OVER (PARTITION BY node "
        "ORDER BY time DESC, epoch, seq, \"row\") AS nth FROM samples WHERE stream = 'air' AND "
        "time IS NOT NULL) WHERE value IS NOT NULL AND field IN (" +
        fields + ")) WHERE newer = 1" + order);
  };
  const std::string all = plain("'t', 'h', 's'");
  EXPECT_GT(std::ranges::count(all, '|'), 14);
  EXPECT_EQ(answer("SELECT * FROM latest('air')"), all);
  EXPECT_EQ(answer("SELECT * FROM latest('air', '*')"), all);
  EXPECT_EQ(answer("SELECT * FROM latest('air', 's, t')" + order), plain("'t', 's'"));
  EXPECT_EQ(answer("SELECT * FROM latest('air', 's')"), plain("'s'"));
}

INSTANTIATE_TEST_SUITE_P(Seeds, LatestAnswers, testing::Range(1, 9));

TEST_F(LatestTest, DecodesOnlyTheNewestSegments) {
  open_as_gateway();
  constexpr int kDevices = 5, kReadings = 12;
  std::vector<std::unique_ptr<Origin>> devices;
  for (int i = 0; i < kDevices; ++i) {
    devices.push_back(std::make_unique<Origin>(*store_, 10 + static_cast<std::uint64_t>(i)));
    define_air(*devices.back());
  }
  for (int reading = 0; reading < kReadings; ++reading) {
    for (const auto& device : devices) {
      device->append({t_at(kStart + reading * kSecond, reading)});
      device->flush();
    }
  }
  EXPECT_EQ(answer("SELECT count(*), min(value), max(value) FROM latest('air', 't')"),
            "5 1.100000 1.100000 | ");
  EXPECT_EQ(decoded_, kDevices);
  EXPECT_EQ(
      answer("SELECT value FROM latest('air', 't') WHERE node = '" + devices[3]->node() + "'"),
      "1.100000 | ");
  EXPECT_EQ(decoded_, 1);
  EXPECT_EQ(answer("SELECT value FROM latest('air', 't') WHERE device = 'nobody'"), "");
  EXPECT_EQ(decoded_, 0);
}

TEST_F(LatestTest, SortsOlderSegmentsOnlyIfItNeedsThem) {
  open_as_gateway();
  constexpr int kSegments = 100;
  Origin origin(*store_, 10);
  define_air(origin);
  for (int i = 0; i < kSegments; ++i) {
    origin.append({t_at(kStart + (i == 7 ? kSegments : i / 3), i)});
    origin.flush();
  }
  // Returns how many instructions SQLite has run in cached statements that sort.
  const auto steps_of = [&](const std::string& sql) {
    Result<Reader> reader = Reader::open(path_);
    EXPECT_TRUE(reader->query(sql).ok());
    int steps = 0;
    const auto count = [&](Snapshot& snapshot) {
      for (sqlite3_stmt* each = nullptr;
           (each = sqlite3_next_stmt(snapshot.db->raw(), each)) != nullptr;) {
        if (sqlite3_stmt_status(each, SQLITE_STMTSTATUS_SORT, 0) > 0)
          steps += sqlite3_stmt_status(each, SQLITE_STMTSTATUS_VM_STEP, 0);
      }
      return Result<void>();
    };
    EXPECT_TRUE(reader->scan(std::chrono::minutes(1), count).ok());
    return steps;
  };
  const std::string dense = "SELECT value FROM latest('air', 't')";
  const std::string sparse = "SELECT value FROM latest('air')";
  EXPECT_EQ(answer(dense), "0.700000 | ");
  EXPECT_EQ(decoded_, 1);
  EXPECT_EQ(answer(sparse), "0.700000 | ");
  EXPECT_EQ(decoded_, kSegments);
  EXPECT_LT(2 * steps_of(dense), steps_of(sparse));
}

TEST_F(LatestTest, FindsTheHeadsOfManyLogs) {
  open_as_gateway();
  for (int i = 0; i < 20; ++i) {
    Origin origin(*store_, 10 + static_cast<std::uint64_t>(i));
    define_air(origin);
    origin.append({t_at(kStart, 10)});
    origin.flush();
    if (i == 5) {
      ASSERT_TRUE(test::compact_all(*store_).ok());
    }
  }
  EXPECT_EQ(answer("SELECT count(*) FROM latest('air')"), "20 | ");
}

TEST_F(LatestTest, DecodesASegmentOfManyStreamsOnce) {
  open_as_gateway();
  constexpr std::uint64_t kStreams = 40;
  Origin receiver(*store_, 10), plain(*store_, 11);
  define_air(plain);
  plain.append({t_at(kStart, 7)});
  plain.flush();
  for (std::uint64_t id = 1; id <= kStreams; ++id) {
    receiver.define(id, 1,
                    {"car" + std::to_string(100 + id),
                     {{"t", FieldType::decimal, "Cel", 1},
                      {"h", FieldType::float64, "%", 0},
                      {"s", FieldType::text, "", 0}}});
  }
  const auto write = [&](std::int64_t time, std::uint64_t step) {
    for (std::uint64_t id = 1; id <= kStreams; id += step) {
      Samples samples = t_at(kStart + time, time + static_cast<std::int64_t>(id));
      samples.stream = id;
      receiver.append({std::move(samples)});
    }
    receiver.flush();
  };
  const auto one_by_one = [&] {
    std::string rows = answer("SELECT * FROM latest('air')");
    for (std::uint64_t id = 1; id <= kStreams; ++id)
      rows += answer("SELECT * FROM latest('car" + std::to_string(100 + id) + "')");
    return rows;
  };
  write(200, 1);
  write(300, 2);
  const std::string all = answer("SELECT * FROM latest('*')");
  EXPECT_EQ(decoded_, 3);
  EXPECT_EQ(std::ranges::count(all, '|'), kStreams + 1);
  EXPECT_EQ(all, one_by_one());

  ASSERT_TRUE(test::compact_all(*store_).ok());
  write(100, 3);  // these readings are older than the packed ones
  write(400, 5);
  EXPECT_EQ(answer("SELECT * FROM latest('*')"), one_by_one());
  EXPECT_EQ(answer("SELECT count(*) FROM latest('*') WHERE node = '" + plain.node() + "'"), "1 | ");
}

TEST_F(LatestTest, FindsDevicesThatStoppedLongAgo) {
  open_as_gateway();
  Origin dead(*store_, 10), live(*store_, 11);
  define_air(dead);
  define_air(live);
  for (int reading = 0; reading < 5; ++reading) {
    dead.append({t_at(kStart + reading, reading)});
    dead.flush();
  }
  for (int reading = 0; reading < 400; ++reading) {
    live.append({t_at(kStart + kHourMicros + reading, reading)});
    live.flush();
  }
  EXPECT_EQ(answer("SELECT time - " + std::to_string(kStart) +
                   ", value FROM latest('air', 't') ORDER BY time"),
            "4 0.400000 | " + std::to_string(kHourMicros + 399) + " 39.900000 | ");
  EXPECT_EQ(decoded_, 2);
  EXPECT_EQ(answer("SELECT t FROM stream_air WHERE node = '" + dead.node() +
                   "' ORDER BY time DESC LIMIT 3"),
            "0.400000 | 0.300000 | 0.200000 | ");
  EXPECT_EQ(
      answer("SELECT t FROM stream_air WHERE node = '" + live.node() + "' ORDER BY time LIMIT 2"),
      "0.000000 | 0.100000 | ");
}

TEST_F(LatestTest, RevokedEntriesDoNotCount) {
  Origin authority(*store_, 9), origin(*store_, 1);
  storage::LogStore::Options options{.path = path_, .fresh_epoch = Epoch{1}};
  options.authority = authority.log().node;
  *store_ = *storage::LogStore::open(options, own_key_->node(), *verifier_, nullptr);
  define_air(origin);
  for (int i = 1; i <= 5; ++i) origin.append({t_at(kStart + i, i)});
  origin.flush();
  EXPECT_EQ(answer("SELECT value FROM latest('air')"), "0.500000 | ");
  authority.append(kControlTrack, {Revoke{origin.log().node, {{Epoch{1}, kSamplesTrack, 3, {}}}}});
  authority.flush(kControlTrack);
  EXPECT_EQ(answer("SELECT value FROM latest('air')"), "0.300000 | ");
}

TEST_F(LatestTest, AStreamWithoutReadingsHasNoRow) {
  Origin origin(*store_, 10);
  define_air(origin);
  EXPECT_EQ(answer("SELECT * FROM latest('air')"), "");
}

}  // namespace
}  // namespace dunlin::query
