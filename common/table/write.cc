#include <algorithm>
#include <cstring>

#include "common/base/owned.h"
#include "common/base/text.h"
#include "common/storage/slow_functions.h"
#include "common/table/local_change.h"
#include "common/table/tables.h"

namespace dunlin::table {

namespace {

constexpr std::size_t kStatementsMax = 100;  // maximum number of prepared statements to cache

struct DeleteSession {
  void operator()(sqlite3_session* session) const { sqlite3session_delete(session); }
};
struct FreeChangeset {
  void operator()(void* changeset) const { sqlite3_free(changeset); }
};

Error cannot_record(int code) {
  return {Errc::io, std::string("cannot record a write: ") + sqlite3_errstr(code)};
}

// Translates an SQLite constraint violation into `exists` or `invalid_argument`.
Error as_mistake(sqlite3* db, const Error& error) {
  const int code = sqlite3_extended_errcode(db);
  if ((code & 0xff) != SQLITE_CONSTRAINT) return error;
  const bool taken = code == SQLITE_CONSTRAINT_PRIMARYKEY || code == SQLITE_CONSTRAINT_UNIQUE;
  return {taken ? Errc::exists : Errc::invalid_argument, sqlite3_errmsg(db)};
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

}  // namespace

Result<Written> Tables::write(std::span<const Sql> statements, UtcMicros now) {
  DUNLIN_TRY(check_complete());
  DUNLIN_TRY(begin(Scope::rows));
  const Result<Change> change = record(statements, now);
  if (!change.ok() && std::any_of(statements.begin(), statements.end(), speaks_of_consensus))
    return finish(needs_consensus());
  return finish(change);
}

Result<Written> Tables::rehearse(const Sql& sql, bool defines, UtcMicros now) {
  // The guard judges a statement when it is prepared, so the two kinds of writes share none.
  auto others = std::exchange(statements_, {});
  rehearsing_ = true;
  Result<Written> written = defines ? define(sql.text, now) : write(sql, now);
  rehearsing_ = false;
  statements_ = std::move(others);
  return written;
}

Result<Change> Tables::record(std::span<const Sql> statements, UtcMicros now) {
  sqlite3* db = store_->db().raw();
  sqlite3_session* made = nullptr;
  // Create the session, which records changed rows, before preparing any statement. Otherwise
  // SQLite optimises a DELETE without WHERE into a truncation that the session cannot see.
  if (const int code = sqlite3session_create(db, "main", &made); code != SQLITE_OK) {
    return cannot_record(code);
  }
  const std::unique_ptr<sqlite3_session, DeleteSession> session(made);
  sqlite3session_attach(made, nullptr);

  ids_.now = now;
  guard_.enter(made, rehearsing_);
  Result<void> done;
  for (const Sql& sql : statements) {
    done = run(sql);
    if (!done.ok()) break;
  }
  guard_.leave();
  if (!done.ok()) return guard_.explain(as_mistake(db, done.error()));

  int size = 0;
  void* data = nullptr;
  if (const int code = sqlite3session_changeset(made, &size, &data); code != SQLITE_OK) {
    return cannot_record(code);
  }
  const std::unique_ptr<void, FreeChangeset> changeset(data);
  sqlite3session_enable(made, 0);
  DUNLIN_ASSIGN(const std::uint32_t log, store_->number_of(self_.log));
  LocalChange change(*store_, self_, log);
  DUNLIN_TRY(change.read({static_cast<const std::uint8_t*>(data), static_cast<std::size_t>(size)}));
  if (!statements.empty()) DUNLIN_TRY(change.record_user(statements.front().user));
  return change.build(now);
}

// Executes each statement of `sql` in order.
Result<void> Tables::run(const Sql& sql) {
  std::size_t used = 0;  // the greatest number of parameters in any statement so far
  for (std::string_view rest = without_blanks(sql.text); !rest.empty();) {
    auto known = statements_.find(rest);
    if (known == statements_.end()) {
      if (statements_.size() >= kStatementsMax) statements_.clear();
      DUNLIN_ASSIGN(storage::Statement statement, store_->db().prepare(rest));
      if (!statement.prepared()) break;  // only an SQL comment was left
      DUNLIN_TRY(storage::check_program_size(statement.raw()));
      known = statements_.emplace(std::string(rest), std::move(statement)).first;
    }
    sqlite3_stmt* raw = known->second.raw();
    const auto parameters = static_cast<std::size_t>(sqlite3_bind_parameter_count(raw));
    used = std::max(used, parameters);
    if (used > sql.values.size()) break;
    for (std::size_t i = 0; i < parameters; ++i) {
      bind_value(raw, static_cast<int>(i + 1), sql.values[i]);
    }
    DUNLIN_TRY(known->second.run());
    rest = without_blanks(rest.substr(std::strlen(sqlite3_sql(raw))));
  }
  if (used == sql.values.size()) return {};
  return {Errc::invalid_argument, "the statement has " + count_of(used, "parameter") +
                                      ", but got " + count_of(sql.values.size(), "value") + ": " +
                                      sql.text};
}

}  // namespace dunlin::table
