#pragma once

#include <atomic>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/config/table.h"
#include "common/formats/field_spec.h"
#include "common/formats/reading.h"
#include "common/formats/time_format.h"
#include "dunlin/result.h"

namespace dunlin::formats {

// Repairs invalid JSON by replacing NaN, infinity and missing values with null, and by removing
// the leading zeros of numbers. Leaves quoted strings unchanged.
std::string repaired_json(std::string_view json);

// Extracts readings from JSON documents. Treats null, NaN and Infinity as missing values; many
// devices send the last two, although JSON does not allow them. Thread-safe.
// docs/reference/configuration.md describes the keys.
class JsonReader {
 public:
  // Reads the JSON settings from a TOML table. Reports invalid ones through table.add_error().
  static JsonReader from(config::Table& table, const std::string& time_default);

  // Appends the readings of one JSON document to `out`. They belong to `stream` unless the document
  // names another stream. If `wrapped` is set, the form {"stream":..,"time":..,"tags":{..},
  // "fields":{..}} is accepted, too. A single value, or a plain text such as "ON", becomes the
  // field "value".
  //
  // Returns `malformed` and appends nothing for any other input. Sets Reading::complaint if a value
  // does not fit its type, or if no document so far has had a member that the settings name.
  //
  // Without the key `time`, a member such as "time" or "timestamp" gives the time if it clearly is
  // one. `arrival` helps to judge that; a recording has none.
  Result<void> read(std::string_view json, const std::string& stream, bool wrapped,
                    std::vector<Reading>& out, std::optional<UtcMicros> arrival = {}) const;

 private:
  using Path = std::vector<std::string>;
  struct Key {
    std::string text;
    Path path;
    std::string dotted;  // the name that the member gets as a field
    // Set once a document has had the member, or if its absence needs no report.
    std::shared_ptr<std::atomic<bool>> seen = std::make_shared<std::atomic<bool>>(false);
  };
  struct Mapping {
    Key key;
    FieldSpec spec;
  };
  struct Access;  // keeps the JSON library out of this header
  static Key key_from(std::string text);

  std::vector<Mapping> mappings_;
  Key time_, each_, name_, root_;
  TimeFormat time_format_;
  std::vector<std::string> time_names_;  // in lower case: the members that may have the time
  bool has_zone_ = false, has_preset_ = false;
  std::vector<Key> ignore_, tags_;
  std::shared_ptr<std::atomic<int>> objects_ = std::make_shared<std::atomic<int>>(0);
};

}  // namespace dunlin::formats
