#pragma once

#include <string>

#include "cli/authority/fleet_folder.h"

namespace dunlin::cli {

// Returns the first line of a file, whose mode must be 0600 or stricter. Without a file, asks at
// the terminal and hides the input. Returns `invalid_argument` if there is neither.
Fleet::Passphrase passphrase_from(const std::string& file);
// Reads a new passphrase. At a terminal, prompts twice for confirmation.
Result<std::string> new_passphrase(const std::string& file);

}  // namespace dunlin::cli
