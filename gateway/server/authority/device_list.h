#pragma once

#include "common/security/certificate.h"

namespace dunlin::server {

// Returns the members that a command names: `model` alone, or one like it for each line NAME or
// NAME,CELL of the file `list`. Skips empty lines and a header. Returns `invalid_argument` with the
// line for a repeated name, and for a name that cannot be that of a file.
Result<std::vector<security::Member>> listed_members(const security::Member& model,
                                                     const std::string& list);

}  // namespace dunlin::server
