#pragma once

#include "common/inputs/input.h"

namespace dunlin::inputs {

// type = "file": reads a file, with constant memory. After a restart it continues after the last
// line in the log, even if the file was renamed. If the file was rewritten, it stores the readings
// whose time and values are not in the log yet. A name with * or ? is a pattern for many files.
//
// A malformed line is reported as "file:line" and skipped. A malformed value is reported and
// becomes missing. run() returns an error when the file or a column of CSV is missing.
// docs/reference/configuration.md describes the keys.
Result<std::unique_ptr<Input>> make_file_input(config::Table& table, const std::string& format,
                                               const std::string& stream_default);

}  // namespace dunlin::inputs
