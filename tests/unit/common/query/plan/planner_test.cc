// Each way of the planner must give the rows, names, types and warnings of plain rows.
// --gtest_random_seed=N gives other readings and queries.
#include <gmock/gmock.h>

#include <cmath>

#include "common/query/query.h"
#include "common/series/warnings/read_set.h"
#include "gateway/corrections/preview.h"
#include "gateway/corrections/statement.h"
#include "tests/support/assert_ok.h"
#include "tests/support/compaction.h"
#include "tests/support/warnings.h"
#include "tests/unit/common/query/plan/random_sql.h"
#include "tests/unit/common/storage/fleet_fixture.h"

namespace dunlin::query {
namespace {

class BothWays : public storage::fleet::FleetTest {
 protected:
  // Summer time ends in Berlin two hours later.
  static constexpr std::int64_t kFirst = 1'698'534'000 * kSecond;
  static constexpr std::int64_t kMinute = 60 * kSecond;

  struct Readers {
    Reader planned, plain;
  };

  void define() {
    tables_ = *storage::Connection::open(folder_.file("tables.db"),
                                         SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE);
    DUNLIN_ASSERT_OK(tables_.execute(
        "PRAGMA synchronous = OFF; CREATE TABLE dunlin_building(x);"
        "CREATE TABLE fleet_corrections(id, time, action, streams, details, reason, requested_by);"
        "CREATE TABLE fleet_replacements(old_node, new_node, name, time);"
        "CREATE TABLE fleet_names(node, name, time); CREATE TABLE dunlin_views(name, text);"
        "CREATE TABLE fleet_labels(node, label, attached, time);"
        "INSERT INTO dunlin_views VALUES ('daily', 'AS SELECT date(time) AS day, n, max(t)"
        " FROM air GROUP BY 1, 2'), ('inside', 'AS SELECT *, room AS place FROM air"
        " WHERE room <> ''cellar'' AND p > 2')"));
    for (const char* const name : {"old", "two"}) {
      StreamSchema schema{"air",
                          {{"site", FieldType::tag},
                           {"room", FieldType::tag},
                           {"t", FieldType::decimal, "", 2},
                           {"p", FieldType::float64},
                           {"n", FieldType::int64},
                           {"door", FieldType::boolean},
                           {"state", FieldType::text}}};
      if (!origins_.empty()) schema.fields.push_back({"_db", FieldType::tag});
      origins_.emplace_back(*store_, 1).define(1, 1, schema);
      DUNLIN_ASSERT_OK(tables_.run("INSERT INTO fleet_names VALUES (?, ?, 1)",
                                   origins_.back().node(), std::string_view(name)));
    }
    DUNLIN_ASSERT_OK(
        tables_.run("INSERT INTO fleet_names VALUES (?, 'one', 2)", origins_[0].node()));
    DUNLIN_ASSERT_OK(
        tables_.run("INSERT INTO fleet_labels VALUES (?, 'acme', 1, 1)", origins_[1].node()));
  }

  // Sums of quarters are exact. Only the room `odd` has words, so that the other rollups count.
  void add_fields(Rows& rows, const std::string& room, std::int64_t level) {
    const auto below = [this](std::uint64_t end) {
      return static_cast<std::int64_t>(random_.below(end));
    };
    const auto add_odd = [&](std::uint64_t missing_in) {
      const std::vector<std::string> texts{"E4", "open", "unavailable", "1234", "-77.5"};
      const bool has_text = room == "odd" && below(8) == 0;
      if (has_text) rows.add_text(texts[random_.below(texts.size())]);
      const bool is_missing = !has_text && room != "hall" && below(missing_in) == 0;
      if (is_missing) rows.add_missing();
      return has_text || is_missing;
    };
    if (!add_odd(9)) rows.add_integer(level * 100 + below(12) * 25);
    if (!add_odd(30)) rows.add_real(static_cast<double>(below(120)) / 4);
    if (!add_odd(5)) rows.add_integer(level / 2 + below(3));
    room == "cellar" ? rows.add_missing() : rows.add_boolean(level % 7 < 3);
    below(3) == 0 ? rows.add_missing() : rows.add_text(below(2) == 0 ? "on" : "off");
  }

  // The second device writes points. `boot` leaves the readings without a time.
  // NOLINTNEXTLINE(bugprone-easily-swappable-parameters)
  void write(std::size_t device, TimeSpan times, std::int64_t pause, std::uint64_t boot = 0) {
    const std::vector<std::string> rooms{"hall", "odd", device == 0 ? "" : "cellar"};
    Samples samples{1, {}, times.first, Rows(device == 0 ? 7 : 8)};
    if (boot != 0) samples.boot = boot;
    for (std::int64_t time = times.first, step = 0; time < times.last; time += pause, ++step) {
      for (const std::string& room : rooms) {
        samples.rows.begin_row(time);
        samples.rows.add_text(room == "hall" ? "north" : "1");
        samples.rows.add_text(room);
        add_fields(samples.rows, room, step / 10 + std::ssize(room) * 3);
        if (device != 0) samples.rows.add_text("db");
      }
    }
    origins_[device].append({samples});
    origins_[device].flush();
  }

  void write_first() {
    // These times are negative, or have zones with odd offsets.
    write(0, {-150 * kMinute, 150 * kMinute}, 15 * kMinute);
    write(0, {kFirst, kFirst + 180 * kMinute}, 90 * kSecond);
    write(1, {kFirst, kFirst + 180 * kMinute}, 90 * kSecond);
    write(0, {0, 10 * kMinute}, kMinute, 7);
  }
  // Some of the points replace earlier ones.
  void write_more() { write(1, {kFirst + 150 * kMinute, kFirst + 240 * kMinute}, 3 * kMinute); }

  void correct(const std::string& sql) {
    Reader reader = *Reader::open(path_);
    const auto request = corrections::correction_in_sql(reader, sql, {}).value();
    if (!request) FAIL() << sql;
    const auto made = corrections::preview_correction(reader, *request).value().correction;
    DUNLIN_ASSERT_OK(tables_.run(
        "INSERT INTO fleet_corrections VALUES (?1 || '', ?1, ?2, '[\"air\"]', ?3, '', '')",
        ++corrections_, made.action_name(), made.details()));
  }

  Readers open(const std::set<std::string>& labels = {}) {
    Readers both{*Reader::open(path_, {}, labels), *Reader::open(path_, {}, labels)};
    both.plain.keep_to_plain_rows();
    return both;
  }

  static Result<Table> ask(Reader& reader, const std::string& sql) {
    std::vector<Value> parameters{kFirst + 60 * kMinute, std::int64_t{12}, std::string("north")};
    while (!parameters.empty() && !sql.contains("?" + std::to_string(parameters.size())))
      parameters.pop_back();
    reader.read_set() = {};
    return reader.query(sql, parameters, {.time_max = std::chrono::minutes(1)});
  }

  // Returns the lines of EXPLAIN QUERY PLAN.
  static std::string way_of(Reader& reader, const std::string& sql) {
    const Result<Table> table = ask(reader, "EXPLAIN QUERY PLAN " + sql);
    if (!table.ok()) return table.error().message();
    std::string lines;
    for (const auto& row : table->rows) lines += std::get<std::string>(row[3]) + "\n";
    return lines;
  }
  static bool is_planned(Reader& reader, const std::string& sql) {
    return way_of(reader, sql).contains("air (");
  }

  // Numbers keep their types, and lose their last digits.
  static std::vector<std::string> lines_of(const Table& table) {
    std::vector<std::string> lines;
    for (const std::vector<Value>& row : table.rows) {
      std::string& line = lines.emplace_back();
      for (const Value& value : row) {
        if (const auto* text = std::get_if<std::string>(&value)) line += single_quoted(*text);
        if (const auto* integer = std::get_if<std::int64_t>(&value))
          line += std::to_string(*integer);
        if (const auto* real = std::get_if<double>(&value))
          line += std::to_string(*real + 1.234e-8);
        line += '|';
      }
    }
    return lines;
  }

  static bool shows_no_reading(const Table& table) {
    const auto is_empty = [](const Value& value) {
      return value == Value() || value == Value(std::int64_t{0}) || value == Value(0.0);
    };
    return table.rows.empty() ||
           (table.rows.size() == 1 && std::ranges::all_of(table.rows[0], is_empty));
  }

  static void compare(Readers& both, const std::string& sql) {
    SCOPED_TRACE(sql);
    const Result<Table> plain = ask(both.plain, sql), planned = ask(both.planned, sql);
    ASSERT_TRUE(plain.ok()) << plain.error().message();
    ASSERT_TRUE(planned.ok()) << planned.error().message();
    EXPECT_EQ(planned->columns, plain->columns);
    EXPECT_EQ(planned->types, plain->types);
    // SQLite skips the scans of contradictory conditions, and subqueries that no row reaches.
    if (shows_no_reading(*plain)) {
      EXPECT_GE(planned->warnings.size(), plain->warnings.size());
    } else {
      EXPECT_EQ(test::texts_of(planned->warnings), test::texts_of(plain->warnings));
    }
    std::vector<std::string> found = lines_of(*planned), expected = lines_of(*plain);
    if (!sql.contains(" LIMIT ")) {
      std::ranges::sort(found);
      std::ranges::sort(expected);
    }
    const auto [here, there] = std::ranges::mismatch(found, expected);
    EXPECT_TRUE(found == expected)
        << found.size() << " rows: " << (here == found.end() ? "" : *here) << "\n"
        << expected.size() << " plain rows: " << (there == expected.end() ? "" : *there);
  }

  void compare_random(const char* stage, const std::set<std::string>& labels = {}) {
    constexpr int kQueries = 40;
    SCOPED_TRACE(stage);
    Readers both = open(labels);
    Reader explaining = *Reader::open(path_);  // a limited reader has no EXPLAIN
    RandomSql queries(random_, kFirst, origins_[1].node());
    int planned = 0;
    for (int i = 0; i < kQueries; ++i) {
      const std::string sql = queries.query();
      compare(both, sql);
      planned += is_planned(explaining, sql) ? 1 : 0;
    }
    EXPECT_GT(planned, kQueries * 2 / 3);
  }

  Random random_{static_cast<std::uint64_t>(GTEST_FLAG_GET(random_seed))};
  std::deque<storage::fleet::Origin> origins_;
  storage::Connection tables_;
  std::int64_t corrections_ = 0;
};

TEST_F(BothWays, AgreeOnTheLogOfAnAgent) {
  define();
  write_first();
  write_more();
  compare_random("segments");
}

TEST_F(BothWays, AgreeOnTheHistoryOfAGateway) {
  open_as_gateway();
  define();
  write_first();
  DUNLIN_ASSERT_OK(test::compact_all(*store_));
  compare_random("chunks");
  write_more();
  correct("UPDATE air SET p = p + 9 WHERE room = 'cellar'");
  correct("DELETE FROM air WHERE room = 'odd' AND n = 7");
  compare_random("corrections, and points in the head");
  DUNLIN_ASSERT_OK(test::compact_all(*store_));
  compare_random("a customer", {"acme"});
  DUNLIN_ASSERT_OK(test::roll_up_until(*store_, kFirst + 200 * kMinute));
  write(0, {kFirst + 200 * kMinute, kFirst + 260 * kMinute}, 2 * kMinute);
  compare_random("retention");
}

// The readers stay open, so each stage meets the totals that the earlier ones have cached.
TEST_F(BothWays, AgreeAfterEachChangeOfHistory) {
  open_as_gateway();
  define();
  Readers both = open(), customer = open({"acme"});
  const auto ask_all = [&] {
    for (const char* const sql :
         {"SELECT device, room, count(*), count(t), sum(t), min(p), max(p), sum(n) FROM air"
          " GROUP BY 1, 2",
          "SELECT room, count(*), sum(p) FILTER (WHERE p >= 0) FROM air WHERE p < 35 GROUP BY 1",
          "SELECT count(*), sum(n) FROM air WHERE p > 35",
          "SELECT count(*) FROM air WHERE t = 'E4' OR t IS NULL",
          "SELECT p, time, room, device FROM air ORDER BY p DESC, 2, 3, 4 LIMIT 3",
          "SELECT p, time, room, device FROM air WHERE room = 'hall' ORDER BY p, 2, 3, 4 LIMIT "
          "3"}) {
      compare(both, sql);
      compare(customer, sql);
    }
    RandomSql queries(random_, kFirst, origins_[1].node());
    for (int i = 0; i < 3; ++i) compare(both, queries.query());
  };
  const auto check = [&](const char* stage) {
    SCOPED_TRACE(stage);
    ask_all();
    DUNLIN_ASSERT_OK(test::compact_all(*store_));
    SCOPED_TRACE("compacted");
    ask_all();
  };
  // Only chunks as dense as these have hours.
  for (const std::size_t device : {0U, 1U})
    write(device, {kFirst, kFirst + 120 * kMinute}, 40 * kSecond);
  check("written");
  correct("UPDATE air SET p = p + 9 WHERE room = 'hall'");
  check("corrected");
  correct("UPDATE air SET p = p + 50 WHERE room = 'hall' AND device = 'two'");
  check("corrected again");
  DUNLIN_ASSERT_OK(tables_.run(
      "INSERT INTO fleet_corrections VALUES (?1 || '', ?1, 'undo', '[\"air\"]', '1', '', '')",
      ++corrections_));
  check("undone");
  write(1, {kFirst, kFirst + 120 * kMinute}, 40 * kSecond);
  write(0, {kFirst + 120 * kMinute, kFirst + 240 * kMinute}, 40 * kSecond);
  check("points replaced, and chunks merged");
  correct("DELETE FROM air WHERE p > 28");
  check("deleted");
  DUNLIN_ASSERT_OK(test::roll_up_until(*store_, kFirst + 200 * kMinute));
  check("retention");
}

TEST_F(BothWays, ExplainNamesTheWay) {
  define();
  write_first();
  Readers both = open();
  for (const auto& [sql, way] : std::vector<std::pair<std::string, std::string>>{
           {"SELECT count(*) FROM air", "air (totals)"},
           {"SELECT site, date(time), avg(t) FROM air GROUP BY 1, 2", "(totals by site, 1 day)"},
           {"SELECT date(time, 'Europe/Berlin'), sum(n) FROM air GROUP BY 1", "(totals by 1 hour)"},
           {"SELECT floor(extract(epoch from time)/300)*300, avg(t) FROM air GROUP BY 1",
            "by 5 minutes"},
           {"SELECT unixepoch(time)/300, avg(t) FROM air GROUP BY 1", "(totals by 5 minutes)"},
           {"SELECT avg(t) FROM air WHERE time >= (SELECT max(time) FROM air) - INTERVAL '1 day'",
            "air (totals)"},
           {"SELECT place, avg(t) FROM inside GROUP BY 1", "air (totals by room)"},
           {"WITH a AS (SELECT t AS x FROM air WHERE n > 7) SELECT max(x) FROM a", "air (totals)"},
           {"SELECT k, sum(n) FROM (SELECT room AS r, n FROM air) JOIN (SELECT 'odd' AS r, 1 AS k) "
            "USING (r) GROUP BY k",
            "air (totals by room)"},
           {"SELECT avg(door::int) FROM air", "air (totals by door)"},
           {"SELECT avg(t) FILTER (WHERE time < '2023-10-29') FROM air", "air (totals by 1 day)"},
           {"SELECT sum(CASE WHEN time > ?1 THEN n ELSE 0 END) FROM air", "air (totals by 1 day)"},
           {"SELECT count(*) FROM air WHERE time AT TIME ZONE 'Europe/Berlin' >= '2023-10-29 "
            "02:30'",
            "air (totals by 1 hour)"},
           {"SELECT avg(t * 1.8 + 32), sum(p * 2), min(1 - n) FROM air", "air (totals)"},
           {"SELECT * FROM daily ORDER BY n", "(totals by n, 1 day)"},
           {"SELECT t FROM air ORDER BY t DESC LIMIT 3 OFFSET 1", "air (top 4 by t)"},
           {"SELECT time, t FROM air WHERE room = 'cellar' ORDER BY time", "air (batches)"},
           {"SELECT time, t FROM air WHERE p > 5 LIMIT 500 OFFSET 100", "air (batches)"}}) {
    EXPECT_THAT(way_of(both.planned, sql), testing::HasSubstr(way)) << sql;
    compare(both, sql);
  }
}

TEST_F(BothWays, LagTakesBatchesOnlyIfTheReadingsComeInOrder) {
  open_as_gateway();
  define();
  write(0, {kFirst, kFirst + 180 * kMinute}, 90 * kSecond);
  write(1, {kFirst, kFirst + 180 * kMinute}, 90 * kSecond);
  DUNLIN_ASSERT_OK(test::compact_all(*store_));
  write(0, {kFirst + 180 * kMinute, kFirst + 200 * kMinute}, kMinute);
  Readers both = open();
  const auto expect = [&both](bool planned, const std::string& sql) {
    EXPECT_EQ(is_planned(both.planned, sql), planned) << sql;
    compare(both, sql);
  };
  const std::string over = " OVER (PARTITION BY room, device ORDER BY time)";
  const std::string steps = "SELECT site, room, p - lag(p)" + over + " AS step FROM air";
  expect(true, steps + " LIMIT 300 OFFSET 200");
  expect(true, steps + " WHERE n > 7 AND time > ?1 ORDER BY step DESC, time LIMIT 50");
  expect(true, "SELECT room, count(*), sum(step) FROM (" + steps + ") WHERE step > 3 GROUP BY 1");
  expect(true, "SELECT * FROM (" + steps + ") WHERE site = 'north'");
  expect(
      true,
      "SELECT t AS time, lag(t) OVER w, lag(state) OVER w, air.time - lag(air.time) OVER w"
      " FROM air WHERE device = 'two' WINDOW w AS (PARTITION BY room ORDER BY air.time) LIMIT 999");
  expect(true, "SELECT lag(n) OVER (ORDER BY time) FROM air WHERE room = 'cellar' LIMIT 99");
  expect(false,
         "SELECT lag(p) OVER (PARTITION BY room ORDER BY time) FROM air WHERE room = 'odd'"
         " ORDER BY 1 LIMIT 0");
  expect(false, "SELECT * FROM (" + steps + ") WHERE room = 'hall'");
  expect(false, steps + " WHERE p + n > 9");
  expect(false, "SELECT lag(p, 2)" + over + " FROM air");
  expect(false, "SELECT lag(p)" + over + ", lead(p)" + over + " FROM air");
  write(0, {kFirst + kSecond, kFirst + 5 * kMinute}, kMinute);
  expect(false, steps);
}

TEST_F(BothWays, LeaveToPlainRowsWhatPartialsCannotTell) {
  define();
  write_first();
  Readers both = open();
  for (const std::string sql :
       {"SELECT room, max(t) FROM air",
        "SELECT site, count(*) FROM air GROUP BY room",
        "SELECT max(time) FROM air",
        "SELECT min(time), max(time) FROM air",
        "SELECT time, t FROM air ORDER BY time DESC LIMIT 3",
        "SELECT avg(t * p) FROM air",
        "SELECT time, t FROM air WHERE room = 'hall' ORDER BY time",
        "SELECT count(*) FROM air WHERE random() > 0",
        "SELECT count(*) FROM air GROUP BY time",
        "SELECT count(*) FROM air GROUP BY seq",
        "SELECT count(*) FROM air WHERE rowid > 0",
        "SELECT count(*) FROM air GROUP BY time % hours(1)",
        "SELECT group_concat(room) FROM air",
        "SELECT avg(n / 2) FROM air",
        "SELECT sum(n * 2) FROM air",
        "SELECT avg(t::int) FROM air",
        "SELECT avg(t) FROM (SELECT t FROM air LIMIT 5)",
        "SELECT avg(t) FROM (SELECT -t AS t FROM air)",
        "SELECT count(*) FROM air GROUP BY extract(epoch from time) / 300",
        "SELECT count(*) FROM air('1h')",
        "SELECT DISTINCT room FROM air LIMIT 1",
        "SELECT sum(x) FROM air, (SELECT 2 AS x)",
        "SELECT (SELECT count(room)) FROM air",
        "SELECT (SELECT count(*) FROM air WHERE room = x) FROM (SELECT 'hall' AS x)",
        "SELECT t FROM air WHERE room LIKE 'h%' ORDER BY t LIMIT 1"}) {
    DUNLIN_ASSERT_OK(ask(both.planned, sql));
    EXPECT_FALSE(is_planned(both.planned, sql)) << sql;
  }
}

TEST_F(BothWays, NobodyCanNameThePlans) {
  define();
  write_first();
  Readers both = open();
  DUNLIN_ASSERT_OK(ask(both.planned, "SELECT count(*) FROM air"));
  for (const char* const sql : {"SELECT * FROM pragma_batches(0)",
                                "SELECT count(*), (SELECT c15 FROM pragma_batches(0)) FROM air"}) {
    const Result<Table> table = ask(both.planned, sql);
    EXPECT_THAT(table.ok() ? "" : table.error().context, testing::HasSubstr("pragma_batches"));
  }
}

TEST_F(BothWays, BatchesKeepTheLimitsOfATable) {
  define();
  write_first();
  Readers both = open();
  for (const QueryLimits& limits : {QueryLimits{.rows_max = 70}, QueryLimits{.bytes_max = 9000}}) {
    const Table planned = both.planned.query("SELECT * FROM air", {}, limits).value();
    EXPECT_TRUE(planned.truncated);
    EXPECT_EQ(planned.rows, both.plain.query("SELECT * FROM air", {}, limits).value().rows);
  }
  const auto late = both.planned.query("SELECT * FROM air", {}, {.time_max = {}});
  EXPECT_EQ(late.ok() ? Errc::invalid_argument : late.error().code, Errc::timeout);
}

}  // namespace
}  // namespace dunlin::query
