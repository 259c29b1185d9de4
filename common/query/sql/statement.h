#pragma once

#include <functional>
#include <optional>
#include <string>
#include <string_view>

namespace dunlin::query {

enum class StatementKind {
  reads,    // a query, which Reader runs
  writes,   // changes rows of the replicated tables
  defines,  // changes the schema of the replicated tables
};
// Classifies the first statement of `sql` by its verb, which may follow a WITH clause. This only
// chooses the connection. SQLite cannot do it, because it does not know our additions to SQL. A
// Reader still asks SQLite, and refuses every statement that is not read-only.
StatementKind kind_of_statement(std::string_view sql);

// Rewrites `SELECT min(time), max(time) FROM stream_x WHERE ...` to read only the oldest and newest
// reading. SQLite itself optimises only a lone max(time). Returns nothing if `sql`, which must be
// valid, does not match this pattern.
std::optional<std::string> from_both_ends(
    std::string_view sql, const std::function<bool(const std::string& table)>& has_readings);

}  // namespace dunlin::query
