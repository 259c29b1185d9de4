#pragma once

#include <map>
#include <set>
#include <string>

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

  // Returns the label of a sensor, or else the values of its tags, or "". Shortens long names.
  std::string label(const Series& series) const;
  // Returns "pond", "pond (Freezer)", or just "Freezer" on a gateway that runs alone.
  std::string sensor(const Series& series) const;
  // Turns Condition::values_text() into a text such as "Temperature -9.2 °C, Door Open".
  std::string reading(const Series& series, const std::string& values) const;

 private:
  struct Declared {
    std::string stream;
    Field field = {};
    bool several_units = false;  // an alert does not say which of them its value has
  };
  Declared declared(const Series& series, const std::string& subject) const;

  const std::string log_path_;
  const bool alone_;
  series::Metadata metadata_;
  std::map<NodeSubject, Declared> declared_;
};

// Returns the subjects of a condition, with the stream of the series in place of "*".
std::vector<std::string> subjects_of(const rules::Condition& condition, const std::string& series);
std::string subjects_json(const rules::Condition& condition, const std::string& series);
// Shortens a text to `size` bytes and "...", and splits no character.
std::string cut_to(std::string text, std::size_t size);

}  // namespace dunlin::gateway
