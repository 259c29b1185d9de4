#pragma once

#include "common/series/datum.h"

namespace dunlin::series {

// Returns whether a double may round the integer.
inline bool is_long_integer(std::int64_t number) {
  constexpr std::int64_t kLargest = std::int64_t{1} << 53;
  return number > kLargest || number < -kLargest;
}

// Like meaning_of(), but a long integer in a decimal field stays an integer.
[[gnu::always_inline]] inline Datum exact_meaning_of(const FieldColumn& column, std::size_t row,
                                                     const Field& declared, bool numeric) {
  if (declared.type == FieldType::decimal && column.tag(row) == CellTag::integer) {
    std::int64_t whole = column.integer(row);
    int places = declared.decimals;
    for (; is_long_integer(whole) && places > 0 && whole % 10 == 0; --places) whole /= 10;
    if (places == 0 && is_long_integer(whole)) return Datum::of_integer(whole);
  }
  return meaning_of(column, row, declared, numeric);
}

}  // namespace dunlin::series
