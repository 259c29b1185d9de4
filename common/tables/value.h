#pragma once

#include <sqlite3.h>

#include <compare>
#include <concepts>
#include <cstdint>
#include <string>
#include <vector>

#include "common/core/codec/cbor.h"
#include "common/storage/sqlite.h"
#include "dunlin/sql.h"

namespace dunlin::tables {

// An SQLite value. Values sort the same way on every node: null, integers, reals, text, blobs. An
// integer never equals a real.
struct Value {
  enum class Kind : std::uint8_t { null, integer, real, text, blob };

  Kind kind = Kind::null;
  std::int64_t number = 0;  // an integer, or the bits of a real
  std::string bytes;        // the content of a text or blob

  Value() = default;
  template <std::integral T>
  Value(T value) : kind(Kind::integer), number(static_cast<std::int64_t>(value)) {}  // NOLINT
  Value(const char* text) : kind(Kind::text), bytes(text) {}                         // NOLINT
  Value(std::string text) : kind(Kind::text), bytes(std::move(text)) {}              // NOLINT
  static Value real(double value);  // NaN becomes null and -0 becomes 0, as in SQLite
  static Value blob(ByteView value);

  bool is_null() const { return kind == Kind::null; }
  bool operator==(const Value&) const = default;
  std::strong_ordering operator<=>(const Value& other) const;
};

// Formats the value for display, truncated to 100 bytes.
std::string to_text(const Value& value);

// Returns a value as an SQL literal that loses no precision.
std::string literal_of(const Value& value);
// Returns whether a text is a decimal number, such as -4.99 or 1e-3.
bool is_decimal(std::string_view text);

// Truncates a text or blob value to `bytes_max` bytes. Truncated text ends with "...".
Value shortened(Value value, std::size_t bytes_max);

// Converts an integer to a real, as a REAL column does. Returns other values unchanged.
Value as_real(const Value& value);

Value value_of(const SqlValue& value);
SqlValue to_sql_value(Value value);

// Convert from and to SQLite. bind_value() does not copy, so `value` must stay valid while the
// statement runs.
Value read_value(sqlite3_value* value);
void set_result(sqlite3_context* context, const SqlValue& value);
void bind_value(storage::Statement& statement, int index, const Value& value);

void encode_value(CborWriter& writer, const Value& value);
// Decodes a value. Rejects floating-point values that encode_value() never produces.
Result<Value> decode_value(CborReader& reader);

// Encodes a primary key as consecutive CBOR values, with no enclosing array.
Bytes encode_key(const std::vector<Value>& key);
Result<std::vector<Value>> decode_key(ByteView cbor);

}  // namespace dunlin::tables
