#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "common/formats/number.h"
#include "common/inputs/cleaning/deadband.h"
#include "common/inputs/cleaning/reading_filter.h"
#include "common/inputs/input.h"

namespace dunlin::inputs {

// The steps that clean the readings of an [[input]], whatever its type and format. They run in this
// order, and all of them use the names that the source gives:
//
//   1. `streams`, `where` and `drop_where` keep or drop the whole reading.
//   2. `drop` removes a tag or field, and `missing` lists values that mean "no value".
//   3. A number becomes value * scale * 10^exponent + offset. Decimal numbers stay exact.
//   4. A number outside of `min` and `max` becomes missing.
//   5. `type`, `unit` and `rename` say how the value is stored. `label`, `kind` and `states`
//      describe it.
//   6. `deadband` drops a reading that has changed too little. This step needs the state of a
//      running input, so apply() leaves it to a Deadband.
//
// docs/reference/configuration.md describes the keys. Thread-safe.
class Steps {
 public:
  // Reads the keys of an [[input]]. Reports invalid ones through input.add_error().
  static Steps from(config::Table& input);

  bool empty() const;
  // Returns false if the reading is dropped. Passes what it leaves out to sink.discarded(). A value
  // that a step cannot use becomes missing, and is named in `reading.complaint`.
  bool apply(Reading& reading, InputSink& sink) const;
  const Deadband::Options& deadband() const { return deadband_; }
  // Returns whether `streams` lists this stream by its full name.
  bool names_stream(const std::string& stream) const;
  // Returns the tags and fields that the steps mention, except those of a preset.
  std::vector<std::string> names() const;

 private:
  struct Condition {
    std::string text;
    ReadingFilter filter;
  };
  // The steps for one tag or field, or those for all fields.
  struct ValueSteps {
    std::vector<std::string> missing;
    std::optional<DecimalNumber> scale, offset;
    std::optional<double> min, max;
    // Only [input.clean.NAME] has the members below.
    bool needs_number = false;
    bool drop = false;
    std::string exponent, rename, unit, label;
    FieldKind kind = FieldKind::unknown;
    std::vector<StateName> states;
    bool from_preset = false;  // no reading need have the field
    std::optional<Field> type;

    bool calculates() const { return scale || offset || !exponent.empty(); }
    bool uses_number() const { return calculates() || min || max; }
  };
  class Cleaning;

  static std::optional<Condition> condition_key(config::Table& input, const char* key);
  static void read_numbers(config::Table& keys, ValueSteps& steps);
  static ValueSteps read_field(config::Table& keys, const ValueSteps& common);
  static void read_description(config::Table& keys, ValueSteps& steps);
  void read_deadband(config::Table& input);
  // Returns why the reading is dropped, or "".
  std::string refusal(const Reading& reading) const;

  std::vector<std::string> streams_;  // patterns; those that begin with '!' drop a stream
  std::optional<Condition> where_, drop_where_;
  ValueSteps common_;
  std::map<std::string, ValueSteps> fields_;  // each includes `common_`
  Deadband::Options deadband_;
};

// Records an error for each [input.clean.NAME] and `exponent` that names none of `fields`. Call it
// if the configuration fixes all tags and fields of the input.
void check_cleaned_names(config::Table& input, const std::vector<Field>& fields);

}  // namespace dunlin::inputs
