#pragma once

#include <sys/types.h>

#include <optional>
#include <string>
#include <vector>

#include "common/base/os/stop_event.h"
#include "dunlin/result.h"

namespace dunlin {

// How to start a program.
struct Spawn {
  std::vector<std::string>
      command;  // a program, searched in PATH if it has no slash, and arguments
  std::vector<std::string> environment;  // NAME=value
  int in = -1, out = -1, err = -1;       // the standard streams; -1 stands for /dev/null
  bool own_group = false;                // the program gets a process group of its own
  // The path of a terminal that replaces `out`. It controls a new session, and so a new group.
  std::string terminal = {};
};
// Starts a program without a shell, and returns its process id. The program inherits no other file
// descriptors, and no blocked signals. Does not use fork(), which is not safe with the MQTT
// library.
Result<pid_t> spawn(const Spawn& how);
// Returns the variables of this process, as NAME=value.
std::vector<std::string> own_environment();
// Returns the value of one of them, or "".
std::string own_variable(const std::string& name);
// Hides a variable from a library by putting its name in upper case. The two functions above still
// return the original, so children get it. Safe while other threads call getenv().
void hide_variable(const std::string& name);
// Returns pointers to the texts and a null pointer, as exec() wants them.
std::vector<char*> c_strings(const std::vector<std::string>& texts);

// A program that runs in its own process group, with pipes for its output and an empty standard
// input. It inherits the agent's environment (except DUNLIN_* and variables of the service
// manager).
//
// When the program ends, the remaining processes of its group are killed.
class ChildProgram {
 public:
  enum class Output {
    pipe,
    // A raw pseudo-terminal, on which programs flush each line; a pipe if the system has none. The
    // program gets SIGHUP if this process dies. Reading out() ends with EIO, and not with 0.
    terminal,
  };
  // Starts a command: a program, searched in PATH if it has no slash, and its arguments. No shell
  // is involved.
  static Result<ChildProgram> start(const std::vector<std::string>& command,
                                    Output output = Output::pipe);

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
  // Returns whether ended() has found that a signal killed the program.
  bool was_killed() const { return killed_; }

  // Sends SIGTERM to the process group, and SIGKILL 100 ms later. Returns `timeout` if the program
  // is still stuck in the kernel after another 100 ms.
  Result<void> kill();

 private:
  ChildProgram(pid_t pid, FileDescriptor out, FileDescriptor err);

  pid_t pid_;  // -1 = already reaped
  FileDescriptor out_, err_, end_;
  bool killed_ = false;
};

}  // namespace dunlin
