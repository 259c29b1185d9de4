#include <algorithm>
#include <cstring>

#include "common/base/text.h"
#include "common/base/utf8.h"
#include "common/storage/slow_functions.h"
#include "common/table/local_change.h"
#include "common/table/tables.h"

namespace dunlin::table {

namespace {

constexpr std::size_t kStatementsMax = 100;  // maximum number of prepared statements to cache

constexpr std::size_t kReturnedBytesMax = 96 << 10;

// Translates an SQLite constraint violation into `exists` or `invalid_argument`.
Error as_constraint_error(sqlite3* db, const Error& error) {
  const int code = sqlite3_extended_errcode(db);
  if ((code & 0xff) != SQLITE_CONSTRAINT) return error;
  if (code == SQLITE_CONSTRAINT_PRIMARYKEY || code == SQLITE_CONSTRAINT_UNIQUE)
    return {Errc::exists, sqlite3_errmsg(db), kDuplicateKey};
  return {Errc::invalid_argument, sqlite3_errmsg(db)};
}

std::string_view without_blanks(std::string_view sql) {
  const std::size_t first = sql.find_first_not_of(" \t\r\n;");
  return first == std::string_view::npos ? "" : sql.substr(first);
}

// Returns whether SQL has words that only a gateway with [consensus] understands.
bool speaks_of_consensus(const Sql& sql) {
  const std::vector<std::string_view> statements = split_statements(sql.text);
  return consensus_command(sql.text) ||
         std::any_of(statements.begin(), statements.end(), [](std::string_view each) {
           return split_condition(each).revision.has_value();
         });
}

void answer_with(sqlite3_context* context, std::optional<std::int64_t> value, const char* error) {
  if (value) return sqlite3_result_int64(context, *value);
  sqlite3_result_error(context, error, -1);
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
  Result<Written> written = defines ? define(sql.text, now) : write(sql, now);
  rehearsing_ = false;
  statements_ = std::move(others);
  return written;
}

Result<bool> Tables::has_row(const Sql& query) {
  const auto find = [&]() -> Result<bool> {
    DUNLIN_ASSIGN(storage::Statement select, store_->db().prepare(query.text));
    for (std::size_t i = 0; i < query.values.size(); ++i)
      bind_value(select.raw(), static_cast<int>(i + 1), query.values[i]);
    return select.step();
  };
  guard_.resume();
  const Result<bool> found = find();
  guard_.leave();
  return found.ok() ? found : guard_.explain(found.error());
}

Result<Change> Tables::record(std::span<const Sql> statements, UtcMicros now) {
  sqlite3* db = store_->db().raw();
  running_.changes.reset();
  guard_.enter(&running_.recorder.emplace(db, store_->schema()), rehearsing_);
  Result<void> done;
  for (const Sql& sql : statements) {
    done = run(sql);
    if (!done.ok()) break;
  }
  guard_.leave();
  Recorder::Rows rows = std::move(running_.recorder->rows());
  running_.recorder.reset();
  if (!done.ok()) return guard_.explain(as_constraint_error(db, done.error()));

  DUNLIN_TRY(choose_log(rows));
  DUNLIN_ASSIGN(const std::uint32_t log, store_->number_of(self_.log));
  DUNLIN_ASSIGN(const std::int64_t used, store_->used_by(self_.log.node));
  LocalChange local(*store_, self_, log);
  DUNLIN_TRY(local.read(std::move(rows)));
  if (!statements.empty()) DUNLIN_TRY(local.record_user(statements.front().user));
  DUNLIN_ASSIGN(Change change, local.build(now));
  DUNLIN_TRY(check_quota(used));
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

// Executes each statement of `sql` in order.
Result<void> Tables::run(const Sql& sql) {
  std::size_t used = 0;  // the greatest number of parameters in any statement so far
  for (std::string_view rest = without_blanks(sql.text); !rest.empty();) {
    auto known = statements_.find(rest);
    if (known == statements_.end()) {
      if (statements_.size() >= kStatementsMax) statements_.clear();
      (void)guard_.take_updated();  // SQLite may have prepared an earlier statement again
      DUNLIN_ASSIGN(storage::Statement statement, store_->db().prepare(rest));
      if (!statement.prepared()) break;  // only an SQL comment was left
      DUNLIN_TRY(storage::check_program_size(statement.raw()));
      Assignments assignments{guard_.take_updated(), insert_form(sqlite3_sql(statement.raw()))};
      known =
          statements_.emplace(rest, Prepared{std::move(statement), std::move(assignments)}).first;
    }
    sqlite3_stmt* raw = known->second.statement.raw();
    const auto parameters = static_cast<std::size_t>(sqlite3_bind_parameter_count(raw));
    used = std::max(used, parameters);
    if (used > sql.values.size()) break;
    for (std::size_t i = 0; i < parameters; ++i) {
      bind_value(raw, static_cast<int>(i + 1), sql.values[i]);
    }
    DUNLIN_TRY(run(known->second));
    rest = without_blanks(rest.substr(std::strlen(sqlite3_sql(raw))));
  }
  if (used == sql.values.size()) return {};
  return {Errc::invalid_argument, "the statement has " + count_of(used, "parameter") +
                                      ", but got " + count_of(sql.values.size(), "value") + ": " +
                                      sql.text};
}

// Executes one statement, and keeps the rows that it returns.
Result<void> Tables::run(Prepared& prepared) {
  sqlite3_stmt* const raw = prepared.statement.raw();
  running_.recorder->begin_statement(prepared.assignments);
  SqlResult result;
  std::size_t bytes = 0;
  while (bytes <= kReturnedBytesMax) {
    DUNLIN_ASSIGN(const bool more, prepared.statement.step());
    if (!more) break;
    SqlValues& row = result.rows.emplace_back();
    for (int i = 0; i < sqlite3_column_count(raw); ++i) {
      Value value = read_value(sqlite3_column_value(raw, i));
      if (value.kind == Value::Kind::text && !is_utf8(value.bytes)) value.kind = Value::Kind::blob;
      bytes += value.bytes.size() + sizeof value.number + 1;
      row.push_back(to_sql_value(std::move(value)));
    }
  }
  prepared.statement.reset();
  if (sqlite3_stmt_readonly(raw) == 0) running_.changes = sqlite3_changes64(sqlite3_db_handle(raw));
  for (int i = 0; i < sqlite3_column_count(raw); ++i)
    bytes += result.columns.emplace_back(sqlite3_column_name(raw, i)).size();
  if (bytes > kReturnedBytesMax)
    return {Errc::too_large, "a statement of the write returns more than 96 KiB"};
  // The statements that check IF REVISION call an internal function, and return nothing of use.
  if (!result.columns.empty() && !result.columns.front().starts_with("dunlin_"))
    running_.returned = std::move(result);
  return {};
}

}  // namespace dunlin::table
