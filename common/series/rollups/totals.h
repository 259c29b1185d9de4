#pragma once

#include <complex>
#include <limits>
#include <numbers>
#include <optional>

#include "common/series/datum.h"

namespace dunlin::series {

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

// The count, minimum, maximum and sum of some values. SQL, InfluxQL and rollups all use it.
struct Totals {
  std::uint64_t count = 0;    // values that are not missing
  std::uint64_t numbers = 0;  // values that Datum::as_number() takes
  double min = std::numeric_limits<double>::infinity();
  double max = -std::numeric_limits<double>::infinity();
  Sum sum = {};

  void add(const Datum& value);
  void add(std::span<const std::int64_t> mantissas, std::uint8_t decimals);  // at least one
  // Adds the cells in [begin, end) of a column, as they are stored.
  void add(const FieldColumn& column, const Field& declared, std::size_t begin, std::size_t end);
  void add(const Totals& other);
  double mean() const { return sum.value() / static_cast<double>(numbers); }
};

// Returns the most decimals that any of the numbers has, or kNoDecimals.
inline std::uint8_t decimals_of(const Totals& totals) {
  return totals.sum.mantissa(totals.sum.decimals()) ? totals.sum.decimals() : kNoDecimals;
}

inline constexpr double kRadiansPerDegree = std::numbers::pi / 180;
inline std::complex<double> unit_vector(double degrees) {
  return {std::cos(degrees * kRadiansPerDegree), std::sin(degrees * kRadiansPerDegree)};
}

// What the deviation and the mean direction need of some numbers.
struct Moments {
  double count = 0, mean = 0;
  double squares = 0;  // the sum of the squared distances from the mean
  std::optional<std::complex<double>> direction = {};  // the sum of their unit vectors, if known

  void add(const Moments& other) {
    const double distance = other.mean - mean;
    count += other.count;
    const double share = other.count / count;
    mean += distance * share;
    squares += other.squares + (count - other.count) * share * distance * distance;
    direction =
        direction && other.direction ? std::optional(*direction + *other.direction) : std::nullopt;
  }
};

}  // namespace dunlin::series
