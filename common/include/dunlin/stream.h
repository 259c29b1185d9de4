#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "dunlin/result.h"

namespace dunlin {

// The type of a field. `decimal` values are int64 mantissas: 21.53 with two decimals is 2153.
// Decimals stay exact on every replica; they are never rounded.
//
// Types are not enforced: each value is stored with its own type. When a value does not fit, the
// field's type widens in this order: text, bool, int64, double, decimal, decimal with more digits.
//
// A `tag` says which sensor measured, such as room=kitchen. Readings of one device and stream with
// the same tags form a series. The value of a tag is text; missing or empty text means no such tag.
enum class FieldType : std::uint8_t {
  float64 = 0,
  int64 = 1,
  decimal = 2,
  boolean = 3,
  text = 4,
  tag = 5
};

// Returns the type's name: "double", "int64", "decimal", "bool", "text" or "tag".
std::string_view to_string(FieldType type);
Result<FieldType> field_type_from(std::string_view name);

// What the values of a field are. The kind chooses the default aggregate and the chart.
enum class FieldKind : std::uint8_t {
  unknown = 0,      // nobody has said; queries treat it as a measurement
  measurement = 1,  // such as a temperature: the mean
  counter = 2,      // a total that only rises until a reset: the increase
  direction = 3,    // degrees of a circle: the circular mean
  state = 4,        // one of a few values: the last one
  // Such as the rain of five minutes: the sum. Only the metadata of gateways may have this kind.
  amount = 5
};

// Returns the kind's name as above, or "" for `unknown`.
std::string_view to_string(FieldKind kind);
Result<FieldKind> field_kind_from(std::string_view name);

// What people call one value of a state, such as {"true", "Closed"} or {"2", "Heating"}.
struct StateName {
  std::string value, name;

  bool operator==(const StateName&) const = default;
};

// An append that leaves the unit, kind, label or states empty keeps what the stream has.
struct Field {
  std::string name;
  FieldType type = FieldType::float64;
  std::string unit;           // free text, "" when unknown; prefer UCUM codes ("Cel", "%", "V")
  std::uint8_t decimals = 0;  // digits after the point, for `decimal` only; at most 18
  FieldKind kind = FieldKind::unknown;
  std::string label = {};              // what people call the field; at most 64 bytes of UTF-8
  std::vector<StateName> states = {};  // at most 16, with texts of at most 32 bytes

  bool operator==(const Field&) const = default;
};

// The tags and fields of a stream's readings. Later versions of the schema may append fields, widen
// types, and turn a field into a tag or back, but never move a field.
struct StreamSchema {
  std::string name;           // 1 to 128 bytes of UTF-8; quote it in SQL unless it is an identifier
  std::vector<Field> fields;  // 1 to 256, including the tags

  bool operator==(const StreamSchema&) const = default;
};

// One value of one field, in 16 bytes. Text is stored separately, in a buffer of the enclosing
// Rows.
struct Cell {
  enum class Kind : std::uint8_t { missing = 0, integer = 1, real = 2, boolean = 3, text = 4 };

  Kind kind = Kind::missing;
  std::int8_t decimals = 0;  // an integer's decimal places in addition to those of its field
  std::uint32_t text_size = 0;
  union {
    std::int64_t integer = 0;  // int64 values and decimal mantissas
    double real;
    bool boolean;
    std::uint64_t text_offset;
  };
};

// How far a re-readable source, such as a file, was read.
struct SourcePosition {
  std::uint64_t offset = 0;  // offset at which reading continues; 0 = the beginning
  std::uint64_t check = 0;   // a check value by which the reader recognises the same source

  bool operator==(const SourcePosition&) const = default;
};

// A batch of readings of one stream. Each row has a time and one value (a Cell) per field. To
// append a row, call begin_row() and then one add_*() function for each field.
//
//   Rows rows(2);
//   rows.begin_row(time_us); rows.add_integer(2153); rows.add_missing();
class Rows {
 public:
  Rows() = default;
  explicit Rows(std::size_t fields) : fields_(fields) {}

  std::size_t fields() const { return fields_; }
  std::size_t size() const { return times_.size(); }
  bool empty() const { return times_.empty(); }
  void clear() {
    times_.clear();
    cells_.clear();
    text_.clear();
    reached_.clear();
    series_.clear();
    ragged_ = false;
  }
  // Returns whether each row has exactly one cell for each field.
  bool complete() const { return !ragged_ && cells_.size() == times_.size() * fields_; }
  void reserve(std::size_t rows) {
    times_.reserve(rows);
    cells_.reserve(rows * fields_);
  }

  // Starts a row. The time is in microseconds since 1970 UTC. Database::append_since_boot()
  // takes another clock.
  void begin_row(std::int64_t time_us) {
    ragged_ = !complete();
    times_.push_back(time_us);
  }
  void add_missing() { cells_.emplace_back(); }
  void add_integer(std::int64_t value);
  // Adds a decimal number with `decimals` more places than its field has; the count may be
  // negative. In a field with two places, add_decimal(21534, 1) means 21.534. The log widens the
  // field to store the exact value, so Cell::decimals is 0 in stored values.
  void add_decimal(std::int64_t mantissa, int decimals);
  void add_real(double value);
  void add_boolean(bool value);
  void add_text(std::string_view value);
  // Copies one row of another batch with the same number of fields.
  void add_row(const Rows& other, std::size_t row);
  // Copies a cell of `other`, with its text.
  void add_cell(const Rows& other, const Cell& cell);

  // Records that `source` (such as a file) was read up to `position` for the last added row. The
  // log stores the position with the row, and Database::position() returns it after a restart. A
  // batch has at most one source.
  void reached(const std::string& source, SourcePosition position);
  // Returns the name of the source from which the rows were read, or "" if none was recorded.
  const std::string& source() const { return source_; }
  SourcePosition reached(std::size_t row) const;

  // These functions let a decoder fill the batch column by column. resize() adds rows with time 0
  // and missing values. The set functions overwrite one value, without freeing the memory of its
  // old text.
  void resize(std::size_t rows) {
    series_.clear();
    times_.resize(rows);
    cells_.resize(rows * fields_);
  }
  void set_time(std::size_t row, std::int64_t time_us) { times_[row] = time_us; }
  void set_integer(std::size_t row, std::size_t field, std::int64_t value);
  void set_real(std::size_t row, std::size_t field, double value);
  void set_boolean(std::size_t row, std::size_t field, bool value);
  void set_text(std::size_t row, std::size_t field, std::string_view value);

  std::int64_t time(std::size_t row) const { return times_[row]; }
  const Cell& cell(std::size_t row, std::size_t field) const {
    return cells_[row * fields_ + field];
  }
  std::string_view text(const Cell& cell) const {
    return std::string_view(text_).substr(static_cast<std::size_t>(cell.text_offset),
                                          cell.text_size);
  }
  const std::vector<std::int64_t>& times() const { return times_; }

  // Compares times and cells; reals are compared bit for bit. Two empty batches are equal whatever
  // their number of fields.
  bool operator==(const Rows& other) const;

 private:
  friend struct RowParts;

  std::size_t fields_ = 0;
  bool ragged_ = false;  // a row before the last one has too few or too many cells
  std::vector<std::int64_t> times_;
  std::vector<Cell> cells_;
  std::string text_;
  std::string source_;
  std::vector<SourcePosition> reached_;  // the source's read position after each row
  std::vector<std::uint64_t> series_;    // a key of each row's tags, if the parser knew them all
};

// These functions fill the cell in place, because copying a cell just written stalls the processor.
inline void Rows::add_integer(std::int64_t value) {
  Cell& cell = cells_.emplace_back();
  cell.kind = Cell::Kind::integer;
  cell.integer = value;
}

inline void Rows::add_decimal(std::int64_t mantissa, int decimals) {
  add_integer(mantissa);
  cells_.back().decimals = static_cast<std::int8_t>(decimals);
}

inline void Rows::add_real(double value) {
  Cell& cell = cells_.emplace_back();
  cell.kind = Cell::Kind::real;
  cell.real = value;
}

inline void Rows::add_boolean(bool value) {
  Cell& cell = cells_.emplace_back();
  cell.kind = Cell::Kind::boolean;
  cell.boolean = value;
}

inline void Rows::set_integer(std::size_t row, std::size_t field, std::int64_t value) {
  Cell& cell = cells_[row * fields_ + field];
  cell.kind = Cell::Kind::integer;
  cell.integer = value;
}
inline void Rows::set_real(std::size_t row, std::size_t field, double value) {
  Cell& cell = cells_[row * fields_ + field];
  cell.kind = Cell::Kind::real;
  cell.real = value;
}
inline void Rows::set_boolean(std::size_t row, std::size_t field, bool value) {
  Cell& cell = cells_[row * fields_ + field];
  cell.kind = Cell::Kind::boolean;
  cell.boolean = value;
}

}  // namespace dunlin
