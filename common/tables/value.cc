#include "common/tables/value.h"

#include <bit>
#include <limits>

#include "common/base/text/text.h"

namespace dunlin::tables {

namespace {

// Maps the bit pattern of a double to an integer that sorts in the same order as the double.
std::int64_t order_of_real(std::int64_t bits) {
  return bits ^ ((bits >> 63) & std::numeric_limits<std::int64_t>::max());
}

}  // namespace

Value Value::real(double value) {
  Value out;
  const auto bits = std::bit_cast<std::uint64_t>(value);
  if (is_nan(bits)) return out;
  out.kind = Kind::real;
  out.number = bits << 1 == 0 ? 0 : static_cast<std::int64_t>(bits);
  return out;
}

Value Value::blob(ByteView value) {
  Value out(std::string(as_text(value)));
  out.kind = Kind::blob;
  return out;
}

std::strong_ordering Value::operator<=>(const Value& other) const {
  if (kind != other.kind) return kind <=> other.kind;
  if (kind == Kind::integer) return number <=> other.number;
  if (kind == Kind::real) return order_of_real(number) <=> order_of_real(other.number);
  return bytes.compare(other.bytes) <=> 0;
}

std::string to_text(const Value& value) {
  constexpr std::size_t kShownMax = 100;
  std::string text;
  switch (value.kind) {
    case Value::Kind::null:
      return "NULL";
    case Value::Kind::integer:
      return std::to_string(value.number);
    case Value::Kind::real:
      text.resize(32);
      return sqlite3_snprintf(32, text.data(), "%!.15g", std::bit_cast<double>(value.number));
    case Value::Kind::text:
      text = value.bytes;
      break;
    case Value::Kind::blob:
      text =
          "x'" + to_hex(as_bytes(value.bytes).first(std::min(value.bytes.size(), kShownMax))) + "'";
      break;
  }
  return shortened(Value(std::move(text)), kShownMax).bytes;
}

std::string literal_of(const Value& value) {
  if (value.kind == Value::Kind::blob) return "X'" + to_hex(as_bytes(value.bytes)) + "'";
  if (value.kind == Value::Kind::text) {
    std::string quoted = "'";
    for (const char c : std::string_view(value.bytes.c_str())) quoted.append(c == '\'' ? 2 : 1, c);
    return quoted + "'";
  }
  std::string text = to_text(value);
  const double real = std::bit_cast<double>(value.number);
  if (value.kind != Value::Kind::real || number_from<double>(text) == real) return text;
  char exact[40];
  return sqlite3_snprintf(sizeof exact, exact, "%!.20e", real);
}

bool is_decimal(std::string_view text) {
  return number_from<double>(text.substr(text.starts_with('+') ? 1 : 0)).has_value();
}

Value shortened(Value value, std::size_t bytes_max) {
  if (value.bytes.size() <= bytes_max) return value;
  const bool text = value.kind == Value::Kind::text;
  std::size_t end = bytes_max;
  const auto in_character = [&] {
    return (static_cast<unsigned char>(value.bytes[end]) & 0xc0) == 0x80;
  };
  while (text && end > 0 && in_character()) --end;
  value.bytes.resize(end);
  if (text) value.bytes += "...";
  return value;
}

Value as_real(const Value& value) {
  return value.kind == Value::Kind::integer ? Value::real(static_cast<double>(value.number))
                                            : value;
}

Value value_of(const SqlValue& value) {
  if (const auto* integer = std::get_if<std::int64_t>(&value)) return *integer;
  if (const auto* real = std::get_if<double>(&value)) return Value::real(*real);
  if (const auto* text = std::get_if<std::string>(&value)) return *text;
  if (const auto* blob = std::get_if<Bytes>(&value)) return Value::blob(*blob);
  return {};
}

SqlValue to_sql_value(Value value) {
  switch (value.kind) {
    case Value::Kind::null:
      return {};
    case Value::Kind::integer:
      return value.number;
    case Value::Kind::real:
      return std::bit_cast<double>(value.number);
    case Value::Kind::text:
      return std::move(value.bytes);
    case Value::Kind::blob:
      break;
  }
  return Bytes(value.bytes.begin(), value.bytes.end());
}

Value read_value(sqlite3_value* value) {
  Value out;
  switch (sqlite3_value_type(value)) {
    case SQLITE_INTEGER:
      return {sqlite3_value_int64(value)};
    case SQLITE_FLOAT:
      return Value::real(sqlite3_value_double(value));
    case SQLITE_TEXT:
      out.kind = Value::Kind::text;
      break;
    case SQLITE_BLOB:
      out.kind = Value::Kind::blob;
      break;
    default:
      return out;
  }
  const auto* data = static_cast<const char*>(sqlite3_value_blob(value));
  if (data != nullptr) out.bytes.assign(data, static_cast<std::size_t>(sqlite3_value_bytes(value)));
  return out;
}

void set_result(sqlite3_context* context, const SqlValue& value) {
  if (const auto* integer = std::get_if<std::int64_t>(&value))
    sqlite3_result_int64(context, *integer);
  if (const auto* real = std::get_if<double>(&value)) sqlite3_result_double(context, *real);
  if (const auto* text = std::get_if<std::string>(&value))
    sqlite3_result_text64(context, text->data(), text->size(), SQLITE_TRANSIENT, SQLITE_UTF8);
  if (const auto* blob = std::get_if<Bytes>(&value))
    sqlite3_result_blob64(context, blob->empty() ? "" : as_text(*blob).data(), blob->size(),
                          SQLITE_TRANSIENT);
}

void bind_value(storage::Statement& statement, int index, const Value& value) {
  switch (value.kind) {
    case Value::Kind::null:
      statement.bind_null(index);
      break;
    case Value::Kind::integer:
      statement.bind(index, value.number);
      break;
    case Value::Kind::real:
      statement.bind_real(index, std::bit_cast<double>(value.number));
      break;
    case Value::Kind::text:
      statement.bind(index, std::string_view(value.bytes));
      break;
    case Value::Kind::blob:
      statement.bind(index, as_bytes(value.bytes));
      break;
  }
}

void encode_value(CborWriter& writer, const Value& value) {
  switch (value.kind) {
    case Value::Kind::null:
      return writer.null();
    case Value::Kind::integer:
      return writer.integer(value.number);
    case Value::Kind::real:
      return writer.real(std::bit_cast<double>(value.number));
    case Value::Kind::text:
      return writer.text(value.bytes);
    case Value::Kind::blob:
      return writer.bytes(as_bytes(value.bytes));
  }
}

Result<Value> decode_value(CborReader& reader) {
  switch (reader.peek()) {
    case CborReader::Type::null:
      DUNLIN_TRY(reader.null());
      return Value();
    case CborReader::Type::real: {
      DUNLIN_ASSIGN(const auto real, reader.real());
      Value value = Value::real(real);
      if (value.is_null() || value.number != std::bit_cast<std::int64_t>(real)) {
        return reader.error(Errc::malformed, "a real that SQLite does not store");
      }
      return value;
    }
    case CborReader::Type::text: {
      DUNLIN_ASSIGN(const std::string_view text, reader.text());
      return Value(std::string(text));
    }
    case CborReader::Type::bytes: {
      DUNLIN_ASSIGN(const ByteView bytes, reader.bytes());
      return Value::blob(bytes);
    }
    default: {
      DUNLIN_ASSIGN(const std::int64_t integer, reader.integer());
      return Value(integer);
    }
  }
}

Bytes encode_key(const std::vector<Value>& key) {
  Bytes out;
  CborWriter writer(out);
  for (const Value& value : key) encode_value(writer, value);
  return out;
}

Result<std::vector<Value>> decode_key(ByteView cbor) {
  CborReader reader(cbor);
  std::vector<Value> key;
  while (!reader.at_end()) {
    DUNLIN_ASSIGN(key.emplace_back(), decode_value(reader));
  }
  return key;
}

}  // namespace dunlin::tables
