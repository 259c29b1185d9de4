#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <vector>

#include "common/base/config/table.h"
#include "dunlin/stream.h"

namespace dunlin::inputs {

// The four address spaces of a Modbus device. `coil` and `discrete` hold single bits, and the other
// two hold 16-bit registers.
enum class ModbusTable { coil, discrete, input, holding };
inline bool is_bits(ModbusTable table) {
  return table == ModbusTable::coil || table == ModbusTable::discrete;
}

// One value of a slave, as configured by an [[input.register]].
struct ModbusRegister {
  enum class Type { bit, u16, s16, u32, s32, u64, s64, float32, float64 };

  Field field;
  int slave = 1;
  ModbusTable table = ModbusTable::holding;
  std::uint16_t address = 0;
  Type type = Type::u16;
  bool low_word_first = false, low_byte_first = false;
  std::optional<int> bit = {};  // the only one that the field takes of an integer; 0 is the lowest

  // Reads the settings from a TOML table. Reports invalid ones through table.add_error().
  static ModbusRegister from(config::Table& table, int slave_default, bool tcp);
  // Reads the setting `slave`: an address from 1 to 247, or in Modbus TCP also 0 or 255.
  static int slave_key(config::Table& table, int fallback, bool tcp);

  std::size_t words() const;  // number of registers; 1 for a bit
};

// Decodes one value from the contents of its Modbus registers, `words`. Stores it in column `field`
// of `rows`, which must have one row. NaN becomes a missing value. Returns `too_large` when the
// field's type cannot hold the value.
Result<void> set_value(const ModbusRegister& reg, std::span<const std::uint16_t> words, Rows& rows,
                       std::size_t field);

// One request: adjacent registers in one table of one slave.
struct ModbusRequest {
  int slave;
  ModbusTable table;
  int address;
  int count;
  // The requested registers, as indices into all configured ones.
  std::vector<std::size_t> registers;
};
// Plans as few requests as possible without reading registers in gaps. A register whose `alone` is
// set gets its own request.
std::vector<ModbusRequest> plan_requests(const std::vector<ModbusRegister>& registers,
                                         const std::vector<bool>& alone = {});

}  // namespace dunlin::inputs
