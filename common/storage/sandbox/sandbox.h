#pragma once

#include <string_view>
#include <vector>

#include "common/storage/sqlite.h"

namespace dunlin::storage {

// A connection for SQL that comes from users or from other nodes. Such SQL runs nowhere else.
//
// It has SQLite's defensive settings, an authorizer, a list of functions (slow_functions.h), and
// limits on values and time. It cannot open other files. Of SQLite's virtual tables, it has only
// those for JSON and the schema.
class Sandbox : public Connection {
 public:
  // What a statement may do.
  enum class Access {
    read,    // read all but the internal tables, and describe the schema
    write,   // read and change the rows of the users' tables
    define,  // also change the schema; only for a scratch database
    own,     // anything; foreign text in it must have passed a check_*() function below
  };
  // A question of SQLite's authorizer. Any of the texts may be null.
  struct Action {
    int code;
    const char *first, *second, *schema;
    const char* refusal;  // why the sandbox denies the action
  };
  struct Rules {
    int value_bytes_max = 256 << 10;  // bounds the time of one call, and the memory of one row
    int pattern_bytes_max = 1000;     // of LIKE and GLOB
    std::function<Access()> access = [] { return Access::read; };
    // Sees each action unless the access is `own`, and may deny further ones by returning false.
    std::function<bool(const Action&)> allows = [](const Action&) { return true; };
    // Ends a running statement by returning true. It is called every few dozen instructions.
    std::function<bool()> expired = [] { return false; };
    std::vector<std::string> functions = {};  // those that the caller adds to the list
  };

  // Restricts a new connection. Register further functions and virtual tables afterwards.
  static Result<Sandbox> enter(Connection connection, Rules rules);
  // Opens an empty database in memory, with the access `define` unless there are `rules`.
  static Result<Sandbox> scratch();
  static Result<Sandbox> scratch(Rules rules);
  void set_rules(Rules rules);

  // Like prepare(), but also refuses a statement that is empty or expands too far.
  Result<Statement> compile(std::string_view sql);
  // Only a literal may have several statements.
  template <std::size_t size>
  Result<void> execute(const char (&literal)[size]) {
    return Connection::execute(literal);
  }
  // Takes the error of the last statement, and leaves out its SQL. Returns `io` for lack of memory,
  // and otherwise `invalid_argument`. It is meant for a scratch database, which has no file to
  // blame.
  Error blame(const Error& error) const;

 private:
  std::shared_ptr<Rules> rules_;
};

// These functions let SQLite decide whether foreign text keeps to its place in one of our
// statements. They run nothing of it. Errors are those of Sandbox::blame().

// Accepts text that is one expression between parentheses, without a parameter.
Result<void> check_expression(const std::string& text);
// Also checks the functions, because SQLite does not ask the authorizer about a DEFAULT.
Result<void> check_default(const std::string& text);
// Accepts what may follow the name in CREATE VIEW.
Result<void> check_view(const std::string& text);

// Returns whether SQL gives a table name in lower case a fixed meaning, such as `samples`, `nodes`,
// `json_each` or `stream_air`. Users cannot give such a name to a new shared table.
bool is_built_in_table(std::string_view name);
// Returns whether a shared table of this name would hide a built-in one. That holds for all of them
// except the tables of log.db, which come first.
bool could_be_hidden(std::string_view name);

}  // namespace dunlin::storage
