#pragma once

#include <array>
#include <optional>
#include <span>

#include "common/codec/varint.h"

namespace dunlin {

// Encodes a column of 64-bit integers. The reader must know the number of values. Sensor data
// mostly has small steps of a coarse unit, so the writer divides the steps by their greatest common
// divisor and then uses the smallest mode (the lowest among equals). An empty column has no bytes.
// Differences wrap modulo 2^64, so every input can be encoded. common/doc/wire_format.md, "Integer
// columns", describes the bytes.
enum class IntMode : std::uint8_t {
  constant = 0,       // one value
  plain = 1,          // varints
  delta = 2,          // varints of steps
  delta2 = 3,         // varints of the changes between steps
  packed = 4,         // distances from the smallest value, packed into bits
  packed_delta = 5,   // steps, packed into bits
  packed_delta2 = 6,  // changes between steps, packed into bits
};

struct IntPlan {
  IntMode mode = IntMode::constant;
  std::uint64_t scale = 1;             // common divisor of all steps; at most 2^63
  std::int64_t minimum = 0;            // smallest value, for `packed`
  std::array<std::size_t, 7> sizes{};  // bytes of the encoded column in each mode

  std::size_t size() const { return sizes[static_cast<std::size_t>(mode)]; }
};

// Finds the smallest encoding and its exact size without writing it. O(values).
IntPlan plan_ints(std::span<const std::int64_t> values);
// Appends the encoded column to `out`. Returns the offset of its varints or packed bits, which
// follow the scale and the first values.
std::size_t append_ints(std::span<const std::int64_t> values, const IntPlan& plan, Bytes& out);
inline void append_ints(std::span<const std::int64_t> values, Bytes& out) {
  append_ints(values, plan_ints(values), out);
}

// Fills `out` from a column. Accepts every mode, even if another one is smaller.
Result<void> read_ints(PayloadReader& in, std::span<std::int64_t> out);
// Reads a column in which all values are equal, and returns the value. Otherwise reads nothing.
Result<std::optional<std::int64_t>> read_constant(PayloadReader& in);
// Moves past a column of `count` values without a check of them.
Result<void> skip_ints(PayloadReader& in, std::size_t count);

}  // namespace dunlin
