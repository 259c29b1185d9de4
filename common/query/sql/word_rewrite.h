#pragma once

#include "common/query/sql/operands.h"
#include "common/query/sql/wraps.h"

// A field of numbers may have words, such as an error code. SQLite would sum a word as 0, and sort
// it above all numbers. So the tables make words NULL, except in the sources (shown_words.h) that a
// statement selects, groups by or treats as texts. If it also takes numbers from such a source, we
// add skip_word() there. A statement that takes only numbers stays as it is.

namespace dunlin::query {

struct RewrittenWords {
  RewrittenSql sql;
  WordSources shown;  // for ShownWords::start()
  // The statement reads all its rows before it returns one. If it has met no word by then, it gives
  // the same rows without the changes, which slow a sort down by half.
  bool sorts_first = false;
};

// Takes a valid query and the names of its result columns. Returns `invalid_argument` if its sort
// keys are too long to repeat.
Result<RewrittenWords> rewrite_words(const SqlOutline& outline, Operands& operands,
                                     const std::vector<std::string>& columns);

}  // namespace dunlin::query
