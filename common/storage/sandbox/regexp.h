#pragma once

#include <memory>

#include "common/storage/sqlite.h"

namespace re2 {
class RE2;
}

namespace dunlin::storage {

// A regular expression of RE2, with bounded memory. It never backtracks, so its time is linear in
// the length of the text. Thread-safe and cheap to copy.
class Regexp {
 public:
  // A dot also matches a line feed. Returns `invalid_argument` with a text such as "is too long".
  static Result<Regexp> compile(std::string_view pattern);
  // Returns whether the pattern matches anywhere.
  bool search(std::string_view text) const;
  // Returns an upper bound on the steps that search() takes for each byte.
  std::uint64_t cost() const;

 private:
  std::shared_ptr<const re2::RE2> compiled_;
};

// Implements the SQL operator `text REGEXP pattern` (docs/reference/sql.md).
void sql_regexp(sqlite3_context* context, sqlite3_value** arguments);

}  // namespace dunlin::storage
