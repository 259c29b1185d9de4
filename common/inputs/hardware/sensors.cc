#include "common/inputs/hardware/sensors.h"

#include <algorithm>

#include "common/formats/field_spec.h"
#include "common/formats/number.h"
#include "common/formats/text.h"
#include "common/ingest/streams.h"
#include "common/inputs/hardware/sysfs.h"
#include "common/inputs/schedule.h"

namespace dunlin::inputs {

namespace {

class SensorInput final : public Input {
 public:
  SensorInput(SensorOptions options, std::function<void(Sensors&)> look)
      : options_(std::move(options)), look_(std::move(look)) {}

  Result<void> run(InputSink& sink, std::stop_token stop) override {
    const std::chrono::microseconds slow =
        options_.expected
            ? std::min<std::chrono::microseconds>(options_.interval, std::chrono::seconds(10))
            : std::max<std::chrono::microseconds>(options_.interval, std::chrono::seconds(15));
    while (!stop.stop_requested()) {
      bool any = true;
      const Result<void> done = run_every(options_.interval, stop, [&]() -> Result<void> {
        Result<bool> sampled = sample(sink, stop);
        if (!sampled.ok()) return sampled.error();
        any = sampled.value();
        if (!any) return {Errc::closed, "nothing to sample"};
        return {};
      });
      if (any) return done;
      if (options_.optional) sink.may_be_quiet(Duration::max());
      if (!options_.expected && !options_.optional)
        sink.report(options_.place, {Errc::not_found, "found no sensor"});
      wait_for(stop, slow);
    }
    return {};
  }

 private:
  // Returns whether any sensor could be read.
  Result<bool> sample(InputSink& sink, const std::stop_token& stop) {
    Sensors sensors(sink, stop, options_.names);
    {
      const SensorWait wait(sink, options_.interval);
      look_(sensors);
    }
    if (stop.stop_requested()) return true;
    for (const auto& [id, name] : sensors.missing())
      sensors.report(options_.place + "/" + id,
                     {Errc::not_found, "the sensor " + excerpt(name) + " was not found"});
    if (sensors.reading().values.empty()) return false;
    const Stamp stamp = sink.now();
    for (Reading& reading : sensors.readings_by(options_.tag)) {
      reading.stream = options_.stream;
      const Result<void> taken = streams_.add(reading, stamp, sink);
      if (!taken.ok() && taken.error().code == Errc::closed) return taken.error();
      if (!taken.ok()) reading.complain(taken.error());
      if (reading.complaint) sink.report(options_.stream, *reading.complaint);
    }
    DUNLIN_TRY(streams_.flush(sink));
    return true;
  }

  const SensorOptions options_;
  const std::function<void(Sensors&)> look_;
  SelfDefiningStreams streams_;
};

}  // namespace

std::string Sensors::name(std::string_view wanted) {
  const std::string plain = stream_name_from(wanted.empty() ? "unnamed" : wanted);
  std::string unique = plain;
  for (int n = 2; !names_.insert(unique).second; ++n) unique = plain + "_" + std::to_string(n);
  return unique;
}

std::string Sensors::name(const std::string& device, const std::string& channel) {
  std::string unique = name(device + "." + channel);
  if (unique.size() > device.size() + 1) devices_.emplace(unique, device);
  return unique;
}

std::vector<Reading> Sensors::readings_by(SensorTag tag) const {
  if (tag == SensorTag::none) return {reading_};
  std::vector<Reading> readings;
  for (NamedValue value : reading_.values) {
    const std::string whole = value.field.name;
    const auto device = devices_.find(whole);
    const bool channel = tag == SensorTag::device && device != devices_.end();
    const std::string& sensor = channel ? device->second : whole;
    value.field.name = channel                    ? whole.substr(sensor.size() + 1)
                       : tag == SensorTag::device ? "value"
                                                  : "temperature";
    if (readings.empty() || readings.back().values.front().text != sensor)
      readings.emplace_back().add_tag("sensor", sensor);
    readings.back().values.push_back(std::move(value));
  }
  return readings;
}

std::string Sensors::device_name(const std::string& id, std::string_view wanted) {
  missing_.erase(id);
  const auto given = given_.find(id);
  return name(given == given_.end() ? wanted : given->second);
}

void Sensors::add(const std::string& name, std::int64_t mantissa, const Quantity& quantity) {
  reading_.add_decimal(name, mantissa, quantity.decimals, quantity.unit);
  if (quantity.decimals == 0) reading_.values.back().field.type = FieldType::int64;
}

void Sensors::add_real(const std::string& name, double value, std::string_view unit) {
  reading_.add_real(name, value);
  reading_.values.back().field.unit = unit;
}

void Sensors::add_attribute(const std::string& name, const std::string& path,
                            const Quantity& quantity) {
  const Result<std::optional<std::string>> text = read_attribute(path);
  if (!text.ok()) return report(path, text.error());
  if (!text.value()) return;
  const auto integer = parse_integer(**text);
  if (!integer) return report(path, {Errc::malformed, excerpt(**text) + " is not an integer"});
  add(name, *integer, quantity);
}

SensorTag sensor_tag_key(config::Table& table, SensorTag meaning) {
  return tags_key(table, {"sensor"}).empty() ? SensorTag::none : meaning;
}

SensorNames names_key(config::Table& table) {
  SensorNames names;
  for (const auto& [id, name] : table.table("names").text_pairs()) names.emplace(id, name);
  return names;
}

std::unique_ptr<Input> make_sensor_input(SensorOptions options,
                                         std::function<void(Sensors&)> look) {
  return std::make_unique<SensorInput>(std::move(options), std::move(look));
}

}  // namespace dunlin::inputs
