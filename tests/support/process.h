#pragma once

#include <sys/types.h>

#include <chrono>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "dunlin/result.h"

namespace dunlin::test {

// Returns the path of a program: `name` if it has a slash, else searched in PATH, /usr/sbin and
// /sbin.
std::optional<std::string> find_program(const std::string& name);

// Returns the path of a built program. Looks first in $DUNLIN_TEST_PROGRAMS, if set, which may hold
// a cross-compiled agent.
std::string built_program(const std::string& name);

// A program that a test runs. The destructor kills it by its pid and reaps it.
class ChildProcess {
 public:
  struct Options {
    std::string program = {};            // a path, or a name to search in PATH
    std::vector<std::string> args = {};  // the arguments after the program's name
    std::vector<std::string> env = {};   // NAME=value, on top of our own environment
    std::string output_file = {};        // stdout and stderr, appended; "" = /dev/null
    bool stdin_pipe = false;             // if false, stdin is /dev/null
  };

  static Result<ChildProcess> start(const Options& options);

  ChildProcess() = default;
  ~ChildProcess();
  ChildProcess(ChildProcess&& other) noexcept;
  ChildProcess& operator=(ChildProcess&& other) noexcept;

  pid_t pid() const { return pid_; }
  bool running();  // reaps a child that has ended

  // Sends a signal; does nothing once the child has ended.
  void kill(int signal);
  // Returns the exit code (128 + N for signal N), or nothing if the child still runs after
  // `deadline`.
  std::optional<int> wait(std::chrono::milliseconds deadline);

  bool write_stdin(std::string_view text);
  void close_stdin();

 private:
  pid_t pid_ = -1;
  int stdin_fd_ = -1;
  std::optional<int> exit_code_;
};

// Runs a program to its end. Returns its exit code, or nothing if it did not start or took too
// long.
std::optional<int> run_program(const ChildProcess::Options& options,
                               std::chrono::milliseconds deadline = std::chrono::seconds(120));

}  // namespace dunlin::test
