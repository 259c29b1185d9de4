#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/storage/sandbox/sql_words.h"
#include "common/storage/sqlite.h"

// Functions that look at the text of SQL statements.

namespace dunlin::tables {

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

// One statement, split at a final `IF REVISION 7` or `IF REVISION ?2`.
struct Conditional {
  std::string_view statement;
  std::optional<std::string_view> revision = {};  // the text after IF REVISION
};
Conditional split_condition(std::string_view statement);

// Returns the lower-case words after CONSENSUS, if the SQL begins with that word.
std::optional<std::string> consensus_command(std::string_view sql);

// Returns the expression of each CHECK in a statement that SQLite has accepted.
std::vector<std::string> checks_in(std::string_view sql);
// Returns whether SQL has this name in lower case, outside of its texts.
bool mentions(std::string_view sql, std::string_view name);
// Returns the SQL from the word `first` to the word before `end`.
std::string_view text_of(std::string_view sql, const std::vector<storage::Word>& words,
                         std::size_t first, std::size_t end);
// Returns a name that contains no quotes as SQL needs it: in quotes if it is a keyword.
std::string sql_name(const std::string& name);
// Returns names that contain no quotes as `"a", "b"`.
std::string quoted_list(const std::vector<std::string>& names);

}  // namespace dunlin::tables
