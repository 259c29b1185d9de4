#include "tests/simulation/tables/random_sql.h"

namespace dunlin::simulation {

namespace {

constexpr std::uint64_t kRandomTables = 6, kRandomColumns = 5;
constexpr const char* kKeyDeclarations[kRandomTables] = {"k INTEGER", "k TEXT", "k REAL",
                                                         "k BLOB",    "k",      "j TEXT, k REAL"};

std::string key_columns(std::uint64_t table) {
  return table == 5 ? "j, k" : "k";
}

}  // namespace

std::string RandomSql::pick(std::initializer_list<const char*> texts) {
  return texts.begin()[random_.below(texts.size())];
}

std::string RandomSql::column(std::uint64_t number) {
  constexpr const char* kTypes[kRandomColumns] = {"", "TEXT DEFAULT 'grey'", "REAL DEFAULT 2",
                                                  "INTEGER NOT NULL DEFAULT 7", "BLOB"};
  // Nodes that are apart may give one name to columns with different types and rules.
  const bool other = !plain_ && random_.below(3) == 0;
  return "c" + std::to_string(number) + " " +
         (other ? pick({"TEXT", "INTEGER COUNTER", "INTEGER MAX", "INTEGER MIN DEFAULT 3"})
                : kTypes[number]);
}

// The tables t1 and t6 have the same key and trade names, as do the columns c2 and c5.
std::string RandomSql::alteration(const std::string& name) {
  const std::string alter = "ALTER TABLE " + name;
  switch (random_.below(plain_ ? 7 : 9)) {
    case 0:
      return "DROP TABLE " + name;
    case 1:
      return pick({"ALTER TABLE t1 RENAME TO t6", "ALTER TABLE t6 RENAME TO t1"});
    case 2:
      return alter + pick({" RENAME COLUMN c2 TO c5", " RENAME c5 TO c2"});
    case 3:
      return alter + " DROP COLUMN c" + std::to_string(random_.below(kRandomColumns + 1));
    case 4:
    case 5:
      return alter + " ADD COLUMN c1 TEXT DEFAULT 'grey'; UPDATE " + name +
             " SET c1 = " + pick({"'was ' || c3", "c3 * 2 WHERE c3 <> 7", "typeof(c0); "}) + ";" +
             (random_.below(2) == 0 ? alter + " DROP COLUMN c3" : "");
    case 6:
      return write() + ";" + alter + " DROP COLUMN c4;" + alter + " ADD COLUMN c4 BLOB";
    case 7:
      return "CREATE INDEX i" + name + " ON " + name + "(c2)";
    default:
      return pick({"DROP INDEX it1", "CREATE VIEW t6 AS SELECT 1", "DROP VIEW t6"});
  }
}

std::string RandomSql::definition() {
  if (random_.below(3) == 0) {
    const std::uint64_t number = random_.below(kRandomTables);
    const std::string sql = alteration("t" + std::to_string(number));
    if (plain_ || random_.below(2) == 0) return sql;
    // Equal scripts get equal numbers, so that nodes that are apart apply the same migration.
    std::uint64_t sum = 1;
    for (const char c : sql) sum += static_cast<unsigned char>(c);
    return "MIGRATION " + std::to_string(sum) + " 'drawn';" + sql;
  }
  const std::uint64_t table = random_.below(kRandomTables);
  const std::string name = "t" + std::to_string(table);
  if (random_.below(3) != 0)
    return "ALTER TABLE " + name + " ADD COLUMN " + column(random_.below(kRandomColumns));
  const std::uint64_t first = random_.below(kRandomColumns);
  std::string sql = "CREATE TABLE " + name + "(" + kKeyDeclarations[table] + ", " + column(first);
  sql +=
      ", " + column((first + 3) % kRandomColumns) + ", PRIMARY KEY(" + key_columns(table) + ")) ";
  return plain_ ? sql : sql + pick({"", "", "MERGE versions", "MERGE gateways"});
}

// Spells equal keys in different ways, such as 20 and 20.0.
std::string RandomSql::key(std::uint64_t table) {
  switch (table) {
    case 0:
      return pick({"1", "1.0", "'1'", "2", "-3", "9007199254740993"});
    case 1:
      return pick({"'a'", "'A'", "''", "1", "'1'"});
    case 2:
      return pick({"20", "20.0", "'20'", "0.5", "0", "-0.0", "1e300"});
    case 3:
      return pick({"x''", "x'00'", "x'61'", "x'ff'"});
    case 4:
      return pick({"1", "'1'", "x'31'", "2"});
    default:
      return pick({"'a', 20", "'a', 20.0", "'b', 20", "'b', 0.5"});
  }
}

std::string RandomSql::value(std::uint64_t column) {
  if (random_.below(5) == 0) return "NULL";
  if (column == 1) return pick({"'grey'", "'red'", "5"});
  if (column == 4) return pick({"x''", "x'01'"});
  return column == 3 ? pick({"7", "1", "2.0"}) : pick({"2", "2.0", "7", "0.25"});
}

std::string RandomSql::statement() {
  const std::uint64_t table = random_.below(kRandomTables), number = random_.below(kRandomColumns);
  const std::string name = "t" + std::to_string(table), keys = key_columns(table);
  const std::string column = "c" + std::to_string(number);
  // Draw in a fixed order, so that a seed means the same with every compiler.
  const std::string own = key(table);
  const std::string other = key(table);
  const std::string set = value(number);
  const std::string where = " WHERE (" + keys + ") = (" + own + ")";
  const std::string into =
      " INTO " + name + "(" + keys + ", " + column + ") VALUES(" + own + ", " + set + ")";
  switch (random_.below(11)) {
    case 0:
      return "DELETE FROM " + name + where;
    case 1:
      return "UPDATE " + name + " SET " + column + " = " + set;
    case 2:
    case 3:
      return "UPDATE " + name + " SET " + column + " = " + set + where;
    case 4:
      return "UPDATE OR REPLACE " + name + " SET (" + keys + ") = (" + other + ")" + where;
    case 5:
      return "INSERT INTO " + name + "(" + keys + ") VALUES(" + own + ")";
    case 6:
    case 7:
      return "REPLACE" + into;
    case 8:
      return "INSERT OR IGNORE" + into;
    default:
      return "INSERT" + into + " ON CONFLICT DO UPDATE SET " + column + " = " + set;
  }
}

std::string RandomSql::write() {
  std::string sql = statement();
  for (int more = 0; more < 2 && random_.below(4) == 0; ++more) sql += "; " + statement();
  return sql;
}

}  // namespace dunlin::simulation
