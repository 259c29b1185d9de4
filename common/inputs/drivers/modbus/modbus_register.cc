#include "common/inputs/drivers/modbus/modbus_register.h"

#include <algorithm>
#include <bit>
#include <charconv>
#include <cmath>
#include <numeric>
#include <string>
#include <tuple>

#include "common/formats/field_spec.h"
#include "common/formats/number.h"
#include "common/inputs/format_names.h"

namespace dunlin::inputs {

namespace {

using Type = ModbusRegister::Type;

// Maximum number of values in one read request (Modbus application protocol 1.1b3, 6.1 and 6.3).
constexpr int kBitsMax = 2000;
constexpr int kRegistersMax = 125;

ModbusTable table_of(const std::string& name) {
  if (name == "coil") return ModbusTable::coil;
  if (name == "discrete") return ModbusTable::discrete;
  return name == "input" ? ModbusTable::input : ModbusTable::holding;
}

constexpr const char* kTypes[] = {"bit", "u16", "s16",     "u32",    "s32",
                                  "u64", "s64", "float32", "float64"};

Type type_of(const std::string& name) {
  const auto* found = std::find(std::begin(kTypes), std::end(kTypes), name);
  return static_cast<Type>(found - std::begin(kTypes));
}

bool is_real(Type type) {
  return type == Type::float32 || type == Type::float64;
}

// Returns the shortest decimal number that gives this float: 230.1, and not 230.10000610351562.
double as_written(float value) {
  char text[32];
  double wide = value;
  std::from_chars(
      text, std::to_chars(text, std::end(text), value, std::chars_format::scientific).ptr, wide);
  return wide;
}

bool can_be(FieldType natural, FieldType wanted) {
  if (natural == wanted) return true;
  if (natural == FieldType::float64) return wanted == FieldType::decimal;
  return natural == FieldType::int64 && wanted != FieldType::text;
}

}  // namespace

int ModbusRegister::slave_key(config::Table& table, int fallback, bool tcp) {
  const int slave = static_cast<int>(table.integer("slave", fallback, 0, 255));
  if (slave == 0 || slave == 255 ? tcp : slave <= 247) return slave;
  table.reject("slave", "should be within 1 to 247, or 0 or 255 for Modbus TCP");
  return fallback;
}

ModbusRegister ModbusRegister::from(config::Table& table, int slave_default, bool tcp) {
  ModbusRegister out;
  out.slave = slave_key(table, slave_default, tcp);
  out.table = table_of(table.choice("table", "holding", {"coil", "discrete", "input", "holding"}));
  out.type = Type::bit;
  if (!is_bits(out.table)) {
    out.type = type_of(
        table.choice("type", "u16", std::vector<std::string>(kTypes + 1, std::end(kTypes))));
    out.low_word_first = table.choice("word_order", "big", {"big", "little"}) == "little";
    if (out.low_word_first && out.words() == 1)
      table.add_error("word_order", "has no effect on a value of 16 bits");
    out.low_byte_first = table.choice("byte_order", "big", {"big", "little"}) == "little";
    const int highest = 16 * static_cast<int>(out.words()) - 1;
    if (table.has("bit")) out.bit = static_cast<int>(table.integer("bit", highest, 0, 63));
    if (out.bit && (is_real(out.type) || *out.bit > highest))
      table.add_error("bit", "needs an integer type that has this bit; the lowest is 0");
  }
  const std::int64_t address = table.integer("address", 0, 0, 65535);
  out.address = static_cast<std::uint16_t>(address);
  if (!table.has("address")) table.add_error("address", "missing");
  if (address + static_cast<std::int64_t>(out.words()) > 65536) {
    table.add_error("address", "the value does not fit before the last register, 65535");
  }
  const std::string field = table.required_text("field");
  if (field.empty()) return out;
  const Result<FieldSpec> spec = parse_field_spec(field);
  if (!spec.ok()) {
    table.reject("field", spec.error().context);
    return out;
  }
  out.field = spec->field;
  const FieldType natural = is_real(out.type)                  ? FieldType::float64
                            : out.type == Type::bit || out.bit ? FieldType::boolean
                                                               : FieldType::int64;
  if (spec->inferred) out.field.type = natural;
  if (!can_be(natural, out.field.type)) {
    table.add_error("field", "the register is " + std::string(to_string(natural)) +
                                 " and cannot be stored as " +
                                 std::string(to_string(out.field.type)));
  }
  return out;
}

std::size_t ModbusRegister::words() const {
  switch (type) {
    case Type::bit:
    case Type::u16:
    case Type::s16:
      return 1;
    case Type::u32:
    case Type::s32:
    case Type::float32:
      return 2;
    default:
      return 4;
  }
}

Result<void> set_value(const ModbusRegister& reg, std::span<const std::uint16_t> words, Rows& rows,
                       std::size_t field) {
  std::uint64_t bits = 0;
  for (std::size_t i = 0; i < words.size(); ++i) {
    const std::uint16_t word = words[reg.low_word_first ? words.size() - 1 - i : i];
    bits = bits << 16 | (reg.low_byte_first ? std::rotl(word, 8) : word);
  }
  if (reg.bit) bits = bits >> *reg.bit & 1;
  const Error too_large{Errc::too_large, reg.field.name + ": the value is too large for its type"};
  if (is_real(reg.type)) {
    const double value = reg.type == Type::float64
                             ? std::bit_cast<double>(bits)
                             : as_written(std::bit_cast<float>(static_cast<std::uint32_t>(bits)));
    if (!std::isfinite(value)) return {};
    if (reg.field.type == FieldType::float64) {
      rows.set_real(0, field, value);
      return {};
    }
    const auto mantissa = formats::to_mantissa(value, reg.field.decimals);
    if (!mantissa) return too_large;
    rows.set_integer(0, field, *mantissa);
    return {};
  }
  auto value = static_cast<std::int64_t>(bits);
  if (reg.type == Type::s16) value = static_cast<std::int16_t>(bits);
  if (reg.type == Type::s32) value = static_cast<std::int32_t>(bits);
  if (reg.type == Type::u64 && value < 0) return too_large;
  if (reg.field.type == FieldType::boolean) {
    rows.set_boolean(0, field, value != 0);
  } else if (reg.field.type == FieldType::float64) {
    rows.set_real(0, field, static_cast<double>(value));
  } else {
    rows.set_integer(0, field, value);
  }
  return {};
}

std::vector<ModbusRequest> plan_requests(const std::vector<ModbusRegister>& registers,
                                         const std::vector<bool>& alone) {
  std::vector<std::size_t> order(registers.size());
  std::iota(order.begin(), order.end(), std::size_t{0});
  std::stable_sort(order.begin(), order.end(), [&](std::size_t a, std::size_t b) {
    const auto key = [](const ModbusRegister& reg) {
      return std::tuple(reg.slave, reg.table, reg.address);
    };
    return key(registers[a]) < key(registers[b]);
  });
  const auto is_alone = [&](std::size_t i) { return i < alone.size() && alone[i]; };
  std::vector<ModbusRequest> out;
  for (const std::size_t i : order) {
    const ModbusRegister& reg = registers[i];
    const int end = reg.address + static_cast<int>(reg.words());
    const int most = is_bits(reg.table) ? kBitsMax : kRegistersMax;
    const bool joins = !out.empty() && !is_alone(i) && !is_alone(out.back().registers.back()) &&
                       out.back().slave == reg.slave && out.back().table == reg.table &&
                       reg.address <= out.back().address + out.back().count &&
                       end - out.back().address <= most;
    if (!joins) out.push_back({reg.slave, reg.table, reg.address, 0, {}});
    ModbusRequest& request = out.back();
    request.count = std::max(request.count, end - request.address);
    request.registers.push_back(i);
  }
  return out;
}

}  // namespace dunlin::inputs
