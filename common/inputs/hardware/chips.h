#pragma once

#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "common/inputs/hardware/sensors.h"

namespace dunlin::inputs {

// Sensors by name, such as type = "bme280". The kernel's drivers talk to the chips, and attach()
// binds these drivers. docs/reference/configuration.md describes the keys.

struct Chip;

// One chip on I2C or SPI, as an [[input]] describes it. Each function looks the chip up in sysfs
// anew, because the kernel may renumber buses and devices.
struct WiredChip {
  // Returns nothing if `type` is not in chip_types(). Records errors in the table.
  static std::optional<WiredChip> from(const std::string& type, config::Table& table);

  // Returns `bus`, or else the I2C bus of a Raspberry Pi's header, or of the only USB adapter.
  Result<int> find_bus() const;
  // Returns the folder that the chip has in sysfs once the kernel knows it.
  Result<std::string> folder() const;
  // Returns the attributes that root must write, each with its path and text.
  std::vector<std::pair<std::string, std::string>> pending_writes() const;

  struct Value {
    std::string field;
    Quantity quantity;
    Result<double> number;  // in the unit of `quantity`
  };
  // Measures all fields. If the chip does not answer, the error tells a person what to do.
  Result<std::vector<Value>> measure() const;

  const Chip* chip = nullptr;
  std::string type, sys;
  int address = 0;
  std::optional<int> bus, chip_select;  // a chip select means SPI
  double shunt_ohms = 0, range_volts = 0;
};

// An I2C bus that is meant for sensors. Others lead to a board's own chips, such as its regulators.
struct SensorBus {
  int number = 0;
  std::string adapter;  // the name of a USB adapter; empty for the header of a Raspberry Pi
};
std::vector<SensorBus> sensor_buses(const std::string& sys);

std::vector<std::string> chip_types();
// Returns the type that the kernel has for the device in a folder of sysfs, or "".
std::string chip_type_at(const std::string& folder);
std::unique_ptr<Input> make_chip_input(const WiredChip& wired, config::Table& table);

// The 1-Wire buses of type = "ds18b20".
struct OneWire {
  static constexpr char kType[] = "ds18b20";
  static OneWire from(config::Table& table);
  // Returns the GPIO numbers that are allowed. The others belong to I2C and to the serial port.
  static std::set<int> usable_pins();
  // Returns what a person must do if a pin has no bus, or if no thermometer is connected.
  Result<void> check() const;

  std::string sys;
  std::set<int> pins;
  bool pins_given = false;  // otherwise any bus will do, such as a USB adapter
};
Result<std::unique_ptr<Input>> make_ds18b20_input(config::Table& table);

}  // namespace dunlin::inputs
