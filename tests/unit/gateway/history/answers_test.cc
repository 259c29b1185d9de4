// Random tagged readings go into a gateway's store and into a plain SQLite table. Random questions
// must get equal answers before, during and after packing, and after a crash at any step of it.
//
// check: medium -- Seeds/*/[2-9]
#include <gmock/gmock.h>

#include <cmath>

#include "common/base/random.h"
#include "common/query/query.h"
#include "common/series/scan/head_index.h"
#include "common/series/shared_for_file.h"
#include "common/storage/logs/log_file.h"
#include "tests/support/compaction.h"
#include "tests/unit/common/storage/fleet_fixture.h"

namespace dunlin::gateway::history {
namespace {

using storage::fleet::FleetTest;
using storage::fleet::Origin;

class TaggedAnswers : public FleetTest, public testing::WithParamInterface<int> {
 protected:
  struct Device {
    Origin origin;
    std::int64_t clock = kStart;
    Seq written = 0;
    bool anchored = false;
  };

  TaggedAnswers() : plain_(*storage::Connection::open(":memory:", SQLITE_OPEN_READWRITE)) {
    open_as_gateway();
    // A reading moves from `written` to `air` when the gateway stores it.
    for (const std::string table : {"air", "written"})
      run("CREATE TABLE " + table +
          "(n INTEGER PRIMARY KEY AUTOINCREMENT, node TEXT, seq INTEGER, boot INTEGER,"
          " time INTEGER, room TEXT, device_tag TEXT, t REAL, h REAL, s TEXT)");
    for (std::uint64_t epoch = 10; epoch < 12; ++epoch) {
      Origin& origin = devices_.emplace_back(Device{Origin(*store_, epoch)}).origin;
      StreamSchema schema{"air",
                          {{"room", FieldType::tag, "", 0},
                           {"t", FieldType::decimal, "Cel", 2},
                           {"device", FieldType::tag, "", 0},
                           {"h", FieldType::float64, "%", 0}}};
      origin.define(1, 1, schema);
      schema.fields.push_back({"s", FieldType::text, "", 0});
      origin.define(2, 2, schema);
      origin.define(3, 1,
                    {"other", {{"room", FieldType::tag, "", 0}, {"t", FieldType::int64, "", 0}}});
    }
    reader_.emplace(*query::Reader::open(path_));
  }

  void run(const std::string& sql) { ASSERT_TRUE(plain_.execute(sql.c_str()).ok()) << sql; }
  std::int64_t below(std::int64_t limit) {
    return static_cast<std::int64_t>(random_.below(static_cast<std::uint64_t>(limit)));
  }
  // Odd seeds have dense readings, whose chunks get hourly rollups.
  static std::int64_t step() { return GetParam() % 2 == 1 ? 8 * kSecond : 900 * kSecond; }

  // Adds a text cell, or leaves it out. Returns the value as SQL.
  std::string add_text(Rows& rows, std::initializer_list<const char*> texts, int missing_in) {
    const std::string text = texts.begin()[below(std::ssize(texts))];
    const bool missing = below(missing_in) == 0;
    missing ? rows.add_missing() : rows.add_text(text);
    return missing || text.empty() ? "NULL" : "'" + text + "'";
  }

  void write_reading(Device& device, Samples& samples) {
    if (below(4) != 0) device.clock += below(step() / kSecond) * kSecond;  // else the time repeats
    const std::int64_t time = device.clock - (below(6) == 0 ? below(200) * step() : 0);
    Rows& rows = samples.rows;
    rows.begin_row(samples.boot ? time - kStart : time);
    const bool timed = !samples.boot || (samples.boot == 1 && device.anchored);
    std::string values = std::to_string(device.written + 1) + ", " +
                         (samples.boot == 1 ? std::to_string(time) : "NULL") + ", " +
                         (timed ? std::to_string(time) : "NULL") + ", ";
    const std::string room =
        add_text(rows, {"hall", "hall", "hall", "hall", "a\"b\\", "cellar", ""}, 20);
    const std::int64_t hundredths = below(5000) - 1000, quarters = below(400);
    const bool has_t = below(8) != 0;
    has_t ? rows.add_integer(hundredths) : rows.add_missing();
    values += room + ", " + add_text(rows, {"x", "x", "x", "x", "x", "x", "y"}, 30) + ", ";
    rows.add_real(static_cast<double>(quarters) / 4);
    values += (has_t ? std::to_string(hundredths) + " / 100.0, " : "NULL, ") +
              std::to_string(quarters) + " / 4.0, ";
    values += rows.fields() == 5 ? add_text(rows, {"on", "off"}, 2) : "NULL";
    run("INSERT INTO written VALUES(NULL, '" + device.origin.node() + "', " + values + ")");
  }

  void write_entry(Device& device) {
    std::vector<Op> ops;
    for (std::int64_t op = below(3); op >= 0; --op) {
      Samples samples{
          .stream = below(8) == 0 ? 1U : 2U, .boot = {}, .base = device.clock, .rows = {}};
      samples.rows = Rows(samples.stream == 1 ? 4 : 5);
      // Readings of one entry and time have no order between their shapes, so use one shape.
      if (!ops.empty())
        samples = {std::get<Samples>(ops[0]).stream, std::get<Samples>(ops[0]).boot, 0,
                   Rows(std::get<Samples>(ops[0]).rows.fields())};
      if (ops.empty() && below(10) == 0) samples.boot = 1 + random_.below(2);
      for (std::int64_t i = below(24); i >= 0; --i) write_reading(device, samples);
      ops.emplace_back(std::move(samples));
    }
    Samples other{.stream = 3, .boot = {}, .base = 0, .rows = Rows(2)};
    other.rows.begin_row(device.clock);
    other.rows.add_text("hall");
    other.rows.add_integer(7);
    ops.insert(ops.begin() + below(2), std::move(other));
    device.written = device.origin.append(std::move(ops));
  }

  void store(Device& device, Seq first, Seq last) {
    device.origin.store(first, last);
    const std::string rows =
        " FROM written WHERE seq BETWEEN " + std::to_string(first) + " AND " + std::to_string(last);
    run("INSERT INTO air SELECT *" + rows + "; DELETE" + rows);
  }

  // Stores some segments: in order, out of order, or overlapping.
  void write_some(Device& device) {
    const Seq first = device.written + 1;
    for (int i = 0; i < 12; ++i) write_entry(device);
    const Seq middle = first + random_.below(10);
    const std::int64_t how = below(8);
    if (how == 0) store(device, middle + 1, device.written);
    if (how == 0 && below(2) == 0) pack();
    store(device, first, middle);
    if (how == 1 && below(2) == 0) pack();
    if (how != 0) store(device, how == 1 ? middle : middle + 1, device.written);
  }

  // Packs, and asks questions between the transactions. Sometimes the gateway dies instead.
  void pack() {
    std::int64_t left = below(3) == 0 ? below(12) : -1;
    Options options = limits_;
    options.use_store = [&](const Options::Task& task) -> Result<void> {
      if (left == 0) return {Errc::closed, "killed"};
      left -= 1;
      const Result<void> done = task(*store_);
      if (below(4) == 0) ask();
      return done;
    };
    const Result<void> done = test::compact_all(*store_, options);
    ASSERT_TRUE(done.ok() || left == 0) << done.error().message();
    if (left == 0) open_as_gateway();
  }

  static std::string text_of(const series::Value& value) {
    if (const auto* text = std::get_if<std::string>(&value)) return *text;
    if (const auto* number = std::get_if<std::int64_t>(&value)) return std::to_string(*number);
    const auto* real = std::get_if<double>(&value);
    // The offset keeps a sum that was added in another order from rounding another way.
    return real == nullptr ? "NULL" : std::to_string(std::llround(*real * 1e5 + 0.0123)) + "e-5";
  }
  std::vector<std::string> plain(const std::string& sql) {
    Result<storage::Statement> row = plain_.prepare(sql);
    EXPECT_TRUE(row.ok()) << row.error().message();
    std::vector<std::string> lines;
    while (row.ok() && *row->step()) {
      std::string& line = lines.emplace_back();
      for (int i = 0; i < sqlite3_column_count(row->raw()); ++i) {
        const int type = sqlite3_column_type(row->raw(), i);
        line += text_of(type == SQLITE_NULL      ? series::Value()
                        : type == SQLITE_TEXT    ? series::Value(std::string(row->text(i)))
                        : type == SQLITE_INTEGER ? series::Value(row->integer(i))
                                                 : sqlite3_column_double(row->raw(), i)) +
                "|";
      }
    }
    return lines;
  }
  static std::vector<std::string> lines_of(const Result<query::Table>& table) {
    if (!table.ok()) return {table.error().message()};
    std::vector<std::string> lines;
    for (const std::vector<series::Value>& row : table->rows) {
      std::string& line = lines.emplace_back();
      for (const series::Value& value : row) line += text_of(value) + "|";
    }
    return lines;
  }
  void expect_same(const std::string& ours, const std::string& theirs) {
    std::vector<std::string> got = lines_of(reader_->query(ours, {}, {.rows_max = 100'000}));
    std::vector<std::string> wanted = plain(theirs);
    std::ranges::sort(got);
    std::ranges::sort(wanted);
    const auto [here, there] = std::ranges::mismatch(got, wanted);
    ASSERT_TRUE(got == wanted) << ours << "\n"
                               << got.size() << " rows: " << (here == got.end() ? "" : *here)
                               << "\n"
                               << wanted.size()
                               << " wanted: " << (there == wanted.end() ? "" : *there);
  }

  std::string some_series() {
    const std::string conditions[] = {"1",
                                      "1",
                                      "room = 'hall'",
                                      "room IN ('cellar', 'a\"b\\', 'none')",
                                      "room IS NULL",
                                      "room = 'cellar' AND device_tag = 'x'",
                                      "(room = 'cellar' OR device_tag = 'y')",
                                      "room = ''",
                                      "node = '" + devices_[0].origin.node() + "'"};
    return conditions[below(std::ssize(conditions))];
  }
  std::int64_t some_time() { return kStart + below(devices_[0].clock - kStart + 1); }
  std::string some_times(const std::string& time, std::int64_t from, std::int64_t to) {
    return time + " >= " + std::to_string(from) + " AND " + time + " < " + std::to_string(to);
  }

  void ask() {
    if (HasFatalFailure()) return;
    if (below(8) == 0) {
      auto db = storage::open_log_file(path_);
      const auto heads = series::shared_for_file<series::SharedHeadIndex>(path_);
      ASSERT_TRUE(heads->update(*db, below(2) == 0).ok());
    }
    const std::string series = some_series();
    const bool always = below(2) == 0;
    const std::int64_t from = always ? 0 : some_time(),
                       to = always ? 2 * kStart : from + below(2000) * step();
    const std::string where = " WHERE " + series + " AND " + some_times("time", from, to);
    const std::string key = "node, room, device_tag";
    const auto both = [&](const std::string& sql) { expect_same(sql, sql); };
    const std::pair<std::string, std::int64_t> buckets[] = {
        {"7m", 420}, {"1h", 3600}, {"1d", 86'400}};
    const auto& [bucket, seconds] = buckets[below(3)];
    const std::string start =
        "time / " + std::to_string(seconds * kSecond) + " * " + std::to_string(seconds * kSecond);
    const std::string by_bucket =
        " FROM air WHERE " + series + " AND " + some_times(start, from, to);
    // The rank of each value of a series by time. Among equal times, the order of the log decides.
    const auto ranked = [&](const std::string& field, const std::string& group,
                            const std::string& order) {
      return "SELECT *, " + start + " AS start, row_number() OVER (PARTITION BY " + group +
             " ORDER BY time" + order + ", n" + order +
             ") AS nth FROM air WHERE time IS NOT NULL AND " + field + " IS NOT NULL";
    };
    switch (below(11)) {
      case 0:
        return both("SELECT time, " + key + ", seq, t, h, s FROM air" +
                    (always ? " WHERE " + series : where));
      case 1:
        both("SELECT time FROM air WHERE " + series + " ORDER BY time DESC LIMIT 40");
        both("SELECT time FROM air" + where + " ORDER BY time LIMIT 100");
        return both("SELECT min(time), max(time) FROM air WHERE " + series);
      case 2:
        return both("SELECT room, count(*), count(s), avg(t), max(h) FROM air" + where +
                    " GROUP BY room");
      case 3: {
        const std::string aggregate =
            std::array{"min", "max", "sum", "count", "avg"}[random_.below(5)];
        return expect_same("SELECT time, " + key + ", t FROM air('" + bucket + "', '" +
                               (aggregate == "avg" ? "mean" : aggregate) + "')" + where,
                           "SELECT " + start + ", " + key + ", " + aggregate + "(t)" + by_bucket +
                               " GROUP BY 1, 2, 3, 4 HAVING count(t) > 0");
      }
      case 4:
        return expect_same(
            "SELECT time, " + key + ", h FROM air('all', 'mean')" + where,
            "SELECT min(time), " + key + ", avg(h) FROM air" + where + " GROUP BY " + key);
      case 5:
        return expect_same(
            "SELECT " + key + ", t FROM air('latest') WHERE t IS NOT NULL AND " + series,
            "SELECT " + key + ", t FROM (" + ranked("t", key, " DESC") + ") WHERE nth = 1 AND " +
                series);
      case 6:
        expect_same(
            "SELECT DISTINCT node FROM latest('air', 'h') WHERE device = 'node' OR node = ''",
            "SELECT DISTINCT node FROM air WHERE time IS NOT NULL");
        return expect_same(
            "SELECT time, node, tags->>'room', tags->>'device', value FROM latest('air', 's')",
            "SELECT time, " + key + ", s FROM (" + ranked("s", key, " DESC") + ") WHERE nth = 1");
      case 7: {
        const bool last = below(2) == 0;
        return expect_same("SELECT time, " + key + ", t FROM air('" + bucket +
                               (last ? "', 'last')" : "', 'first')") + where,
                           "SELECT start, " + key + ", t FROM (" +
                               ranked("t", key + ", " + start, last ? " DESC" : "") +
                               ") WHERE nth = 1 AND " + series + " AND " +
                               some_times("start", from, to));
      }
      case 8:
        return expect_same(
            "SELECT time, node, tags->>'room', tags->>'device', count, min, sum FROM series('air', "
            "'h', '" +
                bucket + "')",
            "SELECT " + start + ", " + key +
                ", count(h), min(h), sum(h) FROM air WHERE time IS NOT NULL GROUP BY 1, 2, 3, 4");
      case 9:
        return expect_same(
            "SELECT node, seq, \"row\" - min(\"row\") OVER (PARTITION BY tags), time, value,"
            " count(*) OVER (PARTITION BY node, seq, \"row\") FROM samples"
            " WHERE stream = 'air' AND field = 'h'",
            "SELECT node, seq, row_number() OVER (PARTITION BY node, seq, room, device_tag ORDER "
            "BY n)"
            " - 1, time, h, 1 FROM air");
      default:
        return ask_for_groups(seconds * kSecond, start, from, to);
    }
  }

  void ask_for_groups(std::int64_t bucket, const std::string& start, std::int64_t from,
                      std::int64_t to) {
    query::SeriesRequest request{
        {.where = {{"device", {"x", ""}}}, .time_min = from, .time_max = to - 1}, "air", {"t"}};
    request.bucket = bucket;
    request.aggregates = {*query::parse_aggregate("count"), *query::parse_aggregate("mean")};
    request.group_by = {{"room"}};
    Result<query::Table> table = reader_->series(request);
    ASSERT_TRUE(table.ok()) << table.error().message();
    for (auto& row : table->rows) row = {row[0], row[5], row[6], row[4]};
    EXPECT_THAT(
        lines_of(table),
        testing::UnorderedElementsAreArray(
            plain("SELECT " + start +
                  ", count(t), avg(t), iif(room IS NULL, '{}', json_object('room', room)) FROM air"
                  " WHERE ifnull(device_tag, 'x') = 'x' AND " +
                  some_times("time", from, to) + " GROUP BY 1, room HAVING count(t) > 0")));
  }

  Random random_{static_cast<std::uint64_t>(GetParam())};
  // With every third seed, the index has room for only a few of the series.
  Options limits_{.writer_series = GetParam() % 3 == 0 ? 4U : 1000U};
  storage::Connection plain_;
  std::deque<Device> devices_;
  std::optional<query::Reader> reader_;
};

TEST_P(TaggedAnswers, MatchAnOrdinaryTableThroughCompactionAndCrashes) {
  for (int round = 0; round < 14 && !HasFatalFailure(); ++round) {
    Device& device = devices_[random_.below(3) / 2];
    write_some(device);
    if (!device.anchored && below(5) == 0) {
      device.origin.append(kControlTrack,
                           {TimeAnchor{.boot = 1, .boot_id = "b", .utc_us = kStart}});
      device.origin.flush(kControlTrack);
      device.anchored = true;
      run("UPDATE air SET time = boot WHERE boot IS NOT NULL AND node = '" + device.origin.node() +
          "'");
    }
    ask();
    if (below(3) != 0) pack();
    // Another branch replaces the end of the log. Segments may have merged, so ask the store.
    const auto last = store_->read(device.origin.log(), {device.written, device.written}, ~0ULL);
    const Seq kept = last->back().interval.first - 1;
    if (below(5) == 0 && kept > 0 &&
        store_->read(device.origin.log(), {kept + 1, kept + 1}, ~0ULL)->size() == 1) {
      device.origin.roll_back(kept);
      device.written = kept;
      run("DELETE FROM air WHERE node = '" + device.origin.node() + "' AND seq > " +
          std::to_string(kept));
    }
    ask();
  }
  ASSERT_TRUE(test::compact_all(*store_, limits_).ok());
  for (int i = 0; i < 22; ++i) ask();
  EXPECT_TRUE(store_->scrub(~0ULL).ok());
  EXPECT_THAT(
      lines_of(reader_->query("SELECT sum(readings), (SELECT sum(dirty) FROM history_series)"
                              " FROM segments WHERE NOT compacted")),
      testing::ElementsAre("0|0|"));
}

INSTANTIATE_TEST_SUITE_P(Seeds, TaggedAnswers, testing::Range(1, 7));

}  // namespace
}  // namespace dunlin::gateway::history
