#pragma once

#include <sqlite3.h>

#include <compare>
#include <concepts>
#include <cstdint>
#include <string>
#include <vector>

#include "common/codec/cbor.h"

namespace dunlin::table {

// A value of SQLite. The order of values is the same on every node: null, integers, reals, text,
// blobs. An integer never equals a real.
struct Value {
  enum class Kind : std::uint8_t { null, integer, real, text, blob };

  Kind kind = Kind::null;
  std::int64_t number = 0;  // an integer, or the bits of a real
  std::string bytes;        // of text and blobs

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

// Returns the value as a person would read it, cut after 100 bytes.
std::string to_text(const Value& value);

// Returns the value with at most `bytes_max` of its text or blob. A text that was cut ends with
// "...".
Value shortened(Value value, std::size_t bytes_max);

// Converts an integer to a real, as a REAL column does. Returns other values unchanged.
Value as_real(const Value& value);

// Read a value from SQLite and pass one to a statement. The value must outlive the statement's run.
Value read_value(sqlite3_value* value);
void bind_value(sqlite3_stmt* statement, int index, const Value& value);

void encode_value(CborWriter& writer, const Value& value);
// Refuses reals that encode_value() never writes.
Result<Value> decode_value(CborReader& reader);

// The CBOR of a key, without an array around it.
Bytes encode_key(const std::vector<Value>& key);
Result<std::vector<Value>> decode_key(ByteView cbor);

}  // namespace dunlin::table
