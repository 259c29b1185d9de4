#pragma once

#include <map>
#include <string>

#include "common/storage/sqlite.h"

// The shared views are rows of `dunlin_views` in tables.db. Each connection makes temporary views
// of them, because SQLite lets a stored view read only the tables of its own file.

namespace dunlin::storage {

// Creates the views of the tables.db that is attached as `schema`. Returns their texts by name.
Result<std::map<std::string, std::string>> create_views(Connection& db, const std::string& schema);
// Drops all temporary views.
Result<void> drop_views(Connection& db);

}  // namespace dunlin::storage
