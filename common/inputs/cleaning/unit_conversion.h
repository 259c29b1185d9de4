#pragma once

#include <optional>
#include <string>
#include <string_view>

namespace dunlin::inputs {

struct Measure {
  double value = 0;
  std::string_view unit;  // as devices spell it, such as "°F" or "Wh"
};

// Returns the value in `unit`, with 12 significant digits; a converted temperature has two
// decimals. Returns nothing if no conversion is known, or if the result is not finite.
std::optional<double> convert_unit(Measure measure, std::string_view unit);

// Spells a unit as a part of a field's name: "µg/m³" gives "ug_m3".
std::string unit_in_name(std::string_view unit);

}  // namespace dunlin::inputs
