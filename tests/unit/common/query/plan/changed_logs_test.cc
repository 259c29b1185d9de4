// The planner's ways must agree with plain rows when readings stop or begin to count.
#include <gmock/gmock.h>

#include "common/core/log/summary_stream.h"
#include "common/query/output/format_table.h"
#include "common/query/query.h"
#include "tests/support/assert_ok.h"
#include "tests/support/compaction.h"
#include "tests/support/warnings.h"
#include "tests/unit/common/storage/fleet_fixture.h"

namespace dunlin::query {
namespace {

using storage::fleet::Origin;
using testing::HasSubstr;

struct Question {
  const char *way, *sql;
};
constexpr Question kQuestions[] = {
    {"(totals", "SELECT count(*), sum(t), min(t), max(t) FROM air"},
    {"(totals",
     "SELECT node, room, date_trunc('hour', time), count(t), sum(t) FROM air GROUP BY 1, 2, 3"},
    {"(totals", "SELECT room, count(*), median(t) FROM air WHERE t > 120 GROUP BY room"},
    {"(top", "SELECT time, room, t FROM air ORDER BY t DESC, time, room LIMIT 5"},
    {"(top", "SELECT time, room, t FROM air ORDER BY t, time, room LIMIT 5"},
    {"(batches with lag",
     "SELECT node, room, time, t - lag(t) OVER (PARTITION BY node, room ORDER BY time) FROM air"},
    {"(batches)", "SELECT node, time, room, t FROM air"},
    {"(batches)", "SELECT time, t FROM air WHERE room = 'hall' AND t > 100"}};

// The parameter says whether the node is a gateway. An entry has an hour of two rooms.
class ChangedLogs : public storage::fleet::FleetTest, public testing::WithParamInterface<bool> {
 protected:
  static constexpr std::int64_t kMinute = 60 * kSecond, kHour = 60 * kMinute;
  static constexpr std::int64_t kMidnight = kStart - kStart % (24 * kHour), kPerHour = 12;

  void SetUp() override {
    *store_ = *storage::LogStore::open({.path = path_,
                                        .fresh_epoch = Epoch{1},
                                        .history = GetParam(),
                                        .authority = authority_.log().node},
                                       own_key_->node(), *verifier_, nullptr);
    for (Origin* const each : {&one_, &two_})
      each->define(1, 1, {"air", {{"room", FieldType::tag}, {"t", FieldType::int64}}});
    for (std::int64_t hour = 0; hour < 4; ++hour) two_.append({readings(hour, 100)});
    two_.flush();
    planned_.emplace(*Reader::open(path_));
    plain_.emplace(*Reader::open(path_));
    plain_.value().keep_to_plain_rows();
  }

  static Samples readings(std::int64_t hour, std::int64_t level) {
    Samples samples{1, {}, kMidnight + hour * kHour, Rows(2)};
    for (std::int64_t i = 0; i < kPerHour; ++i) {
      samples.rows.begin_row(samples.base + i * 5 * kMinute);
      samples.rows.add_text(i % 2 == 0 ? "hall" : "attic");
      samples.rows.add_integer(level + hour * 10 + i * 7 % 12);
    }
    return samples;
  }

  static std::vector<std::string> answer(Reader& reader, const std::string& sql) {
    reader.read_set() = {};
    const Result<Table> table = reader.query(sql);
    if (!table.ok()) ADD_FAILURE() << table.error().message();
    if (!table.ok()) return {};
    std::vector<std::string> lines = test::texts_of(table->warnings);
    for (const auto& row : table->rows)
      lines.push_back(format_csv({.columns = table->columns, .rows = {row}}));
    std::ranges::sort(lines);
    return lines;
  }

  // The readers stay open, so what they remember must follow each change.
  void compare(std::int64_t hours) {
    for (const auto& [way, sql] : kQuestions) {
      SCOPED_TRACE(sql);
      EXPECT_THAT(answer(planned_.value(), std::string("EXPLAIN QUERY PLAN ") + sql),
                  testing::Contains(HasSubstr(way)));
      EXPECT_EQ(answer(planned_.value(), sql), answer(plain_.value(), sql));
    }
    EXPECT_EQ(planned_.value().query("SELECT count(*) FROM air").value().rows[0][0],
              Value(hours * kPerHour));
  }
  // Compares before and after a gateway's compaction.
  void expect_hours(std::int64_t hours) {
    SCOPED_TRACE(hours);
    compare(hours);
    if (!GetParam()) return;
    DUNLIN_ASSERT_OK(test::compact_all(*store_));
    compare(hours);
  }

  void revoke_one(std::vector<Revoke::End> ends) {
    authority_.append(kControlTrack, {Revoke{one_.log().node, std::move(ends)}});
    authority_.flush(kControlTrack);
  }

  Origin authority_{*store_, 9}, one_{*store_, 1}, two_{*store_, 1};
  std::optional<Reader> planned_, plain_;
};

TEST_P(ChangedLogs, ARevocationCutsSegmentsAndChunks) {
  for (std::int64_t hour = 0; hour < 4; ++hour) one_.append({readings(hour, 200)});
  one_.flush();
  expect_hours(8);
  revoke_one({{Epoch{1}, kSamplesTrack, 3, one_.hash_of(3)}});
  expect_hours(7);
  revoke_one({});
  expect_hours(4);
}

TEST_P(ChangedLogs, WithheldReadingsCountOnlyOnceTheyAreFetched) {
  StreamSchema summary{summary_stream_of("air"), {{"room", FieldType::tag}}};
  for (const char* const name : {kSummarySeconds, kSummaryReadings, kSummaryEpoch, kSummaryFirst,
                                 kSummaryLast, kSummaryBytes, "t.count", "t.min", "t.max", "t.sum"})
    summary.fields.push_back({name, FieldType::int64});
  one_.define(2, 1, summary);
  for (std::int64_t hour = 0; hour < 2; ++hour) {
    const auto seq = static_cast<std::int64_t>(one_.append(kWithheldTrack, {readings(hour, 200)}));
    Samples summaries{2, {}, kMidnight + hour * kHour, Rows(11)};
    for (const std::int64_t odd : {0, 1}) {
      const std::int64_t least = 200 + hour * 10 + odd;
      summaries.rows.begin_row(summaries.base);
      summaries.rows.add_text(odd == 0 ? "hall" : "attic");
      for (const std::int64_t number : std::initializer_list<std::int64_t>{
               3600, 6, 1, seq, seq, 100, 6, least, least + 10, 6 * least + 30})
        summaries.rows.add_integer(number);
    }
    one_.append(kSummariesTrack, {summaries});
    one_.flush(kSummariesTrack);
  }
  expect_hours(4);
  EXPECT_THAT(answer(planned_.value(), kQuestions[0].sql), testing::Contains(HasSubstr("withh")));
  one_.store(kWithheldTrack, 1, 1);
  expect_hours(5);
  one_.store(kWithheldTrack, 2, 2);
  expect_hours(6);
}

TEST_P(ChangedLogs, ACustomerSeesThePlanOfOnlyHerOwnQueries) {
  one_.define(2, 1, {"secret", {{"t", FieldType::int64}}});
  storage::Connection tables = *storage::Connection::open(
      folder_.file("tables.db"), SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE);
  DUNLIN_ASSERT_OK(tables.execute(
      "CREATE TABLE dunlin_building(x); CREATE TABLE fleet_labels(node, label, attached, time)"));
  DUNLIN_ASSERT_OK(tables.run("INSERT INTO fleet_labels VALUES (?, 'acme', 1, 1)", two_.node()));
  Reader customer = *Reader::open(path_, {}, {"acme"});
  for (const auto& [way, sql] : kQuestions) {
    EXPECT_THAT(answer(customer, std::string("explain /**/ query plan ") + sql),
                testing::Contains(HasSubstr(way)));
  }
  for (const char* const sql :
       {"EXPLAIN QUERY PLAN SELECT * FROM logs", "EXPLAIN QUERY PLAN SELECT * FROM secret",
        "EXPLAIN QUERY PLAN SELECT 1 FROM air NATURAL JOIN logs", "EXPLAIN SELECT * FROM air"})
    EXPECT_FALSE(customer.query(sql).ok()) << sql;
}

INSTANTIATE_TEST_SUITE_P(Gateway, ChangedLogs, testing::Bool());

}  // namespace
}  // namespace dunlin::query
