#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/base/config/mistake.h"
#include "dunlin/result.h"

namespace dunlin::config {

struct Tree;
struct State;

// Names and values of environment variables.
using Environment = std::vector<std::pair<std::string, std::string>>;

// A TOML table that is read strictly. The program asks for every key by name and type; any other
// key is an error. Errors are collected, so that one `check` shows them all in the form
// `file:line: [section] key: what; did you mean "x"?`.
//
// A table shares the document's state and may outlive it. Use a document and its tables from one
// thread at a time.
class Table {
 public:
  // These functions return the value, or `fallback` if the key is absent or invalid. They record an
  // invalid value as a configuration error.
  std::string text(std::string_view key, std::string fallback = "");
  // Reads a text. Records a configuration error if the key is absent or empty.
  std::string required_text(std::string_view key);
  // Reads the path of a file or folder. A relative path counts from the main configuration file, or
  // from the working directory if an environment variable sets it.
  std::string path(std::string_view key, std::string fallback = "");
  std::int64_t integer(std::string_view key, std::int64_t fallback, std::int64_t min,
                       std::int64_t max);
  double real(std::string_view key, double fallback, double min, double max);
  bool boolean(std::string_view key, bool fallback);
  // Reads "200ms", "5s", "1.5h" or "2d". A number without a unit is an error, except 0.
  std::chrono::microseconds duration(std::string_view key, std::chrono::microseconds fallback);
  // Reads a size in bytes, such as "64MiB", "10kB" or 4096.
  std::uint64_t size(std::string_view key, std::uint64_t fallback);
  std::string choice(std::string_view key, std::string fallback,
                     const std::vector<std::string>& allowed);
  // Reads an array of texts. In an environment variable, commas separate the texts.
  std::vector<std::string> texts(std::string_view key);
  // Like texts(), but also accepts a single text in place of the array.
  std::vector<std::string> text_or_texts(std::string_view key);
  // Reads one text or number, or an array of them, and returns each as text. In an environment
  // variable, commas separate them.
  std::vector<std::string> scalars(std::string_view key);
  // Returns whether the key is present. Afterwards the key is no longer reported as unknown.
  bool has(std::string_view key) const;

  Table table(std::string_view key);  // reads a nested table; empty if the key is absent
  std::vector<Table> tables(std::string_view key);  // reads an array of tables, written [[key]]
  // Returns the key-value pairs of a free-form table, such as a column mapping, in file order.
  std::vector<std::pair<std::string, std::string>> text_pairs();
  std::vector<std::string> keys() const;  // in file order

  // Adds the keys of `toml`, which must be valid, where the table lacks them. Arrays of tables get
  // the defaults after their own items. Errors name `origin` as the file. Call it before opening
  // nested tables.
  void add_defaults(std::string_view toml, const std::string& origin);
  // Returns whether only add_defaults() has set this key.
  bool is_default(std::string_view key) const;
  // Returns whether a setting from another machine has given this key its value.
  bool is_remote(std::string_view key) const;
  // Returns whether the table belongs to another machine (Document::from_outline()).
  bool is_foreign() const;
  // Returns the parsed form (tree.h), or null for an absent table.
  Tree* tree() const { return tree_; }

  // Returns all keys and values as one text, to tell whether two tables say the same. The text may
  // contain secrets.
  std::string contents() const;
  // Returns what the files and the environment of the whole document say, without secrets. Another
  // machine can read this text with Document::from_outline().
  const std::string& outline() const;

  // Records an error about a key of this table; `what` describes it.
  void add_error(std::string_view key, const std::string& what,
                 Mistake::Kind kind = Mistake::Kind::other);
  // Records that a value is wrong whatever the other keys say. A gateway refuses such a setting
  // even if it does not know the device's configuration.
  void reject(std::string_view key, const std::string& what);
  // Records an error unless the key has one already, and returns it for a reader that must give up.
  Error give_up(std::string_view key, const std::string& what);
  // Calls `read`, which reads this table. Returns the errors that it records and the table's
  // unknown keys. Document::errors() then has none of these.
  std::vector<Mistake> mistakes_of(const std::function<void()>& read);

 private:
  friend class Document;
  Table(std::shared_ptr<State> state, Tree* tree, std::string path, bool in_array);
  // Returns the member named `key`, or null, and marks the key as known.
  Tree* ask(std::string_view key) const;
  void wrong(std::string_view key, std::string_view wanted, const Tree& found);
  // Returns a mistake at a key. An absent key has the position of its table.
  Mistake mistake_at(std::string_view key, const std::string& what, Mistake::Kind kind) const;
  // Returns a nested table. `member` is null if it is absent.
  Table open(std::string_view key, Tree* member, bool in_array) const;

  std::shared_ptr<State> state_;
  Tree* tree_;        // points into state_; null for an absent table
  std::string path_;  // the table's full name, such as "input.columns"; "" for the root
  bool in_array_;
};

// A configuration file NAME.toml, merged with conf.d/*.toml and then NAME.d/*.toml beside it, in
// name order. A later file replaces single keys and appends to arrays of tables.
//
// Texts may contain ${VAR} and ${VAR:-default}; $${ is a literal ${. A ${VAR} that is neither set
// nor has a default is an error.
//
// Environment variables override keys: DUNLIN_BROKER__URL sets broker.url, DUNLIN_INPUT__0__FILE
// sets file of the first [[input]], DUNLIN_CELLS the top-level cells. An override takes the type
// that the program asks for. An unknown nested variable is an error; an unknown single-level one
// is ignored, because other programs use the prefix, too.
class Document {
 public:
  struct Source {
    std::string path;  // may be empty for a program without a file
    Environment environment;
    // Values from another machine, by keys such as "input.host.interval". They override files and
    // environment, and may not name a path. See apply_settings() in tree.h.
    std::map<std::string, std::string> settings = {};
  };
  // Errors: `not_found`, `io`, or `config` for a syntax error ("file:line:column: what").
  // `syntax_error` then gets the parts of the latter.
  static Result<Document> load(const Source& source, Mistake* syntax_error = nullptr);
  static Result<Document> parse(std::string_view toml, const std::string& name,
                                const Environment& environment);
  // Reads the outline of another machine, and puts `settings` on top. All paths of the document
  // lead nowhere, so that its readers open no file of this machine. Errors: `malformed`.
  static Result<Document> from_outline(std::string_view outline,
                                       const std::map<std::string, std::string>& settings);
  Table& root() { return root_; }
  // Returns all errors so far, including unknown keys. Call it after asking for all keys.
  std::vector<Mistake> mistakes();
  // Returns the text of each.
  std::vector<std::string> errors();

  struct Value {
    std::string key, text;  // as a setting would have them
    std::string source;     // a file, an environment variable, or "setting KEY"
  };
  std::vector<Value> values() const;  // in file order

 private:
  Document(Tree tree, const Environment& environment);

  std::shared_ptr<State> state_;
  Table root_;
};

Environment process_environment();

}  // namespace dunlin::config
