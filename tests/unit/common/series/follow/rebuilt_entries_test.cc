#include <random>

#include "common/query/query.h"
#include "common/series/follow/tail.h"
#include "common/series/scan/archive.h"
#include "gateway/sinks/stored_logs.h"
#include "tests/support/compaction.h"
#include "tests/unit/common/storage/fleet_fixture.h"

namespace dunlin::storage::fleet {
namespace {

class TruncatedLog : public FleetTest {
 protected:
  static constexpr UtcMicros kHour = series::kHourMicros, kBegin = kStart / kHour * kHour;
  using Intervals = std::vector<Interval>;

  TruncatedLog() : origin_(*store_, 7) {
    open_as_gateway();
    origin_.define(1, 1, {"air", {{"n", FieldType::int64, "", 0}}});
    origin_.define(2, 1,
                   {"soil", {{"bed", FieldType::tag, "", 0}, {"n", FieldType::int64, "", 0}}});
  }

  // Appends an entry of `air` for each minute of an hour, and moves them into history.
  void add_hour(int hour) {
    for (int i = 0; i < 60; ++i)
      origin_.append({integers(1, {{kBegin + hour * kHour + i * 60 * kSecond, {i}}})});
    origin_.flush();
    truncate();
  }
  void truncate() {
    ASSERT_TRUE(test::compact_all(*store_).ok());
    Changes changes;
    const auto all = store_->oldest(origin_.log(), 1 << 30);
    for (const OldSegment& old : *all) changes.releases.push_back(old.release);
    ASSERT_TRUE(store_->commit(changes).ok());
    ASSERT_TRUE(store_->state(origin_.log())->held().empty());
  }

  // Returns a line for each reading that a new follower finds.
  std::multiset<std::string> followed(IntervalSet taken, std::size_t bytes_max) {
    series::Follower follower =
        *series::Follower::open(path_, series::Follower::Logs::readings, bytes_max);
    const series::FollowedLog log = follower.poll()->at(0);
    const auto catalog = *follower.catalog();
    std::multiset<std::string> lines;
    while (const auto segment = follower.next(log, taken).value()) {
      taken.insert(segment->fresh);
      const std::vector<Entry> entries = *segment->entries();
      series::SegmentRows rows;
      EXPECT_TRUE(rows.decode(*segment, *catalog->find(log.log), {.rows = true}).ok());
      for (const series::SegmentRows::Part& part : rows.parts()) {
        for (std::size_t at = part.begin; at < part.end && segment->fresh.contains(part.seq);
             ++at) {
          std::ostringstream line;
          line << part.seq << ' ' << part.row_at(at) << ' ' << part.time(at).value_or(-1) << ' '
               << std::ranges::find(entries, part.seq, &Entry::seq)->hlc.value
               << tags_json(part.columns->tags(at)) << part.columns->fields.back().integer(at);
          lines.insert(line.str());
        }
      }
    }
    EXPECT_EQ(taken, log.held);
    return lines;
  }

  // An archive with the readings of add_hour() for the hours 0 and 1.
  series::Archive::Answer ask(const series::Archive::Question& question) {
    asked_ += 1;
    series::Archive::Answer answer{.failure = failure_};
    answer.whole[origin_.log()].insert(archived_);
    for (Seq seq = archived_.first; seq <= archived_.last && failure_.empty(); ++seq) {
      const UtcMicros time = kBegin + static_cast<UtcMicros>(seq - 1) * 60 * kSecond;
      const auto n = static_cast<double>((seq - 1) % 60);
      if (time < question.time_min || time > question.time_max) continue;
      answer.lines.push_back(
          {time - time % question.bucket, origin_.node(), "node", "n", {}, 1, n, n, n});
    }
    answer.cut = answer.lines.size() > lines_max_;
    return answer;
  }
  // Returns the sum of an aggregate over all buckets, and a '!' if the answer has warnings.
  std::string total(const std::string& aggregate, const std::string& bucket) {
    query::Reader reader = *query::Reader::open(path_);
    reader.use_archives({{[](const std::string&) { return true; }, [this] { return older_; },
                          std::bind_front(&TruncatedLog::ask, this)}});
    const Result<SqlResult> table = reader.query(
        "SELECT CAST(total(n) AS INTEGER) FROM stream_air('" + bucket + "', '" + aggregate + "')");
    if (!table.ok()) return table.error().message();
    return std::to_string(std::get<std::int64_t>(table->rows[0][0])) +
           (table->warnings.empty() ? "" : "!");
  }

  Origin origin_;
  Interval archived_{1, 120};
  std::string failure_;
  std::size_t lines_max_ = 1000;
  bool older_ = false;
  int asked_ = 0;
};

TEST_F(TruncatedLog, AFollowerFindsTheSameReadingsWithAnyMemory) {
  std::mt19937 random(1);
  const auto pick = [&random](unsigned choices) { return static_cast<int>(random() % choices); };
  for (int entry = 0; entry < 300; ++entry) {
    Samples soil{2, {}, kBegin, Rows(2)};
    if (entry % 50 == 7) soil.boot = 1;  // its time is unknown
    for (int i = pick(9); i >= 0; --i) {
      soil.rows.begin_row(kBegin + pick(20) * kSecond);
      soil.rows.add_text(std::string(100, static_cast<char>('a' + pick(4))));
      soil.rows.add_integer(pick(1000));
    }
    origin_.append({soil, integers(1, {{kBegin - entry, {entry}}}), soil});
    if (entry % 100 < 99) continue;
    origin_.flush();
    if (entry < 100) {
      ASSERT_TRUE(test::compact_all(*store_).ok());
    }
  }
  IntervalSet taken;
  taken.insert(Interval{20, 130});
  const auto all = followed({}, 1 << 20), some = followed(taken, 1 << 20);
  ASSERT_GT(all.size(), 3000U);
  truncate();
  for (const std::size_t bytes : {1U, 2000U, 1U << 20}) {
    EXPECT_EQ(followed({}, bytes), all) << bytes;
    EXPECT_EQ(followed(taken, bytes), some) << bytes;
  }
}

TEST_F(TruncatedLog, TailGetsEntriesThatCameAndWentBetweenTwoPolls) {
  add_hour(0);
  const auto tail = *series::Tail::open(path_, "air");
  add_hour(1);
  const std::vector<series::Reading> readings = *tail->next();
  ASSERT_EQ(readings.size(), 60U);
  EXPECT_EQ(readings[0].time, SqlValue(kBegin + kHour));
  EXPECT_TRUE(tail->next()->empty());
}

TEST_F(TruncatedLog, TailNamesTheStreamsWhoseReadingsItHasMissed) {
  const auto air = *series::Tail::open(path_, "air"), soil = *series::Tail::open(path_, "soil");
  add_hour(0);
  ASSERT_TRUE(test::roll_up_until(*store_).ok());
  EXPECT_TRUE(air->next()->empty() && soil->next()->empty());
  EXPECT_EQ(air->take_missed()["air"], kBegin + kHour - 60 * kSecond);
  EXPECT_TRUE(soil->take_missed().empty());
  add_hour(1);
  EXPECT_EQ(air->next()->size(), 60U);
  EXPECT_TRUE(air->take_missed().empty());
}

TEST_F(TruncatedLog, ASinkKnowsWhichEntriesHaveLostReadings) {
  add_hour(0);
  add_hour(1);
  ASSERT_TRUE(test::roll_up_until(*store_, kBegin + kHour / 2 - 1).ok());
  add_hour(0);  // has the times of the gap, and all its readings
  const auto logs = *gateway::StoredLogs::open(path_, {});
  const gateway::StoredLog log = logs->changed(true)->at(0);
  EXPECT_TRUE(log.released.empty());
  EXPECT_EQ(logs->incomplete(log, log.held)->intervals(), (Intervals{{1, 60}}));
  const std::set<std::string> air{"air"}, soil{"soil"};
  EXPECT_TRUE(logs->incomplete(log, log.held, &soil)->empty());
  EXPECT_EQ(logs->entries_since(kBegin + kHour)->at(log.log).intervals(), (Intervals{{61, 120}}));

  gateway::Batch sent, replaced;
  EXPECT_EQ(logs->collect({log, log.held}, sent)->gone.intervals(), (Intervals{{1, 30}}));
  EXPECT_EQ(sent.readings, 150U);
  EXPECT_EQ(sent.incomplete[log.log].intervals(), (Intervals{{31, 60}}));
  ASSERT_TRUE(logs->collect({.log = log, .wanted = log.held, .whole = &air}, replaced).ok());
  EXPECT_EQ(replaced.entries[log.log].intervals(), (Intervals{{61, 180}}));
}

TEST_F(TruncatedLog, ASinkWaitsForEntriesThatAPeerMayHeal) {
  add_hour(0);
  ASSERT_TRUE(store_
                  ->change_history([](Connection& db) {
                    return db.run("UPDATE history_chunks SET record = x'00'");
                  })
                  .ok());
  const auto logs = *gateway::StoredLogs::open(path_, {});
  const gateway::StoredLog log = logs->changed(true)->at(0);
  gateway::Batch sent;
  EXPECT_EQ(logs->collect({log, log.held}, sent)->unready, log.held);
  EXPECT_EQ(logs->collect({.log = log, .wanted = log.held, .overdue = log.held}, sent)->gone,
            log.held);
}

TEST_F(TruncatedLog, AnArchiveRefinesRollupsIfItHasAllTheirReadings) {
  add_hour(0);
  add_hour(1);
  EXPECT_EQ(total("count", "7m"), "120");
  ASSERT_TRUE(test::roll_up_until(*store_, kBegin + 3 * kHour / 2 - 1).ok());
  EXPECT_EQ(total("count", "1h"), "120");
  EXPECT_EQ(asked_, 0);
  EXPECT_EQ(total("count", "7m"), "120");
  EXPECT_EQ(total("count", "all"), "120");
  lines_max_ = 20;
  EXPECT_EQ(total("sum", "7m"), "3540");
  EXPECT_EQ(total("stddev", "1m"), "26!");  // of an expired hour, and of half a one
  // The archive has each minute, and the rollups only each hour.
  EXPECT_EQ(total("min", "1m"), "3540");
  archived_ = {61, 120};  // the sink was added later, so the rollups answer
  EXPECT_EQ(total("count", "7m"), "120!");
  EXPECT_EQ(total("min", "1m"), "1335!");
  failure_ = "it is down";
  EXPECT_EQ(total("count", "7m"), "120!");
}

TEST_F(TruncatedLog, AnOlderArchiveAddsOnlyWhatTheGatewayLacks) {
  add_hour(1);
  older_ = true;
  for (const char* const bucket : {"all", "7m", "1h", "1mo"})
    EXPECT_EQ(total("sum", bucket), "3540") << bucket;
  failure_ = "it is down";
  EXPECT_EQ(total("sum", "1h"), "1770!");
}

}  // namespace
}  // namespace dunlin::storage::fleet
