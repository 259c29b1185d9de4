#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <stop_token>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/config/table.h"
#include "common/formats/reading.h"
#include "common/inputs/input.h"

namespace dunlin::inputs {

// The unit and resolution of a sensor's field. The field is a fixed-point number with `decimals`
// digits after the point, or an int64 if `decimals` is 0.
struct Quantity {
  std::string_view unit;
  std::uint8_t decimals = 0;
};

// Maps permanent device ids to names. Comes from the table `names` of an [[input]].
using SensorNames = std::map<std::string, std::string>;

// What the tag `sensor` names.
enum class SensorTag {
  none,         // there is no tag, and all sensors share a reading
  device,       // a device, whose channels are the fields
  thermometer,  // a channel, whose value is the field `temperature`
};

// Collects the values of several sensors into one reading, with one field for each sensor.
class Sensors {
 public:
  Sensors(InputSink& sink, std::stop_token stop, const SensorNames& names)
      : sink_(sink), stop_(std::move(stop)), given_(names), missing_(names) {}

  // Returns the name that the user configured for the device `id`. Without one, derives a unique
  // name from `wanted`; see name().
  std::string device_name(const std::string& id, std::string_view wanted);
  // Derives a unique field name from the device name `wanted`. Invalid bytes become '_', and a
  // duplicate gets a suffix such as "_2". Call it even for devices whose sensor fails, so that the
  // suffixes stay stable.
  std::string name(std::string_view wanted);
  // Like name(), for one channel of a device that device_name() has named: "device.channel".
  std::string name(const std::string& device, const std::string& channel);

  void add(const std::string& name, std::int64_t mantissa, const Quantity& quantity);
  void add_real(const std::string& name, double value, std::string_view unit);
  // Adds the integer in an attribute file. Reports a file that cannot be read or has no integer.
  void add_attribute(const std::string& name, const std::string& path, const Quantity& quantity);
  void report(const std::string& where, const Error& error) { sink_.report(where, error); }

  // Returns the devices that the user named in the configuration but that this scan has not found.
  const SensorNames& missing() const { return missing_; }
  bool stopped() const { return stop_.stop_requested(); }
  Reading& reading() { return reading_; }
  // Splits the reading into one for each sensor, which has the tag `sensor`.
  std::vector<Reading> readings_by(SensorTag tag) const;

 private:
  InputSink& sink_;
  std::stop_token stop_;
  const SensorNames& given_;
  SensorNames missing_;
  std::set<std::string> names_;
  std::map<std::string, std::string> devices_;  // the device of each field that is a channel
  Reading reading_;
};

struct SensorOptions {
  std::string stream;
  std::string place;  // where to look for sensors
  std::chrono::microseconds interval;
  // The devices that the user has named. The input reports an error for each one it cannot find.
  SensorNames names = {};
  SensorTag tag = SensorTag::none;
  // The scan itself reports a missing sensor, and is repeated within ten seconds.
  bool expected = false;
  bool optional = false;  // many machines have no such sensor, which is no error
};

// Returns `meaning` if the [[input]] has tags = ["sensor"].
SensorTag sensor_tag_key(config::Table& table, SensorTag meaning);

// Reads the table `names` of an [[input]].
SensorNames names_key(config::Table& table);

// Creates an input that scans for sensors at every sampling interval. If it finds none, it reports
// that, and pauses for at least 15 s between scans.
std::unique_ptr<Input> make_sensor_input(SensorOptions options, std::function<void(Sensors&)> look);

}  // namespace dunlin::inputs
