// check: medium -- Seeds/*/[2-9]
#include "common/series/rollups/withheld.h"

#include <gmock/gmock.h>

#include "common/base/random.h"
#include "common/core/log/summary_stream.h"
#include "common/series/follow/tail.h"
#include "gateway/corrections/preview.h"
#include "gateway/corrections/statement.h"
#include "tests/support/compaction.h"
#include "tests/support/warnings.h"
#include "tests/unit/common/storage/fleet_fixture.h"

namespace dunlin::query {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;
using testing::Not;

// A device withholds the stream `air`, and a gateway gets the summaries of minutes.
class WithheldReadings : public storage::fleet::FleetTest {
 protected:
  using Lines = std::vector<std::string>;
  static constexpr std::int64_t kMinute = 60 * kSecond, kHour = 60 * kMinute;
  static constexpr std::int64_t kMidnight = kStart - kStart % (24 * kHour);
  static constexpr std::uint64_t kEpoch = 0xf123'4567'89ab'cdef;

  struct Given {
    std::int64_t time;
    std::string room;
    std::optional<std::int64_t> t;  // in tenths
  };
  struct Expected {
    std::int64_t count = 0, min = INT64_MAX, max = INT64_MIN, sum = 0, readings = 0;
    void add(const Given& reading) {
      readings += 1;
      if (!reading.t) return;
      count += 1;
      min = std::min(min, *reading.t);
      max = std::max(max, *reading.t);
      sum += *reading.t;
    }
  };
  static std::map<std::pair<std::int64_t, std::string>, Expected> totals_of(
      const std::vector<Given>& readings, std::int64_t length) {
    std::map<std::pair<std::int64_t, std::string>, Expected> totals;
    for (const Given& each : readings) totals[{each.time / length * length, each.room}].add(each);
    return totals;
  }

  void SetUp() override {
    open_as_gateway();
    tables_ = *storage::Connection::open(folder_.file("tables.db"),
                                         SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE);
    ASSERT_TRUE(tables_
                    .execute("PRAGMA synchronous = OFF; CREATE TABLE fleet_corrections(id, time,"
                             " action, streams, details, reason, requested_by)")
                    .ok());
  }
  void define(const char* tag = "room") {
    origin_.define(1, 1, {"air", {{tag, FieldType::tag}, {"t", FieldType::decimal, "", 1}}});
    StreamSchema summary{summary_stream_of("air"), {{tag, FieldType::tag}}};
    for (const char* name : {kSummarySeconds, kSummaryReadings, kSummaryEpoch, kSummaryFirst,
                             kSummaryLast, kSummaryBytes, "t.count"})
      summary.fields.push_back({name, FieldType::int64});
    for (const char* name : {"t.min", "t.max", "t.sum"})
      summary.fields.push_back({name, FieldType::decimal, "", 1});
    origin_.define(2, 1, summary);
  }

  // Withholds each reading in an entry of its own, and delivers the summaries of this batch.
  Interval withhold(const std::vector<Given>& readings) {
    Interval batch{all_.size() + 1, all_.size() + readings.size()};
    for (const Given& each : readings) {
      Samples samples{1, {}, each.time, Rows(2)};
      samples.rows.begin_row(each.time);
      samples.rows.add_text(each.room);
      each.t ? samples.rows.add_integer(*each.t) : samples.rows.add_missing();
      origin_.append(kWithheldTrack, {samples});
      all_.push_back(each);
    }
    Samples summaries{2, {}, kMidnight, Rows(11)};
    for (const auto& [key, totals] : totals_of(readings, kMinute)) {
      summaries.rows.begin_row(key.first);
      summaries.rows.add_text(key.second);
      for (const std::uint64_t number : std::initializer_list<std::uint64_t>{
               60, static_cast<std::uint64_t>(totals.readings), kEpoch, batch.first, batch.last,
               100 * batch.size()})
        summaries.rows.add_integer(static_cast<std::int64_t>(number));
      for (const std::int64_t number : {totals.count, totals.min, totals.max, totals.sum})
        totals.count > 0 ? summaries.rows.add_integer(number) : summaries.rows.add_missing();
    }
    origin_.append(kSummariesTrack, {summaries});
    origin_.flush(kSummariesTrack);
    return batch;
  }
  void fetch(Interval entries) { origin_.store(kWithheldTrack, entries.first, entries.last); }
  // Two minutes in the room "a", with the values 1, 3 and 10, 20.
  Interval withhold_two_minutes() {
    define();
    return withhold({{kMidnight, "a", 10},
                     {kMidnight + 30 * kSecond, "a", 30},
                     {kMidnight + kMinute, "a", 100},
                     {kMidnight + kMinute + 30 * kSecond, "a", 200}});
  }

  void pack() { ASSERT_TRUE(test::compact_all(*store_).ok()); }
  void retire(Track track) {
    ASSERT_TRUE(test::compact_all(*store_, {.raw_bytes_max = {{track, 1}}}).ok());
  }
  void correct(const std::string& sql, const std::function<void()>& after_preview = [] {}) {
    auto request = corrections::correction_in_sql(reader_of(), sql, {});
    ASSERT_TRUE(request.ok() && *request) << sql;
    (*request)->correction.time = kStart + kHour;
    const Result<corrections::Preview> preview =
        corrections::preview_correction(reader_of(), **request);
    ASSERT_TRUE(preview.ok()) << preview.error().message();
    after_preview();
    const Correction& made = preview->correction;
    ASSERT_TRUE(tables_
                    .run("INSERT INTO fleet_corrections VALUES (?1 || '', ?1, ?2, ?3, ?4, '', '')",
                         ++corrections_, made.action_name(), "[\"" + made.streams.at(0) + "\"]",
                         made.details())
                    .ok());
  }

  std::string refusal(const std::string& sql) {
    const auto preview = corrections::preview_correction(
        reader_of(), **corrections::correction_in_sql(reader_of(), sql, {}));
    return preview.ok() ? "accepted" : preview.error().context;
  }

  Reader& reader_of() {
    if (!reader_) reader_ = *Reader::open(path_);
    return *reader_;
  }
  // Returns the first column of each row.
  Lines ask(const std::string& sql) {
    reader_of().read_set() = {};
    const auto table = reader_of().query(sql, {}, {.time_max = std::chrono::minutes(1)});
    if (!table.ok()) return {table.error().message()};
    Lines lines;
    for (const SqlValues& row : table->rows) lines.push_back(std::get<std::string>(row[0]));
    return lines;
  }
  Lines totals(const std::string& bucket, const std::string& arguments = "'air', 't'") {
    return ask("SELECT printf('%d %d %.1f %.1f %.1f', (time - " + std::to_string(kMidnight) +
               ") / 1000000, count, min, max, sum) FROM series(" + arguments + ", '" + bucket +
               "') ORDER BY time, tags");
  }
  Lines expected(std::int64_t length) {
    Lines lines;
    for (const auto& [key, each] : totals_of(all_, length)) {
      char line[100];
      std::snprintf(line, sizeof line, "%d %d %.1f %.1f %.1f",
                    static_cast<int>((key.first - kMidnight) / kSecond),
                    static_cast<int>(each.count), static_cast<double>(each.min) / 10,
                    static_cast<double>(each.max) / 10, static_cast<double>(each.sum) / 10);
      if (each.count > 0) lines.push_back(line);
    }
    return lines;
  }
  const ReadSet::Withheld& said() { return reader_of().read_set().withheld; }
  FetchEstimate estimate(std::int64_t first, std::int64_t last) {
    FetchEstimate found;
    const auto read = [&](Snapshot& context) -> Result<void> {
      DUNLIN_ASSIGN(found, estimate_fetch(context, origin_.log().node, first, last));
      return {};
    };
    EXPECT_TRUE(reader_of().scan(std::chrono::minutes(1), read).ok());
    return found;
  }

  storage::fleet::Origin origin_{*store_, kEpoch};
  std::vector<Given> all_;
  storage::Connection tables_;
  std::int64_t corrections_ = 0;
  std::optional<Reader> reader_;
};

TEST_F(WithheldReadings, ADirectionNeverShowsTheMeanOfItsSummaries) {
  const Interval batch = withhold_two_minutes();
  origin_.define(3, 2, {"air", {{"t", FieldType::decimal, "", 1, FieldKind::direction}}});
  const std::string sql = "SELECT printf('%.1f', t) FROM air('1m') WHERE t NOTNULL";
  EXPECT_EQ(ask(sql), Lines());
  EXPECT_FALSE(said().lacking.empty());
  fetch(batch);
  EXPECT_EQ(ask(sql), (Lines{"2.0", "15.0"}));
}

class RandomBatches : public WithheldReadings, public testing::WithParamInterface<std::uint64_t> {};

TEST_P(RandomBatches, CountEachReadingOnceHoweverMuchIsFetched) {
  Random random(GetParam());
  define(GetParam() % 2 == 0 ? "room" : "_db");
  std::vector<Interval> rest;
  std::int64_t time = kMidnight;
  for (int batches = 0; batches < 12; ++batches) {
    std::vector<Given> readings(2 + random.below(40));
    for (Given& each : readings) {
      each = {time += static_cast<std::int64_t>(1 + random.below(50)) * kSecond,
              random.below(2) == 0 ? "a" : "b", static_cast<std::int64_t>(random.below(999)) - 400};
      if (random.below(5) == 0) each.t.reset();
    }
    const Interval batch = withhold(readings);
    const Seq middle = batch.first + random.below(batch.size() - 1);
    for (const Interval& part : {Interval{batch.first, middle}, Interval{middle + 1, batch.last}})
      random.below(2) == 0 && batches > 0 ? fetch(part) : rest.push_back(part);
  }
  const auto compare = [&](bool summarised) {
    for (const auto& [text, length] : {std::pair("1m", kMinute), std::pair("1h", kHour)}) {
      EXPECT_EQ(totals(text), expected(length)) << text;
      EXPECT_EQ(said().summarised.size(), summarised ? 1U : 0U);
      EXPECT_TRUE(said().exact()) << said().note().text();
    }
  };
  compare(true);
  pack();
  compare(true);
  for (const Interval& part : rest) fetch(part);
  compare(false);
  pack();
  compare(false);
  retire(kWithheldTrack);
  EXPECT_EQ(totals("1h"), expected(kHour));
  retire(kSummariesTrack);
  EXPECT_EQ(totals("1h"), expected(kHour));
}
INSTANTIATE_TEST_SUITE_P(Seeds, RandomBatches, testing::Range<std::uint64_t>(0, 4));

TEST_F(WithheldReadings, EachInexactAnswerSaysSo) {
  const Interval batch = withhold_two_minutes();
  EXPECT_THAT(ask("SELECT time || '' FROM air"), ElementsAre());
  EXPECT_THAT(said().note().text(), HasSubstr("lacks withheld readings of node"));
  ask("SELECT time || '' FROM air WHERE time < " + std::to_string(kMidnight));
  EXPECT_EQ(said().note().text(), "");
  EXPECT_THAT(ask("SELECT t || '' FROM air('1h', 'max')"), ElementsAre("20.0"));
  EXPECT_EQ(said().note().text(), "The answer uses summaries of node in place of raw readings.");
  EXPECT_THAT(totals("10s"), ElementsAre("0 2 1.0 3.0 4.0", "60 2 10.0 20.0 30.0"));
  EXPECT_EQ(said().cut_seconds, 60);
  for (const char* aggregate : {"last", "median", "increase", "time_mean"}) {
    ask("SELECT 'x' || count(t) FROM air('1h', '" + std::string(aggregate) + "')");
    EXPECT_EQ(said().lacking.size(), 1U) << aggregate;
  }
  const std::string latest = "SELECT value || '' FROM latest('air')";
  EXPECT_THAT(ask(latest), ElementsAre("15.0"));
  EXPECT_THAT(said().note().text(), HasSubstr("mean of a period"));
  fetch(batch);
  EXPECT_THAT(ask(latest), ElementsAre("20.0"));
  EXPECT_EQ(said().note().text(), "");
  EXPECT_EQ(ask("SELECT time || '' FROM air").size(), 4U);
  EXPECT_EQ(said().note().text(), "");
}

TEST_F(WithheldReadings, ALatestReadingSaysThatItsPeriodHasWithheldOnes) {
  define();
  fetch(withhold({{kMidnight + kSecond, "a", 10}}));
  const Interval later = withhold({{kMidnight + 30 * kSecond, "a", 30}});
  const std::string latest = "SELECT value || '' FROM latest('air')";
  EXPECT_THAT(ask(latest), ElementsAre("1.0"));
  EXPECT_EQ(said().lacking.size(), 1U);
  fetch(later);
  EXPECT_THAT(ask(latest), ElementsAre("3.0"));
  EXPECT_EQ(said().note().text(), "");
}

TEST_F(WithheldReadings, SummariesOutliveRetentionAsHours) {
  withhold_two_minutes();
  retire(kSummariesTrack);
  EXPECT_THAT(totals("1h"), ElementsAre("0 4 1.0 20.0 34.0"));
  EXPECT_TRUE(said().exact());
  EXPECT_THAT(reader_of().read_set().warnings(), ElementsAre());
  EXPECT_THAT(refusal("DELETE FROM air WHERE t > 100"), HasSubstr("withhold"));
  correct("UPDATE air SET t = NULL");
  EXPECT_THAT(totals("1h"), ElementsAre());
  EXPECT_TRUE(said().exact());
}

TEST_F(WithheldReadings, ConditionsUpdatesAndPartsOfPeriodsNeedAFetch) {
  const Interval batch = withhold_two_minutes();
  const Lines all{"DELETE FROM air WHERE t > 15", "UPDATE air SET t = t + 1",
                  "DELETE FROM air WHERE time < " + std::to_string(kMidnight + 30 * kSecond)};
  for (const std::string& sql : all) EXPECT_THAT(refusal(sql), HasSubstr("reading fetch")) << sql;
  fetch(batch);
  for (const std::string& sql : all) EXPECT_EQ(refusal(sql), "accepted") << sql;
}

TEST_F(WithheldReadings, ACorrectionThatRacesWithRetentionWarns) {
  fetch(withhold_two_minutes());
  correct("DELETE FROM air WHERE t > 15", [this] { retire(kWithheldTrack); });
  for (int round = 0; round < 2; ++round, pack()) {
    EXPECT_THAT(test::texts_of(reader_of().query("SELECT t FROM air('1h')")->warnings),
                ElementsAre(HasSubstr("cannot follow the correction")));
  }
}

TEST_F(WithheldReadings, ARetiredPartOfABatchIsNotCountedTwice) {
  withhold_two_minutes();
  fetch({1, 1});
  retire(kWithheldTrack);
  EXPECT_THAT(totals("1h"), ElementsAre("0 1 1.0 1.0 1.0"));
  EXPECT_EQ(said().lacking.size(), 1U);
}

TEST_F(WithheldReadings, ACorrectionRemovesTheLateSummariesThatItMayMakeWrong) {
  define();
  fetch(withhold({{kMidnight - kHour, "a", 999}}));
  Interval batch;
  correct("DELETE FROM air WHERE t > 15", [&] { batch = withhold_two_minutes(); });
  for (int packed = 0; packed < 2; ++packed) {
    EXPECT_THAT(totals("1m"), ElementsAre("0 2 1.0 3.0 4.0"));
    EXPECT_THAT(said().note().text(), HasSubstr("Corrections have made"));
    EXPECT_THAT(ask("SELECT max(\"t.max\") || '' FROM \"stream_@summary/air\""),
                ElementsAre("3.0"));
    EXPECT_THAT(ask("SELECT value || '' FROM latest('air')"), ElementsAre("2.0"));
    EXPECT_EQ(said().lacking.size(), 1U);
    pack();
  }
  fetch(batch);
  correct("UPDATE air SET t = t + 1");
  EXPECT_THAT(totals("1m"), ElementsAre("0 2 2.0 4.0 6.0", "60 1 11.0 11.0 11.0"));
  EXPECT_EQ(said().note().text(), "");
}

TEST_F(WithheldReadings, SummariesFollowWholeDeletionsAndRenames) {
  withhold_two_minutes();
  pack();
  correct("DELETE FROM air WHERE time < " + std::to_string(kMidnight + kMinute));
  correct("UPDATE air SET room = 'b' WHERE room = 'a'");
  correct("ALTER TABLE air RENAME COLUMN t TO warmth");
  correct("ALTER TABLE air RENAME TO climate");
  EXPECT_THAT(totals("1m", "'climate', 'warmth'"), ElementsAre("60 2 10.0 20.0 30.0"));
  EXPECT_THAT(said().note().text(), Not(HasSubstr("lacks")));
  EXPECT_THAT(ask("SELECT room || warmth FROM climate('1h') WHERE room = 'b'"),
              ElementsAre("b15.0"));
}

TEST_F(WithheldReadings, AFetchCostsTheBatchesThatAreNotHere) {
  withhold_two_minutes();
  const Interval later = withhold({{kMidnight + kHour, "a", 1}, {kMidnight + kHour, "b", 2}});
  EXPECT_EQ(estimate(kMidnight + 70 * kSecond, kMidnight + 71 * kSecond).bytes, 4450U);
  EXPECT_EQ(estimate(kMidnight, kMidnight + kHour).bytes, 4675U);
  EXPECT_EQ(estimate(kMidnight + 2 * kMinute, kMidnight + kHour - 1).bytes, 0U);
  fetch({1, 3});
  const FetchEstimate rest = estimate(kMidnight, kMidnight + kHour);
  EXPECT_EQ(rest.bytes, 4338U);
  EXPECT_EQ(rest.present_entries, 3U);
  EXPECT_THAT(rest.wanted.at(Epoch{kEpoch}).intervals(), ElementsAre(Interval{4, later.last}));
}

TEST_F(WithheldReadings, ATailNamesTheirStream) {
  define();
  const auto air = *Tail::open(path_, "air"), soil = *Tail::open(path_, "soil");
  withhold({{kMidnight, "hall", 1}});
  for (const auto& tail : {air, soil}) {
    do {
      EXPECT_TRUE(tail->next().value().empty());
    } while (tail->has_more());
  }
  EXPECT_THAT(air->take_withheld(), ElementsAre("air"));
  EXPECT_TRUE(soil->take_withheld().empty());
}

}  // namespace
}  // namespace dunlin::query
