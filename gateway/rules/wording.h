#pragma once

#include <map>
#include <string>
#include <vector>

#include "common/query/declared_names.h"
#include "common/rules/alert_state.h"
#include "common/rules/condition.h"
#include "common/series/metadata.h"
#include "gateway/formulas/formula.h"

namespace dunlin::gateway {

// Names the sensors and values of alerts as people know them. Not thread-safe.
class Wording {
 public:
  struct Series {
    const rules::Condition& condition;
    std::string node, device;  // the id and the name
    std::string key;           // see rules::series_key()
  };

  // A gateway that runs `alone` leaves its own name out where a sensor has one.
  Wording(std::string log_path, bool alone) : log_path_(std::move(log_path)), alone_(alone) {}

  // These functions read what people have said, and what sources have declared. After an error of
  // the storage, the former words remain.
  Result<void> read_metadata();
  Result<void> read_fields(const std::vector<Series>& all);

  bool has_retired() const { return has_retired_; }
  bool is_retired(const Series& series) const;
  // Returns a JSON array of the fields in the condition, such as ["water.total"]. It is empty for
  // a query, unless that is a formula whose operands are fields of one sensor.
  std::string subjects_json(const Series& series) const;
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
  using NodeSubject = std::pair<std::string, std::string>;  // a node's id, and STREAM[.FIELD]
  struct Formula : formulas::Formula {
    std::vector<bool> is_computed = {};  // by operand: its stream is a view
  };
  // One side of a comparison in a formula.
  struct Term {
    std::string name;  // "" for a constant
    Field field = {};
    std::string within = {};  // the time of an increase, if the side is nothing else
    std::optional<double> value = {};
  };
  struct Declared {
    std::string stream;
    Field field = {};
    bool several_units = false;  // an alert does not say which of them its value has
  };
  Declared declared(const Series& series, const std::string& subject) const;
  std::vector<std::string> streams_of(const Series& series) const;
  // Returns what people have said about the sensor on this device; "": on all devices.
  series::Metadata::Sensor described(const Series& series, const std::string& device) const;
  // Returns what follows the sensor's name in summary().
  std::string predicate(const Series& series, const std::string& values, Tense tense) const;
  // Returns the formula in the first comment of a query, or null.
  const Formula* formula_of(const Series& series) const;
  // Returns the field of an operand. Its label is set, and tells it from those of other sensors.
  Field field_of(const Series& series, const Formula& formula, std::size_t operand) const;
  // Returns the sides that have operands, by their texts. Returns none if `values` are not theirs.
  std::map<std::string, Term> terms_of(const Series& series, const Formula& formula,
                                       const std::string& values) const;
  // Returns a text such as "total rose by 400 L within 1 hour, above 300 L", or "" for other SQL.
  std::string formula_text(const Series& series, const std::string& values, Tense tense,
                           bool with_limits) const;

  const std::string log_path_;
  const bool alone_;
  series::Metadata metadata_;
  query::DeclaredNames names_;
  bool has_retired_ = false;
  std::map<NodeSubject, Declared> declared_;
  std::map<std::string, Formula> formulas_;  // by the title of the query
};

// Shortens a text to `size` bytes and "...", and splits no character.
std::string cut_to(std::string text, std::size_t size);

}  // namespace dunlin::gateway
