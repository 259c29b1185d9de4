#pragma once

#include <limits>
#include <optional>
#include <tuple>

#include "common/query/query.h"
#include "common/series/segment_rows.h"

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

// The values of one field in the readings [begin, end) of a batch with a known UTC.
struct FieldValues {
  const Catalog::Log& log;
  const SegmentRows::Part& part;
  std::size_t field, begin, end;
};

// One value with its time. Among values of the same time, the log's order decides which is later.
struct Point {
  UtcMicros time = 0;
  const Catalog::Log* log = nullptr;  // null while there is no value
  Seq seq = 0;
  Value value = {};
  std::int64_t nanos = 0;  // of a point; the index of newest values lacks them

  auto order() const { return std::tuple(time, nanos, log == nullptr ? 0 : log->began, log, seq); }
  // These functions replace this point if one of the values is earlier, or later. The values of one
  // entry must come in their order.
  void take_earliest(const FieldValues& values);
  void take_latest(const FieldValues& values);
};

// Converts a stored cell to its SQL value.
Value value_of(const FieldColumn& column, std::size_t row, const Field& declared);

}  // namespace dunlin::query
