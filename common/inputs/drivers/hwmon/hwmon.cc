#include "common/inputs/drivers/hwmon/hwmon.h"

#include <algorithm>
#include <map>
#include <optional>

#include "common/inputs/hardware/sysfs.h"
#include "common/inputs/schedule.h"

namespace dunlin::inputs {

namespace {

// See Documentation/hwmon/sysfs-interface.rst of the kernel.
struct Kind {
  std::string_view name;
  Quantity quantity;
};
constexpr Kind kKinds[] = {{"temp", {"Cel", 3}}, {"in", {"V", 3}},     {"curr", {"A", 3}},
                           {"power", {"W", 6}},  {"energy", {"J", 6}}, {"humidity", {"%", 3}},
                           {"fan", {"/min", 0}}};

// Finds the channels of one kind among file names: "temp2_input" is channel 2 of kind "temp". Maps
// each channel number to true if it has only an _average file and no _input file.
std::map<int, bool> channels(const std::vector<std::string>& names, const Kind& kind) {
  std::map<int, bool> out;
  for (const std::string& name : names) {
    if (const auto n = number_in(name, kind.name, "_input")) out[*n] = false;
    if (const auto n = number_in(name, kind.name, "_average")) out.emplace(*n, true);
  }
  return out;
}

}  // namespace

void read_hwmon(const std::string& sys,
                const std::function<bool(std::string_view chip, std::string_view kind)>& wanted,
                Sensors& sensors) {
  for (const std::string& folder : numbered(sys + "/class/hwmon", "hwmon")) {
    const std::string chip = read_label(folder + "/name");
    // Here a 1-Wire thermometer shows 85 degrees after a reset. The input w1 detects that.
    if (chip == "w1_slave_temp") continue;
    const std::string chip_name = sensors.device_name(device_at(folder + "/device"), chip);
    const std::vector<std::string> names = names_in(folder);
    for (const Kind& kind : kKinds) {
      if (!wanted(chip, kind.name)) continue;
      for (const auto& [number, average] : channels(names, kind)) {
        if (sensors.stopped()) return;
        const std::string channel = std::string(kind.name) + std::to_string(number);
        const auto has = [&](const char* suffix) {
          return std::binary_search(names.begin(), names.end(), channel + suffix);
        };
        const std::string stem = folder + "/" + channel;
        const std::string label = has("_label") ? read_label(stem + "_label") : "";
        const std::string name = sensors.name(chip_name, label.empty() ? channel : label);
        if (has("_fault") && read_label(stem + "_fault") == "1") continue;
        sensors.add_attribute(name, stem + (average ? "_average" : "_input"), kind.quantity);
      }
    }
  }
}

Result<std::unique_ptr<Input>> make_hwmon_input(config::Table& table) {
  const std::string sys = table.path("sys", "/sys");
  std::vector<std::string> kinds = table.texts("kinds");
  for (const std::string& kind : kinds) {
    const bool known = std::any_of(std::begin(kKinds), std::end(kKinds),
                                   [&](const Kind& each) { return each.name == kind; });
    if (!known) {
      table.add_error(
          "kinds", "\"" + kind + "\" is not one of temp, in, curr, power, energy, humidity, fan");
    }
  }
  const auto wanted = [kinds = std::move(kinds)](std::string_view, std::string_view kind) {
    return kinds.empty() || std::find(kinds.begin(), kinds.end(), kind) != kinds.end();
  };
  return make_sensor_input({stream_key(table, "hwmon"), sys + "/class/hwmon",
                            interval_key(table, std::chrono::seconds(10)), names_key(table),
                            sensor_tag_key(table, SensorTag::device)},
                           [sys, wanted](Sensors& sensors) { read_hwmon(sys, wanted, sensors); });
}

}  // namespace dunlin::inputs
