#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "common/series/corrections/correction.h"
#include "dunlin/stream.h"

namespace dunlin::series {

// What people say about fields and sensors in the table fleet_metadata. It overrides what sources
// declare (docs/reference/http.md, "Metadata"). All names are those that queries show, because the
// rows follow later renames. Immutable, and so thread-safe.
class Metadata {
 public:
  struct Key {
    std::string stream = {};
    std::string field = {};   // "" stands for the sensor itself
    std::string device = {};  // a present name; "" stands for all devices
    Tags tags = {};           // sorted; a series must have them, and lack those with the value ""

    bool operator==(const Key&) const = default;
    bool operator<(const Key& other) const;
  };
  // An absent member inherits its value. A cell that is not valid counts as absent.
  struct Row {
    std::optional<std::string> label = {}, unit = {};
    std::optional<FieldKind> kind = {};
    std::optional<std::vector<StateName>> states = {};
    std::optional<std::int64_t> position = {};
    Key stored = {};     // the key in the table, before renames
    bool hides = false;  // a rename has brought another row to the same key

    bool empty() const { return !label && !unit && !kind && !states && !position; }
  };
  using Rows = std::map<Key, Row>;
  static constexpr std::size_t kRowsMax = 100'000;  // further rows of the table are ignored

  // Reads the table in the schema `schema`. A database without the table has no rows. Errors are
  // those of SQLite.
  static Result<Metadata> read(storage::Connection& db, const std::string& schema);
  // Reads the table from the file tables.db, if there is one beside the log at `log_path`.
  static Result<Metadata> beside(const std::string& log_path);

  // Returns a field as people see it in one series. `declared` is what its source says. Without
  // `device` and `tags`, returns what holds for the whole stream.
  Field describe(const std::string& stream, const std::string& device, const Tags& tags,
                 const Field& declared) const;
  // What people say about a sensor itself. Its row has the room in `unit`, and its retirement in
  // `states`, because the table's definition cannot change.
  struct Sensor {
    std::string label, room;  // "" if it has none
    bool retired = false;
  };
  Sensor sensor(const std::string& stream, const std::string& device, const Tags& tags) const;
  // Convert between a sensor's retirement and the `states` of its row.
  static std::vector<StateName> states_for(bool retired);
  static bool is_retired(const std::vector<StateName>& states);

  // Returns the first nine columns of a row of the table.
  static SqlValues cells_of(const Key& key, const Row& row);
  const Rows& rows() const { return rows_; }
  std::vector<const Rows::value_type*> rows_of(const std::string& stream,
                                               const std::string& field) const;
  // Returns how many rows of the table are ignored, as a whole or in part.
  std::size_t invalid() const { return invalid_; }

 private:
  void follow(const Correction& rename);

  Rows rows_;
  // The keys of the tags that the rows of each stream and field have.
  std::map<std::pair<std::string, std::string>, std::set<std::vector<std::string>>> tag_keys_;
  std::size_t invalid_ = 0;
};

// The rows of fleet_settings with this scope have the name and the formula of a computed value.
inline constexpr char kFormulaScope[] = "formulas";

// Returns how people write a unit, such as "°C" for "Cel". The console has the same symbols.
std::string symbol_of_unit(const std::string& unit);

// Returns whether a name such as "winddir" or "heading" suggests a direction.
bool names_a_direction(std::string_view field);

// Convert between the names of states and a JSON object such as {"true": "Closed"}. The parser
// returns nothing for other JSON, and beyond the limits of Field::states.
std::string states_json(const std::vector<StateName>& states);
std::optional<std::vector<StateName>> states_from_json(std::string_view text);

}  // namespace dunlin::series
