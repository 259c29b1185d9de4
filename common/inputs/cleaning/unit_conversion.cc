#include "common/inputs/cleaning/unit_conversion.h"

#include <charconv>
#include <cmath>
#include <utility>

#include "common/formats/number.h"
#include "common/inputs/format_names.h"

namespace dunlin::inputs {

namespace {

// A value in `unit` is (value - zero) * factor in `base`.
struct UnitScale {
  std::string_view unit, base;
  double factor = 1, zero = 0;
};

constexpr UnitScale kUnitScales[] = {
    {"°C", "Cel"},
    {"C", "Cel"},
    {"°F", "Cel", 5.0 / 9, 32},
    {"F", "Cel", 5.0 / 9, 32},
    {"K", "Cel", 1, 273.15},
    {"Pa", "hPa", 0.01},
    {"kPa", "hPa", 10},
    {"mbar", "hPa"},
    {"bar", "hPa", 1000},
    {"inHg", "hPa", 33.8639},
    {"mmHg", "hPa", 1.333224},
    {"Wh", "kWh", 0.001},
    {"MWh", "kWh", 1000},
    {"W.min", "kWh", 1.0 / 60'000},
    {"mW", "W", 0.001},
    {"kW", "W", 1000},
    {"mV", "V", 0.001},
    {"mA", "A", 0.001},
    {"km/h", "m/s", 1 / 3.6},
    {"mph", "m/s", 0.44704},
    {"kn", "m/s", 1852.0 / 3600},
    {"in", "mm", 25.4},
    {"cm", "mm", 10},
    {"m", "mm", 1000},
    {"in/h", "mm/h", 25.4},
    {"°", "deg"},
    {"lux", "lx"},
    {"%RH", "%"},
    {"\u03bcg/m³", "µg/m³"},
};

UnitScale scale_of_unit(std::string_view unit) {
  for (const UnitScale& each : kUnitScales) {
    if (each.unit == unit) return each;
  }
  return {unit, unit};
}

}  // namespace

std::optional<double> convert_unit(Measure measure, std::string_view unit) {
  const UnitScale from = scale_of_unit(measure.unit), to = scale_of_unit(unit);
  if (from.base != to.base) return std::nullopt;
  if (from.factor == to.factor && from.zero == to.zero) return measure.value;
  double value = (measure.value - from.zero) * from.factor / to.factor + to.zero;
  if (from.zero != to.zero) value = std::round(value * 100) / 100;
  char text[32];
  char* const end =
      std::to_chars(text, text + sizeof text, value, std::chars_format::general, 12).ptr;
  return parse_real(std::string(text, end));
}

std::string unit_in_name(std::string_view unit) {
  constexpr std::pair<std::string_view, std::string_view> kSpellings[] = {
      {"%", "percent"}, {"°", "deg"}, {"µ", "u"}, {"²", "2"}, {"³", "3"}, {"/", "_"}, {" ", "_"}};
  std::string name(unit);
  for (const auto& [sign, letters] : kSpellings) {
    for (std::size_t at = name.find(sign); at != name.npos; at = name.find(sign, at))
      name.replace(at, sign.size(), letters);
  }
  return name;
}

}  // namespace dunlin::inputs
