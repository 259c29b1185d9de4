#pragma once

#include <map>
#include <string>

#include "common/storage/sandbox/sandbox.h"

// The shared views are rows of `dunlin_views` in tables.db. Each connection makes temporary views
// of them, because SQLite lets a stored view read only the tables of its own file.

namespace dunlin::storage {

// Creates the views of the tables.db that is attached as `schema`. Returns their texts by name.
Result<std::map<std::string, std::string>> create_views(Sandbox& db, const std::string& schema);
// Returns the names of its tables and views, each with whether a node with the operator's rights
// has chosen it. Only such a name wins over that of a stream.
Result<std::map<std::string, bool>> shared_names(Connection& db, const std::string& schema);
// Drops the shared views.
Result<void> drop_views(Sandbox& db);

}  // namespace dunlin::storage
