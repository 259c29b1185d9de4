#include "gateway/history/packer.h"

#include <gmock/gmock.h>
#include <rapidcheck/gtest.h>

#include <filesystem>
#include <fstream>

#include "common/core/codec/log_state_codec.h"
#include "common/query/query.h"
#include "common/series/read_set.h"
#include "common/series/rollup_codec.h"
#include "tests/support/compaction.h"
#include "tests/support/generators.h"
#include "tests/unit/common/storage/fleet_fixture.h"

namespace dunlin::gateway::blocks {
namespace {

using query::kDayMicros;
using query::kHourMicros;
using std::chrono::seconds;
using storage::fleet::FleetTest;
using storage::fleet::Origin;
using testing::HasSubstr;

class PackerTest : public FleetTest {
 protected:
  PackerTest() : origin_(*store_, 7) {
    open_as_gateway();
    origin_.define(1, 1,
                   {"air", {{"t", FieldType::decimal, "Cel", 1}, {"room", FieldType::tag, "", 0}}});
  }

  Seq append(std::int64_t time, std::int64_t tenths, const std::vector<std::string>& rooms) {
    Samples samples{.stream = 1, .boot = {}, .base = time, .rows = Rows(2)};
    for (const std::string& room : rooms) {
      samples.rows.begin_row(time);
      samples.rows.add_integer(tenths);
      samples.rows.add_text(room);
    }
    return origin_.append({samples});
  }
  // Stores a reading an hour for each room, as one segment of 24 entries.
  void write_day(std::int64_t day, const std::vector<std::string>& rooms = {"hall"}) {
    for (std::int64_t hour = 0; hour < 24; ++hour)
      append(day * kDayMicros + hour * kHourMicros, day * 10, rooms);
    origin_.flush();
  }
  // Makes a block of each day.
  void write_blocks(std::int64_t first, std::int64_t last) {
    for (std::int64_t day = first; day <= last; ++day) {
      write_day(day);
      pack({.block_bytes = 1});
    }
  }
  void pack(const Limits& limits = {}) {
    const Result<void> packed = test::compact_all(*store_, limits);
    ASSERT_TRUE(packed.ok()) << packed.error().message();
  }
  // Deletes the oldest block or segment, as retention does, and returns its entries.
  Interval release() {
    const std::vector<OldSegment> old = *store_->first_arrived(1);
    EXPECT_EQ(old.size(), 1U);
    EXPECT_TRUE(store_->commit({.releases = {old.at(0).release}}).ok());
    return old.at(0).release.interval;
  }
  // Returns the first column of each row.
  std::string answer(const std::string& sql) {
    Result<query::Reader> reader = query::Reader::open(path_);
    const Result<query::Table> table = reader->query(
        "SELECT CAST(x AS TEXT) FROM (SELECT NULL AS x WHERE 0 UNION ALL SELECT * FROM (" + sql +
        "))");
    if (!table.ok()) return table.error().message();
    decoded_ = reader->segments_decoded();
    std::string out;
    for (const auto& row : table->rows)
      out += (out.empty() ? "" : " ") + std::get<std::string>(row[0]);
    return out;
  }
  // Returns "DAY:COUNT:MEAN" of each day.
  std::string days() {
    return answer(
        "SELECT (time / 86400000000) || ':' || count || ':' || CAST(mean AS INTEGER) FROM "
        "series('air', 't', '1d')");
  }
  std::string blocks() {
    return answer("SELECT first || '-' || last FROM log_blocks WHERE state = 0 ORDER BY first");
  }
  static std::vector<std::string> numbered(const std::string& name, int first, int count) {
    std::vector<std::string> names;
    for (int i = first; i < first + count; ++i) names.push_back(name + std::to_string(i));
    return names;
  }

  Origin origin_;
  std::uint64_t decoded_ = 0;
};

TEST_F(PackerTest, WaitsUntilALogHasEnoughReadingsOrGoesQuiet) {
  Packer packer = *test::open_packer(*store_);
  Instant now{};
  const auto pass = [&](int count) {
    for (int i = 0; i < count; ++i) ASSERT_TRUE(packer.tick(now += seconds(1)).ok());
  };
  write_day(1, numbered("room", 0, 10));
  pass(60);
  EXPECT_EQ(blocks(), "") << "240 readings are too few";
  EXPECT_EQ(packer.pending(), 0U);
  write_day(2, numbered("room", 0, 40));
  pass(4);
  EXPECT_EQ(blocks(), "") << "rules and sinks read new segments first";
  EXPECT_EQ(packer.pending(), 1U);
  pass(3);
  EXPECT_EQ(blocks(), "1-48");
  pass(10);
  EXPECT_EQ(packer.pending(), 0U);
  write_day(3, numbered("room", 0, 20));
  pass(60);
  EXPECT_EQ(blocks(), "1-48") << "a quiet log is packed to its end only once an hour";
  now += std::chrono::hours(1);
  pass(1);
  EXPECT_EQ(blocks(), "1-72");
}

TEST_F(PackerTest, TheWarningOfAFullDiskEndsEvenIfTheLogNeverGoesQuietAgain) {
  bool full = true;
  Packer packer = *Packer::open(path_, {}, [&](const Packer::Task& task, bool) -> Result<void> {
    if (full) return {Errc::storage_full, "no room"};
    return task(*store_);
  });
  Instant now{};
  write_day(1, numbered("room", 0, 20));
  for (int i = 0; i < 15; ++i) (void)packer.tick(now += seconds(1));
  ASSERT_EQ(packer.problems().size(), 1U);
  full = false;
  for (int i = 0; i < 70; ++i) {
    append(2 * kDayMicros + i, 0, {"hall"});
    origin_.flush();
    ASSERT_TRUE(packer.tick(now += seconds(1)).ok());
  }
  EXPECT_EQ(packer.problems().size(), 0U);
}

TEST_F(PackerTest, PacksAFewReadingsLongBeforeTheyExpire) {
  Packer packer = *test::open_packer(*store_, {.span = {{kSamplesTrack, std::chrono::hours(2)}}});
  Instant now{};
  for (std::int64_t day = 1; day <= 2; ++day) {
    write_day(day);
    ASSERT_TRUE(store_->pass({}, {}).ok());
    ASSERT_TRUE(store_->pass(std::chrono::minutes(90), {}).ok());
    for (int i = 0; i < 8; ++i) ASSERT_TRUE(packer.tick(now += seconds(1)).ok());
  }
  EXPECT_EQ(blocks(), "1-24 25-48") << "they arrived too far apart to share a block";
}

TEST_F(PackerTest, AQuestionAboutOneSeriesDecodesOnlyItsChunks) {
  for (std::int64_t i = 0; i < 400; ++i) append(i * 10 * kSecond, i, numbered("room", 0, 20));
  origin_.flush();
  pack();
  EXPECT_EQ(answer("SELECT count(t) FROM air WHERE room = 'room7'"), "400");
  EXPECT_EQ(decoded_, 1U);
  EXPECT_EQ(answer("SELECT sum(t) FROM air('1h', 'count')"), "8000");
  EXPECT_EQ(decoded_, 0U) << "chunks have summaries";
  EXPECT_EQ(answer("SELECT count(*) || ' ' || min(t) FROM air('latest')"), "20 39.9");
  EXPECT_EQ(decoded_, 0U) << "the index has the newest values";
}

TEST_F(PackerTest, SummariesOutliveTheReadings) {
  write_blocks(1, 3);
  const std::uint64_t bytes = store_->log_bytes(origin_.log());
  EXPECT_EQ(release(), (Interval{1, 24}));
  EXPECT_LT(store_->log_bytes(origin_.log()), bytes * 3 / 4);
  for (int step = 0; step < 2; ++step) {
    EXPECT_EQ(days(), "1:24:1 2:24:2 3:24:3");
    EXPECT_EQ(answer("SELECT count(*) FROM air"), "48");
    pack({.block_bytes = 1});
  }
  EXPECT_EQ(answer("SELECT count(*) FROM log_parts"), "2");
  append(kDayMicros + 1, 260, {"hall"});
  origin_.flush();
  EXPECT_EQ(days(), "1:25:2 2:24:2 3:24:3") << "a late reading adds to a summary";
}

TEST_F(PackerTest, AnAnswerSaysThatRetentionHasCutIt) {
  const auto is_cut = [this](const std::string& sql) {
    Result<query::Reader> reader = query::Reader::open(path_);
    EXPECT_TRUE(reader->query(sql).ok()) << sql;
    return reader->read_set().expired;
  };
  write_blocks(1, 3);
  EXPECT_FALSE(is_cut("SELECT t FROM air"));
  release();
  for (int step = 0; step < 2; ++step) {
    EXPECT_TRUE(is_cut("SELECT t FROM air"));
    EXPECT_TRUE(is_cut("SELECT t FROM air('5m')"));
    EXPECT_TRUE(is_cut("SELECT t FROM air ORDER BY time LIMIT 1"));
    EXPECT_TRUE(is_cut("SELECT t FROM air ORDER BY time DESC"));
    EXPECT_FALSE(is_cut("SELECT t FROM air ORDER BY time DESC LIMIT 1"));
    EXPECT_FALSE(is_cut("SELECT t FROM air WHERE time >= " + std::to_string(2 * kDayMicros)));
    EXPECT_FALSE(is_cut("SELECT t FROM air('1h')"));
    EXPECT_FALSE(is_cut("SELECT t FROM air('latest')"));
    pack({.block_bytes = 1});
  }
}

TEST_F(PackerTest, RetentionLeavesABlockOfWhichItNamesOnlyAPart) {
  write_blocks(1, 2);
  const Release first = store_->first_arrived(1)->at(0).release;
  pack();
  ASSERT_EQ(blocks(), "1-48");
  ASSERT_TRUE(store_->commit({.releases = {first}}).ok());
  EXPECT_EQ(answer("SELECT count(*) FROM air"), "48");
  EXPECT_EQ(store_->state(origin_.log())->held().count(), 48U);
  EXPECT_EQ(release(), (Interval{1, 48}));
}

TEST_F(PackerTest, ABlockExpiresAlthoughASegmentOverlapsItsEnd) {
  write_blocks(1, 1);
  origin_.store(20, append(2 * kDayMicros, 20, {"hall"}));
  pack();
  EXPECT_EQ(days(), "1:24:1 2:1:2");
  EXPECT_EQ(release(), (Interval{1, 24}));
  EXPECT_EQ(days(), "1:24:1 2:1:2");
  EXPECT_EQ(release(), (Interval{20, 25}));
  EXPECT_EQ(answer("SELECT count(*) FROM air"), "0");
}

TEST_F(PackerTest, TheNewestValueReturnsWhenOneFromTheFutureExpires) {
  write_blocks(900, 900);
  write_blocks(2, 2);
  EXPECT_EQ(answer("SELECT t FROM air('latest')"), "900.0");
  release();
  pack({.block_bytes = 1});
  EXPECT_EQ(answer("SELECT t FROM air('latest')"), "2.0");
  write_blocks(1, 1);
  EXPECT_EQ(answer("SELECT t FROM air('latest')"), "2.0");
  EXPECT_EQ(decoded_, 0U);
}

TEST_F(PackerTest, ALongTextStaysOutOfTheIndex) {
  origin_.define(2, 1, {"notes", {{"text", FieldType::text, "", 0}}});
  for (std::size_t day = 1; day <= 3; ++day) {
    Samples samples{.stream = 2, .boot = {}, .base = 0, .rows = Rows(1)};
    samples.rows.begin_row(static_cast<std::int64_t>(day) * kDayMicros);
    samples.rows.add_text(std::string(1000 * day, 'x'));
    origin_.append({samples});
    origin_.flush();
    pack({.block_bytes = 1});
  }
  EXPECT_EQ(answer("SELECT length(newest) < 50 FROM series_index"), "1");
  EXPECT_EQ(answer("SELECT length(text) FROM notes('latest')"), "3000");
  EXPECT_EQ(decoded_, 1U);
}

TEST_F(PackerTest, AFullDiskStillDeletesReleasedReadings) {
  write_blocks(1, 1);
  release();
  bool full = true;
  int transactions = 0;
  const auto use_store = [&](const Packer::Task& task, bool) -> Result<void> {
    // Only the transaction that adds summaries fails. It is the third.
    if (++transactions == 3 && std::exchange(full, false)) return {Errc::storage_full, "full"};
    return task(*store_);
  };
  ASSERT_TRUE(Packer::open(path_, {}, use_store)->compact_all().ok());
  EXPECT_FALSE(full);
  EXPECT_EQ(answer("SELECT count(*) FROM log_parts"), "0");
  EXPECT_EQ(days(), "");
}

TEST_F(PackerTest, SeriesThatHaveEndedExpire) {
  write_day(1, {"hall", "car"});
  pack({.block_bytes = 1});
  write_blocks(2, 3);
  EXPECT_EQ(answer("SELECT room FROM air('latest')"), "car hall");
  release();
  pack({.block_bytes = 1});
  EXPECT_EQ(answer("SELECT room FROM air('latest')"), "hall");
  EXPECT_EQ(answer("SELECT DISTINCT room FROM air('1d')"), "car hall");
  pack({.block_bytes = 1, .summary_bytes = 1});
  EXPECT_EQ(days(), "2:24:2 3:24:3");
  EXPECT_EQ(answer("SELECT tags FROM series_index"), R"({"room":"hall"})");
  EXPECT_EQ(answer("SELECT count(*) FROM series_tags"), "2");
}

TEST_F(PackerTest, TooManySeriesAreStoredAndNamed) {
  write_blocks(1, 1);
  Packer packer = *test::open_packer(*store_, {.stream_series = 10});
  append(2 * kDayMicros, 5, numbered("car", 0, 300));
  append(2 * kDayMicros, 6, {"hall", "cellar"});
  origin_.flush();
  ASSERT_TRUE(packer.compact_all().ok());
  EXPECT_EQ(answer("SELECT count(*) FROM series_index"), "10");
  EXPECT_EQ(answer("SELECT count(*) FROM air('latest')"), "302");
  EXPECT_EQ(answer("SELECT t FROM air('latest') WHERE room IN ('hall', 'cellar')"), "0.6 0.6");
  ASSERT_EQ(packer.problems().size(), 1U);
  EXPECT_EQ(packer.problems()[0].code, "too_many_series");
  EXPECT_THAT(packer.problems()[0].cause, testing::AllOf(HasSubstr("air"), HasSubstr("room")));
}

TEST_F(PackerTest, BlocksOfShortChunksMergeBeyondTheSizeOfABlock) {
  for (std::int64_t time = 0; time < 4; ++time) {
    append(time, 5, numbered("room", 0, 100));
    origin_.flush();
    pack({.block_bytes = 1});
  }
  ASSERT_EQ(answer("SELECT sum(bytes) > 30000 FROM log_blocks"), "1");
  pack({.block_bytes = 15'000});
  EXPECT_EQ(blocks(), "1-4");
  EXPECT_EQ(answer("SELECT bytes < 15000 FROM log_blocks"), "1");
}

TEST_F(PackerTest, ManySeriesDoNotOutgrowASizeLimit) {
  constexpr std::uint64_t kBound = 1 << 20;
  for (int car = 0; car < 10'000; car += 1000) append(car, 5, numbered("car", car, 1000));
  origin_.flush();
  Limits limits;
  limits.bound_to(kBound);
  pack(limits);
  EXPECT_LT(*store_->used_bytes(), kBound / 3);
  EXPECT_EQ(answer("SELECT count(*) FROM air('latest')"), "10000");
  query::Reader reader = *query::Reader::open(path_);
  reader.limit_series(150);
  EXPECT_EQ(reader.query("SELECT * FROM latest('air')")->rows.size(), 150U);
  EXPECT_TRUE(reader.has_cut_series());
}

TEST_F(PackerTest, NearASizeLimitTheOlderSegmentsArePackedAtOnce) {
  write_blocks(1, 1);
  Packer packer = *test::open_packer(*store_, {.retained_bytes = 100});
  write_day(2);
  for (int segment = 0; segment < 4; ++segment)
    origin_.store(append(0, 0, {"hall"}), 49 + static_cast<Seq>(segment));
  for (int i = 0; i < 8; ++i) ASSERT_TRUE(packer.tick(Instant(seconds(i))).ok());
  EXPECT_EQ(answer("SELECT sum(readings) FROM log_blocks"), "52");
}

TEST_F(PackerTest, DamageToTheIndexIsFoundAndFalsifiesNoValue) {
  for (std::int64_t i = 0; i < 400; ++i) append(i * kSecond, i, {"hall"});
  origin_.flush();
  pack();
  const auto flipped = [](const std::string& column) {
    return column + " = CAST(substr(" + column + ", 1, 12) || x'07' || substr(" + column +
           ", 14) AS BLOB)";
  };
  for (const std::string& damage :
       {"log_chunks SET " + flipped("hours"), "series_index SET " + flipped("newest")}) {
    tamper("UPDATE " + damage);
    EXPECT_EQ(answer("SELECT t FROM air('1h', 'sum') UNION ALL SELECT t FROM air('latest')"),
              "7980.0 39.9");
  }
  tamper("UPDATE log_chunks SET hours = x''; UPDATE series_index SET newest = x''");
  ASSERT_TRUE(store_->scrub(~0ULL).ok());
  for (const auto& [damage, repair] :
       {std::pair("log_chunks SET time_max = time_max - 1",
                  "log_chunks SET time_max = time_max + 1"),
        std::pair("series_index SET tags = upper(tags)", "series_index SET tags = lower(tags)")}) {
    tamper(std::string("UPDATE ") + damage);
    EXPECT_EQ(store_->scrub(~0ULL).error().code, Errc::corrupt) << damage;
    tamper(std::string("UPDATE ") + repair);
  }
}

TEST_F(PackerTest, TagsMayHaveTheNamesOfColumns) {
  StreamSchema schema{"disk", {{"used", FieldType::int64, "", 0}}};
  Samples samples{.stream = 2, .boot = {}, .base = 0, .rows = Rows(5)};
  samples.rows.begin_row(kStart);
  samples.rows.add_integer(7);
  for (const std::string name : {"device", "name", "time", "row"}) {
    schema.fields.push_back({name, FieldType::tag, "", 0});
    samples.rows.add_text("my " + name);
  }
  origin_.define(2, 1, schema);
  origin_.append({samples});
  origin_.flush();
  pack();
  EXPECT_EQ(answer("SELECT name FROM pragma_table_info('disk')"),
            "time device_name device name time_tag row used");
  for (const std::string table : {"disk", "disk('latest')", "disk('1h', 'last')"}) {
    EXPECT_EQ(answer("SELECT device_name || used FROM " + table +
                     " WHERE device = 'my device'"
                     " AND name = 'my name' AND time_tag = 'my time' AND \"row\" = 'my row'"),
              "node7");
  }
  EXPECT_EQ(answer("SELECT name || ', ' || name_2 FROM stream_disk"), "node, my name");
}

// An agent stored the room as a text field.
TEST_F(PackerTest, AConditionFindsANameAsTagAndAsField) {
  origin_.define(2, 2,
                 {"air", {{"t", FieldType::decimal, "Cel", 1}, {"room", FieldType::text, "", 0}}});
  Samples old{.stream = 2, .boot = {}, .base = 0, .rows = Rows(2)};
  old.rows.begin_row(1);
  old.rows.add_integer(10);
  old.rows.add_text("hall");
  origin_.append({old});
  append(2, 20, {"hall", "cellar"});
  origin_.flush();
  pack();
  EXPECT_EQ(answer("SELECT t FROM air WHERE room = 'hall' ORDER BY t"), "1.0 2.0");
  // The old readings form one series without tags, whichever rooms they are from.
  EXPECT_EQ(answer("SELECT ifnull(room, '-') || t FROM air('latest') ORDER BY 1"),
            "-1.0 cellar2.0 hall2.0");
  EXPECT_EQ(answer("SELECT ifnull(room, '-') FROM air('all', 'count') ORDER BY 1"),
            "- cellar hall");
  EXPECT_THAT(answer("SELECT t FROM air('all', 'min', 'max')"), HasSubstr("aggregate twice"));
}

TEST_F(PackerTest, ATypedRequestNamesAnUnknownTag) {
  write_day(1);
  query::Reader reader = *query::Reader::open(path_);
  query::SeriesRequest grouped{{}, "air"}, hourly{{}, "air"};
  grouped.group_by = {{"rooms"}};
  hourly.bucket = kHourMicros;
  EXPECT_EQ(reader.series(grouped).error().context, "the stream 'air' has no tag 'rooms'");
  EXPECT_EQ(reader.series(hourly, {.rows_max = 23}).error().code, Errc::too_large);
}

TEST_F(PackerTest, ARevocationEndsInsideABlock) {
  write_blocks(1, 3);
  pack();
  ASSERT_EQ(blocks(), "1-72");
  const Revoke revoke{origin_.log().node, {{origin_.log().epoch, kSamplesTrack, 30, {}}}};
  ASSERT_TRUE(store_->commit({.revocations = {{Hlc::of(1, 0), revoke}}}).ok());
  EXPECT_EQ(days(), "1:24:1 2:6:2");
  EXPECT_EQ(answer("SELECT t FROM air('latest')"), "2.0");
  EXPECT_EQ(answer("SELECT count(*) FROM air"), "30");
}

TEST_F(PackerTest, AFollowerGetsPackedSegments) {
  write_blocks(1, 2);
  query::Follower follower = *query::Follower::open(path_);
  const query::FollowedLog log = follower.poll()->at(0);
  IntervalSet taken;
  taken.insert({1, 24});
  const std::vector<Entry> entries = *(*follower.next(log, taken))->entries();
  ASSERT_EQ(entries.size(), 24U);
  EXPECT_EQ(std::get<Samples>(entries[0].ops[0]).rows.time(0), 2 * kDayMicros);
}

// A member may sign anything: cells that contradict their definition, or times at the very ends.
TEST_F(PackerTest, AnyEntriesComeBackBitForBit) {
  Seq last = 0;
  EXPECT_TRUE(rc::check([&] {
    for (Entry& entry : test::any_entries(1)) {
      for (Op& op : entry.ops) {
        auto* samples = std::get_if<Samples>(&op);
        if (samples != nullptr && test::one_in(2)) samples->stream = 1;
      }
      last = origin_.append(std::move(entry.ops));
    }
    origin_.flush();
    if (last % 16 == 0) pack();
  }));
  pack();
  EXPECT_EQ(answer("SELECT count(*) FROM segments WHERE readings > 0 AND streams <> x''"), "0");
  const std::vector<StoredSegment> segments = *store_->read(origin_.log(), {1, last}, ~0ULL);
  ASSERT_FALSE(segments.empty());
  for (const StoredSegment& segment : segments) {
    EXPECT_EQ(decode_segment(*parse_segment(segment.bytes))->info.after,
              origin_.hash_of(segment.interval.last));
  }
  EXPECT_EQ(answer("SELECT coalesce(sum(t), 0) FROM air('1h', 'count')"),
            answer("SELECT count(t) FROM air WHERE time IS NOT NULL"));
}

TEST_F(PackerTest, ADamagedSegmentStaysLoose) {
  // These segments have too many entries to be merged.
  for (std::int64_t day = 1; day <= 3; ++day) {
    for (std::int64_t i = 0; i < 1100; ++i) append(day * kDayMicros + i, i, {"hall"});
    origin_.flush();
  }
  // The last byte before the signature belongs to the clocks, which only the hash protects.
  tamper(
      "UPDATE segments SET body = CAST(substr(body, 1, length(body) - 67) || x'02' ||"
      " substr(body, -66) AS BLOB) WHERE first = 1101");
  Packer packer = *test::open_packer(*store_);
  EXPECT_EQ(packer.compact_all().error().code, Errc::bad_hash);
  EXPECT_EQ(blocks(), "1-1100 2201-3300");
}

TEST_F(PackerTest, SalvageKeepsTheSoundBlocksAndLeavesTheRestToPeers) {
  write_blocks(1, 3);
  tamper(
      "UPDATE log_parts SET body = CAST(substr(body, 1, 30) || x'ff' || substr(body, 32) AS BLOB) "
      "WHERE id = 2");
  EXPECT_EQ(store_->scrub(~0ULL).error().code, Errc::corrupt);
  const storage::LogStore::Options options = store_->options();
  store_.reset();
  storage::LogStore::suspect(path_);
  std::optional<storage::Salvage> salvage;
  const auto store = storage::LogStore::open(options, own_key_->node(), *verifier_, &salvage);
  ASSERT_TRUE(store.ok() && salvage);
  EXPECT_EQ(days(), "1:24:1 3:24:3");
  EXPECT_EQ(store->state(origin_.log())->missing_count(), 24U);
}

}  // namespace
}  // namespace dunlin::gateway::blocks
