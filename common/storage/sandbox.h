#pragma once

#include <string_view>

#include "common/storage/sqlite.h"

namespace dunlin::storage {

// Prepares a connection for SQL that comes from users or from other nodes. Call it on every such
// connection, before registering its own functions and virtual tables.
//
// Turns on SQLite's defensive settings, removes all virtual table modules but json_each and
// json_tree, adds REGEXP, and installs an authorizer that applies sandbox_allows().
Result<void> enter_sandbox(Connection& db);

// Returns false if an authorizer's action calls a function that is not on the allow-list. `name` is
// the authorizer's second text argument. An authorizer that replaces the sandbox's must ask this
// first, also for our own statements, because they may contain a CHECK from another node.
bool sandbox_allows(int action, const char* name);

// Returns whether SQL gives a table name in lower case a fixed meaning, such as `samples`, `nodes`,
// `json_each` or `stream_air`. Users cannot give such a name to a new shared table.
bool is_built_in_table(std::string_view name);
// Returns whether a shared table of this name would hide a built-in one. That holds for all of them
// except the tables of log.db, which come first.
bool could_be_hidden(std::string_view name);

}  // namespace dunlin::storage
