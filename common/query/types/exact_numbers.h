#pragma once

#include "common/query/types/types.h"

namespace dunlin::query {

// Returns whether PostgreSQL surely computes an expression in its type `numeric`, and the result
// may have a fraction. The mean of integers is an example.
bool is_exact_fraction(Types& types, const sql::Node& expression);

}  // namespace dunlin::query
