#include "common/core/replication/link/summary_table.h"

#include <gtest/gtest.h>

#include <cmath>

#include "common/base/random.h"

namespace dunlin::replication {
namespace {

const Define kTankDefine{1,
                         1,
                         {"tank",
                          {{"note", FieldType::text, ""},
                           {"level", FieldType::decimal, "m", 2},
                           {"site", FieldType::tag, ""}}}};

TEST(SummaryTable, AgreesWithAPlainSumAtEveryPeriod) {
  struct Taken {
    std::int64_t time;
    std::string site;
    std::optional<double> level;
  };
  Random random(7);
  std::vector<Taken> taken;
  Samples samples{1, {}, 0, Rows(3)};
  for (int i = 0; i < 500; ++i) {
    const auto mantissa = static_cast<std::int64_t>(random.below(2000)) - 1000;
    const std::uint64_t kind = random.below(8);
    Taken& each = taken.emplace_back(
        Taken{(static_cast<std::int64_t>(random.below(200'000)) - 100'000) * 1'000'000 + 1,
              std::string(random.below(3), 'x'),
              {}});
    samples.rows.begin_row(each.time);
    samples.rows.add_text("ignored");
    if (kind == 0) samples.rows.add_missing();
    if (kind == 1) samples.rows.add_text("error");
    if (kind == 2) samples.rows.add_real(NAN);
    if (kind == 3) samples.rows.add_real(*(each.level = static_cast<double>(mantissa) / 8));
    if (kind > 3) samples.rows.add_integer(mantissa);
    if (kind > 3) each.level = static_cast<double>(mantissa) / 100;
    samples.rows.add_text(each.site);
  }
  SummaryTable table;
  table.add(kTankDefine, samples);
  do {
    const Rows rows = table.rows({}).at(0).rows;
    std::int64_t readings = 0;
    for (std::size_t row = 0; row < rows.size(); ++row) {
      const auto number = [&](std::size_t field) {
        const Cell& cell = rows.cell(row, field);
        return cell.kind == Cell::Kind::real ? cell.real : static_cast<double>(cell.integer) / 100;
      };
      const Cell& tag = rows.cell(row, 6);
      double sum = 0, min = INFINITY, max = -INFINITY;
      std::int64_t count = 0;
      for (const Taken& each : taken) {
        if (!each.level || each.site.size() != tag.text_size || each.time < rows.time(row) ||
            each.time >= rows.time(row) + table.period().count())
          continue;
        count += 1;
        sum += *each.level;
        min = std::min(min, *each.level);
        max = std::max(max, *each.level);
      }
      readings += rows.cell(row, 1).integer;
      ASSERT_EQ(rows.cell(row, 7).integer, count);
      if (count == 0) continue;
      EXPECT_EQ(number(8), min);
      EXPECT_EQ(number(9), max);
      EXPECT_NEAR(number(10), sum, 1e-9);
    }
    EXPECT_EQ(readings, 500);
  } while (table.coarsen());
  EXPECT_EQ(table.period(), std::chrono::days(1));
}

TEST(SummaryTable, ASumThatOverflowsBecomesADouble) {
  Samples samples{1, {}, 0, Rows(2)};
  for (int i = 0; i < 2; ++i) {
    samples.rows.begin_row(INT64_MIN);
    samples.rows.add_missing();
    samples.rows.add_integer(INT64_MAX);
  }
  SummaryTable table;
  table.add(kTankDefine, samples);
  EXPECT_DOUBLE_EQ(table.rows({}).at(0).rows.cell(0, 10).real, 0x1p64 / 100);
}

TEST(SummaryTable, SomeStreamsCanHaveNoSummaries) {
  EXPECT_TRUE(summary_schema(kTankDefine.schema));
  EXPECT_FALSE(summary_schema({"@reports", kTankDefine.schema.fields}));
  EXPECT_FALSE(summary_schema({std::string(120, 'x'), kTankDefine.schema.fields}));
  EXPECT_FALSE(summary_schema({"tank", {{"_first", FieldType::tag, ""}}}));
  StreamSchema wide{"wide", {}};
  for (int i = 0; i < 63; ++i) wide.fields.push_back({std::to_string(i), FieldType::int64, ""});
  EXPECT_FALSE(summary_schema(wide));
}

}  // namespace
}  // namespace dunlin::replication
