#pragma once

#include <functional>
#include <memory>

#include "common/inputs/hardware/sensors.h"
#include "common/inputs/input.h"

namespace dunlin::inputs {

// type = "hwmon": reads the kernel's hwmon class: boards, power supplies, fans, and many chips on
// I2C and SPI. docs/reference/configuration.md describes the keys.
Result<std::unique_ptr<Input>> make_hwmon_input(config::Table& table);

// Adds the channels for which `wanted` returns true, given the chip's name and the channel's kind.
void read_hwmon(const std::string& sys,
                const std::function<bool(std::string_view chip, std::string_view kind)>& wanted,
                Sensors& sensors);

}  // namespace dunlin::inputs
