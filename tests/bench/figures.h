#pragma once

#include <cstdint>
#include <optional>
#include <string>

namespace dunlin::bench {

// A result of a benchmark, printed as a line of JSON. Keys without a value are left out.
struct Figure {
  std::string figure;
  double value = 0;
  std::string unit;
  std::string system;  // the measured system: "dunlin", or the baseline "pipe"
  std::string mode = {};
  std::uint64_t batch = 0;
  std::string dataset = {};
  // The measured program, "agent" or "gateway", if the figure exists for both.
  std::string side = {};
  std::optional<double> bound = {};
  bool higher_is_better = false;
  std::string profile = {};  // the device class
  std::string note = {};     // the assumptions behind the value
};
// Prints the figure, and complains on standard error if Dunlin misses its bound.
void print(const Figure& figure);
bool missed_a_bound();  // with any figure printed so far

}  // namespace dunlin::bench
