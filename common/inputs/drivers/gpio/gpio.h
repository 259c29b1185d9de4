#pragma once

#include <chrono>
#include <functional>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "common/inputs/drivers/gpio/gpio_line.h"
#include "common/inputs/input.h"

namespace dunlin::inputs {

// type = "gpio": counts edges on GPIO lines. A field is the number of edges since the agent
// started or reloaded. The kernel numbers the edges, so none is missed between two readings.
// docs/reference/configuration.md describes the keys.
Result<std::unique_ptr<Input>> make_gpio_input(config::Table& table);

struct GpioOptions {
  std::string stream;
  std::chrono::microseconds interval;
  bool rates = false;
  std::vector<std::pair<std::string, GpioLine>> lines;  // each field's name and its GPIO line
};
// For tests: `request` replaces the kernel's GPIO lines.
std::unique_ptr<Input> make_gpio_input(
    GpioOptions options, std::function<Result<FileDescriptor>(const GpioLine&)> request);

}  // namespace dunlin::inputs
