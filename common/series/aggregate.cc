#include "common/series/aggregate.h"

#include <algorithm>
#include <cmath>

#include "common/series/stored_text.h"

namespace dunlin::query {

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

// Parses a decimal that was stored as text because it has too many digits for its field.
std::optional<double> number_in(std::string_view text, const Field& declared) {
  return declared.type == FieldType::decimal ? number_in_text(text) : std::nullopt;
}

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

Value value_of(const FieldColumn& column, std::size_t row, const Field& declared) {
  switch (column.tag(row)) {
    case CellTag::missing:
      break;
    case CellTag::integer:
      if (declared.type != FieldType::decimal) return column.integer(row);
      return decimal_value(column.integer(row), declared.decimals);
    case CellTag::real:
      return column.real(row);
    case CellTag::no:
    case CellTag::yes:
      return std::int64_t{column.tag(row) == CellTag::yes};
    case CellTag::text:
      if (const auto number = number_in(column.text(row), declared)) return *number;
      return std::string(column.text(row));
  }
  return std::monostate{};
}

void Totals::add_number(double value) {
  numbers += 1;
  min = std::min(min, value);
  max = std::max(max, value);
}

void Totals::add_integers(const std::int64_t* values, std::size_t size, std::uint8_t decimals) {
  std::int64_t low = values[0], high = values[0];
  // Sum as unsigned, so that an overflow is not undefined behaviour. We check for overflow below.
  std::uint64_t total = 0;
  for (std::size_t i = 0; i < size; ++i) {
    low = std::min(low, values[i]);
    high = std::max(high, values[i]);
    total += static_cast<std::uint64_t>(values[i]);
  }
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

namespace {

// Returns whether a cell is non-NULL in SQL. SQLite treats NaN as NULL.
bool has_value(const FieldColumn& column, std::size_t row) {
  const CellTag tag = column.tag(row);
  return tag != CellTag::missing && !(tag == CellTag::real && std::isnan(column.real(row)));
}

}  // namespace

void Totals::add(const FieldColumn& column, const Field& declared, std::size_t begin,
                 std::size_t end) {
  const std::uint8_t decimals = declared.type == FieldType::decimal ? declared.decimals : 0;
  if (column.cells().only == CellTag::integer) {
    count += end - begin;
    return add_integers(column.cells().integers.data() + begin, end - begin, decimals);
  }
  for (std::size_t row = begin; row < end; ++row) {
    if (!has_value(column, row)) continue;
    count += 1;
    const CellTag tag = column.tag(row);
    if (tag == CellTag::integer) {
      sum.add(column.integer(row), decimals);
      add_number(decimal_value(column.integer(row), decimals));
    } else if (tag == CellTag::yes || tag == CellTag::no) {
      sum.add(std::int64_t{tag == CellTag::yes}, 0);
      add_number(tag == CellTag::yes ? 1 : 0);
    } else {
      if (declared.type == FieldType::tag) continue;
      const std::optional<double> number =
          tag == CellTag::real ? column.real(row) : number_in_text(column.text(row));
      if (!number) continue;
      sum.add(*number);
      add_number(*number);
    }
  }
}

namespace {

// Puts into `point` the value that `wins` over it and over all others.
template <typename Wins>
void take_best(Point& point, const FieldValues& values, Wins wins) {
  const SegmentRows::Columns& columns = *values.part.columns;
  const FieldColumn& column = columns.fields[values.field];
  if (column.cells().only == CellTag::missing) return;
  const auto order = [&](std::size_t row) {
    return std::tuple(columns.times[row], columns.nanos(row), values.part.seq_at(row));
  };
  std::optional<std::size_t> best;
  for (std::size_t row = values.begin; row < values.end; ++row) {
    if (has_value(column, row) && (!best || wins(order(row), order(*best)))) best = row;
  }
  const std::optional<UtcMicros> time = best ? values.part.time(*best) : std::nullopt;
  if (!time) return;
  Point found{*time, &values.log, values.part.seq_at(*best), {}, columns.nanos(*best)};
  if (point.log != nullptr && !wins(found.order(), point.order())) return;
  found.value = value_of(column, *best, columns.shape->fields[values.field]);
  point = std::move(found);
}

}  // namespace

void Point::take_earliest(const FieldValues& values) {
  take_best(*this, values, std::less<>());
}

void Point::take_latest(const FieldValues& values) {
  take_best(*this, values, std::greater_equal<>());
}

}  // namespace dunlin::query
