#include <algorithm>

#include "common/base/text.h"
#include "common/storage/sandbox.h"
#include "common/storage/sql_words.h"
#include "common/table/definition.h"

// To parse a schema statement, we run it in an empty in-memory database and inspect the result with
// PRAGMAs. A tokeniser finds what PRAGMAs do not report, including Dunlin's WRITERS and MERGE.

namespace dunlin::table {

namespace {

using storage::Connection;
using storage::Statement;
using storage::Word;
using storage::words_of;

constexpr std::string_view kLaterTypeWords =
    " big char character int integer precision signed time unsigned varying with without zone ";

Error cannot_merge(std::string reason) {
  return {Errc::invalid_argument, std::move(reason)};
}

// Parses the WRITERS and MERGE clauses after the closing parenthesis, and blanks them in the SQL.
Result<void> take_suffix(std::string& sql, const std::vector<Word>& words, TableDefinition& table) {
  std::size_t at = words.size();
  while (at > 0 && !is(words, at - 1, ")")) --at;
  for (; at < words.size(); ++at) {
    const bool writers = is(words, at, "writers");
    if (!writers && !is(words, at, "merge")) continue;
    const std::string value = at + 1 < words.size() ? words[at + 1].text : "";
    if (writers && value == "gateways") {
      table.writers = Writers::gateways;
    } else if (writers && value == "operator") {
      table.writers = Writers::fleet_operator;
    } else if (writers && value == "owner") {
      table.writers = Writers::owner;
    } else if (!writers && value == "versions") {
      table.rule = RowRule::versions;
    } else if (!writers && value == "gateways") {
      table.rule = RowRule::gateways;
    } else if (!writers && value == "agreed") {
      table.rule = RowRule::agreed;
    } else if (value != (writers ? "everybody" : "columns")) {
      return cannot_merge(writers ? "WRITERS is everybody, gateways, operator or owner"
                                  : "MERGE is columns, versions, gateways or agreed");
    }
    for (std::size_t i = words[at].begin; i < words[at + 1].end; ++i) sql[i] = ' ';
    ++at;
  }
  return {};
}

// Returns the expression of each CHECK in a statement that SQLite has accepted.
std::vector<std::string> checks_in(std::string_view sql, const std::vector<Word>& words) {
  std::vector<std::string> checks;
  for (std::size_t open = 1; open < words.size(); ++open) {
    if (!is(words, open - 1, "check")) continue;
    std::size_t close = open + 1;
    while (close < words.size() && words[close].depth > words[open].depth) ++close;
    const std::size_t begin = words[std::min(open + 1, close - 1)].begin;
    checks.emplace_back(sql.substr(begin, words[close - 1].end - begin));
  }
  return checks;
}

// Rejects unsupported clauses, such as COLLATE, that SQLite's PRAGMAs do not report.
Result<void> refuse_clauses(const std::vector<Word>& words) {
  constexpr std::pair<const char*, const char*> kClauses[] = {
      {"references", "foreign keys do not merge: another node may delete the row they name"},
      {"collate", "COLLATE is not supported in a definition; write it in the query"},
  };
  for (std::size_t i = 0; i < words.size(); ++i) {
    for (const auto& [clause, reason] : kClauses) {
      if (is(words, i, clause)) return cannot_merge(reason);
    }
    if (is(words, i, "on") && is(words, i + 1, "conflict")) {
      return cannot_merge(
          "ON CONFLICT is not supported in a definition; write it in the statement");
    }
  }
  return {};
}

struct Declared {
  Type type = Type::any;
  Rule rule = Rule::latest;
};

// Parses a declared column type and its merge rule. Follows SQLite's type affinity rules.
Result<Declared> read_type(const std::string& declared) {
  Declared out;
  std::string type;
  for (const Word& word : words_of(declared)) {
    const Rule rule = word.text == "counter" ? Rule::counter
                      : word.text == "max"   ? Rule::max
                      : word.text == "min"   ? Rule::min
                                             : Rule::latest;
    if (rule == Rule::latest) {
      // Refuse likely typos of COUNTER, MAX and MIN. SQLite would accept them as a type name, and
      // the column would be last-write-wins for good, because columns cannot be altered.
      const bool later_word = !type.empty() && word.text[0] >= 'a';
      if (word.text.starts_with("count") ||
          (later_word && kLaterTypeWords.find(' ' + word.text + ' ') == std::string_view::npos))
        return cannot_merge("unknown word '" + word.text + "' in the type " + declared +
                            "; the merge rules are COUNTER, MAX and MIN");
      type += word.text + ' ';
    } else if (out.rule != Rule::latest) {
      return cannot_merge("a column has one merge rule, not two: " + declared);
    } else {
      out.rule = rule;
    }
  }
  constexpr std::pair<const char*, Type> kTypes[] = {
      {"int", Type::integer}, {"char", Type::text}, {"clob", Type::text}, {"text", Type::text},
      {"blob", Type::blob},   {"real", Type::real}, {"floa", Type::real}, {"doub", Type::real}};
  for (const auto& [part, found] : kTypes) {
    if (type.find(part) == std::string::npos) continue;
    out.type = found;
    break;
  }
  return out;
}

Result<Connection> open_scratch() {
  DUNLIN_ASSIGN(Connection db, Connection::open(":memory:", SQLITE_OPEN_READWRITE));
  DUNLIN_TRY(storage::enter_sandbox(db));
  return db;
}

// Evaluates the text of a DEFAULT, which must be a literal.
Result<Value> read_default(const std::string& text, const ColumnDefinition& column) {
  if (text.empty()) return column.rule == Rule::counter ? Value(0) : Value();
  std::vector<Word> words = words_of(text);
  if (words.size() > 1 && (words[0].text == "-" || words[0].text == "+")) {
    words.erase(words.begin());
  }
  const bool blob = words.size() == 2 && words[0].text == "x" && words[1].quoted;
  const bool point = !words.empty() && words[0].text[0] >= '0' && words[0].text[0] <= '9' &&
                     std::all_of(words.begin(), words.end(), [](const Word& word) {
                       return word.text == "." || (word.text[0] >= '0' && word.text[0] <= '9');
                     });
  const bool word = words.size() == 1 && (words[0].quoted || words[0].text == "null" ||
                                          words[0].text == "true" || words[0].text == "false");
  if (!blob && !point && !word) {
    return cannot_merge(column.name + ": a DEFAULT must be a literal, not " + text);
  }
  // Let SQLite apply the column's affinity. A CAST to a number would turn 'none' or 0.5 into 0.
  const std::string type(column.type == Type::any ? "" : to_string(column.type));
  DUNLIN_ASSIGN(Connection db, open_scratch());
  const std::string fill =
      "CREATE TABLE t(v " + type + " DEFAULT " + text + "); INSERT INTO t DEFAULT VALUES";
  DUNLIN_TRY(db.execute(fill.c_str()));
  const bool bytes = column.type == Type::text || column.type == Type::blob;
  DUNLIN_ASSIGN(Statement select,
                db.prepare(bytes ? "SELECT CAST(v AS " + type + ") FROM t" : "SELECT v FROM t"));
  DUNLIN_TRY(select.step());
  return read_value(sqlite3_column_value(select.raw(), 0));
}

struct TableInfo {
  std::vector<TableDefinition::Key> key;
  std::vector<ColumnDefinition> columns;
};

// Reads the columns of a table, except those in `known`.
Result<TableInfo> read_table_info(Connection& db, const std::string& table,
                                  const std::vector<std::string>& known) {
  TableInfo info;
  DUNLIN_ASSIGN(Statement select,
                db.prepare("SELECT name, type, \"notnull\", ifnull(dflt_value, ''), pk, hidden, cid"
                           " FROM pragma_table_xinfo(?1)",
                           table));
  DUNLIN_FOR_EACH_ROW(select) {
    const std::string name = lower(select.text(0));
    if (std::find(known.begin(), known.end(), name) != known.end()) continue;
    if (select.integer(5) != 0) {
      return cannot_merge(name +
                          ": generated columns are not supported; compute them in the query");
    }
    DUNLIN_ASSIGN(const Declared declared, read_type(std::string(select.text(1))));
    if (const std::int64_t position = select.integer(4); position > 0) {
      if (declared.rule != Rule::latest) return cannot_merge(name + ": a key has no merge rule");
      // Key columns must come first, or an INSERT without column names would fill the wrong
      // columns.
      if (position != select.integer(6) + 1) {
        return cannot_merge(name + ": write the columns of the key first, and in its order");
      }
      info.key.push_back({name, declared.type});
      continue;
    }
    ColumnDefinition column{.name = name, .type = declared.type, .rule = declared.rule};
    column.required = select.integer(2) != 0 || column.rule == Rule::counter;
    DUNLIN_ASSIGN(column.fallback, read_default(std::string(select.text(3)), column));
    info.columns.push_back(std::move(column));
  }
  return info;
}

// Appends a definition to `out` for each index of the table, except the primary key.
Result<void> read_indexes(Connection& db, const std::string& table, DefinitionId id,
                          std::vector<Definition>& out) {
  DUNLIN_ASSIGN(Statement list, db.prepare("SELECT name, \"unique\", partial FROM"
                                           " pragma_index_list(?1) WHERE origin <> 'pk'"
                                           " ORDER BY seq DESC"));
  DUNLIN_ASSIGN(Statement info,
                db.prepare("SELECT name, \"desc\" FROM pragma_index_xinfo(?1) WHERE key"));
  list.with(table);
  while (true) {
    DUNLIN_ASSIGN(const bool more, list.step());
    if (!more) return {};
    if (list.integer(2) != 0) return cannot_merge("an index with WHERE is not supported");
    IndexDefinition index{.table = id, .unique = list.integer(1) != 0};
    const std::string name(list.text(0));
    info.with(name);
    DUNLIN_FOR_EACH_ROW(info) {
      if (info.text(0).empty()) return cannot_merge("an index of an expression is not supported");
      index.columns.push_back(lower(info.text(0)));
    }
    out.emplace_back(std::move(index));
  }
}

// Adds what MERGE agreed implies: the writers, the checks, and the column of the revision.
Result<void> complete_agreed(TableDefinition& table, TableInfo& info,
                             std::vector<std::string> checks) {
  const auto is_revision = [](const auto& column) { return column.name == kRevisionColumn; };
  if (std::any_of(info.key.begin(), info.key.end(), is_revision) ||
      std::any_of(info.columns.begin(), info.columns.end(), is_revision))
    return cannot_merge(table.name + ": MERGE agreed adds the column 'revision'; rename yours");
  if (table.writers == Writers::everybody) table.writers = Writers::gateways;
  table.checks = std::move(checks);
  info.columns.push_back({.name = std::string(kRevisionColumn),
                          .type = Type::integer,
                          .required = true,
                          .fallback = 0});
  return {};
}

Result<std::vector<Definition>> parse_table(Connection& db, std::string sql,
                                            const std::vector<Word>& words) {
  TableDefinition table;
  const auto open = std::find_if(words.begin(), words.end(),
                                 [](const Word& word) { return !word.quoted && word.text == "("; });
  if (open == words.end() || std::any_of(words.begin(), open, [](const Word& word) {
        return !word.quoted && word.text == "as";
      })) {
    return cannot_merge("a table needs a list of columns");
  }
  table.name = std::prev(open)->text;
  DUNLIN_TRY(take_suffix(sql, words, table));
  DUNLIN_TRY(db.execute(sql.c_str()));
  const Result<std::int64_t> sequence =
      db.query_integer("SELECT count(*) FROM sqlite_schema WHERE name = 'sqlite_sequence'");
  if (sequence.ok() && *sequence > 0) {
    return cannot_merge(table.name +
                        ": AUTOINCREMENT does not merge: two nodes would take one number."
                        " Leave the word out; an INTEGER PRIMARY KEY gets an id that is unique");
  }
  DUNLIN_ASSIGN(TableInfo info, read_table_info(db, table.name, {}));
  if (info.key.empty()) return cannot_merge(table.name + ": a table needs a PRIMARY KEY");
  table.key = info.key;
  if (table.agreed()) DUNLIN_TRY(complete_agreed(table, info, checks_in(sql, words)));
  const DefinitionId id = id_of(table);
  std::vector<Definition> out{std::move(table)};
  for (ColumnDefinition column : info.columns) {
    column.table = id;
    out.emplace_back(std::move(column));
  }
  DUNLIN_TRY(read_indexes(db, std::get<TableDefinition>(out.front()).name, id, out));
  return out;
}

// Recreates an existing table in the scratch database, so ALTER TABLE or CREATE INDEX can run.
// Leaves out the column `added`, so that a schema file may add the same column again.
Result<KnownTable> make_known(Connection& db, std::span<const KnownTable> known,
                              const std::vector<Word>& words, std::size_t at,
                              const std::string& added = {}) {
  const std::string name = at < words.size() ? words[at].text : "";
  const auto found = std::ranges::find(known, name, &KnownTable::name);
  if (found == known.end()) return {Errc::not_found, "there is no table '" + name + "'"};
  KnownTable table = *found;
  if (added != table.columns.front()) std::erase(table.columns, added);
  std::string sql = "CREATE TABLE \"" + name + "\"(";
  for (const std::string& column : table.columns) sql += '"' + column + "\",";
  sql.back() = ')';
  DUNLIN_TRY(db.execute(sql.c_str()));
  return table;
}

Result<std::vector<Definition>> parse_index(Connection& db, const std::string& sql,
                                            const std::vector<Word>& words,
                                            std::span<const KnownTable> known) {
  std::size_t on = 0;
  while (on < words.size() && !is(words, on, "on")) ++on;
  DUNLIN_ASSIGN(const KnownTable table, make_known(db, known, words, on + 1));
  DUNLIN_TRY(db.execute(sql.c_str()));
  std::vector<Definition> out;
  DUNLIN_TRY(read_indexes(db, table.name, table.id, out));
  return out;
}

Result<std::vector<Definition>> parse_column(Connection& db, const std::string& sql,
                                             const std::vector<Word>& words,
                                             std::span<const KnownTable> known) {
  const std::size_t name = is(words, 4, "column") ? 5 : 4;
  DUNLIN_ASSIGN(const KnownTable table,
                make_known(db, known, words, 2, name < words.size() ? words[name].text : ""));
  DUNLIN_TRY(db.execute(sql.c_str()));
  DUNLIN_ASSIGN(const TableInfo info, read_table_info(db, table.name, table.columns));
  std::vector<Definition> out;
  for (ColumnDefinition column : info.columns) {
    column.table = table.id;
    out.emplace_back(std::move(column));
  }
  return out;
}

}  // namespace

std::vector<std::string_view> split_statements(std::string_view sql) {
  std::vector<std::string_view> statements;
  std::optional<std::size_t> begin;
  for (const Word& word : words_of(sql)) {
    if (!word.quoted && word.text == ";") {
      begin.reset();
      continue;
    }
    if (!begin) {
      begin = word.begin;
      statements.emplace_back();
    }
    statements.back() = sql.substr(*begin, word.end - *begin);
  }
  return statements;
}

std::optional<InsertForm> insert_form(std::string_view statement) {
  const std::vector<Word> words = words_of(statement);
  std::size_t at = 1;
  while (at < words.size() && !is(words, at, "into")) ++at;  // no other statement has this keyword
  if (at >= words.size()) return std::nullopt;
  InsertForm form{.or_ignore = is(words, at - 1, "ignore")};
  at += 2;
  while (is(words, at, ".") || is(words, at, "as")) at += 2;
  if (!is(words, at, "(")) {
    form.whole_row = !is(words, at, "default");
    return form;
  }
  for (++at; at < words.size() && !is(words, at - 1, ")"); at += 2)
    form.columns.push_back(words[at].text);
  return form;
}

bool is_plain_expression(std::string_view sql) {
  // The added parenthesis ends up as the last word, unless a comment or a quote swallows it.
  const std::string closed = "(" + std::string(sql) + ")";
  const std::vector<Word> words = words_of(closed);
  if (words.size() < 3 || words.back().begin + 1 != closed.size() || words.back().depth != 0 ||
      sql.find('\0') != sql.npos)
    return false;
  for (std::size_t i = 1; i + 1 < words.size(); ++i) {
    if (words[i].depth < 1 || is(words, i, "select") || is(words, i, "values") || is(words, i, ";"))
      return false;
  }
  return true;
}

Conditional split_condition(std::string_view statement) {
  const std::vector<Word> words = words_of(statement);
  for (std::size_t i = 1; i + 2 < words.size(); ++i) {
    if (is(words, i, "if") && is(words, i + 1, "revision"))
      return {statement.substr(0, words[i - 1].end), statement.substr(words[i + 2].begin)};
  }
  return {statement};
}

std::optional<std::string> consensus_command(std::string_view sql) {
  const std::vector<Word> words = words_of(sql);
  if (!is(words, 0, "consensus")) return std::nullopt;
  std::string command;
  for (std::size_t i = 1; i < words.size(); ++i) command += (i == 1 ? "" : " ") + words[i].text;
  return command;
}

Result<std::vector<Definition>> parse_definitions(std::string_view sql,
                                                  std::span<const KnownTable> known) {
  const std::vector<Word> words = words_of(sql);
  if (std::any_of(words.begin(), words.end(),
                  [](const Word& word) { return !word.quoted && word.text == ";"; })) {
    return cannot_merge("one definition at a time");
  }
  DUNLIN_TRY(refuse_clauses(words));
  DUNLIN_ASSIGN(Connection db, open_scratch());
  const std::string text(sql);
  Result<std::vector<Definition>> out = cannot_merge(
      "a schema has CREATE TABLE, CREATE INDEX and ALTER TABLE ... ADD COLUMN; triggers, views and"
      " other statements do not merge, and rows need a write of their own");
  if (is(words, 0, "create") && is(words, 1, "table")) {
    out = parse_table(db, text, words);
  } else if (is(words, 0, "create") && (is(words, 1, "index") || is(words, 1, "unique"))) {
    out = parse_index(db, text, words, known);
  } else if (is(words, 0, "alter") && is(words, 1, "table") && is(words, 3, "add")) {
    out = parse_column(db, text, words, known);
  }
  if (!out.ok()) return out;
  const auto* table = out->empty() ? nullptr : std::get_if<TableDefinition>(&out->front());
  if ((table == nullptr || !table->agreed()) && !checks_in(sql, words).empty()) {
    return cannot_merge(
        "CHECK is not supported: other nodes may write rows that break it; only CREATE TABLE with"
        " MERGE agreed takes one");
  }
  for (const Definition& definition : *out) DUNLIN_TRY(check_definition(definition));
  return out;
}

}  // namespace dunlin::table
