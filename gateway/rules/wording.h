#pragma once

#include <map>
#include <set>
#include <string>

#include "common/rules/alert_state.h"
#include "common/rules/condition.h"
#include "common/series/metadata.h"

namespace dunlin::gateway {

// Names the sensors and values of alerts as people know them. Not thread-safe.
class Wording {
 public:
  struct Series {
    const rules::Condition& condition;
    std::string node, device;  // the id and the name
    std::string key;           // see rules::series_key()
  };
  using NodeSubject = std::pair<std::string, std::string>;  // a node's id, and one of subjects_of()

  // A gateway that runs `alone` leaves its own name out where a sensor has one.
  Wording(std::string log_path, bool alone) : log_path_(std::move(log_path)), alone_(alone) {}

  // These functions read what people have said, and what sources have declared. After an error of
  // the storage, the former words remain.
  Result<void> read_metadata();
  Result<void> read_fields(const std::set<NodeSubject>& wanted);

  bool has_retired() const { return has_retired_; }
  bool is_retired(const Series& series) const;
  // Returns "Freezer (Bakery)" for a sensor with a room. Else returns "pond", "pond (Freezer)", or
  // just "Freezer" on a gateway that runs alone.
  std::string sensor(const Series& series) const;
  // Turns Condition::values_text() into a text such as "Temperature −9.2 °C, Door Open".
  std::string reading(const Series& series, const std::string& values) const;
  // Says to which moment of an episode the values of an alert belong.
  enum class Tense { fires, fired, ended };
  static Tense tense_of(const rules::Alert& alert, const rules::Alert* notified);
  // Returns one printable sentence, such as "Freezer (Bakery) is at −9 °C, above −12 °C for 10
  // minutes."
  std::string summary(const Series& series, const std::string& values,
                      Tense tense = Tense::fires) const;

 private:
  struct Declared {
    std::string stream;
    Field field = {};
    bool several_units = false;  // an alert does not say which of them its value has
  };
  Declared declared(const Series& series, const std::string& subject) const;
  // Returns what people have said about the sensor on this device; "": on all devices.
  series::Metadata::Sensor described(const Series& series, const std::string& device) const;
  // Returns what follows the sensor's name in summary().
  std::string predicate(const Series& series, const std::string& values, Tense tense) const;

  const std::string log_path_;
  const bool alone_;
  series::Metadata metadata_;
  bool has_retired_ = false;
  std::map<NodeSubject, Declared> declared_;
};

// Returns the subjects of a condition, with the stream of the series in place of "*".
std::vector<std::string> subjects_of(const rules::Condition& condition, const std::string& series);
std::string subjects_json(const rules::Condition& condition, const std::string& series);
// Shortens a text to `size` bytes and "...", and splits no character.
std::string cut_to(std::string text, std::size_t size);

}  // namespace dunlin::gateway
