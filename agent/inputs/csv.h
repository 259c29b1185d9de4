#pragma once

#include <memory>

#include "agent/inputs/input.h"

namespace dunlin::agent {

// type = "csv": reads a file, with constant memory. After a restart it continues after the last
// row in the log, even if the file was renamed. If the file was rewritten, it stores the rows
// whose time and values are not in the log yet.
//
// A malformed row is reported as "file:line" and skipped. A malformed value is reported and
// becomes missing. run() returns an error when the file or a column is missing.
// docs/guides/inputs.md describes the keys.
Result<std::unique_ptr<Input>> make_csv_input(config::Table& table);

}  // namespace dunlin::agent
