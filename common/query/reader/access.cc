#include "common/query/reader/access.h"

#include "common/base/text/text.h"
#include "common/sql/words.h"
#include "common/storage/sandbox/views.h"

namespace dunlin::query {

namespace {

// Returns whether an SQL function is one of present_*(), which follow renames and replacements.
bool is_present_function(const char* name) {
  return sqlite3_strnicmp(name, "present_", 8) == 0;
}

// Returns whether an SQL function looks up streams or devices itself. The authorizer does not
// learn what such a function reads.
bool reads_on_its_own(const char* function) {
  return is_present_function(function) || sqlite3_stricmp(function, "value_at") == 0;
}

// Returns whether an action needs no more than a partial catalog.
bool suffices(const Catalog& partial, const storage::Sandbox::Action& action) {
  if (action.code == SQLITE_FUNCTION) return !reads_on_its_own(action.second);
  if (action.code == SQLITE_PRAGMA) return false;  // some pragmas list the streams
  if (action.code != SQLITE_READ) return true;

  const std::string table = lower(action.first);
  if (table == "sqlite_master") return true;  // SQLite reads it when a virtual table is declared
  if (partial.tables().contains(table)) return true;
  // A stream is also a table under its plain name, unless that name has a fixed meaning.
  return partial.tables().contains("stream_" + table) && !storage::is_built_in_table(table);
}

// Returns whether an action needs more than the replicated tables.
bool goes_beyond_tables(const storage::Sandbox::Action& action) {
  if (action.code == SQLITE_READ) return sqlite3_stricmp(action.schema, "tables") != 0;
  if (action.code == SQLITE_FUNCTION) return reads_on_its_own(action.second);
  return action.code == SQLITE_PRAGMA;
}

}  // namespace

bool note_action(Access& access, const storage::Sandbox::Action& action) {
  if (access.partial != nullptr && !suffices(*access.partial, action)) return false;
  if (goes_beyond_tables(action)) access.beyond_tables = true;
  const bool reads_column =
      action.code == SQLITE_READ && action.schema != nullptr && action.second != nullptr;
  if (reads_column && access.reads != nullptr)
    access.reads->insert({action.schema, action.first, action.second});
  return true;
}

bool suits_limited_reader(const Access& access, const storage::Sandbox::Action& action) {
  if (action.code == SQLITE_PRAGMA) return false;
  if (access.reads == nullptr) return true;  // the user's statement has compiled, so this is ours
  // The functions present_*() know all devices.
  if (action.code == SQLITE_FUNCTION) return !is_present_function(action.second);
  if (action.code != SQLITE_READ) return true;
  // The rowid of a reading counts the readings of all devices. SQLite itself reads that of
  // sqlite_master when a virtual table is declared.
  const bool is_rowid = sqlite3_stricmp(action.second, "rowid") == 0;
  return !is_rowid || sqlite3_stricmp(action.first, "sqlite_master") == 0;
}

// This asks the compiled program, because the authorizer is not told of each table in a join.
Result<void> check_only_readings(storage::Sandbox& db, const storage::Statement& statement) {
  const Error refused{Errc::untrusted,
                      "you are limited to some devices, so you can read only the tables of "
                      "readings, and device_labels"};
  // A plan of virtual tables follows from the reader's own catalog, and from fixed estimates.
  std::string_view text = sqlite3_sql(statement.raw());
  if (const auto words = sql::words_of(text, 3);
      sql::is(words, 0, "explain") && sql::is(words, 1, "query") && sql::is(words, 2, "plan"))
    text.remove_prefix(words[2].end);
  Result<storage::Statement> program = db.prepare("EXPLAIN " + std::string(text));
  if (!program.ok()) return refused;
  DUNLIN_FOR_EACH_ROW(*program) {
    const std::string_view opcode = program->text(1);
    if (opcode == "OpenRead" || opcode == "ReopenIdx") return refused;
  }
  return {};
}

}  // namespace dunlin::query
