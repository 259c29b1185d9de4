#include "common/query/day_totals.h"

#include <bit>
#include <cmath>

#include "common/codec/int_column.h"
#include "common/codec/wrapping.h"

namespace dunlin::query {

namespace {

enum DayFlags : std::uint8_t {
  // Set if the day's minima, maxima and sums are stored as doubles instead of scaled integers.
  kReals = 1,
  // Set if some of the day's values are not numbers, so that the numbers are counted separately.
  kFewNumbers = 2,
};

struct DayColumns {
  std::vector<std::int64_t> counts, numbers, min, max, sum;
};

// Returns number * 10^decimals as an integer, or nothing if the conversion would lose precision.
std::optional<std::int64_t> mantissa_of(double number, std::uint8_t decimals) {
  const double scaled = number * kPowersOfTen[decimals];
  if (!(std::abs(scaled) < 0x1p53)) return std::nullopt;
  const std::int64_t mantissa = std::llround(scaled);
  return decimal_value(mantissa, decimals) == number ? std::optional(mantissa) : std::nullopt;
}

// Adds the totals of an hour as scaled integers. Returns false if they have no exact integer form.
bool add_exact(const Totals& hour, std::uint8_t decimals, DayColumns& out) {
  const std::optional<std::int64_t> low = hour.numbers == 0 ? 0 : mantissa_of(hour.min, decimals);
  const std::optional<std::int64_t> high = hour.numbers == 0 ? 0 : mantissa_of(hour.max, decimals);
  const std::optional<std::int64_t> sum = hour.sum.mantissa(decimals);
  if (!low || !high || !sum) return false;
  out.min.push_back(*low);
  out.max.push_back(*high);
  out.sum.push_back(*sum);
  return true;
}

void add_real(const Totals& hour, DayColumns& out) {
  out.min.push_back(std::bit_cast<std::int64_t>(hour.min));
  out.max.push_back(std::bit_cast<std::int64_t>(hour.max));
  out.sum.push_back(std::bit_cast<std::int64_t>(hour.sum.value()));
}

}  // namespace

Bytes encode_day(const DayTotals& day) {
  std::uint64_t hours = 0;
  std::uint8_t flags = 0, decimals = 0;
  DayColumns columns;
  for (std::size_t i = 0; i < day.size(); ++i) {
    if (day[i].count == 0) continue;
    hours |= std::uint64_t{1} << i;
    columns.counts.push_back(to_signed(day[i].count));
    columns.numbers.push_back(to_signed(day[i].numbers));
    if (day[i].numbers != day[i].count) flags |= kFewNumbers;
    decimals = std::max(decimals, day[i].sum.decimals());
  }
  for (const Totals& hour : day) {
    if (hour.count > 0 && !add_exact(hour, decimals, columns)) flags |= kReals;
  }
  if ((flags & kReals) != 0) {
    columns.min.clear();
    columns.max.clear();
    columns.sum.clear();
    for (const Totals& hour : day) {
      if (hour.count > 0) add_real(hour, columns);
    }
  }
  Bytes out;
  append_varint(out, hours);
  out.push_back(flags);
  if ((flags & kReals) == 0) out.push_back(decimals);
  append_ints(columns.counts, out);
  if ((flags & kFewNumbers) != 0) append_ints(columns.numbers, out);
  append_ints(columns.min, out);
  append_ints(columns.max, out);
  append_ints(columns.sum, out);
  return out;
}

Result<DayTotals> decode_day(ByteView bytes) {
  PayloadReader in(bytes);
  DUNLIN_ASSIGN(const std::uint64_t hours, in.varint());
  DUNLIN_ASSIGN(const std::uint8_t flags, in.byte());
  const bool reals = (flags & kReals) != 0;
  std::uint8_t decimals = 0;
  if (!reals) {
    DUNLIN_ASSIGN(decimals, in.byte());
  }
  if (hours >> 24 != 0 || flags > (kReals | kFewNumbers) || decimals >= kPowersOfTen.size())
    return in.error(Errc::malformed, "a day of another format");
  const auto size = static_cast<std::size_t>(std::popcount(hours));
  DayColumns columns;
  for (auto* column :
       {&columns.counts, &columns.numbers, &columns.min, &columns.max, &columns.sum}) {
    if (column == &columns.numbers && (flags & kFewNumbers) == 0) {
      *column = columns.counts;
      continue;
    }
    column->resize(size);
    DUNLIN_TRY(read_ints(in, *column));
  }
  if (!in.at_end()) return in.error(Errc::malformed, "bytes after a day");
  DayTotals day;
  std::size_t at = 0;
  for (std::size_t i = 0; i < day.size(); ++i) {
    if ((hours >> i & 1) == 0) continue;
    Totals& hour = day[i];
    hour.count = to_unsigned(columns.counts[at]);
    hour.numbers = to_unsigned(columns.numbers[at]);
    if (hour.numbers > 0) {
      const auto number = [&](std::int64_t value) {
        return reals ? std::bit_cast<double>(value) : decimal_value(value, decimals);
      };
      hour.min = number(columns.min[at]);
      hour.max = number(columns.max[at]);
      if (reals) {
        hour.sum.add(number(columns.sum[at]));
      } else {
        hour.sum.add(columns.sum[at], decimals);
      }
    }
    at += 1;
  }
  return day;
}

}  // namespace dunlin::query
