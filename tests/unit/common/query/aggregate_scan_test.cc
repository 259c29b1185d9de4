// Each function that depends on the order of readings must agree with a plain implementation, on
// random series with late readings, however these are split into logs, segments and chunks.
//
// check: medium -- Seeds/*/[2-9]
#include "common/query/aggregate_scan.h"

#include <gmock/gmock.h>

#include <cmath>
#include <sstream>

#include "common/base/random.h"
#include "common/base/time/time_parser.h"
#include "common/query/query.h"
#include "tests/support/compaction.h"
#include "tests/support/warnings.h"
#include "tests/unit/common/storage/fleet_fixture.h"

namespace dunlin::query {
namespace {

using storage::fleet::FleetTest;
using storage::fleet::Origin;

// ---- the plain implementation ----

struct PlainValue {
  UtcMicros time;
  double number;
};
using PlainSeries = std::vector<PlainValue>;  // by time, and then in the order of writing
struct PlainBucket {
  UtcMicros from, to;  // `to` is not included
  std::int64_t hold;
  bool linear = false;
};

PlainSeries without_outliers(const PlainSeries& all) {
  PlainSeries kept;
  for (std::size_t i = 0; i < all.size(); ++i) {
    if (i > 0 && i + 1 < all.size()) {
      const double a = kept.back().number, b = all[i].number, c = all[i + 1].number;
      const bool dip = b < 0.9 * a && c <= 2 * a;
      const bool spike = c < 0.9 * b && (c <= 2 * a || b >= 100 * c);
      if (c > 0 && c >= 0.9 * a && (dip || spike)) continue;
    }
    kept.push_back(all[i]);
  }
  return kept;
}

// Returns the increase and the microseconds that it took.
std::optional<std::pair<double, double>> plain_increase(const PlainSeries& all, PlainBucket in) {
  std::optional<std::pair<double, double>> sum;
  for (std::size_t i = 1; i < all.size(); ++i) {
    const auto [t0, v0] = all[i - 1];
    const auto [t1, v1] = all[i];
    double share = t1 == t0 ? (t1 >= in.from && t1 < in.to) : (t1 > in.from && t1 <= in.to);
    if (t1 > t0 && t1 - t0 <= in.hold) {
      share = static_cast<double>(std::min(t1, in.to) - std::max(t0, in.from)) /
              static_cast<double>(t1 - t0);
    }
    if (share <= 0) continue;
    if (!sum) sum.emplace();
    sum->first += share * (v1 < 0.9 * v0 ? v1 : v1 - v0);
    sum->second += share * static_cast<double>(t1 - t0);
  }
  return sum;
}

// Adds the seconds for which each number holds.
void add_plain_seconds(const PlainSeries& all, PlainBucket in, std::map<double, double>& out) {
  for (std::size_t i = 0; i < all.size(); ++i) {
    const UtcMicros next = i + 1 < all.size() ? all[i + 1].time : in.to;
    const std::int64_t micros =
        std::min({next, in.to, all[i].time + in.hold}) - std::max(all[i].time, in.from);
    if (micros > 0) out[all[i].number] += static_cast<double>(micros) / 1e6;
  }
}

std::optional<double> plain_fill(const PlainSeries& all, PlainBucket in) {
  const auto after = std::ranges::lower_bound(all, in.from, {}, &PlainValue::time);
  if (after == all.begin()) return {};
  const auto [t0, v0] = after[-1];
  if (!in.linear) return in.from - t0 < in.hold ? std::optional(v0) : std::nullopt;
  if (after == all.end() || after->time - t0 > in.hold) return {};
  return v0 + (after->number - v0) * static_cast<double>(in.from - t0) /
                  static_cast<double>(after->time - t0);
}

std::optional<double> plain_aggregate(const std::string& name,
                                      const std::vector<PlainSeries>& group, PlainBucket in) {
  std::optional<double> sum;
  std::map<double, double> seconds;
  std::vector<double> numbers;
  for (const PlainSeries& series : group) {
    if (name == "increase" || name == "rate") {
      const auto rise = plain_increase(without_outliers(series), in);
      if (rise && name == "increase") sum = sum.value_or(0) + rise->first;
      if (rise && name == "rate" && rise->second > 0)
        sum = sum.value_or(0) + rise->first / rise->second * 1e6;
      continue;
    }
    add_plain_seconds(series, in, seconds);
    for (const auto& [time, number] : series) {
      if (time >= in.from && time < in.to) numbers.push_back(number);
    }
  }
  if (name == "increase" || name == "rate") return sum;
  if (name == "last") return numbers.empty() ? plain_fill(group.at(0), in) : numbers.back();
  if (name == "percentile(90)") {
    if (numbers.empty()) return {};
    std::ranges::sort(numbers);
    const double place = 0.9 * static_cast<double>(numbers.size() - 1);
    const double low = numbers[static_cast<std::size_t>(place)];
    return low + (numbers[static_cast<std::size_t>(std::ceil(place))] - low) * std::fmod(place, 1);
  }
  if (seconds.empty()) return {};
  double area = 0, all = 0;
  for (const auto& [number, time] : seconds) {
    area += number * time;
    all += time;
  }
  if (name == "integral") return area / 3600;
  if (name == "time_mean") return area / all;
  return name == "duration" ? all : seconds[1];
}

std::optional<double> number_or_nothing(const Value& value) {
  if (const auto* whole = std::get_if<std::int64_t>(&value)) return static_cast<double>(*whole);
  if (const auto* real = std::get_if<double>(&value)) return *real;
  if (const auto* text = std::get_if<std::string>(&value)) return std::stod(*text);
  return {};
}

// ---- random series ----

class OrderedAggregates : public FleetTest, public testing::WithParamInterface<int> {
 protected:
  struct Written {
    std::string node, room;
    UtcMicros time;
    std::map<std::string, double> values;  // energy, power and state; some are missing
  };

  // Seed 0 is an agent with more readings than one window holds. Odd seeds have dense readings,
  // whose chunks get summaries. The first three seeds have no late readings.
  static bool is_agent() { return GetParam() == 0; }
  static bool is_dense() { return GetParam() % 2 == 1; }
  static bool has_late_readings() { return GetParam() == 0 || GetParam() > 2; }

  OrderedAggregates() {
    if (!is_agent()) open_as_gateway();
    for (std::uint64_t epoch : {10U, 11U}) define(origins_.emplace_back(*store_, epoch));
    reader_.emplace(*Reader::open(path_));
  }

  static void define(Origin& origin) {
    origin.define(1, 1,
                  {"meter",
                   {{"room", FieldType::tag},
                    {"energy", FieldType::decimal, "kWh", 2},
                    {"power", FieldType::float64},
                    {"state", FieldType::text}}});
  }

  std::int64_t below(std::int64_t limit) {
    return static_cast<std::int64_t>(random_.below(static_cast<std::uint64_t>(limit)));
  }

  // Makes the next reading of a device. Times repeat, pause, and often fall on full hours.
  Written make_reading(const Origin& origin) {
    clock_ += below(5) == 0 ? 0 : below(is_dense() || is_agent() ? 4 : 90) * 10 * kSecond;
    if (below(400) == 0) clock_ += below(5) * kHourMicros;
    Written reading{origin.node(), below(4) == 0 ? "hall" : "shed", clock_, {}};
    std::int64_t& hundredths = counters_[reading.node + reading.room];
    hundredths = below(300) == 0 ? below(20) : hundredths + below(50) - (hundredths > 500 ? 1 : 0);
    if (below(8) != 0) reading.values["energy"] = static_cast<double>(hundredths) / 100;
    if (below(150) == 0) reading.values["energy"] = below(2) == 0 ? 0 : 65535;
    if (below(8) != 0) reading.values["power"] = static_cast<double>(below(9000)) / 7;
    if (below(30) == 0) reading.values["state"] = static_cast<double>(below(3));
    return reading;
  }

  void write_entry(Origin& origin, const std::vector<Written>& readings) {
    Samples samples{.stream = 1, .boot = {}, .base = readings[0].time, .rows = Rows(4)};
    Rows& rows = samples.rows;
    for (Written reading : readings) {
      // Equal times in different epochs have no order, so each epoch gets its own microsecond.
      reading.time += epoch_;
      const std::map<std::string, double>& values = reading.values;
      rows.begin_row(reading.time);
      rows.add_text(reading.room);
      values.contains("energy") ? rows.add_integer(std::llround(values.at("energy") * 100))
                                : rows.add_missing();
      values.contains("power") ? rows.add_real(values.at("power")) : rows.add_missing();
      values.contains("state") ? rows.add_text(std::to_string(std::lround(values.at("state"))))
                               : rows.add_missing();
      readings_.push_back(reading);
    }
    origin.append({std::move(samples)});
  }

  // Writes some readings, and keeps a few back until a later call.
  void write_some(std::size_t device, int entries, std::int64_t readings) {
    const bool delays = has_late_readings() && below(2) == 0;
    for (int entry = 0; entry < entries; ++entry) {
      std::vector<Written> batch;
      if (below(2 * entries) == 0) batch = std::exchange(late_[device], {});
      for (std::int64_t i = below(readings); i >= 0; --i) {
        const bool is_late = delays && i > 0 && below(60) == 0;
        (is_late ? late_[device] : batch).push_back(make_reading(origins_[device]));
      }
      write_entry(origins_[device], batch);
      if (below(3) == 0 || entry == entries - 1) origins_[device].flush();
    }
  }

  // Returns the series of each node and room, or of each room.
  std::map<std::string, std::vector<PlainSeries>> groups_of(const std::string& field,
                                                            bool by_room) const {
    std::map<std::pair<std::string, std::string>, PlainSeries> all;
    for (const Written& reading : readings_) {
      if (const auto value = reading.values.find(field); value != reading.values.end())
        all[{reading.node, reading.room}].push_back({reading.time, value->second});
    }
    std::map<std::string, std::vector<PlainSeries>> groups;
    for (auto& [key, series] : all) {
      std::ranges::stable_sort(series, {}, &PlainValue::time);
      groups[(by_room ? "" : key.first) + key.second].push_back(std::move(series));
    }
    return groups;
  }

  std::vector<SqlValues> rows_of(const std::string& sql) {
    Result<Table> table =
        reader_->query(sql, {}, {.rows_max = 100'000, .time_max = std::chrono::minutes(5)});
    EXPECT_TRUE(table.ok()) << sql << ": " << table.error().message();
    return table.ok() ? std::move(table->rows) : std::vector<SqlValues>();
  }

  // Once readings are deleted, an answer may be NULL, but never wrong.
  void expect_value(std::optional<double> got, std::optional<double> wanted, bool may_be_lost) {
    if (!got && may_be_lost) return;
    ASSERT_EQ(got.has_value(), wanted.has_value()) << got.value_or(0) << " " << wanted.value_or(0);
    if (!got) return;
    ASSERT_NEAR(*got, *wanted, 1e-7 * (1 + std::abs(*wanted)));
  }

  struct Question {
    std::string field, aggregate, fill = {};
    bool takes_hold = false;
  };

  void ask(const Question& question) {
    const auto pick = [this](std::initializer_list<const char*> texts) {
      return std::string(texts.begin()[below(std::ssize(texts))]);
    };
    const std::string length = is_agent()                ? "1d"
                               : is_dense() && !expired_ ? pick({"40m", "2h", "6h", "1d", "all"})
                                                         : pick({"6h", "1d", "1w", "all"});
    const bool whole = length == "all" && question.fill.empty();
    const bool by_room = question.aggregate != "last" && below(3) == 0;
    std::vector<std::string> options{question.aggregate};
    // After retention, ask_parts() tests the edges that cut hours, and tests/system/queries their
    // values.
    const char* const cutting = expired_ ? "UTC" : "Asia/Kolkata";
    if (!whole) options.push_back(pick({"UTC", "Europe/Berlin", "Europe/Berlin", cutting}));
    if (!question.fill.empty()) options.push_back(question.fill);
    // tests/system/queries tests how values hold without that option.
    if (question.takes_hold) {
      options.push_back(below(2) == 0 ? pick({expired_ ? "hold=1h" : "hold=5m", "hold=2h"})
                                      : "hold=1000d");
    }
    if (by_room) options.emplace_back("by=room");
    SeriesRequest request;
    const std::string bucket = length == "all" && !whole ? "3h" : length;
    ASSERT_TRUE(read_arguments(whole ? "" : bucket, options, request).ok());
    UtcMicros from = kBegin - kDayMicros / 2 + below(clock_ - kBegin);
    UtcMicros to = from + 1 + below(clock_ + kDayMicros / 2 - from);
    if (expired_)
      std::tie(from, to) = std::pair(start_of_hour(from), start_of_hour(to) + kHourMicros);

    std::string sql =
        "SELECT time, ifnull(node, '') || room, " + question.field + " FROM meter('" + bucket + "'";
    for (const std::string& option : options) sql += ", '" + option + "'";
    sql += ") WHERE time >= " + std::to_string(from) + " AND time < " + std::to_string(to);
    SCOPED_TRACE(sql);
    std::map<std::pair<UtcMicros, std::string>, std::optional<double>> got;
    for (const SqlValues& row : rows_of(sql)) {
      got[{whole ? from : std::get<std::int64_t>(row[0]), std::get<std::string>(row[1])}] =
          number_or_nothing(row[2]);
    }
    const bool outlives = question.field != "state" && question.aggregate != "percentile(90)";
    for (const auto& [key, group] : groups_of(question.field, by_room)) {
      PlainBucket in{from, to, request.hold > 0 ? request.hold : 1000 * kDayMicros,
                     question.fill == "linear"};
      if (!whole) in.from = request.bucket_at(from - 1).last + 1;
      for (; in.from < to; in.from = in.to) {
        if (!whole) in.to = request.bucket_at(in.from).last + 1;
        SCOPED_TRACE(key + " at " + std::to_string(in.from));
        expect_value(got[{in.from, key}], plain_aggregate(question.aggregate, group, in),
                     expired_ && !outlives);
        if (HasFailure()) return;
        got.erase({in.from, key});
      }
    }
    EXPECT_THAT(got, testing::IsEmpty());
  }

  // Checks that the aggregates of buckets and of adjacent ranges add up to the total.
  void ask_parts() {
    const UtcMicros end = start_of_hour(clock_) + kDayMicros,
                    middle = kBegin + below(clock_ - kBegin);
    for (const auto& [field, aggregate] :
         {std::pair("energy", "increase"), {"power", "integral"}, {"power", "sum"}}) {
      const auto sum = [&, of = std::string(field), name = std::string(aggregate)](
                           const std::string& buckets, UtcMicros from, UtcMicros to) {
        const std::string sql = "SELECT total(" + of + ") FROM meter(" + buckets + ", '" + name +
                                "') WHERE time >= " + std::to_string(from) + " AND time < " +
                                std::to_string(to);
        return number_or_nothing(rows_of(sql).at(0)[0]).value_or(0);
      };
      SCOPED_TRACE(std::string(aggregate) + " cut at " + std::to_string(middle));
      const UtcMicros begin = kBegin - 2 * kDayMicros;
      const double whole = sum("'all'", begin, end);
      expect_value(sum("'all'", begin, middle) + sum("'all'", middle, end), whole, false);
      expect_value(sum("'30m'", begin, middle) + sum("'30m'", middle, end), whole, false);
    }
  }

  void ask_values_at() {
    const std::string node = origins_[0].node();
    const PlainSeries all = groups_of("power", false)[node + "hall"].at(0);
    for (const SqlValues& row :
         rows_of("SELECT time, value_at('meter', 'power', time, 'room=hall', 'node=" + node +
                 "', 'hold=1h') FROM meter WHERE room = 'shed' AND state = '1'")) {
      const UtcMicros time = std::get<std::int64_t>(row[0]);
      const std::optional<double> got = number_or_nothing(row[1]);
      const auto is_of_the_hour = [&](const PlainValue& each) {
        return each.time >= start_of_hour(time) && each.time <= time && each.number == got;
      };
      if (expired_ && std::ranges::any_of(all, is_of_the_hour)) continue;
      expect_value(got, plain_fill(all, {time + 1, 0, kHourMicros + 1}), false);
    }
  }

  void ask_gaps() {
    const UtcMicros from = kBegin + below(clock_ - kBegin);
    std::vector<std::tuple<std::string, UtcMicros, UtcMicros>> wanted, got;
    for (const auto& [key, group] : groups_of("energy", false)) {
      const PlainSeries& all = group[0];
      for (std::size_t i = 1; i < all.size(); ++i) {
        if (all[i].time >= from && all[i].time - all[i - 1].time > kHourMicros)
          wanted.emplace_back(key, all[i - 1].time, all[i].time);
      }
      wanted.emplace_back(key, all.back().time, 0);
    }
    for (const SqlValues& row :
         rows_of("SELECT node || (tags ->> 'room'), since, iif(ongoing, 0, time)"
                 " FROM gaps('meter', 'energy', '1h') WHERE time >= " +
                 std::to_string(from) + " ORDER BY 1, 2")) {
      got.emplace_back(std::get<std::string>(row[0]), std::get<std::int64_t>(row[1]),
                       std::get<std::int64_t>(row[2]));
    }
    EXPECT_EQ(got, wanted);
  }

  // Compares each function with `readings_`.
  void ask_all() {
    for (const Question& question :
         std::initializer_list<Question>{{"energy", "increase"},
                                         {"energy", "rate"},
                                         {"energy", "increase", "linear", true},
                                         {"energy", "time_mean", "", true},
                                         {"power", "integral", "", true},
                                         {"power", "duration", "", true},
                                         {"state", "duration(1)", "", true},
                                         {"power", "percentile(90)"},
                                         {"state", "last", "previous", true},
                                         {"energy", "last", "linear", true}}) {
      if (!HasFailure()) ask(question);
    }
    ask_values_at();
    ask_gaps();
  }

  // Summer time ends in Berlin about a day later.
  static constexpr UtcMicros kBegin = 1'698'462'000'000'000;
  Random random_{static_cast<std::uint64_t>(GetParam())};
  std::deque<Origin> origins_;
  std::optional<Reader> reader_;
  // What queries must see, in the order of writing. A test that corrects readings changes it too.
  std::vector<Written> readings_;
  std::vector<Written> late_[2];
  std::map<std::string, std::int64_t> counters_;
  UtcMicros clock_ = kBegin;
  std::int64_t epoch_ = 0;
  bool expired_ = false;
};

TEST_P(OrderedAggregates, MatchAPlainImplementation) {
  if (is_agent()) {
    for (std::size_t round = 0; round < 8; ++round) write_some(round % 2, 20, 600);
    ask({"energy", "increase"});
    ask_gaps();
    return;
  }
  for (std::size_t round = 0; round < 6 && !HasFailure(); ++round) {
    if (round == 4) {
      origins_[0].set_epoch(3);
      define(origins_[0]);
      epoch_ = 1;
    }
    write_some(round % 2, 12, is_dense() ? 160 : 16);
    if (below(3) != 0) {
      ASSERT_TRUE(test::compact_all(*store_, {.merges = false}).ok());
    }
    if (round % 2 == 1) ask_all();
  }
  ASSERT_TRUE(test::compact_all(*store_, {.merges = false}).ok());
  ask_all();
  expired_ = true;
  for (UtcMicros time = kBegin; time < clock_; time += below((clock_ - kBegin) / 5)) {
    ASSERT_TRUE(test::roll_up_until(*store_, time).ok());
    ask({"energy", "increase"});
    ask_parts();
  }
  ASSERT_TRUE(test::roll_up_until(*store_).ok());
  ask_all();
}

INSTANTIATE_TEST_SUITE_P(Seeds, OrderedAggregates, testing::Range(0, 7));

// ---- examples with known answers ----

class KnownAggregates : public FleetTest {
 protected:
  KnownAggregates() { open_as_gateway(); }

  static UtcMicros at(const char* text) { return *TimeParser().parse(text); }

  void write(const std::string& stream, const std::vector<storage::fleet::IntegerRow>& rows) {
    streams_ += 1;
    origin_.define(streams_, 1, {stream, {{"v", FieldType::decimal, "", 1}}});
    for (std::size_t begin = 0; begin < rows.size(); begin += 1000) {
      const auto some =
          std::span(rows).subspan(begin, std::min<std::size_t>(1000, rows.size() - begin));
      origin_.append({storage::fleet::integers(streams_, {some.begin(), some.end()})});
    }
    origin_.flush();
  }

  // Returns all values of all rows, or the error.
  std::string answer(const std::string& sql) {
    Reader reader = *Reader::open(path_);
    const Result<Table> table = reader.query(sql, {}, {.time_max = std::chrono::minutes(1)});
    decoded_ = reader.segments_decoded();
    if (!table.ok()) return table.error().context;
    std::ostringstream out;
    out.precision(17);
    for (const SqlValues& row : table->rows) {
      for (const Value& value : row) {
        if (const auto* text = std::get_if<std::string>(&value)) {
          out << *text << ' ';
        } else if (const std::optional<double> number = number_or_nothing(value)) {
          out << *number << ' ';
        } else {
          out << "- ";
        }
      }
    }
    return out.str();
  }

  Origin origin_{*store_, 10};
  std::uint64_t streams_ = 0, decoded_ = 0;
};

TEST_F(KnownAggregates, ACounterGivesTheEnergyOfLocalDaysFromSummaries) {
  // The meter counts 6 kWh an hour from midnight to midnight, and starts again at 0 once.
  std::vector<storage::fleet::IntegerRow> rows;
  for (std::int64_t minute = 0; minute <= 73 * 60; ++minute)
    rows.push_back({at("2025-10-24 22:00") + minute * 60 * kSecond,
                    {minute <= 2000 ? 50'000 + minute : minute - 2000}});
  write("meter", rows);
  const std::string days = "SELECT v FROM meter('1d', 'increase', 'Europe/Berlin')";
  EXPECT_EQ(answer(days), "144 150 144 ");
  ASSERT_TRUE(test::compact_all(*store_).ok());
  EXPECT_EQ(answer(days), "144 150 144 ");
  EXPECT_EQ(decoded_, 0U);
  EXPECT_EQ(answer("SELECT count, increase, round(rate * 3600, 9)"
                   " FROM series('meter', 'v', '1mo', 'Europe/Berlin')"),
            "4381 438 6 ");

  // The increase outlives the readings.
  ASSERT_TRUE(test::roll_up_until(*store_).ok());
  EXPECT_EQ(answer(days), "144 150 144 ");
}

TEST_F(KnownAggregates, OutliersAreSkippedAfterRetention) {
  std::vector<storage::fleet::IntegerRow> rows;
  for (std::int64_t minute = 0; minute <= 240; ++minute)
    rows.push_back({minute * 60 * kSecond, {50'000 + minute}});
  // They lie within an hour, at its end and at its start.
  rows[30] = {30 * 60 * kSecond, {0}};
  rows[119] = {119 * 60 * kSecond, {900'000}};
  rows[180] = {180 * 60 * kSecond, {0}};
  write("meter", rows);
  ASSERT_TRUE(test::compact_all(*store_).ok());
  ASSERT_TRUE(test::roll_up_until(*store_).ok());
  ASSERT_EQ(answer("SELECT count(*) FROM meter"), "0 ");
  const std::string sql = "SELECT v FROM meter('2h', 'increase')";
  EXPECT_EQ(answer(sql), "12 12 ");
  EXPECT_THAT(test::texts_of(Reader::open(path_)->query(sql)->warnings), testing::IsEmpty());
}

TEST_F(KnownAggregates, RollupsMergeInTiersAndKeepTheirAnswers) {
  std::vector<storage::fleet::IntegerRow> rows;
  for (std::int64_t i = 0; i < 70 * 144; ++i) rows.push_back({i * 600 * kSecond, {5000 + i % 500}});
  write("meter", rows);
  const std::string sql =
      "SELECT count, sum, min, max, first, last, increase, round(integral, 5), round(stddev, 7),"
      " round(circular_mean, 7) FROM series('meter', 'v', '1d')";
  const std::string wanted = answer(sql);
  for (std::int64_t step = 1; step <= 35; ++step)
    ASSERT_TRUE(test::roll_up_until(*store_, step * (2 * kDayMicros + 1000 * kSecond)).ok());
  ASSERT_EQ(answer("SELECT count(*) FROM meter"), "0 ");
  EXPECT_EQ(answer(sql), wanted);
  EXPECT_THAT(test::texts_of(Reader::open(path_)->query(sql)->warnings), testing::IsEmpty());
  // Two periods of 32 days are complete, and the third has had four steps.
  EXPECT_EQ(answer("SELECT count(*) FROM history_chunks"), "6 ");
}

}  // namespace
}  // namespace dunlin::query
