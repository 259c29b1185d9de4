#pragma once

#include <algorithm>
#include <cmath>

#include "common/formats/reading.h"

namespace dunlin::inputs {

// The numbers that a source has had in one field.
struct ValueRange {
  double low = 0, high = 0;

  // Anything but a finite number counts as 0.
  static ValueRange of(const formats::NamedValue& value) {
    const Cell& cell = value.cell;
    double number = cell.kind == Cell::Kind::real && std::isfinite(cell.real) ? cell.real : 0;
    if (cell.kind == Cell::Kind::integer)
      number =
          static_cast<double>(cell.integer) / std::pow(10.0, cell.decimals + value.field.decimals);
    return {number, number};
  }

  void extend(const ValueRange& other) {
    low = std::min(low, other.low);
    high = std::max(high, other.high);
  }

  // Returns whether this source could well have gone on with the other numbers.
  bool is_near(const ValueRange& other) const {
    const double margin = std::max({high - low, std::fabs(low) / 4, std::fabs(high) / 4, 1.0});
    return other.high >= low - margin && other.low <= high + margin;
  }
};

}  // namespace dunlin::inputs
