#pragma once

#include <optional>
#include <span>
#include <string>
#include <variant>
#include <vector>

#include "common/table/value.h"

namespace dunlin::table {

// A schema consists of definitions: tables, columns and indexes. Definitions never change, and
// nothing removes them, so a schema only grows (docs/internals/tables.md).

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
  bool required = false;  // the column is NOT NULL
  Value fallback;         // the column's DEFAULT value
  bool operator==(const ColumnDefinition&) const = default;
};

struct IndexDefinition {
  DefinitionId table = 0;
  bool unique = false;
  std::vector<std::string> columns;
  bool operator==(const IndexDefinition&) const = default;
};

using Definition = std::variant<TableDefinition, ColumnDefinition, IndexDefinition>;

DefinitionId id_of(const Definition& definition);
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

// Describes an existing table, for parsing statements that refer to it.
struct KnownTable {
  DefinitionId id = 0;
  std::string name;
  std::vector<std::string> columns;  // names of all columns, including the key columns
};

// Splits SQL into statements, and strips the semicolons and surrounding comments.
std::vector<std::string_view> split_statements(std::string_view sql);

// Describes which columns an INSERT or a REPLACE assigns.
struct InsertForm {
  bool whole_row = false;                 // the statement has values, but no list of columns
  bool or_ignore = false;                 // the statement begins with INSERT OR IGNORE
  std::vector<std::string> columns = {};  // the list of columns, in lower case
};
// Parses one statement that SQLite has accepted. Returns nothing if it inserts no rows.
std::optional<InsertForm> insert_form(std::string_view statement);

// Returns whether SQL can stand in parentheses as one expression, and has no subquery.
bool is_plain_expression(std::string_view sql);

// One statement, split at a final `IF REVISION 7` or `IF REVISION ?2`.
struct Conditional {
  std::string_view statement;
  std::optional<std::string_view> revision = {};  // the text after IF REVISION
};
Conditional split_condition(std::string_view statement);

// Returns the lower-case words after CONSENSUS, if the SQL begins with that word.
std::optional<std::string> consensus_command(std::string_view sql);

// Parses CREATE TABLE, CREATE INDEX or ALTER TABLE ... ADD COLUMN. Returns `invalid_argument` for
// SQL features that replicated tables do not support. Accepts two extensions:
// - COUNTER, MAX or MIN in a column's type selects its merge rule.
// - `WRITERS gateways|operator|owner` and `MERGE versions|gateways|agreed` may follow the columns.
Result<std::vector<Definition>> parse_definitions(std::string_view sql,
                                                  std::span<const KnownTable> known);

}  // namespace dunlin::table
