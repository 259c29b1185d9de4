// Step 3 of reader.h: compiles a statement, checks it and rewrites it.
#include <ranges>

#include "common/base/text/text.h"
#include "common/query/reader/reader.h"
#include "common/query/sql/case_check.h"
#include "common/query/sql/default_zone.h"
#include "common/query/sql/device_check.h"
#include "common/query/types/time_rewrite.h"

namespace dunlin::query {

namespace {

// Returns whether a statement may read readings or the names of streams. No correction touches the
// reports, so devices can be managed without them.
bool needs_corrections(const StatementTrees& trees, const Catalog& catalog,
                       const ComputedValues& computed) {
  static const std::set<std::string_view> kReaders = {"samples", "series",   "latest",
                                                      "gaps",    "value_at", "present_stream"};
  bool needs = trees.root().kind == sql::Kind::other;  // a PRAGMA may name a stream
  (void)trees.visit([&](const sql::Node& node) -> Result<void> {
    const std::string name(node.name);
    needs = needs || kReaders.contains(name) || computed.formulas().contains(name) ||
            catalog.tables().contains("stream_" + name) ||
            (catalog.tables().contains(name) && name != "stream_@reports");
    return {};
  });
  return needs;
}

// Returns the texts among the literals and parameters of a statement.
std::vector<std::string> constant_texts(const StatementTrees& trees,
                                        std::span<const Value> parameters) {
  std::vector<std::string> texts;
  for (const sql::Node* const literal : trees.find_all(sql::Kind::text))
    texts.emplace_back(literal->text);
  for (const Value& parameter : parameters) {
    if (const auto* const text = std::get_if<std::string>(&parameter)) texts.push_back(*text);
  }
  return texts;
}

// Returns the `table` nodes that name neither a schema nor a common table.
std::vector<sql::Node*> unqualified_tables(const StatementTrees& trees) {
  std::vector<sql::Node*> tables = trees.find_all(sql::Kind::table);
  std::erase_if(tables, [&trees](const sql::Node* table) {
    const sql::Node* const definition = trees.definition_of(*table);
    return table->child(sql::Role::schema) != nullptr ||
           (definition != nullptr && definition->role == sql::Role::common);
  });
  return tables;
}

// Only such a table can have plain rows of readings.
bool has_table_without_arguments(const StatementTrees& trees) {
  return std::ranges::any_of(trees.find_all(sql::Kind::table), [&trees](const sql::Node* table) {
    return !table->has_arguments && trees.definition_of(*table) == nullptr;
  });
}

}  // namespace

Error statement_error(sqlite3* db, std::string_view sql) {
  Error error = storage::sqlite_error(db, "SQL");
  const int code = sqlite3_errcode(db);
  if (code == SQLITE_READONLY || code == SQLITE_TOOBIG || code == SQLITE_CONSTRAINT ||
      code == SQLITE_NOMEM) {
    error.code = Errc::invalid_argument;
  }
  error.context = sqlite3_errmsg(db);
  return storage::in_plain_words(db, std::move(error), sql);
}

Result<storage::Statement> prepare_one(storage::Sandbox& db, const std::string& sql) {
  if (sql.size() > kStatementBytesMax)
    return {Errc::invalid_argument, "the SQL is longer than 16 KiB"};
  if (sql.find('\0') != std::string::npos)
    return {Errc::invalid_argument, "the SQL has a zero byte"};
  Result<storage::Statement> statement = db.compile(sql);
  if (!statement.ok()) {
    // Without an error of SQLite, the sandbox itself has refused the text.
    if (sqlite3_errcode(db.raw()) == SQLITE_OK) return statement.error();
    return statement_error(db.raw(), sql);
  }
  if (sqlite3_stmt_readonly(statement->raw()) == 0)
    return {Errc::invalid_argument, "only statements that read are allowed"};
  return statement;
}

// Compiles a user's statement with the conversions that its times and words need. Refuses it if
// SQLite would answer another question than it asks.
Result<Reader::Impl::Prepared> Reader::Impl::prepare(std::string sql,
                                                     std::span<const Value> parameters) {
  DUNLIN_ASSIGN(const StatementTrees trees, parse(sql, parameters));
  if (trees.statement().sql() != sql) access.beyond_tables = true;  // keeps it out of the cache
  sql = trees.statement().sql();
  ReadColumns reads;
  Result<storage::Statement> statement = compile_noting_reads(sql, reads);

  // Check the names before we report an error of SQLite, because they may explain it better.
  DUNLIN_TRY(check_names(trees));
  // Errors about names and syntax have a reason. Any of them may be about a stream.
  const bool may_name_streams =
      statement.ok() ? access.beyond_tables : !statement.error().reason.empty();
  if (may_name_streams) DUNLIN_TRY(check_streams(trees, statement.ok()));
  if (!statement.ok()) return statement.error();

  // SQLite names a column after its expression, so we take the names before any rewrite.
  Prepared prepared{*std::move(statement)};
  for (int i = 0; i < sqlite3_column_count(prepared.statement.raw()); ++i)
    prepared.columns.emplace_back(sqlite3_column_name(prepared.statement.raw(), i));
  prepared.parameters =
      static_cast<std::size_t>(sqlite3_bind_parameter_count(prepared.statement.raw()));

  const FindColumn find = column_finder(context, reads, constant_texts(trees, parameters));
  Types types(trees, parameters, FindColumn(std::cref(find)));
  DUNLIN_TRY(check_and_convert(types));
  prepared.types = result_types(types, prepared.columns);
  DUNLIN_ASSIGN(const WordPlan words, choose_words(types, prepared));
  if (without_words != Attempt::running) DUNLIN_TRY(rewrite_words(trees, words));
  DUNLIN_ASSIGN(const RewrittenSql rewritten, trees.print());
  DUNLIN_TRY(apply_rewrite(rewritten, sql, prepared));

  if (access.beyond_tables && has_table_without_arguments(trees))
    DUNLIN_TRY(choose_way(types, rewritten, parameters, find, prepared));
  // This check comes last, because it must see the program that will run.
  if (is_limited()) DUNLIN_TRY(check_only_readings(db, prepared.statement));
  return prepared;
}

// Compiles a statement, and tells `reads` and the scans which columns it reads.
Result<storage::Statement> Reader::Impl::compile_noting_reads(const std::string& sql,
                                                              ReadColumns& reads) {
  access.reads = &reads;
  Result<storage::Statement> statement = prepare_one(db, sql);
  access.reads = nullptr;
  // The scans may rely on the list only if it is complete.
  if (!hides_tables(sql)) {
    context.read_columns.emplace();
    for (const auto& [schema, table, column] : reads) context.read_columns->insert(column);
  }
  return statement;
}

// Returns whether the authorizer may miss a table of a statement. SQLite may not report one that is
// joined with USING or NATURAL, also in a view. A wrong `true` only turns shortcuts off.
bool Reader::Impl::hides_tables(const std::string& sql) const {
  const std::string text = lower(sql);
  const auto mentions = [&](const std::string& word) { return text.find(word) != text.npos; };
  if (mentions("using") || mentions("natural")) return true;
  for (const auto& [name, definition] : views) {
    if (mentions(name)) return true;
  }
  return false;
}

FindView Reader::Impl::view_finder() const {
  return [this](const std::string& name) {
    const auto view = views.find(name);
    return view == views.end() ? nullptr : &view->second;
  };
}

// Parses a statement with the user's zone and with prefer_streams(). These change what its names
// and types mean, so the few statements that they change are parsed again.
Result<StatementTrees> Reader::Impl::parse(const std::string& sql,
                                           std::span<const Value> parameters) {
  if (sql.size() > kStatementBytesMax) return prepare_one(db, sql).error();
  Result<sql::Tree> tree = sql::Tree::statement(sql);
  if (!tree.ok()) {
    DUNLIN_TRY(prepare_one(db, sql));
    return tree.error();
  }
  DUNLIN_ASSIGN(std::string text, with_default_zone(*tree, parameters, zone));
  if (text != sql) {
    DUNLIN_ASSIGN(*tree, sql::Tree::statement(text));
  }
  DUNLIN_ASSIGN(StatementTrees trees, StatementTrees::with_views(*std::move(tree), view_finder()));
  std::string preferred = prefer_streams(trees);
  if (preferred == text) return trees;
  DUNLIN_ASSIGN(sql::Tree changed, sql::Tree::statement(std::move(preferred)));
  return StatementTrees::with_views(std::move(changed), view_finder());
}

// Puts `main.` before each stream that a table or view with a weak name would hide. Otherwise a
// node without the operator's rights could change what the name of a stream means.
std::string Reader::Impl::prefer_streams(const StatementTrees& trees) const {
  std::string sql = trees.statement().sql();
  if (weak_names.empty()) return sql;
  const std::vector<sql::Node*> tables = unqualified_tables(trees);
  // Going backwards keeps the offsets of the earlier tables valid.
  for (const sql::Node* const table : std::views::reverse(tables)) {
    const std::string name(table->name);
    if (weak_names.contains(name) && has_stream(name) && trees.view_of(*table).empty())
      sql.insert(table->span.begin, " main.");
  }
  return sql;
}

// Refuses a weak name that hides a stream where prefer_streams() cannot reach it, as in a view.
Result<void> Reader::Impl::check_names(const StatementTrees& trees) {
  if (weak_names.empty()) return {};
  for (const sql::Node* const table : unqualified_tables(trees)) {
    const std::string name(table->name);
    if (!weak_names.contains(name)) continue;
    access.beyond_tables = true;  // the stream may still come, so do not cache the statement
    if (!has_stream(name)) continue;
    const char* const schema = views.contains(name) ? "temp." : "tables.";
    return {Errc::invalid_argument, "both a stream and a shared table or view have the name " +
                                        name + "; write stream_" + name + " or " + schema + name};
  }
  return {};
}

// Refuses a statement that needs pending corrections, or that spells a stream ambiguously.
Result<void> Reader::Impl::check_streams(const StatementTrees& trees, bool compiles) {
  // A correction may also be the rename that the statement needs to compile.
  if (!corrections_known.ok() && (!compiles || needs_corrections(trees, *catalog, computed)))
    return corrections_known.error();

  const auto is_ordinary = [this](const std::string& table) {
    // Without a column, this call only tests whether the table exists. It fails for views.
    const int code = sqlite3_table_column_metadata(db.raw(), nullptr, table.c_str(), nullptr,
                                                   nullptr, nullptr, nullptr, nullptr, nullptr);
    return code == SQLITE_OK || table == "nodes";
  };
  return check_case(trees, *catalog, is_ordinary);
}

// Refuses an ambiguous `device`, and adds the conversions of times.
Result<void> Reader::Impl::check_and_convert(Types& types) {
  const auto is_device = [this](const std::string& name) {
    return !catalog->logs_of_device(catalog->present_name(name)).empty();
  };
  DUNLIN_TRY(check_device_names(types, is_device, &context.read_set, runs_saved_sql));
  DUNLIN_ASSIGN(const bool has_times,
                rewrite_times(types, &context.read_set, runs_saved_sql, zone));
  if (has_times) access.beyond_tables = true;  // keeps the statement out of the cache
  return {};
}

// Chooses the words that the tables show, and whether a sort first runs without skip_word().
Result<WordPlan> Reader::Impl::choose_words(Types& types, const Prepared& prepared) {
  WordPlan words = access.beyond_tables ? plan_words(types, prepared.columns) : WordPlan();
  // Unknown operands may lack their skip_word().
  if (types.too_deep()) return {Errc::invalid_argument, "the statement is nested too deeply"};
  shown_words.start(words.shown);
  if (words.sorts_first && without_words == Attempt::allowed) without_words = Attempt::running;
  return words;
}

// Compiles a statement again if a rewrite has changed it or one of its views.
Result<void> Reader::Impl::apply_rewrite(const RewrittenSql& rewritten, const std::string& sql,
                                         Prepared& prepared) {
  if (rewritten.statement.empty() && rewritten.views.empty()) return {};
  if (!rewritten.views.empty()) DUNLIN_TRY(replace_views(rewritten.views));
  Result<storage::Statement> statement =
      db.compile(rewritten.statement.empty() ? sql : rewritten.statement);
  if (!statement.ok()) return db.blame(statement.error());
  prepared.statement = *std::move(statement);
  return {};
}

// Replaces shared views until the transaction ends. Its rollback brings the old ones back.
Result<void> Reader::Impl::replace_views(const ViewTexts& texts) {
  // No error may return early, because the user's statement must not inherit these rights.
  access.trusted = true;
  Result<void> done = db.execute("PRAGMA query_only = OFF");
  for (const auto& [name, text] : texts) {
    if (done.ok()) done = db.run("DROP VIEW temp." + double_quoted(name));
    if (done.ok()) done = db.run("CREATE TEMP VIEW " + double_quoted(name) + text);
  }
  const Result<void> locked = db.execute("PRAGMA query_only = ON");
  access.trusted = false;
  return done.ok() ? locked : done;
}

}  // namespace dunlin::query
