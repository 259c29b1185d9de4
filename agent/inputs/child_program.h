#pragma once

#include <sys/types.h>

#include <optional>
#include <string>
#include <vector>

#include "common/base/stop_event.h"
#include "dunlin/result.h"

namespace dunlin::agent {

// A program that runs in its own process group, with pipes for its output and an empty standard
// input. It inherits the agent's environment (except DUNLIN_* and variables of the service
// manager), but no file descriptors or blocked signals. We spawn it without fork(), which is not
// safe with the MQTT library.
//
// When the program ends, the remaining processes of its group are killed.
class ChildProgram {
 public:
  // Starts a command: a program, searched in PATH if it has no slash, and its arguments. No shell
  // is involved.
  static Result<ChildProgram> start(const std::vector<std::string>& command);

  ChildProgram(ChildProgram&& other) noexcept;
  ChildProgram& operator=(ChildProgram&&) = delete;
  ~ChildProgram();  // kills the program

  int out() const { return out_.get(); }  // out() and err() are non-blocking
  int err() const { return err_.get(); }
  // Returns a descriptor that becomes readable when the program ends, or -1 on kernels before 5.3.
  // In both cases, pass it to poll(2) with poll_ms() as the timeout.
  int end() const { return end_.get(); }
  int poll_ms() const { return end_.get() < 0 ? 50 : -1; }

  // Returns nothing while the program runs, "" after exit code 0, else a description of the
  // failure.
  std::optional<std::string> ended();

  // Sends SIGTERM to the process group, and SIGKILL 100 ms later. Returns `timeout` if the program
  // is still stuck in the kernel after another 100 ms.
  Result<void> kill();

 private:
  ChildProgram(pid_t pid, FileDescriptor out, FileDescriptor err);

  pid_t pid_;  // -1 = already reaped
  FileDescriptor out_, err_, end_;
};

}  // namespace dunlin::agent
