#include "common/storage/sandbox.h"

#include "common/base/text.h"
#include "common/storage/regexp.h"

namespace dunlin::storage {

namespace {

// The functions that foreign SQL may call. Each name has a space on both sides. Some exist only in
// newer versions of SQLite, or only on connections that register them.
constexpr std::string_view kAllowedFunctions =
    // scalar
    " abs char coalesce concat concat_ws format glob hex if ifnull iif instr length like likelihood"
    " likely lower ltrim max min nullif octet_length printf quote random randomblob regexp replace"
    " round rtrim sign soundex sqlite_source_id sqlite_version substr substring trim typeof unhex"
    " unicode unlikely upper zeroblob changes last_insert_rowid"
    // aggregate and window
    " avg count group_concat string_agg sum total cume_dist dense_rank first_value lag last_value"
    " lead nth_value ntile percent_rank rank row_number"
    // date and time
    " current_date current_time current_timestamp date datetime julianday strftime time timediff"
    " unixepoch"
    // mathematics
    " acos acosh asin asinh atan atan2 atanh ceil ceiling cos cosh degrees exp floor ln log log10"
    " log2 mod pi pow power radians sin sinh sqrt tan tanh trunc"
    // JSON
    " -> ->> json json_array json_array_length json_error_position json_extract json_group_array"
    " json_group_object json_insert json_object json_patch json_pretty json_quote json_remove"
    " json_replace json_set json_type json_valid"
    // SQLite calls these in ALTER TABLE, and hides them from all other statements.
    " sqlite_rename_column sqlite_rename_quotefix sqlite_rename_table sqlite_rename_test"
    // Dunlin's own
    " days hours minutes now present_definition present_name present_node"
    " present_stream time_of time_text"
    " value_at"
    " dunlin_cell dunlin_expect dunlin_id dunlin_null_id dunlin_touch ";

constexpr std::string_view kLogTables =
    " history_chunks history_coverage history_derived history_gaps history_index history_ranges"
    " history_copies history_series history_tags log_spans sqlite_sequence"
    " anchored_spans anchors boot_spans forks logs meta nodes quarantine revocations segments"
    " log_presence streams ";
constexpr std::string_view kVirtualTables = " samples latest series json_each json_tree ";

bool is_listed(std::string_view list, std::string_view name) {
  return name.find(' ') == name.npos && list.find(' ' + lower(name) + ' ') != list.npos;
}

// Replaces a function whose answer depends on earlier statements of the connection. These belong to
// other clients, so the answer would be a plausible but unrelated number.
void refuse_outside_write(sqlite3_context* context, int, sqlite3_value**) {
  sqlite3_result_error(context,
                       "last_insert_rowid() and changes() work only inside a write, after its"
                       " INSERT, UPDATE or DELETE; or end that statement with RETURNING",
                       -1);
}

}  // namespace

Result<void> enter_sandbox(Connection& connection) {
  sqlite3* const db = connection.raw();
  // Double-quoted strings are off, or SQLite would take a mistyped "column name" for a text.
  for (const int setting : {SQLITE_DBCONFIG_TRUSTED_SCHEMA, SQLITE_DBCONFIG_ENABLE_LOAD_EXTENSION,
                            SQLITE_DBCONFIG_ENABLE_FTS3_TOKENIZER, SQLITE_DBCONFIG_WRITABLE_SCHEMA,
                            SQLITE_DBCONFIG_DQS_DML, SQLITE_DBCONFIG_DQS_DDL}) {
    if (sqlite3_db_config(db, setting, 0, nullptr) != SQLITE_OK)
      return sqlite_error(db, "cannot restrict a connection");
  }
  const char* modules[] = {"json_each", "json_tree", nullptr};
  const auto authorize = [](void*, int action, const char*, const char* name, const char*,
                            const char*) {
    return sandbox_allows(action, name) ? SQLITE_OK : SQLITE_DENY;
  };
  const auto refuse = [db](const char* name) {
    return sqlite3_create_function(db, name, 0, SQLITE_UTF8, nullptr, refuse_outside_write, nullptr,
                                   nullptr);
  };
  if (sqlite3_db_config(db, SQLITE_DBCONFIG_DEFENSIVE, 1, nullptr) != SQLITE_OK ||
      sqlite3_drop_modules(db, modules) != SQLITE_OK ||
      sqlite3_set_authorizer(db, authorize, nullptr) != SQLITE_OK ||
      refuse("last_insert_rowid") != SQLITE_OK || refuse("changes") != SQLITE_OK)
    return sqlite_error(db, "cannot restrict a connection");
  return register_regexp(connection);
}

bool sandbox_allows(int action, const char* name) {
  return action != SQLITE_FUNCTION || (name != nullptr && is_listed(kAllowedFunctions, name));
}

bool is_built_in_table(std::string_view name) {
  return is_listed(kLogTables, name) || could_be_hidden(name);
}

bool could_be_hidden(std::string_view name) {
  return is_listed(kVirtualTables, name) || name.starts_with("stream_") ||
         name.starts_with("pragma_");
}

}  // namespace dunlin::storage
