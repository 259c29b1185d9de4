#include "common/tables/definition.h"

#include <algorithm>

#include "common/base/big_endian.h"
#include "common/base/sha256.h"
#include "common/base/text/utf8.h"
#include "common/tables/operator_mark.h"

namespace dunlin::tables {

namespace {

// The numbers are part of the wire format. `again` adds an incarnation to a table or a column.
enum class Part : std::uint8_t { table, column, index, alteration, again };

constexpr std::size_t kIdentifierBytesMax = 64;
constexpr std::size_t kKeyColumnsMax = 16;
constexpr std::size_t kFallbackBytesMax = 1024;
constexpr std::size_t kChecksMax = 16, kCheckBytesMax = 1024;
constexpr std::size_t kOperandsMax = 64, kExpressionBytesMax = 4 << 10, kViewBytesMax = 16 << 10;
constexpr std::size_t kIdDigits = 16;

Error invalid(std::string reason) {
  return {Errc::invalid_argument, std::move(reason)};
}

bool is_digit(char c) {
  return c >= '0' && c <= '9';
}

// Returns whether a name ends in an underscore and 16 hex digits. Such endings are reserved for
// telling apart two definitions with the same name.
bool ends_like_an_id(std::string_view name) {
  if (name.size() < kIdDigits + 2 || name[name.size() - kIdDigits - 1] != '_') return false;
  return std::all_of(name.end() - kIdDigits, name.end(),
                     [](char c) { return is_digit(c) || (c >= 'a' && c <= 'f'); });
}

Result<void> check_name(std::string_view name) {
  const bool letters = std::all_of(name.begin(), name.end(), [](char c) {
    return is_digit(c) || (c >= 'a' && c <= 'z') || c == '_';
  });
  if (name.empty() || name.size() > kIdentifierBytesMax || !letters || is_digit(name.front())) {
    return invalid("the name '" + std::string(name) +
                   "' must have 1 to 64 letters, digits or _, and begin with a letter or _");
  }
  if (name.starts_with("sqlite_") || name.starts_with("dunlin_") || ends_like_an_id(name)) {
    return invalid("the name '" + std::string(name) + "' is reserved");
  }
  return {};
}

// Refuses a DEFAULT that SQLite might not reproduce exactly. A row must get the same value whether
// it was inserted before or after the column was added.
Result<void> check_exact(const ColumnDefinition& column) {
  const Value& fallback = column.fallback;
  if (column.type == Type::any && fallback.kind == Value::Kind::real) {
    // Rows that existed before ALTER TABLE added the column would read a DEFAULT of 1.0 as the
    // integer 1.
    return invalid(column.name + ": a DEFAULT with a decimal point needs the type REAL");
  }
  if (fallback.kind == Value::Kind::text &&
      (!is_utf8(fallback.bytes) || fallback.bytes.find('\0') != std::string::npos)) {
    return invalid(column.name + ": the DEFAULT must be UTF-8 without a NUL byte");
  }
  if (fallback.bytes.size() > kFallbackBytesMax) {
    return invalid(column.name + ": the DEFAULT takes more than 1 KiB");
  }
  return {};
}

Result<void> check_agreed(const TableDefinition& table) {
  if (table.writers != Writers::gateways)
    return invalid(table.name + ": MERGE agreed takes no WRITERS; every gateway writes the table");
  if (table.checks.size() > kChecksMax) return invalid(table.name + ": more than 16 CHECKs");
  for (const std::string& check : table.checks) {
    if (check.size() > kCheckBytesMax || !is_utf8(check))
      return invalid(table.name + ": a CHECK is UTF-8 of at most 1 KiB");
  }
  return {};
}

struct Checker {
  Result<void> operator()(const TableDefinition& table) const {
    DUNLIN_TRY(check_name(table.name));
    if (table.name == "conflicts") return invalid("the name 'conflicts' is reserved");
    if (table.key.empty() || table.key.size() > kKeyColumnsMax) {
      return invalid(table.name + ": a key has 1 to 16 columns");
    }
    bool node = false;
    for (const TableDefinition::Key& key : table.key) {
      DUNLIN_TRY(check_name(key.name));
      node = node || (key.name == "node" && key.type == Type::text);
      if (std::count_if(table.key.begin(), table.key.end(),
                        [&](const auto& other) { return other.name == key.name; }) > 1) {
        return invalid(table.name + ": the key names a column twice");
      }
    }
    if (table.writers == Writers::owner && !node) {
      return invalid(table.name + ": WRITERS owner needs a column `node TEXT` in the key");
    }
    return table.agreed() ? check_agreed(table) : Result<void>();
  }
  Result<void> operator()(const ColumnDefinition& column) const {
    DUNLIN_TRY(check_name(column.name));
    if (column.rule == Rule::counter &&
        (column.type != Type::integer || !column.required || column.fallback != Value(0))) {
      return invalid(column.name + ": a COUNTER is an INTEGER and begins at 0");
    }
    if ((column.rule == Rule::max || column.rule == Rule::min) && column.type == Type::any) {
      return invalid(column.name + ": MAX and MIN need the type INTEGER, REAL, TEXT or BLOB");
    }
    if (column.required && column.fallback.is_null()) {
      return invalid(column.name + ": NOT NULL needs a DEFAULT here");
    }
    constexpr std::int64_t kExponent = 0x7ff0000000000000;
    if (column.fallback.kind == Value::Kind::real &&
        (column.fallback.number & kExponent) == kExponent) {
      return invalid(column.name + ": the DEFAULT is infinite");
    }
    if (!fits(column.type, column.fallback)) {
      return invalid(column.name + ": the DEFAULT is not of the type " +
                     std::string(to_string(column.type)));
    }
    return check_exact(column);
  }
  Result<void> operator()(const IndexDefinition& index) const {
    if (index.columns.empty() || index.columns.size() > kKeyColumnsMax) {
      return invalid("an index has 1 to 16 columns");
    }
    for (const std::string& column : index.columns) DUNLIN_TRY(check_name(column));
    return {};
  }
  Result<void> operator()(const Alteration& change) const {
    using enum Alteration::Kind;
    const Alteration::Kind kind = change.kind;
    const bool list = kind == index || kind == unique || kind == foreign_key;
    const bool alone = kind == view || kind == migration;
    const std::size_t most = alone                           ? 0
                             : list                          ? kKeyColumnsMax
                             : kind == fill || kind == check ? kOperandsMax
                                                             : 1;
    if (change.ids.size() > most || (change.ids.empty() && !alone && kind != check))
      return invalid("an index or a key has 1 to 16 columns, and an expression at most 64");
    if (kind != drop && (change.table == 0) != alone) return invalid("a clause without its table");
    const std::string all = change.name + change.text;
    if (!is_utf8(all) || all.find('\0') != all.npos || change.name.size() > 200 ||
        change.text.size() > (kind == view ? kViewBytesMax : kExpressionBytesMax))
      return invalid("a view is UTF-8 of at most 16 KiB, and an expression of at most 4 KiB");
    if (change.number >= std::uint64_t{1} << 62 ||
        (kind == foreign_key && (change.number & ~kOperatorMark) >= 25))
      return invalid("a number is out of range");
    if (kind == collate && change.name != "nocase" && change.name != "rtrim")
      return invalid("COLLATE is BINARY, NOCASE or RTRIM");
    const bool named = kind == rename || kind == view || kind == foreign_key;
    return named || (list && !change.name.empty()) ? check_name(change.name) : Result<void>();
  }
};

struct Encoder {
  CborWriter& w;

  template <typename Enum>
  void number(Enum value) const {
    w.uint(static_cast<std::uint64_t>(value));
  }
  void again(std::uint64_t incarnation) const {
    if (incarnation == 0) return;
    w.array(3);
    number(Part::again);
    w.uint(incarnation);
  }
  void operator()(const Alteration& change) const {
    w.array(6 + change.ids.size());
    number(Part::alteration);
    number(change.kind);
    w.uint(change.table);
    w.uint(change.number);
    w.text(change.name);
    w.text(change.text);
    for (const DefinitionId id : change.ids) w.uint(id);
  }
  void operator()(const TableDefinition& table) const {
    again(table.incarnation);
    w.array(4 + 2 * table.key.size());
    number(Part::table);
    w.text(table.name);
    number(table.rule);
    if (table.agreed()) {
      w.array(table.checks.size());
      for (const std::string& check : table.checks) w.text(check);
    } else {
      number(table.writers);
    }
    for (const TableDefinition::Key& key : table.key) {
      w.text(key.name);
      number(key.type);
    }
  }
  void operator()(const ColumnDefinition& column) const {
    again(column.incarnation);
    w.array(7);
    number(Part::column);
    w.uint(column.table);
    w.text(column.name);
    number(column.type);
    number(column.rule);
    w.boolean(column.required);
    encode_value(w, column.fallback);
  }
  void operator()(const IndexDefinition& index) const {
    w.array(3 + index.columns.size());
    number(Part::index);
    w.uint(index.table);
    w.boolean(index.unique);
    for (const std::string& column : index.columns) w.text(column);
  }
};

template <typename Enum>
Result<void> read_enum(CborReader& r, Enum& out, Enum last) {
  DUNLIN_ASSIGN(const std::uint64_t value, r.uint());
  // Report an unknown enum value as unsupported, since a newer Dunlin may have written it.
  if (value > static_cast<std::uint64_t>(last)) return r.error(Errc::unsupported, "a later rule");
  out = static_cast<Enum>(value);
  return {};
}

Result<std::string> read_string(CborReader& r) {
  DUNLIN_ASSIGN(const std::string_view text, r.text());
  return std::string(text);
}

Result<Definition> read_table(CborReader& r, std::uint64_t items) {
  TableDefinition table;
  if (items < 6 || items % 2 != 0) return r.error(Errc::malformed, "a table without a key");
  DUNLIN_ASSIGN(table.name, read_string(r));
  DUNLIN_TRY(read_enum(r, table.rule, RowRule::agreed));
  if (table.agreed()) {
    table.writers = Writers::gateways;
    DUNLIN_ASSIGN(const std::uint64_t checks, r.array());
    while (table.checks.size() < checks) {
      DUNLIN_ASSIGN(table.checks.emplace_back(), read_string(r));
    }
  } else {
    DUNLIN_TRY(read_enum(r, table.writers, Writers::owner));
  }
  for (std::uint64_t i = 4; i < items; i += 2) {
    TableDefinition::Key& key = table.key.emplace_back();
    DUNLIN_ASSIGN(key.name, read_string(r));
    DUNLIN_TRY(read_enum(r, key.type, Type::blob));
  }
  return Definition(std::move(table));
}

Result<Definition> read_column(CborReader& r, std::uint64_t items) {
  ColumnDefinition column;
  if (items != 7) return r.error(Errc::malformed, "a column with another number of items");
  DUNLIN_ASSIGN(column.table, r.uint());
  DUNLIN_ASSIGN(column.name, read_string(r));
  DUNLIN_TRY(read_enum(r, column.type, Type::blob));
  DUNLIN_TRY(read_enum(r, column.rule, Rule::min));
  DUNLIN_ASSIGN(column.required, r.boolean());
  DUNLIN_ASSIGN(column.fallback, decode_value(r));
  return Definition(std::move(column));
}

Result<Definition> read_index(CborReader& r, std::uint64_t items) {
  IndexDefinition index;
  if (items < 4) return r.error(Errc::malformed, "an index without columns");
  DUNLIN_ASSIGN(index.table, r.uint());
  DUNLIN_ASSIGN(index.unique, r.boolean());
  for (std::uint64_t i = 3; i < items; ++i) {
    DUNLIN_ASSIGN(index.columns.emplace_back(), read_string(r));
  }
  return Definition(std::move(index));
}

Result<Definition> read_alteration(CborReader& r, std::uint64_t items) {
  Alteration change;
  if (items < 6) return r.error(Errc::malformed, "an alteration with too few items");
  DUNLIN_TRY(read_enum(r, change.kind, Alteration::Kind::migration));
  DUNLIN_ASSIGN(change.table, r.uint());
  DUNLIN_ASSIGN(change.number, r.uint());
  DUNLIN_ASSIGN(change.name, read_string(r));
  DUNLIN_ASSIGN(change.text, read_string(r));
  for (std::uint64_t i = 6; i < items; ++i) {
    DUNLIN_ASSIGN(change.ids.emplace_back(), r.uint());
  }
  return Definition(std::move(change));
}

Result<Definition> read_definition(CborReader& r, std::uint64_t incarnation) {
  DUNLIN_ASSIGN(const std::uint64_t items, r.array());
  Part part = Part::table;
  DUNLIN_TRY(read_enum(r, part, Part::again));
  if (part == Part::table || part == Part::column) {
    DUNLIN_ASSIGN(Definition read,
                  part == Part::table ? read_table(r, items) : read_column(r, items));
    (part == Part::table ? std::get<TableDefinition>(read).incarnation
                         : std::get<ColumnDefinition>(read).incarnation) = incarnation;
    return read;
  }
  if (incarnation > 0) return r.error(Errc::malformed, "an incarnation of something else");
  if (part == Part::index) return read_index(r, items);
  if (part == Part::alteration) return read_alteration(r, items);
  DUNLIN_ASSIGN(incarnation, r.uint());
  if (items != 3 || incarnation == 0) return r.error(Errc::malformed, "a bad incarnation");
  return read_definition(r, incarnation);
}

}  // namespace

std::string_view to_string(Type type) {
  constexpr std::string_view kNames[] = {"ANY", "INTEGER", "REAL", "TEXT", "BLOB"};
  return kNames[static_cast<std::size_t>(type)];
}

bool fits(Type type, const Value& value) {
  using Kind = Value::Kind;
  constexpr Kind kKinds[] = {Kind::null, Kind::integer, Kind::real, Kind::text, Kind::blob};
  return type == Type::any || value.is_null() ||
         value.kind == kKinds[static_cast<std::size_t>(type)];
}

bool fits_key(Type type, const Value& value) {
  const bool ambiguous = type == Type::any && value.kind == Value::Kind::real;
  return fits(type, value) && !value.is_null() && !ambiguous;
}

Result<void> check_definition(const Definition& definition) {
  return std::visit(Checker{}, definition);
}

void encode_definition(CborWriter& writer, const Definition& definition) {
  std::visit(Encoder{writer}, definition);
}

DefinitionId id_of(const Definition& definition) {
  Bytes canonical;
  CborWriter writer(canonical);
  encode_definition(writer, definition);
  const Hash hash = sha256(canonical);
  DefinitionId id = 0;
  for (std::size_t i = 0; i < 8; ++i) id = id << 8 | hash[i];
  return id;
}

DefinitionId table_of(const Definition& definition) {
  if (const auto* column = std::get_if<ColumnDefinition>(&definition)) return column->table;
  if (const auto* index = std::get_if<IndexDefinition>(&definition)) return index->table;
  if (const auto* change = std::get_if<Alteration>(&definition)) return change->table;
  return id_of(definition);
}

std::string table_name_in(const Definition& definition) {
  if (const auto* table = std::get_if<TableDefinition>(&definition)) return table->name;
  const auto* const change = std::get_if<Alteration>(&definition);
  if (change == nullptr) return "";
  const bool renames = change->kind == Alteration::Kind::rename && change->ids[0] == change->table;
  return renames || change->kind == Alteration::Kind::view ? change->name : "";
}

std::string hex_id(DefinitionId id) {
  std::uint8_t bytes[8];
  put_be64(bytes, id);
  return to_hex(bytes);
}

Result<Definition> decode_definition(CborReader& reader) {
  Result<Definition> definition = read_definition(reader, 0);
  if (!definition.ok()) return definition;
  if (const Result<void> valid = check_definition(*definition); !valid.ok()) {
    return reader.error(Errc::malformed, valid.error().context);
  }
  return definition;
}

}  // namespace dunlin::tables
