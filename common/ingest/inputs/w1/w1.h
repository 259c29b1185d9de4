#pragma once

#include <cstdint>
#include <memory>
#include <string_view>

#include "common/ingest/inputs/input.h"

namespace dunlin::inputs {

// type = "w1": reads thermometers on 1-wire. A sensor that lost power shows 85 or 127.94 degrees
// without having measured; such a value counts as missing. docs/guides/inputs.md describes the
// keys.
Result<std::unique_ptr<Input>> make_w1_input(config::Table& table);

// Parses a w1_slave file and returns millidegrees. The file has nine bytes of the sensor's memory,
// first with the kernel's checksum result and then with the temperature. Returns `malformed` for a
// bad checksum or an unexpected format. Returns `not_connected` for a sensor that was reset and has
// not measured; its seventh byte shows that.
Result<std::int64_t> parse_w1_slave(std::string_view text);

}  // namespace dunlin::inputs
