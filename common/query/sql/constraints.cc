#include "common/query/sql/constraints.h"

#include <algorithm>
#include <cmath>
#include <limits>

#include "common/base/text/text.h"

namespace dunlin::query {

char operator_of(unsigned char op) {
  switch (op) {
    case SQLITE_INDEX_CONSTRAINT_EQ:
      return '=';
    case SQLITE_INDEX_CONSTRAINT_GT:
      return '>';
    case SQLITE_INDEX_CONSTRAINT_GE:
      return ']';
    case SQLITE_INDEX_CONSTRAINT_LT:
      return '<';
    case SQLITE_INDEX_CONSTRAINT_LE:
      return '[';
    default:
      return 0;
  }
}

bool narrow(std::int64_t& low, std::int64_t& high, char op, sqlite3_value* value) {
  std::int64_t floor = 0, ceiling = 0;
  switch (sqlite3_value_type(value)) {
    case SQLITE_NULL:
      return false;
    case SQLITE_INTEGER:
      floor = ceiling = sqlite3_value_int64(value);
      break;
    case SQLITE_FLOAT: {
      const double real = sqlite3_value_double(value);
      if (!(std::fabs(real) < 9e18)) return true;
      floor = static_cast<std::int64_t>(std::floor(real));
      ceiling = static_cast<std::int64_t>(std::ceil(real));
      break;
    }
    default:
      return true;
  }
  switch (op) {
    case '=':
      low = std::max(low, ceiling);
      high = std::min(high, floor);
      break;
    case ']':
      low = std::max(low, ceiling);
      break;
    case '[':
      high = std::min(high, floor);
      break;
    case '>':
      if (floor == std::numeric_limits<std::int64_t>::max()) return false;
      low = std::max(low, floor + 1);
      break;
    case '<':
      if (ceiling == std::numeric_limits<std::int64_t>::min()) return false;
      high = std::min(high, ceiling - 1);
      break;
    default:
      break;
  }
  return low <= high;
}

Result<void> check_time_bound(sqlite3_value* bound) {
  if (sqlite3_value_type(bound) != SQLITE_TEXT) return {};
  const auto* const text = reinterpret_cast<const char*>(sqlite3_value_text(bound));
  if (text == nullptr || number_from<double>(text)) return {};
  return {Errc::invalid_argument,
          "time meets the text '" + std::string(text) + "' here; convert that with time_of()"};
}

bool equal_text(std::optional<std::string>& wanted, sqlite3_value* value) {
  if (sqlite3_value_type(value) == SQLITE_NULL) return false;
  if (sqlite3_value_type(value) != SQLITE_TEXT) return true;
  const auto* data = reinterpret_cast<const char*>(sqlite3_value_text(value));
  if (data == nullptr) return false;  // SQLite lacks memory, and fails the statement
  std::string text(data, static_cast<std::size_t>(sqlite3_value_bytes(value)));
  if (wanted && *wanted != text) return false;
  wanted = std::move(text);
  return true;
}

}  // namespace dunlin::query
