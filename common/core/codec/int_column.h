#pragma once

#include <array>
#include <optional>
#include <span>

#include "common/core/codec/varint.h"

namespace dunlin {

// The encodings for a column of 64-bit integers (docs/reference/wire_format.md, "Integer columns").
// A step is the difference between adjacent values, modulo 2^64. The writer divides all steps by
// their greatest common divisor and picks the mode with the shortest output; ties go to the lowest
// mode number. The number of values is not stored, and an empty column has no bytes.
enum class IntMode : std::uint8_t {
  constant = 0,       // all values are equal, and one is stored
  plain = 1,          // each value as a varint
  delta = 2,          // differences between values, as varints
  delta2 = 3,         // differences between differences, as varints
  packed = 4,         // distances from the smallest value, packed into bits
  packed_delta = 5,   // differences between values, packed into bits
  packed_delta2 = 6,  // differences between differences, packed into bits
};

struct IntPlan {
  IntMode mode = IntMode::constant;
  std::uint64_t scale = 1;   // common divisor of all deltas; at most 2^63
  std::int64_t minimum = 0;  // smallest value in the column
  // Bytes of the encoded column in each mode. SIZE_MAX if the mode cannot hold the values, or was
  // not measured: `plain` unless it is the smallest, and all other modes for equal values.
  std::array<std::size_t, 7> sizes{};

  std::size_t size() const { return sizes[static_cast<std::size_t>(mode)]; }
};

// Finds the smallest encoding and its exact size without writing it. O(values).
IntPlan plan_ints(std::span<const std::int64_t> values);
// Appends the encoded column to `out`. Returns the offset at which the column's header ends and its
// varints or packed bits begin.
std::size_t append_ints(std::span<const std::int64_t> values, const IntPlan& plan, Bytes& out);
inline void append_ints(std::span<const std::int64_t> values, Bytes& out) {
  append_ints(values, plan_ints(values), out);
}

// Decodes a column into `out`. Does not require that the writer chose the most compact mode.
Result<void> read_ints(PayloadReader& in, std::span<std::int64_t> out);
// If the next column has the mode `constant`, consumes it and returns its value. Otherwise consumes
// no input and returns nullopt.
Result<std::optional<std::int64_t>> read_constant(PayloadReader& in);
// Skips a column of `count` values without validating them.
Result<void> skip_ints(PayloadReader& in, std::size_t count);

}  // namespace dunlin
