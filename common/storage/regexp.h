#pragma once

#include <functional>
#include <memory>
#include <optional>

#include "common/storage/sqlite.h"

namespace dunlin::storage {

// A compiled regular expression, for callers other than SQL. Immutable and cheap to copy.
class Regexp {
 public:
  // Takes the patterns of REGEXP. Returns `invalid_argument` with a text such as "lacks a )".
  static Result<Regexp> compile(std::string_view pattern);
  // Returns whether the pattern matches anywhere, or nothing as soon as `expired` returns true.
  std::optional<bool> search(std::string_view text, const std::function<bool()>& expired) const;

 private:
  struct Program;
  std::shared_ptr<const Program> program_;
};

// Implements the SQL operator `text REGEXP pattern`, which is true if the pattern matches anywhere
// in the text. It never backtracks, so its time is linear in the length of the text.
// docs/reference/sql.md describes the patterns. Fails as soon as `expired` returns true.
void sql_regexp(sqlite3_context* context, sqlite3_value** arguments,
                const std::function<bool()>& expired);

}  // namespace dunlin::storage
