#pragma once

#include <cstdint>
#include <string>

#include "common/base/os/stop_event.h"
#include "dunlin/result.h"

namespace dunlin::inputs {

// A line of a GPIO chip and the edges to report.
struct GpioLine {
  enum class Edge { rising, falling, both };
  enum class Bias { as_is, pull_up, pull_down, disabled };

  std::string chip;  // path of the GPIO chip, such as "/dev/gpiochip0"
  std::string line;  // the line's number, or its name as `gpioinfo` shows it
  Edge edge = Edge::rising;
  Bias bias = Bias::as_is;
  std::uint32_t debounce_us = 0;  // the kernel's debounce period; 0 = none
};

// Requests a line from the kernel (5.10 or newer, version 2 of its GPIO interface). The descriptor
// is non-blocking and returns struct gpio_v2_line_event. Returns `not_found` when the line does not
// exist, else `io`.
Result<FileDescriptor> request_gpio_line(const GpioLine& line);

// Requests a line as an output, with the same errors. Uses only `chip` and `line` of `line`. The
// line starts in the state `on`, and stays ours until the descriptor closes.
Result<FileDescriptor> request_gpio_output(const GpioLine& line, bool active_low, bool on);
Result<void> set_gpio_output(const FileDescriptor& output, bool on);

}  // namespace dunlin::inputs
