#pragma once

#include <signal.h>

#include <optional>
#include <string>
#include <vector>

#include "common/base/time/time.h"
#include "dunlin/result.h"

namespace dunlin::server {

// Keeps programs running where systemd does not. The constructor takes over the signals and all
// children of this process, which may be process 1. Use it on the main thread.
class Supervisor {
 public:
  static constexpr const char* kPassedFile = "/proc/self/fd/3";

  struct Program {
    std::string name;
    std::vector<std::string> command;  // begins with an absolute path
    std::string folder;                // the working directory
    std::optional<uid_t> user = {};    // also the group
    bool reloads = false;              // gets our SIGHUP
    bool has_environment = true;       // gets our variables, which may hold secrets
    // The program may read this file as kPassedFile, even if its user cannot reach the folder.
    std::string passed_file = {};
  };

  explicit Supervisor(const std::vector<Program>& programs);
  Supervisor(const Supervisor&) = delete;
  ~Supervisor();  // stops the programs, the last one first

  // Starts the programs that are due, and waits for a signal for at most `most`. Returns false
  // after SIGTERM or SIGINT. Returns an error that names a program which has ended or cannot start;
  // later calls start that program again, with back-off.
  Result<bool> step(Duration most);

 private:
  struct Child {
    Program program;
    pid_t pid = 0;  // 0 while it does not run
    Instant start_at = {};
    Duration pause = {};

    Error failed(const std::string& how);
  };

  sigset_t signals_{};
  std::vector<Child> children_;
};

}  // namespace dunlin::server
