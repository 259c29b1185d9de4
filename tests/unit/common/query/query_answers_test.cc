// check: medium -- Seeds/*/[2-9]
#include <gmock/gmock.h>

#include <algorithm>
#include <cmath>

#include "common/base/random.h"
#include "common/query/query.h"
#include "tests/support/compaction.h"
#include "tests/unit/common/storage/fleet_fixture.h"

// Compares the answers of our tables with those of a plain SQLite table that holds the same
// readings: random values, late and missing ones, several devices, and boots without a clock.
namespace dunlin::query {
namespace {

using storage::fleet::FleetTest;
using storage::fleet::integers;
using storage::fleet::Origin;

constexpr std::int64_t kMinute = 60'000'000;

class QueryAnswers : public FleetTest, public testing::WithParamInterface<int> {
 protected:
  // A gateway packs only now and then here, so some segments stay in the head.
  static bool is_gateway() { return GetParam() % 2 == 0; }

  void SetUp() override {
    if (is_gateway()) open_as_gateway();
    plain_ = std::make_unique<storage::Connection>(
        *storage::Connection::open(":memory:", SQLITE_OPEN_READWRITE));
    ASSERT_TRUE(plain_->execute("CREATE TABLE air(node TEXT, time INTEGER, t, h, s)").ok());
    for (int node = 0; node < 3; ++node) write_node(static_cast<std::uint64_t>(node) + 10);
    reader_ = std::make_unique<Reader>(*Reader::open(path_));
  }

  void write_node(std::uint64_t epoch) {
    Origin origin(*store_, epoch);
    origin.define(1, 1,
                  {"air",
                   {{"t", FieldType::decimal, "Cel", 2},
                    {"h", FieldType::float64, "%", 0},
                    {"s", FieldType::text, "", 0}}});
    origin.append(kControlTrack, {TimeAnchor{.boot = 1, .boot_id = "b", .utc_us = kStart}});
    origin.flush(kControlTrack);
    std::int64_t clock = kStart;
    Seq last = 0;
    constexpr int kEntries = 60;
    for (int entry = 1; entry <= kEntries; ++entry) {
      Samples samples{.stream = 1, .boot = {}, .base = clock, .rows = Rows(3)};
      // Some readings carry only an uptime. The log maps uptime to UTC for boot 1, but not for boot
      // 2.
      if (random_.below(8) == 0) samples.boot = 1 + random_.below(2);
      const std::size_t readings = 1 + random_.below(5);
      for (std::size_t i = 0; i < readings; ++i) write_reading(origin.node(), samples, clock);
      last = origin.append({samples});
      if (entry < kEntries && (random_.below(6) == 0 || entry == kEntries - 1)) {
        origin.flush();
        if (random_.below(3) == 0 && is_gateway()) {
          ASSERT_TRUE(test::compact_all(*store_).ok());
        }
      }
    }
    origin.store(last - 3, last);  // store a segment that overlaps an earlier one
  }

  void write_reading(const std::string& node, Samples& samples, std::int64_t& clock) {
    const std::int64_t step = GetParam() < 5 ? 40 * kSecond : 40 * kMinute;
    clock += static_cast<std::int64_t>(random_.below(static_cast<std::uint64_t>(step)));
    const std::int64_t late =
        random_.below(5) == 0
            ? static_cast<std::int64_t>(random_.below(static_cast<std::uint64_t>(30 * step)))
            : 0;
    const std::int64_t time = samples.boot ? clock - kStart : clock - late;
    const std::string utc =
        samples.boot == 2 ? "NULL" : std::to_string(clock - (samples.boot ? 0 : late));
    samples.rows.begin_row(time);
    std::string t = "NULL", h = "NULL", s = "NULL";
    if (random_.below(6) != 0) {
      const auto value = static_cast<std::int64_t>(random_.below(5000)) - 1000;
      samples.rows.add_integer(value);
      t = std::to_string(value) + " / 100.0";
    } else {
      samples.rows.add_missing();
    }
    const std::uint64_t quarter = random_.below(400);
    samples.rows.add_real(static_cast<double>(quarter) / 4);
    h = std::to_string(quarter) + " / 4.0";
    if (random_.below(3) == 0) {
      samples.rows.add_text("on");
      s = "'on'";
    } else {
      samples.rows.add_missing();
    }
    ASSERT_TRUE(plain_
                    ->execute(("INSERT INTO air VALUES('" + node + "', " + utc + ", " + t + ", " +
                               h + ", " + s + ")")
                                  .c_str())
                    .ok());
  }

  // Runs a query in plain SQLite and returns every value as a double: text as its hash, NULL as
  // NaN.
  std::vector<std::vector<double>> plain(const std::string& sql) {
    Result<storage::Statement> statement = plain_->prepare(sql);
    EXPECT_TRUE(statement.ok()) << sql;
    std::vector<std::vector<double>> rows;
    while (statement.ok() && *statement->step()) {
      std::vector<double>& row = rows.emplace_back();
      for (int i = 0; i < sqlite3_column_count(statement->raw()); ++i) {
        const int type = sqlite3_column_type(statement->raw(), i);
        row.push_back(type == SQLITE_NULL   ? kNull
                      : type == SQLITE_TEXT ? number_of(std::string(statement->text(i)))
                                            : sqlite3_column_double(statement->raw(), i));
      }
    }
    return rows;
  }
  std::vector<std::vector<double>> ours(const std::string& sql) {
    const std::uint64_t before = reader_->segments_decoded();
    const Result<Table> table = reader_->query(sql, {}, {.rows_max = 100'000});
    EXPECT_TRUE(table.ok()) << sql << ": " << table.error().message();
    decoded_ = reader_->segments_decoded() - before;
    std::vector<std::vector<double>> rows;
    if (!table.ok()) return rows;
    for (const std::vector<Value>& values : table->rows) {
      std::vector<double>& row = rows.emplace_back();
      for (const Value& value : values) {
        if (const auto* text = std::get_if<std::string>(&value)) {
          row.push_back(number_of(*text));
        } else if (const auto* integer = std::get_if<std::int64_t>(&value)) {
          row.push_back(static_cast<double>(*integer));
        } else {
          const auto* real = std::get_if<double>(&value);
          row.push_back(real == nullptr ? kNull : *real);
        }
      }
    }
    return rows;
  }
  static double number_of(const std::string& text) {
    return static_cast<double>(std::hash<std::string>{}(text) >> 12);
  }

  void expect_same(const std::string& sql_of_ours, const std::string& sql_of_plain) {
    const auto got = ours(sql_of_ours), want = plain(sql_of_plain);
    ASSERT_EQ(got.size(), want.size()) << sql_of_ours;
    for (std::size_t row = 0; row < got.size(); ++row) {
      ASSERT_EQ(got[row].size(), want[row].size());
      for (std::size_t i = 0; i < got[row].size(); ++i)
        ASSERT_NEAR(got[row][i], want[row][i], 1e-9 * std::abs(want[row][i]))
            << sql_of_ours << "\nrow " << row << ", column " << i;
    }
  }
  void expect_same(const std::string& sql) {  // "@" in `sql` stands for the table
    const auto in = [&](const std::string& table) {
      std::string out = sql;
      for (std::size_t at = 0; (at = out.find('@')) != std::string::npos;)
        out.replace(at, 1, table);
      return out;
    };
    expect_same(in("stream_air"), in("air"));
  }

  static constexpr double kNull = -12345.678;
  Random random_{static_cast<std::uint64_t>(GetParam())};
  std::unique_ptr<storage::Connection> plain_;
  std::unique_ptr<Reader> reader_;
  std::uint64_t decoded_ = 0;
};

TEST_P(QueryAnswers, PlainQueriesMatchAnOrdinaryTable) {
  expect_same("SELECT count(*), count(t), avg(t), sum(h), min(h), max(t), count(s) FROM @");
  expect_same("SELECT node, count(*), avg(h) FROM @ GROUP BY node ORDER BY node");
  expect_same("SELECT time, t, h, s FROM @ ORDER BY time, h, t, s");
  expect_same("SELECT h, t FROM @ WHERE h > 50 AND t < 20 ORDER BY h, t");
  const std::string from = std::to_string(kStart + 10 * kMinute);
  expect_same("SELECT count(*), sum(h) FROM @ WHERE time >= " + from + " AND time < " + from +
              " + 600000000");
}

TEST_P(QueryAnswers, QueriesByTimeDecodeOnlyPartOfTheLog) {
  expect_same("SELECT min(time), max(time) FROM @");
  expect_same("SELECT max(time) FROM @");
  expect_same("SELECT min(time) FROM @");
  expect_same("SELECT min(time), count(*) FROM @");
  for (const std::string rest :
       {"h > 50 OR h < 5", "h > 1e9", "h > 5 GROUP BY node ORDER BY 1, 2", "1 LIMIT 0"})
    expect_same("SELECT min(time) AS a, max(time) FROM @ WHERE " + rest);
  for (const std::string limit : {"1", "7", "200", "200 OFFSET 3"}) {
    expect_same("SELECT time FROM @ ORDER BY time DESC LIMIT " + limit);
    expect_same("SELECT time FROM @ ORDER BY time LIMIT " + limit);
    expect_same("SELECT time FROM @ WHERE h > 50 ORDER BY time DESC LIMIT " + limit);
    expect_same("SELECT time FROM @ WHERE time < " + std::to_string(kStart + 9 * kMinute) +
                " ORDER BY time DESC LIMIT " + limit);
  }
  // LIMIT may cut arbitrarily between readings with equal times, so exclude the oldest timestamp.
  expect_same(
      "SELECT time, h FROM (SELECT time, h FROM @ ORDER BY time DESC LIMIT 256) "
      "WHERE time > (SELECT min(time) FROM (SELECT time FROM @ ORDER BY time DESC LIMIT 256))"
      " ORDER BY time, h");
  ours("SELECT sum(h) FROM stream_air");
  const std::uint64_t all = decoded_;
  ours("SELECT time, t FROM stream_air ORDER BY time DESC LIMIT 1");
  EXPECT_LT(decoded_, all);
  for (const std::string ends :
       {"min(time)", "max(time)", "time_text(MIN(time)) AS a, max(time)"}) {
    ours("SELECT " + ends + " FROM stream_air");
    EXPECT_LT(decoded_, all) << ends;
  }
}

TEST_P(QueryAnswers, SeriesMatchAPlainQuery) {
  const std::string columns = "count(#), avg(#), min(#), max(#), sum(#) FROM air";
  for (const std::string field : {"t", "h"}) {
    std::string summary = columns;
    for (std::size_t at = 0; (at = summary.find('#')) != std::string::npos;)
      summary.replace(at, 1, field);
    const std::string having = " HAVING count(" + field + ") > 0 ORDER BY 1, 2";
    for (const auto& [bucket, micros] : {std::pair<std::string, std::int64_t>{"1m", kMinute},
                                         {"10m", 10 * kMinute},
                                         {"1h", 60 * kMinute},
                                         {"1d", 1440 * kMinute}}) {
      const std::string start = "time / " + std::to_string(micros) + " * " + std::to_string(micros);
      const std::string call =
          "SELECT time, node, count, mean, min, max, sum FROM series('air', '" + field + "', '" +
          bucket + "')";
      const std::string group = "SELECT " + start + ", node, " + summary;
      expect_same(call, group + " WHERE time IS NOT NULL GROUP BY 1, 2" + having);
      const std::string from = std::to_string(kStart + 7 * kMinute + 1);
      expect_same(call + " WHERE time > " + from + " AND time <= " + from + " + 900000000",
                  group + " WHERE " + start + " > " + from + " AND " + start + " <= " + from +
                      " + 900000000 GROUP BY 1, 2" + having);
    }
    expect_same("SELECT node, count, sum FROM series('air', '" + field + "', '') ORDER BY node",
                "SELECT node, count(" + field + "), sum(" + field +
                    ") FROM air WHERE time IS NOT NULL GROUP BY node ORDER BY node");
  }
}

INSTANTIATE_TEST_SUITE_P(Seeds, QueryAnswers, testing::Range(1, 9));

using SeriesTest = FleetTest;

TEST_F(SeriesTest, RefusesMoreThanAMillionLines) {
  Origin origin(*store_, 7);
  origin.define(1, 1, {"air", {{"t", FieldType::int64}}});
  origin.append({integers(1, {{kStart, {1}}, {kStart + 180 * kMinute, {2}}})});
  origin.flush();
  const Result<Table> table =
      Reader::open(path_)->query("SELECT * FROM series('air', 't', '1ms', 'null')");
  ASSERT_FALSE(table.ok());
  EXPECT_EQ(table.error().context, "the result has more than a million lines; use a longer bucket");
}

}  // namespace
}  // namespace dunlin::query
