#pragma once

#include <string>
#include <vector>

#include "dunlin/result.h"

namespace dunlin::host {

// An external program with its arguments. No shell is involved.
struct Command {
  std::vector<std::string> argv;      // program from PATH, /usr/sbin or /sbin, and arguments
  std::vector<std::string> env = {};  // NAME=value pairs, added to the inherited environment
  std::string stdin_text = {};
};

// Returns the path of a program, or `not_found` as run() does.
Result<std::string> find_program(const std::string& name);

// Runs a program and returns its standard output. Returns `not_found` when it is not installed, if
// possible with the Debian package to install; `io` with the tail of its error output when it
// fails.
Result<std::string> run(const Command& command);

// Replaces this process by the program. Returns only on failure.
Error become(const Command& command);

}  // namespace dunlin::host
