#pragma once

#include "cli/client/target.h"

namespace dunlin::cli {

// Adds advice to the error of a statement if the user made a common error with a name.
Error with_sql_advice(Error error, const std::string& sql, const Target& node);

// Prints a warning if a query treats the time of readings as a text, or reads sqlite_schema. SQLite
// accepts such a query, but its answer is useless.
void warn_of_pitfalls(const std::string& sql, const Target& node);

}  // namespace dunlin::cli
