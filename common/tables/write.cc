#include <algorithm>

#include "common/base/text/text.h"
#include "common/base/text/utf8.h"
#include "common/query/dialect/dialect.h"
#include "common/sql/tree.h"
#include "common/sql/words.h"
#include "common/storage/sandbox/heap_watch.h"
#include "common/storage/sandbox/plain_errors.h"
#include "common/tables/constraint_errors.h"
#include "common/tables/layout.h"
#include "common/tables/local_change.h"
#include "common/tables/tables.h"
#include "common/tables/write_times.h"

namespace dunlin::tables {

namespace {

constexpr std::size_t kStatementsMax = 100;  // maximum number of prepared statements to cache

constexpr std::size_t kReturnedBytesMax = 96 << 10;

// Translates an SQLite constraint violation into `exists` or `invalid_argument`, and names the
// limit that a large value has met.
Error as_error_of_write(sqlite3* db, const Error& error) {
  if (error.code == Errc::too_large && error.reason == storage::kValueTooLarge)
    return {Errc::too_large, "a value takes more than 1 MiB, and a write has at most 47 KiB"};
  return constraint_error(db, error);
}

std::string_view without_blanks(std::string_view sql) {
  const std::size_t first = sql.find_first_not_of(" \t\r\n;");
  return first == std::string_view::npos ? "" : sql.substr(first);
}

// Returns whether SQL has words that only a gateway with [consensus] understands.
bool speaks_of_consensus(const Sql& sql) {
  const std::vector<std::string_view> statements = sql::split_statements(sql.text);
  return consensus_command(sql.text) ||
         std::any_of(statements.begin(), statements.end(), [](std::string_view each) {
           const Result<Conditional> parts = split_condition(each);
           return parts.ok() && parts->revision.has_value();
         });
}

// Returns whether the last statement failed for a name that queries of readings may know.
bool needs_readings(storage::Connection& db) {
  const std::string_view said = sqlite3_errmsg(db.raw());
  return said.starts_with("no such table") || said.starts_with("no such function");
}

// Returns the outermost queries within a statement, apart from plain lists of VALUES.
std::vector<sql::Node*> inner_queries(sql::Node& statement) {
  std::vector<sql::Node*> found;
  sql::walk(statement, [&](sql::Node& node) {
    const bool selects = node.role == sql::Role::query && node.first->kind != sql::Kind::values;
    if (selects) found.push_back(&node);
    return !selects;
  });
  return found;
}

// Gives the parameters below a node their numbers, so that it keeps them apart from its statement.
// Returns the highest one.
std::size_t number_parameters(sql::Node& node) {
  std::size_t highest = 0;
  for (sql::Node* const each : sql::find_all(node, sql::Kind::parameter)) {
    each->respell({"?" + std::to_string(each->number)});
    highest = std::max<std::size_t>(highest, each->number);
  }
  return highest;
}

void answer_with(sqlite3_context* context, std::optional<std::int64_t> value, const char* error) {
  if (value) return sqlite3_result_int64(context, *value);
  sqlite3_result_error(context, error, -1);
}

// Returns whether the transaction has made more orphans than it has removed.
bool counts_orphans(sqlite3* db) {
  int broken = 0, highest = 0;
  sqlite3_db_status(db, SQLITE_DBSTATUS_DEFERRED_FKS, &broken, &highest, 0);
  return broken != 0;
}

bool changes_a_counter(const Change& change) {
  for (const Change::Part& part : change.parts) {
    for (const Change::Row& row : part.rows) {
      if (std::ranges::any_of(row.cells, [](const Change::Cell& cell) { return cell.added != 0; }))
        return true;
    }
  }
  return false;
}

}  // namespace

Result<void> Tables::add_functions() {
  static constexpr auto self = [](sqlite3_context* context) -> Tables& {
    return *static_cast<Tables*>(sqlite3_user_data(context));
  };
  static constexpr auto insert = [](sqlite3_context* context) -> const InsertForm* {
    const std::optional<Recorder>& recorder = self(context).running_.recorder;
    return recorder && recorder->statement().insert ? &*recorder->statement().insert : nullptr;
  };
  const std::pair<const char*, void (*)(sqlite3_context*, int, sqlite3_value**)> functions[] = {
      {"dunlin_id",
       [](sqlite3_context* context, int, sqlite3_value**) {
         if (insert(context) == nullptr) return answer_with(context, {}, "a key cannot be NULL");
         sqlite3_result_int64(context, self(context).next_id_++);
       }},
      {"dunlin_null_id",
       [](sqlite3_context* context, int, sqlite3_value**) {
         if (insert(context) != nullptr && insert(context)->or_ignore)
           answer_with(context, {}, "INSERT OR IGNORE takes no NULL as an id; leave the id out");
       }},
      {"last_insert_rowid",
       [](sqlite3_context* context, int, sqlite3_value**) {
         const std::optional<Recorder>& recorder = self(context).running_.recorder;
         answer_with(context, recorder ? recorder->last_id() : std::nullopt,
                     "last_insert_rowid() must follow an INSERT of the same write, into a table"
                     " with an INTEGER PRIMARY KEY");
       }},
      {"changes", [](sqlite3_context* context, int, sqlite3_value**) {
         answer_with(context, self(context).running_.changes,
                     "changes() must follow an INSERT, UPDATE or DELETE of the same write");
       }}};
  sqlite3* const db = store_->db().raw();
  for (const auto& [name, call] : functions) {
    if (sqlite3_create_function(db, name, 0, SQLITE_UTF8 | SQLITE_INNOCUOUS, this, call, nullptr,
                                nullptr) != SQLITE_OK)
      return storage::sqlite_error(db, std::string("cannot add the function ") + name);
  }
  const auto cell = [](sqlite3_context* context, int, sqlite3_value** at) {
    const auto index = [&](int i) { return static_cast<std::size_t>(sqlite3_value_int(at[i])); };
    const std::vector<SqlResult>& all = self(context).running_.readings;
    if (index(0) >= all.size() || index(1) >= all[index(0)].rows.size() ||
        index(2) >= all[index(0)].columns.size())
      return;
    set_result(context, all[index(0)].rows[index(1)][index(2)]);
  };
  if (sqlite3_create_function(db, "dunlin_cell", 3, SQLITE_UTF8, this, cell, nullptr, nullptr) !=
      SQLITE_OK)
    return storage::sqlite_error(db, "cannot add the function dunlin_cell");
  return {};
}

Result<Written> Tables::write(std::span<const Sql> statements, UtcMicros now) {
  DUNLIN_TRY(check_complete());
  DUNLIN_TRY(begin(Scope::rows));
  const Result<Change> change = record(statements, now);
  if (!change.ok() && std::any_of(statements.begin(), statements.end(), speaks_of_consensus))
    return finish(needs_consensus());
  return finish(change);
}

Result<Written> Tables::rehearse(const Sql& sql, bool defines, UtcMicros now) {
  // The guard checks a statement when it is prepared, so the two kinds of writes share none.
  auto others = std::exchange(statements_, {});
  rehearsing_ = true;
  Result<Written> written = defines ? define(sql, now) : write(sql, now);
  rehearsing_ = false;
  statements_ = std::move(others);
  return written;
}

Result<bool> Tables::has_row(const Sql& query) {
  const auto find = [&]() -> Result<bool> {
    DUNLIN_ASSIGN(storage::Statement select, store_->db().compile(query.text));
    for (std::size_t i = 0; i < query.values.size(); ++i)
      bind_value(select, static_cast<int>(i + 1), query.values[i]);
    return select.step();
  };
  guard_.resume();
  const Result<bool> found = find();
  guard_.leave();
  return found.ok() ? found : guard_.explain(found.error());
}

Result<Written> Tables::transact(const NextStatement& next, UtcMicros now) {
  DUNLIN_TRY(check_complete());
  DUNLIN_TRY(begin(Scope::rows));
  const auto run_statements = [&]() -> Result<void> {
    while (true) {
      DUNLIN_ASSIGN(const std::optional<Sql> sql,
                    next({.rows = std::exchange(running_.changed_rows, 0),
                          .returned = std::exchange(running_.returned, {})}));
      if (!sql) return {};
      DUNLIN_TRY(run_as_user(*sql));
    }
  };
  return finish(record(run_statements, "", now));
}

Result<void> Tables::run_as_user(const Sql& sql) {
  const storage::HeapWatch heap;
  guard_.set_administrator(sql.administers);
  Result<void> done = run(sql);
  if (done.ok() && scope_ == Scope::rows) done = check_end(sql);
  if (done.ok()) return {};
  DUNLIN_TRY(storage::HeapWatch::outcome());
  return guard_.explain(as_error_of_write(store_->db().raw(), done.error()));
}

Result<Change> Tables::record(std::span<const Sql> statements, UtcMicros now) {
  const auto run_statements = [&]() -> Result<void> {
    for (const Sql& sql : statements) DUNLIN_TRY(run_as_user(sql));
    return {};
  };
  return record(run_statements, statements.empty() ? "" : statements.front().user, now);
}

Result<Change> Tables::record(const std::function<Result<void>()>& run_statements,
                              const std::string& user, UtcMicros now) {
  sqlite3* db = store_->db().raw();
  // Foreign keys are off at all other times, because rows of other nodes are never refused.
  const bool foreign_keys = store_->schema().has_foreign_keys();
  if (foreign_keys)
    sqlite3_db_config(db, SQLITE_DBCONFIG_ENABLE_FKEY, int{running_.foreign_keys}, nullptr);
  guard_.enter(&running_.recorder.emplace(db, store_->schema()), rehearsing_);
  const Result<void> done = run_statements();
  guard_.leave();
  sqlite3_db_config(db, SQLITE_DBCONFIG_ENABLE_FKEY, 0, nullptr);
  Recorder::Rows rows = std::move(running_.recorder->rows());
  running_.recorder.reset();
  DUNLIN_TRY(done);

  DUNLIN_TRY(choose_log(rows));
  DUNLIN_ASSIGN(const std::uint32_t log, store_->number_of(self_.log));
  DUNLIN_ASSIGN(const std::int64_t used, store_->used_by(self_.log.node));
  LocalChange local(*store_, self_, log);
  DUNLIN_TRY(local.read(std::move(rows)));
  // While SQLite counts an orphan, a later part of a script may still insert its parent.
  if (foreign_keys && !running_.allows_orphans && !counts_orphans(db))
    DUNLIN_TRY(local.check_foreign_keys());
  DUNLIN_TRY(local.record_user(user));
  DUNLIN_ASSIGN(Change change, local.build(now));
  DUNLIN_TRY(check_quota(used, change));
  if (own_entry_waits_ && changes_a_counter(change))
    return {Errc::backpressure,
            "this node cannot change a counter while an earlier write of its own waits for a"
            " table or a column; see `dunlin status`"};
  return change;
}

// Selects the log for a write by the tables that it changes.
Result<void> Tables::choose_log(const Recorder::Rows& rows) {
  if (rows.empty()) return {};
  const Table& first = *rows.begin()->second.table;
  for (const auto& [place, row] : rows) {
    if (row.table->track() == first.track()) continue;
    return {Errc::invalid_argument, "one write cannot change both " + first.name + " and " +
                                        row.table->name + ", because devices get only one of them"};
  }
  self_.log.track = first.track();
  return {};
}

Result<bool> Tables::control(std::string_view statement) {
  const std::vector<sql::Word> words = sql::words_of(statement, 4);
  if (is(words, 0, "begin") || is(words, 0, "commit") || is(words, 0, "end")) {
    const bool begins = is(words, 0, "begin");
    if (words.size() > 3) return false;
    if (std::exchange(running_.begun, begins) != begins) return true;
    return {Errc::invalid_argument, "each BEGIN needs one COMMIT in the same write"};
  }
  // A dump of SQLite has these statements for its own counters and statistics.
  const bool own_table = is(words, 2, "sqlite_sequence") || is(words, 2, "sqlite_stat1");
  if (is(words, 0, "analyze") || (own_table && (is(words, 0, "insert") || is(words, 0, "delete"))))
    return true;
  // Foreign keys are always checked at the end of a write.
  if (is(words, 0, "pragma") && is(words, 1, "defer_foreign_keys")) return true;
  if (!is(words, 0, "pragma") || !is(words, 1, "foreign_keys") || words.size() < 4) return false;
  const std::string& value = words[3].text;
  running_.foreign_keys = value == "on" || value == "1" || value == "true" || value == "yes";
  if (!running_.foreign_keys && value != "off" && value != "0" && value != "false" && value != "no")
    return {Errc::invalid_argument, "PRAGMA foreign_keys is ON or OFF"};
  running_.allows_orphans = running_.allows_orphans || !running_.foreign_keys;
  if (running_.recorder)
    sqlite3_db_config(store_->db().raw(), SQLITE_DBCONFIG_ENABLE_FKEY, int{running_.foreign_keys},
                      nullptr);
  return true;
}

Result<void> Tables::check_end(const Sql& sql) {
  if (running_.begun)
    return {Errc::invalid_argument,
            "BEGIN lacks its COMMIT; a write is one transaction, so send"
            " all its statements together"};
  if (const std::size_t used = std::exchange(running_.parameters, 0); used != sql.values.size())
    return {Errc::invalid_argument, "the statement has " + count_of(used, "parameter") +
                                        ", but got " + count_of(sql.values.size(), "value") + ": " +
                                        sql.text};
  if (counts_orphans(store_->db().raw())) return orphan_error();
  return {};
}

// Executes each statement of `sql` in order. Stops at one that lacks values; see check_end().
Result<void> Tables::run(const Sql& sql) {
  const bool spells_times = std::ranges::any_of(sql.values, [](const Value& each) {
    return each.kind == Value::Kind::text && query::spells_time(each.bytes);
  });
  for (std::string_view rest = without_blanks(sql.text); !rest.empty();) {
    // Most writes are one known statement, whose end needs no search.
    const std::string_view first = statements_.contains(rest) ? rest : sql::first_statement(rest);
    if (first.empty()) break;  // only an SQL comment was left
    const auto length = static_cast<std::size_t>(first.data() - rest.data()) + first.size();
    rest = without_blanks(rest.substr(length));
    auto known = spells_times ? statements_.end() : statements_.find(first);
    std::optional<Prepared> once;  // a statement that is not cached
    if (known == statements_.end()) {
      DUNLIN_ASSIGN(const bool handled, control(first));
      if (handled) continue;
      if (statements_.size() >= kStatementsMax) statements_.clear();
      bool may_cache = false;
      DUNLIN_ASSIGN(Prepared prepared, prepare(first, sql, may_cache));
      if (may_cache && !spells_times)
        known = statements_.emplace(first, std::move(prepared)).first;
      else
        once = std::move(prepared);
    }
    Prepared& prepared = once ? *once : known->second;
    sqlite3_stmt* raw = prepared.statement.raw();
    const auto parameters = static_cast<std::size_t>(sqlite3_bind_parameter_count(raw));
    running_.parameters = std::max(running_.parameters, parameters);
    if (running_.parameters > sql.values.size()) break;
    for (std::size_t i = 0; i < parameters; ++i) {
      bind_value(prepared.statement, static_cast<int>(i + 1), sql.values[i]);
    }
    DUNLIN_TRY(run(prepared));
  }
  return {};
}

Result<Tables::Prepared> Tables::prepare(std::string_view statement, const Sql& sql,
                                         bool& may_cache) {
  storage::Sandbox& db = store_->db();
  (void)guard_.take_updated();  // SQLite may have prepared an earlier statement again
  DUNLIN_ASSIGN(std::string text, query::in_sqlite_spelling(std::string(statement)));
  Result<storage::Statement> compiled = db.compile(text);
  const bool reads = !compiled.ok() && needs_readings(db);
  if (!compiled.ok() && !reads) return compiled.error();
  DUNLIN_ASSIGN(sql::Tree tree, sql::Tree::statement(text));
  std::optional<InsertForm> insert = insert_form(tree);
  const SqlValues given = parameters_of(sql);
  DUNLIN_ASSIGN(query::RewrittenSql times, convert_times(*store_, std::move(tree), given));
  if (!times.statement.empty()) text = times.statement;
  if (reads) {
    DUNLIN_ASSIGN(const sql::Tree converted, sql::Tree::statement(text));
    DUNLIN_ASSIGN(text, with_readings(converted, sql));
    // The queries of readings have taken their views with them.
    if (!times.views.empty()) {
      DUNLIN_ASSIGN(sql::Tree rest, sql::Tree::statement(text));
      DUNLIN_ASSIGN(times, convert_times(*store_, std::move(rest), given));
    }
  }
  if (!times.views.empty()) {
    return {Errc::invalid_argument, "a write cannot convert the times in the view " +
                                        times.views.begin()->first + "; write out its query"};
  }
  if (reads || text != statement) {
    (void)guard_.take_updated();
    compiled = db.compile(text);
  }
  if (!compiled.ok()) return compiled.error();
  // The guard does not see a cached statement, and the next user may have fewer rights.
  may_cache = !guard_.take_administered() && !reads &&
              (!times.has_times || sqlite3_bind_parameter_count(compiled->raw()) == 0);
  return Prepared{*std::move(compiled), {guard_.take_updated(), std::move(insert)}};
}

// Returns a query with the same result that does not need the readings. `parameters` is the highest
// number of its parameters.
Result<std::string> Tables::select_readings(const std::string& query, std::size_t parameters,
                                            const Sql& sql) {
  storage::Sandbox& db = store_->db();
  if (!read_readings_ || db.prepare(query).ok() || !needs_readings(db)) return query;
  std::set<std::string> changed = running_.changed;
  for (const auto& [place, row] : running_.recorder->rows()) changed.insert(row.table->name);
  std::string reach = query;  // with the text of each view that it uses
  for (std::set<std::string> seen;;) {
    const auto& views = store_->schema().views();
    const auto next = std::ranges::find_if(views, [&](const View& view) {
      return mentions(reach, view.name) && seen.insert(view.name).second;
    });
    if (next == views.end()) break;
    reach += "\n" + next->text;
  }
  for (const std::string& name : changed) {
    if (mentions(reach, name))
      return {Errc::invalid_argument, "a query of readings cannot see what the same write did to " +
                                          name + "; make two writes"};
  }
  running_.parameters = std::max(running_.parameters, parameters);
  SqlValues values = parameters_of(sql);
  values.resize(std::min(values.size(), parameters));
  DUNLIN_ASSIGN(SqlResult result, read_readings_(query, values));
  if (result.truncated)
    return {Errc::too_large, "a query of readings in a write has more than 10,000 rows; narrow it"};
  std::string select, rows;
  for (std::size_t i = 0; i < result.columns.size(); ++i) {
    select += std::string(i == 0 ? "SELECT" : ",") + " dunlin_cell(" +
              std::to_string(running_.readings.size()) + ", dunlin_row.key, " + std::to_string(i) +
              ") AS " + double_quoted(result.columns[i]);
  }
  for (std::size_t i = 0; i < result.rows.size(); ++i) rows += i == 0 ? "0" : ",0";
  running_.readings.push_back(std::move(result));
  return select + " FROM json_each('[" + rows + "]') dunlin_row WHERE true ";
}

Result<std::string> Tables::with_readings(const sql::Tree& statement, const Sql& sql) {
  sql::Node& root = statement.root();
  (void)number_parameters(root);
  std::vector<sql::Node*> queries = inner_queries(root);
  // The query of an INSERT takes the common tables of the statement with it.
  const bool inserts_query = std::ranges::count(queries, root.child(sql::Role::query)) > 0;
  std::string with;
  std::size_t of_with = 0;
  if (inserts_query) {
    queries = {root.child(sql::Role::query)};
    DUNLIN_ASSIGN(with, statement.print());
    with.resize(sql::verb_of(with).begin);
    for (sql::Node* const common : root.children(sql::Role::common))
      of_with = std::max(of_with, number_parameters(*common));
  }
  for (sql::Node* const query : queries) {
    const std::size_t parameters = std::max(of_with, number_parameters(*query));
    DUNLIN_ASSIGN(const std::string text, statement.print(*query));
    DUNLIN_ASSIGN(std::string rows, select_readings(with + text, parameters, sql));
    query->respell({std::move(rows)});
  }
  DUNLIN_ASSIGN(const std::string text, statement.print());
  return text.substr(with.size());
}

// Executes one statement, and keeps the rows that it returns.
Result<void> Tables::run(Prepared& prepared) {
  sqlite3_stmt* const raw = prepared.statement.raw();
  running_.recorder->begin_statement(prepared.assignments);
  SqlResult result;
  std::size_t bytes = 0;
  while (bytes <= kReturnedBytesMax) {
    const Result<bool> more = prepared.statement.step();
    if (!more.ok()) return storage::in_plain_words(sqlite3_db_handle(raw), more.error());
    if (!*more) break;
    SqlValues& row = result.rows.emplace_back();
    for (int i = 0; i < sqlite3_column_count(raw); ++i) {
      Value value = read_value(sqlite3_column_value(raw, i));
      if (value.kind == Value::Kind::text && !is_utf8(value.bytes)) value.kind = Value::Kind::blob;
      bytes += value.bytes.size() + sizeof value.number + 1;
      row.push_back(to_sql_value(std::move(value)));
    }
  }
  prepared.statement.reset();
  DUNLIN_TRY(running_.recorder->check());
  if (sqlite3_stmt_readonly(raw) == 0) {
    running_.changes = sqlite3_changes64(sqlite3_db_handle(raw));
    running_.changed_rows += static_cast<std::size_t>(*running_.changes);
  }
  for (int i = 0; i < sqlite3_column_count(raw); ++i)
    bytes += result.columns.emplace_back(sqlite3_column_name(raw, i)).size();
  if (bytes > kReturnedBytesMax)
    return {Errc::too_large, "a statement of the write returns more than 96 KiB"};
  // The statements that check IF REVISION call an internal function, and return nothing of use.
  if (!result.columns.empty() && !result.columns.front().starts_with("dunlin_"))
    running_.returned = std::move(result);
  return {};
}

}  // namespace dunlin::tables
