#pragma once

#include <cstdint>
#include <memory>
#include <string_view>

#include "common/inputs/hardware/sensors.h"

namespace dunlin::inputs {

// type = "w1": reads thermometers on 1-wire. A sensor that lost power shows 85 or 127.94 degrees
// without having measured; such a value counts as missing. docs/reference/configuration.md
// describes the keys.
Result<std::unique_ptr<Input>> make_w1_input(config::Table& table);

// Returns whether an id such as "28-0000075c0a1f" belongs to a thermometer.
bool is_thermometer(std::string_view id);
// Reads the table `names` of an [[input]], whose keys must be such ids.
SensorNames thermometer_names_key(config::Table& table);
// Adds each thermometer of the folder `devices`, or reports why it has no value.
void read_thermometers(const std::string& devices, Sensors& sensors);

// Parses a w1_slave file and returns millidegrees. The file has nine bytes of the sensor's memory,
// first with the kernel's checksum result and then with the temperature. Returns `malformed` for a
// bad checksum or an unexpected format. Returns `not_connected` for a sensor that was reset and has
// not measured; its seventh byte shows that.
Result<std::int64_t> parse_w1_slave(std::string_view text);

}  // namespace dunlin::inputs
