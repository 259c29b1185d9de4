#pragma once

#include <optional>
#include <string>
#include <string_view>

namespace dunlin::query {

// An SQL statement, classified by its first word. A statement that begins with WITH counts as a
// read.
struct Statement {
  enum class Kind {
    reads,    // a query, which Reader runs
    writes,   // changes rows of the replicated tables
    defines,  // changes the schema of the replicated tables
  };
  Kind kind = Kind::reads;
  std::string_view text;  // the SQL without outer blanks, leading comments and final semicolons
};
Statement statement_of(std::string_view sql);

// Rewrites `SELECT min(time), max(time) FROM stream_x WHERE ...` to read only the oldest and newest
// reading. SQLite itself optimises only a lone max(time). Returns nothing if `sql`, which must be
// valid, does not match this pattern.
std::optional<std::string> from_both_ends(std::string_view sql);

}  // namespace dunlin::query
