#include <gmock/gmock.h>

#include "common/base/random.h"
#include "common/query/query.h"
#include "common/storage/logs/log_file.h"
#include "tests/support/compaction.h"
#include "tests/unit/common/storage/fleet_fixture.h"

namespace dunlin::gateway::history {
namespace {

using std::chrono::seconds;

class NewChunksTest : public storage::fleet::FleetTest {
 protected:
  void SetUp() override {
    open_as_gateway();
    StreamSchema schema{"air",
                        {{"_db", FieldType::tag, "", 0},
                         {"room", FieldType::tag, "", 0},
                         {"t", FieldType::float64, "", 0},
                         {"n", FieldType::int64, "", 0}}};
    origin_.define(1, 1, schema);
    schema.fields.push_back({"note", FieldType::text, "", 0});
    origin_.define(2, 2, schema);
    db_ = storage::open_log_file(path_).value();
    compactor_ = *test::open_compactor(*store_, {.use_store = [this](const Options::Task& task) {
      const Result<void> done = task(*store_);
      dirty_ += number("SELECT sum(dirty) FROM history_series");
      return done;
    }});
  }

  // Stores a point for each room and second, as one entry for each second.
  // NOLINTNEXTLINE(bugprone-easily-swappable-parameters)
  void write(UtcMicros from, int count, int rooms) {
    for (int i = 0; i < count; ++i) {
      Samples samples{1, {}, from, Rows(4)};
      for (int room = 0; room < rooms; ++room) {
        samples.rows.begin_row(from + i * kSecond);
        samples.rows.add_text("home");
        samples.rows.add_text("room" + std::to_string(room));
        samples.rows.add_real(static_cast<double>(random_.below(300)) / 10);
        samples.rows.add_integer(i);
      }
      origin_.append({samples});
    }
    origin_.flush();
  }
  void pass(int count) {
    for (int i = 0; i < count; ++i)
      ASSERT_TRUE(compactor_.value().tick(now_ += seconds(1), kNow).ok());
  }
  std::int64_t number(const std::string& sql) { return db_.query_integer(sql).value(); }
  std::int64_t chunks_ever() {
    return number("SELECT max(seq) FROM sqlite_sequence WHERE name = 'history_chunks'");
  }
  std::string answer(const std::string& sql) {
    const auto table = query::Reader::open(path_)->query(sql, {}, {.rows_max = 100'000});
    if (!table.ok()) return table.error().message();
    std::string out;
    for (const auto& row : table->rows) out += std::get<std::string>(row[0]) + "\n";
    return out;
  }

  static constexpr UtcMicros kNow = kStart + series::kDayMicros;
  storage::fleet::Origin origin_{*store_, 7};
  storage::Connection db_;
  std::optional<Compactor> compactor_;
  Random random_{1};
  Instant now_{};
  std::int64_t dirty_ = 0;  // sums up the dirty series after each transaction
};

TEST_F(NewChunksTest, ABacklogIsWrittenOnce) {
  for (int second = 0; second < 8; ++second) {
    write(kStart + second * kSecond * 30, 30, 200);
    pass(1);
  }
  EXPECT_EQ(chunks_ever(), 0);
  pass(15);
  EXPECT_EQ(chunks_ever(), 200);
  EXPECT_EQ(number("SELECT count(*) FROM history_chunks"), 200);
  EXPECT_EQ(number("SELECT count(*) FROM history_derived"), 200);
  EXPECT_LT(number("SELECT sum(bytes) FROM history_index"), 3 * 240 * 200);
  EXPECT_EQ(dirty_, 0);
  EXPECT_EQ(answer("SELECT count(*) || '' FROM air"), "48000\n");
}

TEST_F(NewChunksTest, LiveReadingsDoNotWaitForMore) {
  for (int second = 0; second < 7; ++second) {
    write(kNow + second * kSecond * 30, 30, 200);
    pass(1);
  }
  EXPECT_EQ(chunks_ever(), 200);
}

TEST_F(NewChunksTest, ABacklogWaitsForAtMostHalfAMinute) {
  write(kStart, 10, 200);
  pass(5);
  write(kStart + 10 * kSecond, 125, 200);
  for (int second = 0; second < 31; ++second) {
    EXPECT_EQ(chunks_ever(), 0);
    write(kStart + (200 + 2 * second) * kSecond, 2, 200);
    pass(1);
  }
  EXPECT_EQ(chunks_ever(), 200);
}

TEST_F(NewChunksTest, TheEighthShortChunkTakesInTheOthers) {
  for (int round = 0; round < 8; ++round) {
    write(kNow + round * kSecond * 110, 110, 10);
    pass(5);
  }
  write(kNow + 1000 * kSecond, 1, 1);
  pass(1);
  EXPECT_EQ(number("SELECT count(*) FROM history_chunks"), 10);
  EXPECT_EQ(chunks_ever(), 80);
  EXPECT_EQ(dirty_, 0);
}

class NewChunksSeeds : public NewChunksTest, public testing::WithParamInterface<int> {
 protected:
  // NOLINTNEXTLINE(bugprone-easily-swappable-parameters)
  void add_row(Samples& samples, UtcMicros time, std::uint64_t room) {
    Rows& rows = samples.rows;
    rows.begin_row(time);
    rows.add_text("home");
    room == 0 ? rows.add_missing() : rows.add_text("room" + std::to_string(room));
    const auto any = static_cast<double>(random_.below(100'000));
    const std::array reals{any / 100, any / 7, -0.0, -any, 1e300, any / 1e9};
    random_.below(9) == 0 ? rows.add_missing() : rows.add_real(reals[random_.below(room * 2 + 1)]);
    const std::array<std::int64_t, 4> integers{time / kSecond, -1, 1LL << 59, -(1LL << 59) - 1};
    random_.below(4) == 0 ? rows.add_missing()
                          : rows.add_integer(integers[random_.below(room + 2)]);
    if (samples.stream == 1) return;
    random_.below(20) > 0 ? rows.add_missing() : rows.add_text(std::string(random_.below(90), 'x'));
  }

  // Writes into one of some periods, which may lie before, between or in stored chunks.
  void write_period(std::uint64_t definition) {
    const auto period = static_cast<std::int64_t>(random_.below(10));
    const auto offset = static_cast<std::int64_t>(random_.below(3));
    const auto count = static_cast<std::int64_t>(1 + random_.below(400));
    const bool backwards = random_.below(3) == 0;
    for (std::int64_t i = 0; i < count;) {
      Samples samples{definition, {}, kStart, Rows(definition == 1 ? 4 : 5)};
      for (const std::int64_t end = std::min(count, i + 50); i < end; ++i) {
        const std::int64_t step = period * 400 + (backwards ? count - 1 - i : i);
        for (std::uint64_t room = 0; room < 3; ++room)
          add_row(samples, kStart + (step * 10 + offset) * kSecond, room);
      }
      origin_.append({samples});
    }
    origin_.flush();
  }

  std::string answers() {
    return answer(
               "SELECT json_array(time, seq, \"row\", room, printf('%!.17g', t), n) FROM air"
               " ORDER BY 1") +
           answer("SELECT json_array(time, room, t, n) FROM air('latest') ORDER BY 1");
  }
  // Returns all that compaction has derived.
  std::vector<Bytes> derived() {
    std::vector<Bytes> all;
    for (const char* sql : {"SELECT record FROM history_series", "SELECT record FROM history_index",
                            "SELECT body FROM history_derived"}) {
      storage::Statement select = db_.prepare(sql).value();
      while (select.step().value()) all.emplace_back(select.blob(0).begin(), select.blob(0).end());
    }
    return all;
  }
  // Makes the resolver derive everything anew, from the same chunks.
  static Result<void> resolve_anew(Job& job) {
    DUNLIN_ASSIGN(auto all, job.history.select<SeriesInfo>("SELECT record FROM history_series"));
    for (SeriesInfo& series : all) {
      series.newest.clear();
      job.write([series](History& to) -> Result<void> {
        DUNLIN_TRY(to.update(series));
        return to.invalidate(series.id, kAllTimes);
      });
    }
    return settle(job);
  }
};

TEST_P(NewChunksSeeds, EqualWhatTheResolverMakes) {
  random_ = Random(static_cast<std::uint64_t>(GetParam()));
  int clean_rounds = 0;
  for (int round = 0; round < 8 && !HasFailure(); ++round) {
    write_period(round < 5 ? 1 : 2);
    if (random_.below(4) == 0) write_period(round < 3 ? 1 : 2);
    const std::string before = answers();
    ASSERT_THAT(before, testing::StartsWith("["));
    dirty_ = 0;
    ASSERT_TRUE(compactor_.value().compact_all(kNow).ok());
    clean_rounds += dirty_ == 0 ? 1 : 0;
    EXPECT_TRUE(answers() == before) << "round " << round;
    const std::vector<Bytes> born = derived();
    ASSERT_TRUE(
        test::open_compactor(*store_, {.merges = false})->with_job(kNow, resolve_anew).ok());
    EXPECT_TRUE(derived() == born) << "round " << round;
  }
  EXPECT_GE(clean_rounds, 2);
}

INSTANTIATE_TEST_SUITE_P(Seeds, NewChunksSeeds, testing::Range(1, 5));

}  // namespace
}  // namespace dunlin::gateway::history
