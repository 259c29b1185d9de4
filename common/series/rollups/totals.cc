#include "common/series/rollups/totals.h"

#include <algorithm>
#include <cmath>

namespace dunlin::series {

namespace {

constexpr std::int64_t kPowers[] = {1,
                                    10,
                                    100,
                                    1'000,
                                    10'000,
                                    100'000,
                                    1'000'000,
                                    10'000'000,
                                    100'000'000,
                                    1'000'000'000,
                                    10'000'000'000,
                                    100'000'000'000,
                                    1'000'000'000'000,
                                    10'000'000'000'000,
                                    100'000'000'000'000,
                                    1'000'000'000'000'000,
                                    10'000'000'000'000'000,
                                    100'000'000'000'000'000,
                                    1'000'000'000'000'000'000};

}  // namespace

void Sum::add(std::int64_t mantissa, std::uint8_t decimals) {
  std::int64_t& coarse = decimals < decimals_ ? mantissa : exact_;
  const int finer = std::abs(decimals - decimals_);
  std::int64_t scaled = 0, sum = 0;
  if (__builtin_mul_overflow(coarse, kPowers[finer], &scaled)) {
    add(decimal_value(mantissa, decimals));
    return;
  }
  const std::int64_t other = decimals < decimals_ ? exact_ : mantissa;
  if (__builtin_add_overflow(scaled, other, &sum)) {
    add(decimal_value(mantissa, decimals));
    return;
  }
  exact_ = sum;
  decimals_ = std::max(decimals, decimals_);
}

double Sum::value() const {
  const double exact = decimal_value(exact_, decimals_);
  return has_inexact_ ? exact + inexact_ : exact;
}

void Sum::add(const Sum& other) {
  add(other.exact_, other.decimals_);
  if (other.has_inexact_) add(other.inexact_);
}

std::optional<std::int64_t> Sum::mantissa(std::uint8_t decimals) const {
  std::int64_t out = 0;
  if (has_inexact_ || decimals < decimals_ ||
      __builtin_mul_overflow(exact_, kPowers[decimals - decimals_], &out))
    return std::nullopt;
  return out;
}

void Totals::add(const Datum& value) {
  if (value.is_null()) return;
  count += 1;
  const std::optional<double> number = value.as_number();
  if (!number) return;
  numbers += 1;
  min = std::min(min, *number);
  max = std::max(max, *number);
  if (value.decimals == kNoDecimals) return sum.add(*number);
  const std::optional<std::int64_t> exact =
      value.kind == Datum::Kind::real ? mantissa_of(*number, value.decimals) : value.integer;
  exact ? sum.add(*exact, value.decimals) : sum.add(*number);
}

void Totals::add(std::span<const std::int64_t> mantissas, std::uint8_t decimals) {
  const std::int64_t* const values = mantissas.data();
  const std::size_t size = mantissas.size();
  std::int64_t low = values[0], high = values[0];
  // Sum as unsigned, so that an overflow is not undefined behaviour. We check for overflow below.
  std::uint64_t total = 0;
  for (std::size_t i = 0; i < size; ++i) {
    low = std::min(low, values[i]);
    high = std::max(high, values[i]);
    total += static_cast<std::uint64_t>(values[i]);
  }
  count += size;
  numbers += size;
  min = std::min(min, decimal_value(low, decimals));
  max = std::max(max, decimal_value(high, decimals));
  const auto limit = std::numeric_limits<std::int64_t>::max() / static_cast<std::int64_t>(size);
  // Use the fast sum only if the values are too small to have overflowed it.
  if (low >= -limit && high <= limit) {
    sum.add(static_cast<std::int64_t>(total), decimals);
  } else {
    for (std::size_t i = 0; i < size; ++i) sum.add(values[i], decimals);
  }
}

void Totals::add(const Totals& other) {
  count += other.count;
  numbers += other.numbers;
  min = std::min(min, other.min);
  max = std::max(max, other.max);
  sum.add(other.sum);
}

void Totals::add(const FieldColumn& column, const Field& declared, std::size_t begin,
                 std::size_t end) {
  const std::uint8_t decimals = declared.type == FieldType::decimal ? declared.decimals : 0;
  if (column.cells().only == CellTag::integer)
    return add(std::span(column.cells().integers).subspan(begin, end - begin), decimals);
  for (std::size_t row = begin; row < end; ++row) {
    if (column.tag(row) == CellTag::integer) {
      add(std::array{column.integer(row)}, decimals);
    } else {
      add(meaning_of(column, row, declared, false));
    }
  }
}

}  // namespace dunlin::series
