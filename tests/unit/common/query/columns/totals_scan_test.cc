// SQLite merges the partial aggregates of awkward readings, and must get what it gets from their
// plain rows.
#include <gmock/gmock.h>

#include <cmath>
#include <random>

#include "common/base/random.h"
#include "common/query/columns/ranked_numbers.h"
#include "common/query/columns/totals_cache.h"
#include "common/query/columns/totals_plan.h"
#include "common/query/query.h"
#include "common/query/sql/shown_words.h"
#include "tests/support/compaction.h"
#include "tests/unit/common/storage/fleet_fixture.h"

namespace dunlin::query {
namespace {

class PartialAggregates : public storage::fleet::FleetTest {
 protected:
  using ValueRows = std::vector<std::vector<Value>>;
  static constexpr std::int64_t kMinute = 60 * kSecond, kHour = 60 * kMinute, kMinutes = 700;
  // The columns of the table.
  // NOLINTNEXTLINE(performance-enum-size)
  enum Column : std::size_t { kDb, kRoom, kDecimal, kWhole, kReal, kFlag, kWorded, kText, kCount };
  static constexpr const char* kRooms[] = {"plain", "sparse", "mixed", "huge", ""};

  // A plan, with the same question in SQL.
  struct Question {
    TotalsPlan plan;
    std::string where = "1", keys = "NULL", of_rows = {}, of_partials = {};
    std::string partial_keys = "c0";
  };

  void define() {
    origin_.define(1, 1,
                   {"air",
                    {{"_db", FieldType::tag},
                     {"room", FieldType::tag},
                     {"d", FieldType::decimal, "", 2},
                     {"n", FieldType::int64},
                     {"r", FieldType::float64},
                     {"b", FieldType::boolean},
                     {"w", FieldType::decimal, "", 1},
                     {"s", FieldType::text}}});
  }
  std::int64_t below(std::int64_t limit) {
    return static_cast<std::int64_t>(random_.below(static_cast<std::uint64_t>(limit)));
  }
  template <typename T>
  T one_of(std::initializer_list<T> all) {
    return all.begin()[below(std::ssize(all))];
  }

  void add_reading(Rows& rows, std::string_view room, std::int64_t time) {
    const auto odd = [&](std::string_view where) { return room == where && below(40) == 0; };
    const auto gap = [&] { return room == "sparse" && below(3) != 0; };
    const std::int64_t hour = time / kHour % 12;
    rows.begin_row(time);
    rows.add_text("home");
    rows.add_text(room);
    gap() ? rows.add_missing() : rows.add_integer(hour * 100 + below(150) - 300);
    if (odd("huge")) {
      rows.add_integer((std::int64_t{1} << 60) + below(9));
    } else {
      gap() ? rows.add_missing() : rows.add_integer(time / kMinute % 100'000 + below(2));
    }
    if (odd("mixed")) {
      rows.add_integer(below(2) == 0 ? -7 : 70);
    } else if (odd("huge")) {
      rows.add_real(one_of({HUGE_VAL, -HUGE_VAL, std::nan("")}));
    } else {
      gap() ? rows.add_missing() : rows.add_real(static_cast<double>(below(100)) / 7 + 0.01);
    }
    gap() || hour == 3 ? rows.add_missing() : rows.add_boolean(below(2) == 0);
    if (odd("mixed")) {
      rows.add_boolean(true);
    } else if (odd("huge") || odd("")) {
      rows.add_text(room.empty() ? one_of({"E4", "n/a"}) : "99.25");
    } else {
      gap() ? rows.add_missing() : rows.add_integer(20 + below(50));
    }
    gap() ? rows.add_missing() : rows.add_text(one_of({"on", "off", "7", "2.5 V", ""}));
  }

  // Writes a point of each room for some minutes. Those of an unknown boot have no time.
  void write(std::int64_t first, std::int64_t end, std::optional<std::uint64_t> boot = {}) {
    for (std::int64_t from = first; from < end; from += 20) {
      Samples samples{1, boot, boot ? 0 : kStart, Rows(kCount)};
      for (std::int64_t minute = from; minute < std::min(from + 20, end); ++minute) {
        for (const char* const room : kRooms)
          add_reading(samples.rows, room, samples.base + minute * kMinute);
      }
      origin_.append({std::move(samples)});
    }
    origin_.flush();
  }

  Reader& reader() {
    if (!reader_) reader_ = *Reader::open(path_);
    return *reader_;
  }

  // NOLINTNEXTLINE(bugprone-easily-swappable-parameters)
  void fill(const std::string& table, const std::string& columns, const ValueRows& rows) {
    const std::string create = "DROP TABLE IF EXISTS " + table + "; CREATE TABLE " + table + "(";
    ASSERT_TRUE(lite_.execute((create + columns + ")").c_str()).ok());
    if (rows.empty()) return;
    std::string sql = "INSERT INTO " + table + " VALUES(?";
    for (std::size_t i = 1; i < rows[0].size(); ++i) sql += ", ?";
    storage::Statement insert = *lite_.prepare(sql + ")");
    for (const std::vector<Value>& row : rows) {
      insert.reset();
      for (int i = 0; const Value& value : row) {
        sqlite3_bind_null(insert.raw(), ++i);
        if (const auto* whole = std::get_if<std::int64_t>(&value)) insert.bind(i, *whole);
        if (const auto* text = std::get_if<std::string>(&value)) insert.bind(i, *text);
        if (const auto* real = std::get_if<double>(&value))
          sqlite3_bind_double(insert.raw(), i, *real);
      }
      ASSERT_TRUE(insert.step().ok());
    }
  }

  // Only plain rows have the column `row`.
  void copy_plain_rows() {
    const std::string worded = shows_words_ ? "w" : "skip_word(w)";
    const auto table =
        reader().query("SELECT time, _db, room, d, n, r, b, " + worded + ", s, row FROM air", {},
                       {.rows_max = 100'000, .time_max = std::chrono::minutes(1)});
    ASSERT_TRUE(table.ok()) << table.error().message();
    fill("plain", "time, c0, c1, c2, c3, c4, c5, c6, c7, row", table->rows);
  }

  ValueRows partial_rows(TotalsPlan plan) {
    ValueRows rows;
    const auto read = [&](series::Snapshot& context) -> Result<void> {
      context.words->start(shows_words_ ? WordSources{"w"} : WordSources());
      plan.choice.table = &context.catalog->tables().at("stream_air");
      DUNLIN_ASSIGN(const auto scan, scan_totals(context, plan));
      while (true) {
        DUNLIN_ASSIGN(const RowBatch* const batch, scan->next());
        if (batch == nullptr) return {};
        for (std::size_t row = 0; row < batch->rows; ++row) {
          rows.emplace_back();
          for (const BatchColumn& each : batch->columns) rows.back().push_back(copy_of(each[row]));
        }
      }
    };
    const Result<void> done = reader().scan(std::chrono::minutes(1), read);
    EXPECT_TRUE(done.ok()) << done.error().message();
    return rows;
  }

  // Returns each row with its types, or SQLite's error. Reals lose their last digits.
  std::vector<std::string> lines_of(const std::string& sql) {
    std::vector<std::string> lines;
    storage::Statement select = *lite_.prepare(sql);
    for (Result<bool> more = select.step(); !more.ok() || *more; more = select.step()) {
      if (!more.ok()) return {sqlite3_errmsg(lite_.raw())};
      std::ostringstream line;
      line.precision(7);
      for (int i = 0; i < sqlite3_column_count(select.raw()); ++i) {
        const int type = sqlite3_column_type(select.raw(), i);
        line << ' ' << type << ':';
        // The offset keeps short decimals away from the borders of rounding.
        if (type == SQLITE_FLOAT) line << sqlite3_column_double(select.raw(), i) + 1.23456789e-4;
        if (type != SQLITE_FLOAT && type != SQLITE_NULL) line << select.text(i);
      }
      lines.push_back(line.str());
    }
    return lines;
  }

  static ScanColumn of_stream(std::size_t column) { return {ScanColumn::Kind::of_stream, column}; }

  std::string add_condition(std::vector<FieldCondition>& conditions) {
    static constexpr const char* kOps[] = {"=", "<>", "<", "<=", ">", ">=", "ISNULL", "NOTNULL"};
    const std::int64_t op = below(8), number = one_of({-100, -100, 0, 1, 3, 100});
    const Column column = one_of({kDecimal, kDecimal, kReal, kFlag, kWorded});
    conditions.push_back({column, static_cast<FieldCondition::Op>(op), number});
    return "c" + std::to_string(column) + " " + kOps[op] + (op < 6 ? std::to_string(number) : "");
  }

  void add_partial(Question& to) {
    static constexpr const char* kNames[] = {"count", "count", "sum", "min", "max"};
    const std::int64_t kind = below(5);
    const auto column = kDecimal + static_cast<std::size_t>(below(6));
    Partial partial{static_cast<Partial::Kind>(kind), of_stream(column)};
    std::string value = kind == 0 ? "*" : "c" + std::to_string(column);
    if (kind != 0 && kind != 2 && below(5) == 0) {
      partial.column = {ScanColumn::Kind::time};
      value = "time";
    }
    to.of_rows += std::string(", ") + kNames[kind] + "(" + value + ")";
    if (below(6) == 0) to.of_rows += " FILTER (WHERE " + add_condition(partial.filter) + ")";
    to.plan.partials.push_back(std::move(partial));
    to.of_partials += std::string(", ") + kNames[std::max<std::int64_t>(kind, 2)] + "(c" +
                      std::to_string(to.plan.keys.size() + to.plan.partials.size()) + ")";
  }

  Question random_question() {
    Question out;
    TotalsPlan& plan = out.plan;
    plan.slice = one_of<std::int64_t>({0, 0, kMinute, kHour, kHour, 3 * kHour, 90 * kMinute});
    plan.slice_origin = one_of<std::int64_t>({0, 0, -kHour, 30 * kMinute});
    if (plan.slice > 0) {
      out.keys = "time - (time - " + std::to_string(plan.slice_origin) + ") % " +
                 std::to_string(plan.slice);
    }
    for (const Column key : {kRoom, kDb, kFlag, kText}) {
      if (below(key <= kRoom ? 2 : 8) != 0) continue;
      plan.keys.push_back(of_stream(key));
      out.keys += ", c" + std::to_string(key);
      out.partial_keys += ", c" + std::to_string(plan.keys.size());
    }
    if (below(3) == 0) {
      const std::int64_t step = one_of({kMinute, kHour, kHour});
      const UtcMicros first = (kStart + below(200) * kMinute) / step * step;
      const UtcMicros last = first + below(600) * kMinute / step * step - 1;
      plan.choice.times = {first, last};
      out.where = "time BETWEEN " + std::to_string(first) + " AND " + std::to_string(last);
    }
    if (below(3) == 0) out.where += " AND " + add_condition(plan.choice.fields);
    for (std::int64_t i = below(3); i >= 0; --i) add_partial(out);
    return out;
  }

  void ask_random_questions(int count) {
    copy_plain_rows();
    for (int i = 0; i < count && !HasFailure(); ++i) {
      const Question asked = random_question();
      std::string columns = "c0";
      for (std::size_t n = 1; n <= asked.plan.keys.size() + asked.plan.partials.size(); ++n)
        columns += ", c" + std::to_string(n);
      fill("partial", columns, partial_rows(asked.plan));
      const std::string sql = "SELECT " + asked.keys + asked.of_rows + " FROM plain WHERE " +
                              asked.where + " GROUP BY " + asked.keys;
      EXPECT_EQ(lines_of("SELECT " + asked.partial_keys + asked.of_partials +
                         " FROM partial GROUP BY " + asked.partial_keys),
                lines_of(sql))
          << sql;
    }
  }

  void write_history() {
    open_as_gateway();
    define();
    write(0, kMinutes);
    ASSERT_TRUE(test::compact_all(*store_).ok());
  }

  storage::fleet::Origin origin_{*store_, 10};
  storage::Connection lite_ = *storage::Connection::open(":memory:", SQLITE_OPEN_READWRITE);
  std::optional<Reader> reader_;
  Random random_{1};
  bool shows_words_ = false;
};

TEST_F(PartialAggregates, OfSegmentsEqualThoseOfPlainRows) {
  define();
  write(0, kMinutes);
  write(0, 5, 1);
  ask_random_questions(40);
  shows_words_ = true;
  ask_random_questions(20);
}

TEST_F(PartialAggregates, OfChunksEqualThoseOfPlainRows) {
  write_history();
  ask_random_questions(150);
  shows_words_ = true;
  ask_random_questions(40);
  write(100, 110);  // replaces points
  write(kMinutes, kMinutes + 30);
  write(0, 5, 1);
  ask_random_questions(20);
}

TEST_F(PartialAggregates, ComeFromHoursUnlessTheSlicesCutThem) {
  write_history();
  using enum Partial::Kind;
  TotalsPlan plan{.choice = {.tags = {{"room", {"plain", ""}}}},
                  .keys = {of_stream(kRoom)},
                  .partials = {{rows}, {max, {ScanColumn::Kind::time}}}};
  for (const Column column : {kDecimal, kWhole, kReal, kFlag, kWorded})
    plan.partials.push_back({sum, of_stream(column)});
  for (const auto& [slice, count] : {std::pair(0 * kHour, 2), std::pair(kHour, 24)}) {
    plan.slice = slice;
    EXPECT_THAT(partial_rows(plan), testing::SizeIs(count));
    EXPECT_EQ(reader().segments_decoded(), 0U) << slice;
  }
  plan.choice.fields = {{kWhole, FieldCondition::Op::at_least, std::int64_t{0}}};
  EXPECT_THAT(partial_rows(plan), testing::SizeIs(24));
  EXPECT_EQ(reader().segments_decoded(), 0U);
  plan.slice = 30 * kMinute;
  EXPECT_THAT(partial_rows(plan), testing::SizeIs(48));
  EXPECT_GT(reader().segments_decoded(), 0U);
}

TEST_F(PartialAggregates, OfWholeChunksNeedNoSecondReadByAnyReader) {
  write_history();
  const std::string sql =
      "SELECT room, count(*), sum(d), max(r) FILTER (WHERE d > -100), min(n) FILTER (WHERE d > 100)"
      " FROM air WHERE room = 'plain' AND n >= 0 GROUP BY 1";
  const ValueRows first = reader().query(sql).value().rows;
  storage::Connection file = *storage::Connection::open(path_, SQLITE_OPEN_READWRITE);
  ASSERT_TRUE(file.execute("DELETE FROM history_derived").ok());
  Reader other = *Reader::open(path_);
  EXPECT_EQ(other.query(sql).value().rows, first);
  EXPECT_THAT(other.query("SELECT time FROM air WHERE room = 'plain' AND d > 100").value().rows,
              testing::IsEmpty());
  EXPECT_EQ(other.segments_decoded(), 0U);
}

TEST_F(PartialAggregates, CountWordsThatAnEarlierStatementHasHidden) {
  write_history();
  const TotalsPlan plan{.choice = {.tags = {{"room", {""}}}},
                        .partials = {{Partial::Kind::count, of_stream(kWorded)}}};
  const ValueRows without_words = partial_rows(plan);
  shows_words_ = true;
  EXPECT_NE(partial_rows(plan), without_words);
}

TEST_F(PartialAggregates, LeaveAFullTableInParts) {
  define();
  write(0, kMinutes);
  TotalsPlan plan{.keys = {of_stream(kReal)}, .partials = {{Partial::Kind::rows}}};
  const std::size_t groups = partial_rows(plan).size();
  for (std::int64_t i = 0; i < 100; ++i)
    plan.partials.push_back({Partial::Kind::rows, {}, {{kWhole, FieldCondition::Op::less, i}}});
  const ValueRows rows = partial_rows(plan);
  EXPECT_GT(rows.size(), groups);
  std::int64_t readings = 0;
  for (const std::vector<Value>& row : rows) readings += std::get<std::int64_t>(row[2]);
  EXPECT_EQ(readings, kMinutes * std::ssize(kRooms));
}

TEST_F(PartialAggregates, OfValuesGiveThePercentilesOfPlainRows) {
  write_history();
  write(kMinutes, 3 * kMinutes);
  for (const auto& [column, name] :
       {std::pair(kDecimal, "d"), {kWhole, "n"}, {kReal, "r"}, {kWorded, "w"}, {kText, "s"}}) {
    std::vector<Value> blobs;
    std::string list = "(NULL)";
    for (const auto& row :
         partial_rows({.partials = {{Partial::Kind::values, of_stream(column)}}})) {
      blobs.push_back(row[1]);
      list += ", (?)";
    }
    EXPECT_GT(blobs.size(), 1U);
    const auto merged = reader().query(
        "SELECT median_of_values(column1), percentile_of_values(column1, 7.5) FROM (VALUES " +
            list + ")",
        blobs);
    const auto plain = reader().query(std::string("SELECT median(") + name + "), percentile(" +
                                      name + ", 7.5) FROM air WHERE row >= 0");
    ASSERT_TRUE(merged.ok() && plain.ok()) << name;
    EXPECT_EQ(merged->rows, plain->rows) << name;
  }
  for (const char* const blob : {"x'00'", "x'00ffff030002'", "'text'"})
    EXPECT_FALSE(reader().query(std::string("SELECT median_of_values(") + blob + ")").ok()) << blob;
}

TEST(TotalsCacheTest, KeepsAPartOfTooManyChunksAndConfusesNone) {
  TotalsCache cache;
  // Asks for some chunks as a scan would, and returns the share that was cached.
  const auto scan = [&cache](std::size_t chunks) {
    Random hashes(1);
    std::size_t hits = 0;
    for (std::uint32_t id = 1; id <= chunks; ++id) {
      const TotalsCache::Key key{id, hashes.below(UINT32_MAX)};
      const std::optional<ChunkTotals> found = cache.find(key);
      if (!found) cache.add(key, {.count = id});
      if (found && found->count != id) ADD_FAILURE() << id;
      hits += found ? 1U : 0U;
    }
    return static_cast<double>(hits) / static_cast<double>(chunks);
  };
  EXPECT_EQ(scan(20'000), 0);
  EXPECT_GT(scan(20'000), 0.99);
  scan(2 * TotalsCache::kEntriesMax);
  const double share = scan(2 * TotalsCache::kEntriesMax);
  EXPECT_GT(share, 0.1);
  EXPECT_LE(share, 0.5);
}

TEST(RankedNumbersTest, AgreesWithSortingWhetherNumbersRepeatOrNot) {
  // NOLINTNEXTLINE(bugprone-random-generator-seed): a failure must repeat
  std::mt19937 random(1);
  RankedNumbers ranked;
  std::vector<double> all;
  for (const unsigned distinct : {1U, 300U, 3000U, 1'000'000U, 50U}) {
    std::vector<double> some(50'001);
    for (double& each : some) each = static_cast<double>(random() % distinct) / 10 - 3;
    ranked.add(some);
    all.insert(all.end(), some.begin(), some.end());
    EXPECT_LT(ranked.bytes(), all.size() * (distinct == 300 ? 1 : sizeof(double)));
    std::ranges::sort(all);
    for (std::size_t rank = 0; rank < all.size(); rank += (all.size() - 1) / 10)
      ASSERT_EQ(ranked.at(rank), all[rank]) << distinct << " " << rank;
  }
}

}  // namespace
}  // namespace dunlin::query
