#pragma once

#include <memory>
#include <optional>
#include <string_view>

#include "common/formats/number.h"
#include "common/inputs/input.h"

namespace dunlin::inputs {

// type = "iio": reads the kernel's Industrial I/O subsystem: converters, climate, light, motion,
// gas.
//
// A value is in_*_input, or (in_*_raw + offset) * scale, computed in integers. Each quantity has a
// fixed resolution, so that a field never changes its type. Channels with several numbers
// (quaternions) are skipped. docs/reference/configuration.md describes the keys.
Result<std::unique_ptr<Input>> make_iio_input(config::Table& table);

// A sensor's raw value with its offset and scale. to_mantissa() computes (raw + offset) * scale /
// 10^shift as a fixed-point integer, rounding half away from zero; it returns nullopt on overflow.
// It falls back to floating point only if the product exceeds 64 bits.
struct IioValue {
  DecimalNumber raw;
  DecimalNumber offset;
  DecimalNumber scale{1, 0};
  int shift = 0;
};
std::optional<std::int64_t> to_mantissa(const IioValue& value, std::uint8_t decimals);

}  // namespace dunlin::inputs
