#pragma once

#include "cli/commands/node_command.h"

namespace dunlin::cli {

// Prints the answer to a new correction, or with `dry_run` to its preview (docs/reference/http.md,
// "Corrections"). The text says how to undo the correction.
void print_correction(const nlohmann::json& correction, bool dry_run, const std::string& format);

}  // namespace dunlin::cli
