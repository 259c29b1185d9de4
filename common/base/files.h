#pragma once

#include <string>

#include "dunlin/result.h"

namespace dunlin {

// Reads a file of at most 1 MiB, such as a /proc entry or a password. Errors: `io`, `not_found`.
Result<std::string> read_small_file(const std::string& path);

// Returns the error message for the current errno.
std::string last_os_error();

}  // namespace dunlin
