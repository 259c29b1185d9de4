// Random points go into a gateway's store, and into a map that applies InfluxDB's rule. Both must
// give the same answers while the points are in the head, packed, and reduced to summaries.
//
// check: medium -- Seeds/*/[2-9]
#include <gmock/gmock.h>

#include <cmath>

#include "common/base/random.h"
#include "common/query/query.h"
#include "tests/support/compaction.h"
#include "tests/unit/common/storage/fleet_fixture.h"

namespace dunlin::gateway::history {
namespace {

class ReplacedPoints : public storage::fleet::FleetTest, public testing::WithParamInterface<int> {
 protected:
  using Lines = std::vector<std::string>;
  using Key = std::tuple<std::string, std::string, std::int64_t, std::int64_t>;  // with time, _ns
  using Values = std::map<std::string, std::int64_t>;  // in hundredths; `s` is a number as text
  static constexpr std::int64_t kHour = 3600 * kSecond;

  void SetUp() override {
    open_as_gateway();
    define();
  }
  // The second version has a further field, and decimals in place of integers.
  void define() {
    StreamSchema schema{"air",
                        {{"_db", FieldType::tag, "", 0},
                         {"room", FieldType::tag, "", 0},
                         {"_ns", FieldType::int64, "", 0},
                         {"a", FieldType::int64, "", 0},
                         {"s", FieldType::text, "", 0}}};
    origin_.define(1, 1, schema);
    schema.fields[3] = {"a", FieldType::decimal, "", 2};
    schema.fields.push_back({"b", FieldType::float64, "", 0});
    origin_.define(2, 2, schema);
  }
  std::int64_t below(std::uint64_t limit) {
    return static_cast<std::int64_t>(random_.below(limit));
  }

  // Unindexed readings get no rollups.
  static bool is_irregular() { return GetParam() % 3 == 0; }

  void write_point(Samples& samples, bool again) {
    clock_ += again ? 0 : below(2);
    const std::int64_t step = again ? below(static_cast<std::uint64_t>(clock_) + 1) : clock_;
    const Key key{below(8) == 0 ? "other" : "home", below(4) == 0 ? "cellar" : "hall",
                  kStart + step * 20 * kSecond, below(12) == 0 ? 1 + below(2) : 0};
    if (!again && points_.contains(key) && GetParam() % 2 == 1) return;  // so chunks get summaries
    Values& values = points_[key];
    Rows& rows = samples.rows;
    rows.begin_row(std::get<2>(key));
    rows.add_text(std::get<0>(key));
    rows.add_text(std::get<1>(key));
    std::get<3>(key) == 0 ? rows.add_missing() : rows.add_integer(std::get<3>(key));
    const std::int64_t has = 1 + below(samples.stream == 1 ? 3 : 7);
    if (has & 1) values["a"] = samples.stream == 1 ? 100 * below(50) : below(5000);
    has & 1 ? rows.add_integer(values["a"] / (samples.stream == 1 ? 100 : 1)) : rows.add_missing();
    has & 2 ? rows.add_text(std::to_string(values["s"] = below(5))) : rows.add_missing();
    if (samples.stream == 1) return;
    if (has & 4) values["b"] = 25 * below(100);
    has & 4 ? rows.add_real(static_cast<double>(values["b"]) / 100) : rows.add_missing();
  }

  void write(std::uint64_t definition) {
    Seq first = 0, last = 0;
    const bool repeats = below(2) == 0;
    for (int entry = 0; entry < 3; ++entry) {
      Samples samples{definition, {}, kStart, Rows(definition == 1 ? 5 : 6)};
      for (std::int64_t i = below(repeats ? 12 : 300); i >= 0 || samples.rows.empty(); --i)
        write_point(samples, repeats);
      last = origin_.append({samples});
      if (first == 0) first = last;
    }
    // Segments may arrive out of order, and may overlap.
    const Seq middle = first + random_.below(2);
    const std::int64_t how = is_irregular() ? below(3) : GetParam() % 3 == 1 ? 2 : 2 * below(2);
    if (how == 0) origin_.store(middle + 1, last);
    origin_.store(first, middle);
    if (how == 1 && below(2) == 0) pack();
    if (how != 0) origin_.store(how == 1 ? middle : middle + 1, last);
  }

  // Asks questions between the transactions too.
  void pack(std::optional<UtcMicros> expired = {}) {
    const auto use_store = [&](const Options::Task& task) -> Result<void> {
      const Result<void> done = task(*store_);
      if (stored_ && below(4) == 0) check_hours();
      return done;
    };
    const Options options{.writer_series = is_irregular() ? 2U : 1000U,
                          .merges = GetParam() % 4 >= 2,
                          .use_store = use_store};
    ASSERT_TRUE((expired ? test::roll_up_until(*store_, *expired, options)
                         : test::compact_all(*store_, options))
                    .ok());
  }

  Lines ask(const std::string& sql) {
    const auto table = query::Reader::open(path_)->query(sql, {}, {.rows_max = 100'000});
    if (!table.ok()) return {table.error().message()};
    Lines lines;
    for (const auto& row : table->rows) lines.push_back(std::get<std::string>(row[0]));
    return lines;
  }
  static void expect_same(Lines got, Lines wanted) {
    std::ranges::sort(got);
    std::ranges::sort(wanted);
    const auto [here, there] = std::ranges::mismatch(got, wanted);
    EXPECT_TRUE(got == wanted) << got.size() << " rows: " << (here == got.end() ? "" : *here)
                               << "; " << wanted.size()
                               << " wanted: " << (there == wanted.end() ? "" : *there);
  }

  void check_points() {
    Lines wanted;
    std::int64_t with_b = 0;
    for (auto [key, values] : points_) {
      const auto& [database, room, time, nanos] = key;
      std::string& line = wanted.emplace_back(database + " " + room + " " + std::to_string(time) +
                                              " " + std::to_string(nanos));
      for (const char* field : {"a", "s", "b"})
        line += " " + (values.contains(field) ? std::to_string(values[field]) : "-1");
      with_b += values.contains("b") ? 1 : 0;
    }
    const std::string select =
        "SELECT printf('%s %s %d %d %d %s %d', _db, room, time, _ns, ifnull(round(a * 100), -1),"
        " ifnull(s, -1), ifnull(b * 100, -1)) FROM air";
    for (const char* rest : {"", " ORDER BY time DESC", " WHERE \"row\" >= 0"})
      expect_same(ask(select + rest), wanted);
    expect_same(ask("SELECT count(*) || '' FROM air"), {std::to_string(points_.size())});
    expect_same(ask("SELECT count(b) || '' FROM air WHERE _db IN ('home', 'other')"),
                {std::to_string(with_b)});
  }

  void check_hours() {
    std::map<std::string, std::pair<std::int64_t, std::int64_t>> hours;
    for (const auto& [key, values] : points_) {
      if (!values.contains("a")) continue;
      auto& [count, sum] = hours[std::get<0>(key) + " " + std::get<1>(key) + " " +
                                 std::to_string(std::get<2>(key) / kHour)];
      count += 1;
      sum += values.at("a");
    }
    Lines wanted;
    for (const auto& [hour, totals] : hours)
      wanted.push_back(hour + " " + std::to_string(totals.first) + " " +
                       std::to_string(totals.second));
    const Lines got =
        ask("SELECT printf('%s %s %d %d %d', tags->>'_db', tags->>'room', time / 3600000000, count,"
            " round(sum * 100)) FROM series('air', 'a', '1h') WHERE count > 0");
    expect_same(got, wanted);
  }

  Random random_{static_cast<std::uint64_t>(GetParam())};
  storage::fleet::Origin origin_{*store_, 10};
  std::map<Key, Values> points_;
  std::int64_t clock_ = 0;
  bool stored_ = true;  // the store has all of `points_`
};

TEST_P(ReplacedPoints, MatchInfluxDbsRuleThroughCompactionAndRetention) {
  for (int round = 0; round < 7 && !HasFailure(); ++round) {
    if (round == 5) {
      origin_.set_epoch(3);  // a later epoch with a lower number
      define();
    }
    stored_ = false;
    write(round < 2 ? 1 : 2);
    stored_ = true;
    check_points();
    check_hours();
    if (below(3) != 0) pack();
    check_points();
  }
  pack();
  check_points();
  if (is_irregular()) return;
  for (int part = 1; part <= 4; ++part) pack(kStart + clock_ * part * 5 * kSecond + 999);
  check_hours();
  expect_same(ask("SELECT count(*) || '' FROM air"), {"0"});
}

INSTANTIATE_TEST_SUITE_P(Seeds, ReplacedPoints, testing::Range(1, 9));

}  // namespace
}  // namespace dunlin::gateway::history
