#include "common/inputs/hardware/chips.h"

#include <algorithm>
#include <cmath>
#include <cstdio>
#include <span>

#include "common/base/os/files.h"
#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"
#include "common/formats/number.h"
#include "common/formats/text.h"
#include "common/inputs/drivers/w1/w1.h"
#include "common/inputs/hardware/sysfs.h"
#include "common/inputs/schedule.h"

namespace dunlin::inputs {

// The names and units of the attributes are those of the drivers in Linux 6.1 and 6.12.
struct Chip {
  // A value is `attribute` * `scale` * `factor`. The first two are files, and `scale` is optional.
  struct Source {
    const char *attribute = nullptr, *scale = nullptr;
    double factor = 1;
  };
  struct Measurand {
    const char* field;
    Quantity quantity;
    Source iio, hwmon;
    double low, high;  // a value that reaches a limit is clipped or false
  };

  std::string_view type;  // also the kernel's name
  std::span<const Measurand> measurands;
  int first_address, last_address, address_step = 1;
  bool spi = false;
  // The second measurand is the voltage across a shunt. The chip's own current register reads 0
  // after a loss of power, and the drivers assume a shunt of 0.01 ohms.
  bool shunt = false;
  int full_scale = 0;  // of a converter, in counts; its limits are fractions of `range_volts`
  const char* hint = "";
};

namespace {

// Linux 6.12 accepts a BMP280 as a BME280, so a humidity of 0 is not believed.
constexpr Chip::Measurand kBme280[] = {
    {"temperature", {"Cel", 2}, {"in_temp_input", nullptr, 1e-3}, {}, -60, 125},
    {"pressure", {"hPa", 2}, {"in_pressure_input", nullptr, 10}, {}, 0, 1250},
    {"humidity", {"%", 2}, {"in_humidityrelative_input", nullptr, 1e-3}, {}, 0, 101}};
constexpr Chip::Measurand kSht[] = {
    {"temperature", {"Cel", 2}, {}, {"temp1_input", nullptr, 1e-3}, -44.9, 129.9},
    {"humidity", {"%", 2}, {}, {"humidity1_input", nullptr, 1e-3}, -5.9, 118.9}};
constexpr Chip::Measurand kBh1750[] = {
    {"illuminance", {"lx", 1}, {"in_illuminance_raw", "in_illuminance_scale"}, {}, -1, 54612}};
constexpr Chip::Measurand kAds[] = {
    {"a0", {"V", 6}, {"in_voltage0_raw", "in_voltage0_scale", 1e-3}, {}, -0.9995, 0.9995},
    {"a1", {"V", 6}, {"in_voltage1_raw", "in_voltage1_scale", 1e-3}, {}, -0.9995, 0.9995},
    {"a2", {"V", 6}, {"in_voltage2_raw", "in_voltage2_scale", 1e-3}, {}, -0.9995, 0.9995},
    {"a3", {"V", 6}, {"in_voltage3_raw", "in_voltage3_scale", 1e-3}, {}, -0.9995, 0.9995}};
// Debian has the IIO driver of the INA2xx. The hwmon driver rounds the shunt's voltage to
// millivolts, so we take its current (mA) times the resistance that it assumes (micro-ohms).
constexpr Chip::Source kBusIio{"in_voltage1_raw", "in_voltage1_scale", 1e-3},
    kBusHwmon{"in1_input", nullptr, 1e-3}, kShuntIio{"in_voltage0_raw", "in_voltage0_scale", 1e-3},
    kShuntHwmon{"curr1_input", "shunt_resistor", 1e-9};
constexpr Chip::Measurand kIna219[] = {
    {"voltage", {"V", 3}, kBusIio, kBusHwmon, -1, 31.99},
    {"current", {"A", 6}, kShuntIio, kShuntHwmon, -0.3198, 0.3198}};
constexpr Chip::Measurand kIna226[] = {
    {"voltage", {"V", 3}, kBusIio, kBusHwmon, -1, 40.95},
    {"current", {"A", 6}, kShuntIio, kShuntHwmon, -0.0818, 0.0818}};

constexpr Chip kChips[] = {{.type = "ads1015",
                            .measurands = kAds,
                            .first_address = 0x48,
                            .last_address = 0x4b,
                            .full_scale = 2048},
                           {.type = "ads1115",
                            .measurands = kAds,
                            .first_address = 0x48,
                            .last_address = 0x4b,
                            .full_scale = 32768},
                           {"bh1750", kBh1750, 0x23, 0x5c, 0x5c - 0x23},
                           {.type = "bme280",
                            .measurands = kBme280,
                            .first_address = 0x76,
                            .last_address = 0x77,
                            .spi = true,
                            .hint = "; many boards sold as bme280 have a bmp280"},
                           {.type = "bmp280",
                            .measurands = {kBme280, 2},
                            .first_address = 0x76,
                            .last_address = 0x77,
                            .spi = true},
                           {.type = "ina219",
                            .measurands = kIna219,
                            .first_address = 0x40,
                            .last_address = 0x4f,
                            .shunt = true},
                           {.type = "ina226",
                            .measurands = kIna226,
                            .first_address = 0x40,
                            .last_address = 0x4f,
                            .shunt = true},
                           {"sht3x", kSht, 0x44, 0x45},
                           {"sht4x", kSht, 0x44, 0x46}};
constexpr double kRangesVolts[] = {6.144, 4.096, 2.048, 1.024, 0.512, 0.256};

std::string address_digits(int address) {
  char text[12];
  std::snprintf(text, sizeof text, "%02x", static_cast<unsigned>(address));
  return text;
}

std::string addresses_of(const Chip& chip) {
  const bool two = chip.first_address + chip.address_step == chip.last_address;
  return "0x" + address_digits(chip.first_address) + (two ? " or 0x" : " to 0x") +
         address_digits(chip.last_address);
}

// Returns the value of the tag `sensor`.
std::string tag_of(const WiredChip& wired) {
  if (wired.chip_select) return "spi0." + std::to_string(*wired.chip_select);
  return (wired.bus ? std::to_string(*wired.bus) + "-0x" : "0x") + address_digits(wired.address);
}

bool is_raspberry_pi(const std::string& sys) {
  return read_label(sys + "/firmware/devicetree/base/model").starts_with("Raspberry Pi");
}

// Says how to get a bus or chip into the device tree. `lines` are for Raspberry Pi OS.
std::string how_to_enable(const std::string& sys, const std::string& lines) {
  if (!device_at(sys + "/firmware/devicetree/base/dunlin-pin4").empty())
    return "name the sensor in dunlin.txt on the card, and reboot";
  if (is_raspberry_pi(sys)) return "add " + lines + " to /boot/firmware/config.txt, and reboot";
  return "enable it in the board's device tree";
}

Result<double> read_real_attribute(const std::string& path) {
  DUNLIN_ASSIGN(const std::optional<std::string> text, read_attribute(path));
  if (const auto number = parse_real(text.value_or(""))) return *number;
  return Error{Errc::io, path + " has no number"};
}

Result<double> read_measurand(const std::string& folder, const Chip::Measurand& measurand) {
  const std::vector<std::string> iio = numbered(folder, "iio:device");
  const std::vector<std::string> found = iio.empty() ? numbered(folder + "/hwmon", "hwmon") : iio;
  const Chip::Source& source = iio.empty() ? measurand.hwmon : measurand.iio;
  if (found.empty() || source.attribute == nullptr) return Error{Errc::not_found, "no driver"};
  DUNLIN_ASSIGN(const double raw, read_real_attribute(found[0] + "/" + source.attribute));
  if (source.scale == nullptr) return raw * source.factor;
  DUNLIN_ASSIGN(const double scale, read_real_attribute(found[0] + "/" + source.scale));
  return raw * scale * source.factor;
}

// `known` is the type that the kernel has at the chip's place.
Error no_answer(const WiredChip& wired, const std::string& known) {
  if (wired.chip_select && known != wired.type) {
    const std::string lines = "`dtparam=spi=on` and `dtoverlay=anyspi,spi0-" +
                              std::to_string(*wired.chip_select) + ",dev=\"bosch," + wired.type +
                              "\"`";
    return {Errc::not_found, "SPI has no " + wired.type + " at " + tag_of(wired) + "; " +
                                 how_to_enable(wired.sys, lines)};
  }
  if (!known.empty() && known != wired.type)
    return {Errc::not_found, "the address " + tag_of(wired) + " is taken by " + excerpt(known)};
  std::string text = "no " + wired.type + " answers at " + tag_of(wired) + "; check the wiring";
  if (!wired.chip_select) text += " and the address (" + addresses_of(*wired.chip) + ")";
  text += wired.chip->hint;
  if (known.empty()) text += "; `sudo dunlin-agent attach` loads the driver";
  if (known.empty() && wired.bus) text += ", if a file on the device names this bus";
  return {Errc::not_connected, text};
}

// Lets systemd run `attach` (dunlin-attach@.path), unless it is too early.
void ask_for_attach(std::optional<Instant>& next) {
  const std::string folder = environment_variable("RUNTIME_DIRECTORY");
  if (folder.empty() || (next && steady_now() < *next)) return;
  next = steady_now() + std::chrono::minutes(1);
  (void)overwrite_small_file(folder + "/attach", "\n");
}

}  // namespace

std::vector<std::string> chip_types() {
  std::vector<std::string> types;
  for (const Chip& chip : kChips) types.emplace_back(chip.type);
  return types;
}

std::string chip_type_at(const std::string& folder) {
  const std::string alias = read_label(folder + "/modalias");
  return alias.starts_with("spi:") ? alias.substr(4) : read_label(folder + "/name");
}

std::optional<WiredChip> WiredChip::from(const std::string& type, config::Table& table) {
  const Chip* const found = std::ranges::find(kChips, std::string_view(type), &Chip::type);
  if (found == std::end(kChips)) return std::nullopt;
  WiredChip out;
  out.chip = found;
  out.type = type;
  out.sys = table.path("sys", "/sys");
  out.address = static_cast<int>(table.integer("address", found->first_address, 0, 255));
  if (out.address < found->first_address || out.address > found->last_address ||
      (out.address - found->first_address) % found->address_step != 0) {
    table.reject("address", "should be " + addresses_of(*found));
    out.address = found->first_address;
  }
  if (const auto number = table.integer("bus", -1, 0, 999); number >= 0)
    out.bus = static_cast<int>(number);
  if (const auto number = found->spi ? table.integer("chip_select", -1, 0, 1) : -1; number >= 0) {
    out.chip_select = static_cast<int>(number);
    if (out.bus || table.has("address"))
      table.add_error("chip_select", "is for SPI, so remove `address` and `bus`");
  }
  if (found->shunt) {
    out.shunt_ohms = table.real("shunt_ohms", 1, 1e-5, 1000);
    if (!table.has("shunt_ohms"))
      table.add_error("shunt_ohms", "missing; write 0.1 if the board's resistor is marked R100");
  }
  if (found->full_scale != 0) {
    out.range_volts = table.real("range_volts", 4.096, 0, 1000);
    if (std::ranges::count(kRangesVolts, out.range_volts) == 0) {
      table.reject("range_volts", "should be 6.144, 4.096, 2.048, 1.024, 0.512 or 0.256");
      out.range_volts = 4.096;
    }
  }
  return out;
}

// Never guesses another bus, because these addresses also belong to a board's power controllers.
std::vector<SensorBus> sensor_buses(const std::string& sys) {
  const std::string devices = sys + "/bus/i2c/devices/";
  const bool is_pi = is_raspberry_pi(sys);
  std::vector<SensorBus> buses;
  for (const std::string& entry : names_in(devices)) {
    const std::optional<int> number = number_in(entry, "i2c-");
    if (!number) continue;
    const std::string node = device_at(devices + entry + "/of_node");
    const std::string name = read_label(devices + entry + "/name");
    if (is_pi && (node == "i2c@7e804000" || node == "i2c@74000")) {
      buses.insert(buses.begin(), {*number, ""});
    } else if (name.starts_with("CP2112") || name.starts_with("MCP2221") ||
               name.starts_with("i2c-tiny-usb")) {
      buses.push_back({*number, name});
    }
  }
  return buses;
}

Result<int> WiredChip::find_bus() const {
  if (bus && !device_at(sys + "/bus/i2c/devices/i2c-" + std::to_string(*bus)).empty()) return *bus;
  const std::vector<SensorBus> buses = bus ? std::vector<SensorBus>() : sensor_buses(sys);
  if (buses.size() == 1 || (!buses.empty() && buses[0].adapter.empty())) return buses[0].number;
  if (is_raspberry_pi(sys) && buses.empty() && bus.value_or(1) == 1)
    return Error{Errc::not_found, "I2C is off; " + how_to_enable(sys, "`dtparam=i2c_arm=on`")};
  if (bus) return Error{Errc::not_found, "there is no I2C bus " + std::to_string(*bus)};
  return Error{Errc::not_found,
               "found no I2C bus for sensors; plug in one USB adapter, or set `bus`"};
}

Result<std::string> WiredChip::folder() const {
  if (chip_select) return sys + "/bus/spi/devices/" + tag_of(*this);
  DUNLIN_ASSIGN(const int number, find_bus());
  return sys + "/bus/i2c/devices/" + std::to_string(number) + "-00" + address_digits(address);
}

std::vector<std::pair<std::string, std::string>> WiredChip::pending_writes() const {
  std::vector<std::pair<std::string, std::string>> writes;
  if (chip->full_scale == 0) return writes;
  const Result<std::string> place = folder();
  if (!place.ok() || chip_type_at(*place) != type) return writes;
  // The driver reads six decimals and rounds down, so 0.0078125 mV must be written as 0.007813.
  const double millivolts =
      std::round(std::round(range_volts * 1e3) * 1e6 / chip->full_scale) / 1e6;
  for (const std::string& device : numbered(*place, "iio:device")) {
    for (const Chip::Measurand& each : chip->measurands) {
      const std::string path = device + "/" + each.iio.scale;
      const Result<double> scale = read_real_attribute(path);
      if (scale.ok() && std::fabs(*scale - millivolts) > 1e-5)
        writes.emplace_back(path, std::to_string(millivolts) + "\n");
    }
  }
  return writes;
}

Result<std::vector<WiredChip::Value>> WiredChip::measure() const {
  DUNLIN_ASSIGN(const std::string place, folder());
  const std::string known = chip_type_at(place);
  if (known != type) return no_answer(*this, known);
  if (!pending_writes().empty())
    return Error{Errc::config, "the chip has another range; `sudo dunlin-agent attach` sets it"};
  const double range = chip->full_scale == 0 ? 1 : range_volts;
  std::vector<Value> values;
  bool answered = false;
  for (const Chip::Measurand& each : chip->measurands) {
    Result<double> number = read_measurand(place, each);
    answered = answered || number.ok();
    if (!number.ok() || *number <= each.low * range || *number >= each.high * range) {
      const std::string why =
          number.ok() ? "it is beyond the chip's range" : number.error().context;
      number = Error{Errc::malformed, std::string(each.field) + " at " + tag_of(*this) +
                                          " has no value: " + why + chip->hint};
    }
    values.push_back({each.field, each.quantity, std::move(number)});
  }
  if (!answered) return no_answer(*this, known);
  if (chip->shunt && values[1].number.ok()) {
    values[1].number = *values[1].number / shunt_ohms;
    if (values[0].number.ok())
      values.push_back({"power", {"W", 6}, *values[0].number * *values[1].number});
  }
  return values;
}

std::unique_ptr<Input> make_chip_input(const WiredChip& wired, config::Table& table) {
  return make_sensor_input(
      {.stream = stream_key(table, wired.type),
       .place = wired.type,
       .interval = interval_key(table, std::chrono::seconds(10)),
       .tag = SensorTag::device,
       .expected = true},
      [wired, next = std::optional<Instant>()](Sensors& sensors) mutable {
        const Result<std::vector<WiredChip::Value>> values = wired.measure();
        if (!values.ok()) {
          ask_for_attach(next);
          return sensors.report(wired.type, values.error());
        }
        for (const WiredChip::Value& each : *values) {
          if (!each.number.ok()) {
            sensors.report(wired.type, each.number.error());
            continue;
          }
          sensors.add(sensors.name(tag_of(wired), each.field),
                      std::llround(*each.number * std::pow(10.0, each.quantity.decimals)),
                      each.quantity);
        }
      });
}

std::set<int> OneWire::usable_pins() {
  std::set<int> all;
  for (int pin = 4; pin <= 27; ++pin) {
    if (pin != 14 && pin != 15) all.insert(pin);
  }
  return all;
}

OneWire OneWire::from(config::Table& table) {
  const std::vector<std::string> given = table.scalars("pin");
  OneWire out{table.path("sys", "/sys"), {}, !given.empty()};
  if (given.empty()) out.pins = {4};
  for (const std::string& text : given) {
    if (const int pin = number_from<int>(text).value_or(0); usable_pins().contains(pin)) {
      out.pins.insert(pin);
    } else {
      table.reject("pin", "should be a GPIO number from 4 to 13 or from 16 to 27");
    }
  }
  return out;
}

Result<void> OneWire::check() const {
  const std::string devices = sys + "/bus/w1/devices",
                    driver = sys + "/bus/platform/drivers/w1-gpio/";
  std::set<int> missing;
  if (pins_given || numbered(devices, "w1_bus_master").empty()) missing = pins;
  for (const std::string& entry : names_in(driver)) {
    // The property has three big-endian cells: controller, pin and flags.
    const Result<std::string> cells = read_small_file(driver + entry + "/of_node/gpios");
    if (cells.ok() && cells->size() >= 8) missing.erase((*cells)[7]);
  }
  if (!missing.empty() && !is_raspberry_pi(sys))
    return {Errc::not_found, "1-Wire needs a USB adapter or a device tree here, and no `pin`"};
  if (!missing.empty()) {
    const std::string pin = std::to_string(*missing.begin());
    return {Errc::not_found, "1-Wire is off on GPIO " + pin + "; " +
                                 how_to_enable(sys, "`dtoverlay=w1-gpio,gpiopin=" + pin + "`")};
  }
  if (std::ranges::any_of(names_in(devices), is_thermometer)) return {};
  return {Errc::not_connected,
          "no ds18b20 answers; check the wiring, and the 4.7 kOhm resistor between data and 3.3 V"};
}

Result<std::unique_ptr<Input>> make_ds18b20_input(config::Table& table) {
  const OneWire wire = OneWire::from(table);
  return make_sensor_input({.stream = stream_key(table, OneWire::kType),
                            .place = OneWire::kType,
                            .interval = interval_key(table, std::chrono::seconds(30)),
                            .names = thermometer_names_key(table),
                            .tag = SensorTag::thermometer,
                            .expected = true},
                           [wire](Sensors& sensors) {
                             if (const Result<void> ready = wire.check(); !ready.ok())
                               sensors.report(OneWire::kType, ready.error());
                             read_thermometers(wire.sys + "/bus/w1/devices", sensors);
                           });
}

}  // namespace dunlin::inputs
