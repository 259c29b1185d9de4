#pragma once

#include <limits>
#include <optional>

#include "common/query/query.h"
#include "common/query/segment_rows.h"

namespace dunlin::query {

// Accumulates a sum. Integers and fixed-point decimals are summed exactly until 64 bits overflow.
class Sum {
 public:
  void add(std::int64_t mantissa, std::uint8_t decimals);
  void add(double value) {
    inexact_ += value;
    has_inexact_ = true;
  }
  void add(const Sum& other);
  double value() const;
  // Returns the sum times 10^decimals, or nothing if that is not an exact integer.
  std::optional<std::int64_t> mantissa(std::uint8_t decimals) const;
  std::uint8_t decimals() const { return decimals_; }

 private:
  std::int64_t exact_ = 0;
  std::uint8_t decimals_ = 0;  // decimal places of the fixed-point sum
  double inexact_ = 0;
  bool has_inexact_ = false;
};

// The count, minimum, maximum and sum of one field in one time bucket.
struct Totals {
  std::uint64_t count = 0;    // values that are not missing
  std::uint64_t numbers = 0;  // values that are numbers or booleans
  double min = std::numeric_limits<double>::infinity();
  double max = -std::numeric_limits<double>::infinity();
  Sum sum = {};

  // Adds the values in [begin, end) of a column.
  void add(const FieldColumn& column, const Field& declared, std::size_t begin, std::size_t end);
  void add(const Totals& other);

 private:
  void add_integers(const std::int64_t* values, std::size_t size, std::uint8_t decimals);
  void add_number(double value);
};

// Totals, plus the earliest and the latest value of the bucket.
struct Aggregate : Totals {
  UtcMicros first_time = 0, last_time = 0;
  Value first = {}, last = {};

  // Adds the values in [begin, end) of a column. `part` supplies their timestamps.
  void add(const FieldColumn& column, const Field& declared, const SegmentRows::Part& part,
           std::size_t begin, std::size_t end);
  using Totals::add;
};

// Converts a stored cell to its SQL value.
Value value_of(const FieldColumn& column, std::size_t row, const Field& declared);

}  // namespace dunlin::query
