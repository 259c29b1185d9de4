#pragma once

#include <functional>
#include <string>
#include <vector>

#include "common/daemon/program.h"
#include "common/inputs/input.h"

namespace dunlin::inputs {

// Implements the command `test`. Runs the inputs until each has given its first readings, or feeds
// them a message. Stores nothing, and passes the lines that describe the result to `print`.
//
// Returns whether each input gave readings or dropped them on purpose, without any error. Skips an
// input whose source has another reader. Returns `invalid_argument` if the options select no input.
// Leaves the thread of a hanging input behind.
Result<bool> try_inputs(std::vector<ConfiguredInput> inputs, const daemon::TestOptions& options,
                        const std::function<void(const std::string& line)>& print);

}  // namespace dunlin::inputs
