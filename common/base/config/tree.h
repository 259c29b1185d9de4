#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/base/config/table.h"
#include "dunlin/result.h"

namespace dunlin::config {

// A parsed configuration without types of the TOML library, which only tree.cc includes. Each node
// also knows its position in the file and which of its members the program asked for.
struct Tree {
  struct Member;
  enum class Kind : std::uint8_t { table, array, text, integer, real, boolean, other };

  Kind kind = Kind::table;
  std::string file;        // the file or environment variable that set this value
  std::uint32_t line = 0;  // 0 = not from a file
  std::string text;        // of a table, the name by which a setting has selected it
  std::int64_t integer = 0;
  double real = 0;
  bool boolean = false;
  // The value is the text of an environment variable. It is converted when the program reads it.
  bool from_environment = false;
  Kind read_as = Kind::text;       // what the program has asked that text to be
  bool remote = false;             // the value comes from Document::Source::settings
  bool is_default = false;         // the value comes from Table::add_defaults()
  bool optional = false;           // never report this key as unknown
  bool opened = false;             // the program has read this table, so report its unknown keys
  std::vector<Member> members;     // a table's members, in file order
  std::vector<Tree> items;         // an array's items
  std::vector<std::string> known;  // keys that the program asked for
  std::vector<std::string> variables;  // the value of each ${VAR} in the text; may be secret
  std::string replaced;                // of a remote value: the text that the files have there

  Tree* find(std::string_view key);
  void erase(std::string_view key);
  bool is_array_of_tables() const;
  std::string place() const { return line == 0 ? file : file + ":" + std::to_string(line); }
};

struct Tree::Member {
  std::string key;
  Tree value;
};

// Stands for a value that may be secret.
inline constexpr char kHidden[] = "***";

// Returns a text, a number or a boolean as text.
std::string scalar_text(const Tree& tree);
// Splits the text of a variable or setting into the items of a list.
std::vector<std::string> split_commas(std::string_view text);

// State that a document shares with its tables. The tables may outlive the document.
struct State {
  Tree root;
  std::vector<Mistake> errors;
  std::string outline = {};
  bool foreign = false;  // the configuration is that of another machine
};

// Parses TOML. `name` is the file name for error messages. Returns `config` for a syntax error:
// "file:line:column: what". `syntax_error` then gets its parts.
Result<Tree> parse_toml(std::string_view toml, const std::string& name,
                        Mistake* syntax_error = nullptr);

// Merges a later file: tables merge key by key, arrays of tables append, other values are replaced.
void merge(Tree& onto, Tree&& later);

// Sets a.b for every DUNLIN_A__B=value. Sets the top-level a for DUNLIN_A=value if the program asks
// for that key.
void apply_overrides(Tree& root, const Environment& environment, std::vector<Mistake>& errors);

// Sets a.b for every setting "a.b". In [[input]], the second part of a key selects the table by its
// `id`, `preset` or `type`. In [[track]] and [[stream]], it selects the table by its `name`.
// An [[input.register]] goes by the name of its field, and a setting of `field` adds one.
// A part in double quotes may contain dots, as in TOML.
// Adds such a table if none matches. To catch typos, a new [[input]] needs a setting for its
// `type` or `preset`, and a new [[track]] other than "samples" needs a setting that sends a stream
// there.
//
// The keys of an input that does not exist have no effect. They are errors only with
// `reports_absent`, so that a check finds typos.
//
// The setting "input.NAME" replaces, adds or removes a whole table (definition.h). A value that
// equals the outline's, such as "***", keeps the value of the files.
void apply_settings(Tree& root, const std::map<std::string, std::string>& settings,
                    std::vector<Mistake>& errors, bool reports_absent = false);

// Splits the key of a setting into its parts, and joins them again.
std::vector<std::string> split_key(std::string_view key);
std::string join_key(const std::vector<std::string>& parts);
// Returns the name by which settings select a table of [[section]]; "" if it has none.
std::string name_of_table(const std::string& section, Tree& table);

// Writes an outline (docs/internals/management.md, "Configurations").
std::string outline_of(const Tree& root);

// Returns the value of `key` as an outline shows it.
Tree without_secrets(Tree tree, const std::string& key, bool is_first = true);

// Lists the possible secrets below `tree`, each as "SIZE:TEXT". Table::contents() begins with this.
std::string secrets_of(const Tree& tree, const std::string& key = "", bool is_first = true);
// Puts *** in place of a table's possible secrets. `contents` begins with its Table::contents().
std::string without_secrets(std::string_view message, std::string_view contents);

// Replaces ${VAR} and ${VAR:-default} in all texts that come from a file; $${ is a literal ${.
void substitute(Tree& tree, const Environment& environment, std::vector<Mistake>& errors);

}  // namespace dunlin::config
