#pragma once

#include "cli/client/target.h"

namespace dunlin::cli {

// Adds advice to the error of a statement if the user made a common error with a name.
Error with_sql_advice(Error error, const std::string& sql, const Target& node);

// Prints a warning if a query reads sqlite_schema, which does not list the user's tables.
void warn_of_pitfalls(const std::string& sql);

}  // namespace dunlin::cli
