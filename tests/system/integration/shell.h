#pragma once

#include <gmock/gmock.h>

#include "tests/system/integration/membership.h"

namespace dunlin {

// Runs a script in bash, with the built programs in PATH and `folder` as the working and home
// directory. Returns all output. If the script fails, the output ends with a text such as "exit 2".
inline std::string run_shell(const test::TempDir& folder, const std::string& script) {
  const std::string programs = std::filesystem::path(test::built_program("dunlin")).parent_path();
  const std::string output = folder.write("shell.out", "");
  const auto code = test::run_program(
      {.program = "bash",
       .args = {"-c", "cd; unset XDG_CONFIG_HOME NO_COLOR; PATH=$0:$PATH\n" + script, programs},
       .env = {"HOME=" + folder.path().string(), "TERM=xterm", "LC_ALL=C.UTF-8"},
       .output_file = output},
      std::chrono::seconds(120));
  return read_file(output) + (code == 0 ? "" : "exit " + std::to_string(code.value_or(-1)));
}

}  // namespace dunlin
