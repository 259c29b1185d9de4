#include "common/inputs/drivers/w1/w1.h"

#include <algorithm>

#include "common/formats/number.h"
#include "common/formats/text.h"
#include "common/inputs/hardware/sensors.h"
#include "common/inputs/hardware/sysfs.h"
#include "common/inputs/schedule.h"

namespace dunlin::inputs {

namespace {

constexpr std::int64_t kSwitchedOn = 85'000;  // a sensor reports 85 degrees after a reset
constexpr std::int64_t kStarved = 127'937;    // a sensor reports this if it lacked power
// The seventh byte of a sensor's memory has this value from a reset until the first measurement.
constexpr std::string_view kAfterReset = "0c";

const Error kNotMeasured{Errc::not_connected,
                         "the sensor was reset and has not measured; check its power supply"};

// Reads a temperature. Prefers the legacy file w1_slave, which distinguishes a real 85 degrees from
// the sensor's power-on value of 85. Without that file, 85 degrees is rejected.
Result<std::int64_t> read_sensor(const std::string& folder) {
  DUNLIN_ASSIGN(const std::optional<std::string> raw, read_attribute(folder + "/w1_slave"));
  if (raw) return parse_w1_slave(*raw);
  DUNLIN_ASSIGN(const std::optional<std::string> text, read_attribute(folder + "/temperature"));
  if (!text) return Error{Errc::not_connected, "the sensor does not answer; check the wiring"};
  const auto value = parse_integer(*text);
  if (!value) return Error{Errc::malformed, excerpt(*text) + " is not a temperature"};
  if (*value == kSwitchedOn || *value == kStarved) return kNotMeasured;
  return *value;
}

}  // namespace

bool is_thermometer(std::string_view id) {
  constexpr std::string_view kFamilies[] = {"10-", "22-", "28-", "3b-", "42-"};
  return std::any_of(std::begin(kFamilies), std::end(kFamilies),
                     [&](std::string_view family) { return id.starts_with(family); });
}

void read_thermometers(const std::string& devices, Sensors& sensors) {
  for (const std::string& id : names_in(devices)) {
    if (!is_thermometer(id)) continue;
    if (sensors.stopped()) return;
    const std::string name = sensors.device_name(id, id);
    const std::string folder = devices + "/" + id;
    const Result<std::int64_t> value = read_sensor(folder);
    if (!value.ok()) {
      sensors.report(folder, value.error());
    } else {
      sensors.add(name, *value, {"Cel", 3});
    }
  }
}

Result<std::int64_t> parse_w1_slave(std::string_view text) {
  const Error wrong{Errc::malformed, excerpt(text) + " is not the output of a thermometer"};
  const std::size_t end = text.find('\n');
  if (end == std::string_view::npos) return wrong;
  const std::string_view first = text.substr(0, end), second = text.substr(end + 1);
  // Example: "50 05 4b 46 7f ff 0c 10 1c : crc=1c YES"
  if (first.find(" : crc=") == std::string_view::npos) return wrong;
  if (!first.ends_with(" YES")) return Error{Errc::malformed, "wrong checksum; check the wiring"};
  // Zeros have a valid checksum, and the kernel shows them as 0 degrees.
  if (first.starts_with("00 00 00 00 00 00 00 00"))
    return Error{Errc::not_connected, "the data line is stuck low; check its pull-up resistor"};
  const std::size_t at = second.find("t=");
  if (at == std::string_view::npos) return wrong;
  const auto value = parse_integer(second.substr(at + 2, second.find('\n', at) - at - 2));
  if (!value) return wrong;
  constexpr std::size_t kSeventh = 6 * 3;
  const bool reset = first.substr(std::min(kSeventh, first.size()), 2) == kAfterReset;
  if ((reset && *value == kSwitchedOn) || *value == kStarved) return kNotMeasured;
  return *value;
}

SensorNames thermometer_names_key(config::Table& table) {
  SensorNames names = names_key(table);
  for (const auto& [id, name] : names)
    if (!is_thermometer(id))
      table.table("names").reject(id, "should be the id of a thermometer, such as 28-0000075c0a1f");
  return names;
}

Result<std::unique_ptr<Input>> make_w1_input(config::Table& table) {
  const std::string devices = table.path("sys", "/sys") + "/bus/w1/devices";
  return make_sensor_input(
      {stream_key(table, "w1"), devices, interval_key(table, std::chrono::seconds(30)),
       thermometer_names_key(table), sensor_tag_key(table, SensorTag::thermometer)},
      [devices](Sensors& sensors) { read_thermometers(devices, sensors); });
}

}  // namespace dunlin::inputs
