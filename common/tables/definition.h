#pragma once

#include <optional>
#include <span>
#include <string>
#include <variant>
#include <vector>

#include "common/tables/value.h"

namespace dunlin::tables {

// A schema follows from a set of definitions, in whatever order they arrive. Definitions never
// change. To drop or rename something, a node adds an Alteration (docs/internals/tables.md).

enum class Type : std::uint8_t { any, integer, real, text, blob };
// How concurrent writes to a column merge: last write wins, sum, maximum or minimum.
enum class Rule : std::uint8_t { latest, counter, max, min };
// How concurrent writes to a row merge.
// - `columns`: each column merges separately.
// - `versions`: the row with the higher version number wins as a whole.
// - `gateways`: like `columns`, but a gateway's write beats any agent's.
// - `agreed`: etcd puts all writes in one order, so none are concurrent (gateway/consensus).
enum class RowRule : std::uint8_t { columns, versions, gateways, agreed };
enum class Writers : std::uint8_t { everybody, gateways, fleet_operator, owner };

// The first 8 bytes of SHA-256 over the canonical CBOR of a definition.
using DefinitionId = std::uint64_t;

// Defines a table and its primary key. Each non-key column has a separate ColumnDefinition.
struct TableDefinition {
  struct Key {
    std::string name;
    Type type = Type::any;
    bool operator==(const Key&) const = default;
  };
  std::string name;
  std::vector<Key> key;
  RowRule rule = RowRule::columns;
  Writers writers = Writers::everybody;
  std::vector<std::string> checks = {};  // the expressions of CHECK; only agreed tables have any
  std::uint64_t incarnation = 0;  // tells this table from earlier ones with the same definition

  bool agreed() const { return rule == RowRule::agreed; }
  // Returns whether the key is one INTEGER column, which an INSERT may leave out.
  bool has_id() const { return key.size() == 1 && key[0].type == Type::integer; }
  bool operator==(const TableDefinition&) const = default;
};

// Every agreed table has this column. It holds the number of the write that last changed the row.
inline constexpr std::string_view kRevisionColumn = "revision";

struct ColumnDefinition {
  DefinitionId table = 0;
  std::string name;
  Type type = Type::any;
  Rule rule = Rule::latest;
  bool required = false;          // the column is NOT NULL
  Value fallback;                 // the column's DEFAULT value
  std::uint64_t incarnation = 0;  // tells this column from earlier ones with the same definition
  bool operator==(const ColumnDefinition&) const = default;
};

// An index without a name. `columns` has the names with which the columns were defined.
struct IndexDefinition {
  DefinitionId table = 0;
  bool unique = false;
  std::vector<std::string> columns;
  bool operator==(const IndexDefinition&) const = default;
};

// Every other part of a schema. It refers to tables and columns by their ids, so renames do not
// affect it. In an expression, `dunlin_N` stands for the column `ids[N]`.
struct Alteration {
  // The numbers are part of the wire format.
  enum class Kind : std::uint8_t {
    drop,           // removes ids[0]; `number` is the newest stamp that its author saw in the table
    hide,           // drops the column ids[0], but keeps its values for the fills that read them
    rename,         // gives `name` to ids[0]; the highest `number` wins
    fill,           // `text` is the value of ids[0] in rows in which nobody has written it
    index,          // has the columns `ids`, and may have a `name`
    unique,         // like `index`
    check,          // local writes must satisfy `text`
    not_null,       // local writes must give ids[0] a value
    default_value,  // a local insert that leaves out ids[0] evaluates `text`
    collate,        // ids[0] has the collation `name`
    foreign_key,    // `ids` refer to the columns `text` of the table `name`; see kActions
    view,           // `text` follows the `name` in CREATE VIEW
    migration,      // the migration `number` with this `name` was applied; `text` is its hash
  };
  Kind kind = Kind::drop;
  DefinitionId table = 0;  // 0 for a migration, a view, and the drop of a view
  std::vector<DefinitionId> ids = {};
  std::string name = {}, text = {};
  std::uint64_t number = 0;  // unless the kind says otherwise, like `incarnation` of a table
  bool operator==(const Alteration&) const = default;
};
// The `number` of a foreign key is the index of its ON DELETE here, plus 5 times that of ON UPDATE.
inline constexpr std::string_view kActions[] = {"NO ACTION", "RESTRICT", "SET NULL", "SET DEFAULT",
                                                "CASCADE"};

using Definition = std::variant<TableDefinition, ColumnDefinition, IndexDefinition, Alteration>;

DefinitionId id_of(const Definition& definition);
// Returns the id of the table that a definition creates or belongs to, or 0.
DefinitionId table_of(const Definition& definition);
// Returns the name that a definition gives to a table or a view, or "".
std::string table_name_in(const Definition& definition);
// Returns the id of a column of a table's key.
constexpr DefinitionId key_id(DefinitionId table, std::size_t position) {
  return table + 1 + position;
}
std::string hex_id(DefinitionId id);
// Checks a definition without regard to the schema. Returns `invalid_argument` with the reason.
Result<void> check_definition(const Definition& definition);
void encode_definition(CborWriter& writer, const Definition& definition);
// Decodes a definition and checks it with check_definition().
Result<Definition> decode_definition(CborReader& reader);

// Returns whether a column may hold the value.
bool fits(Type type, const Value& value);
// Returns whether a key column may hold the value. Refuses null. Also refuses reals for Type::any,
// because SQLite treats 1 and 1.0 as the same key.
bool fits_key(Type type, const Value& value);
std::string_view to_string(Type type);  // the type's name in SQL

}  // namespace dunlin::tables
