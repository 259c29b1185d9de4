// type = "thermal": reads the kernel's temperature sensors. If the machine has none, the input
// keeps searching. docs/reference/configuration.md describes the
// keys.
#include <algorithm>
#include <set>

#include "common/inputs/drivers/hwmon/hwmon.h"
#include "common/inputs/hardware/sensors.h"
#include "common/inputs/hardware/sysfs.h"
#include "common/inputs/input.h"
#include "common/inputs/schedule.h"

namespace dunlin::inputs {

namespace {

void read_thermal(const std::string& sys, bool hwmon, Sensors& sensors) {
  std::set<std::string, std::less<>> zone_types;
  for (const std::string& zone : numbered(sys + "/class/thermal", "thermal_zone")) {
    std::string type = read_label(zone + "/type");
    if (type.empty()) continue;
    sensors.add_attribute(sensors.name(type), zone + "/temp", {"Cel", 3});
    // The kernel also lists this sensor under hwmon, with '_' for '-'. Remember that name to skip
    // the duplicate below.
    std::replace(type.begin(), type.end(), '-', '_');
    zone_types.insert(std::move(type));
  }
  if (!hwmon) return;
  read_hwmon(
      sys,
      [&](std::string_view chip, std::string_view kind) {
        return kind == "temp" && !zone_types.contains(chip);
      },
      sensors);
}

}  // namespace

Result<std::unique_ptr<Input>> make_thermal_input(config::Table& table) {
  const std::string sys = table.path("sys", "/sys");
  const bool hwmon = table.boolean("hwmon", true);
  return make_sensor_input({.stream = stream_key(table, "thermal"),
                            .place = sys + "/class/thermal",
                            .interval = interval_key(table, std::chrono::seconds(10)),
                            .tag = sensor_tag_key(table, SensorTag::thermometer),
                            .optional = true},
                           [sys, hwmon](Sensors& sensors) { read_thermal(sys, hwmon, sensors); });
}

}  // namespace dunlin::inputs
