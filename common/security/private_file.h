#pragma once

#include <string>
#include <string_view>

#include "dunlin/result.h"

namespace dunlin::security {

// Reads and writes files with secrets, of at most 16 KiB.

// Returns `path` if it is readable. Otherwise returns the path of the copy that systemd provides
// through `LoadCredential=dunlin:FOLDER`, or `path` if there is no such copy. This lets a service
// read secrets owned by another user.
std::string find_private_file(const std::string& path);

// Returns `not_found` if the file does not exist, and `io` if reading fails or the file is readable
// by anyone but its owner.
Result<std::string> read_private_file(const std::string& path);
// Writes a file with mode 0600: flushes it to the disk, then renames it into place.
Result<void> write_private_file(const std::string& path, std::string_view text);
// Like write_private_file(), but returns `exists` if there is a file already. Of several concurrent
// callers one succeeds.
Result<void> create_private_file(const std::string& path, std::string_view text);

}  // namespace dunlin::security
