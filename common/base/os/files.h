#pragma once

#include <string>

#include "dunlin/result.h"

namespace dunlin {

// Reads a file of at most 1 MiB, such as a /proc entry or a password. Errors: `io`, `not_found`.
Result<std::string> read_small_file(const std::string& path);
// Overwrites a small file in place, without waiting for the disk. A full disk does not prevent it,
// and a reader never finds the file empty. Does not truncate the file, so the tail of a longer old
// text remains. A new file gets `mode`.
Result<void> overwrite_small_file(const std::string& path, std::string_view text,
                                  unsigned mode = 0600);

// Returns the error message for the current errno.
std::string last_os_error();
// Returns the error for the current errno, with the path: `not_found`, `storage_full` or `io`.
Error os_error(const std::string& path);

// Waits until the entries of a folder are on the disk. Returns the errors of os_error().
Result<void> sync_folder(const std::string& path);
// Like sync_folder(), for the folder that contains `file`.
Result<void> sync_folder_of(const std::string& file);

// Returns the value of an environment variable, or "" if it is not set.
std::string environment_variable(const char* name);

}  // namespace dunlin
