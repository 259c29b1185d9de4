#pragma once

#include <memory>

#include "common/inputs/input.h"
#include "common/inputs/intake.h"

namespace dunlin::inputs {

// type = "stdin": reads lines from standard input until its end. Only one [[input]] of an agent
// may have this type. docs/reference/configuration.md describes the keys.
Result<std::unique_ptr<Input>> make_stdin_input(config::Table& table);

// Reads lines from any descriptor. The caller keeps ownership of `fd`; `place` identifies it in
// error messages.
std::unique_ptr<Input> make_lines_input(InputFormat format, int fd, std::string place);

}  // namespace dunlin::inputs
