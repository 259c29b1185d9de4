#pragma once

#include <signal.h>
#include <sys/wait.h>

#include <filesystem>

#include "tests/support/process.h"

namespace dunlin::test {

// Replaces the folder `to` with a copy of `from`. The servers stand still meanwhile, so the copy is
// what a snapshot of the file system would be.
inline Result<void> copy_snapshot(const std::string& from, const std::string& to,
                                  const std::vector<ChildProcess*>& servers = {}) {
  for (ChildProcess* server : servers) {
    siginfo_t stopped{};
    server->kill(SIGSTOP);
    if (server->running()) ::waitid(P_PID, static_cast<id_t>(server->pid()), &stopped, WSTOPPED);
  }
  std::filesystem::remove_all(to);
  const std::optional<int> code = run_program({.program = "cp", .args = {"-a", from, to}});
  for (ChildProcess* server : servers) server->kill(SIGCONT);
  if (code != 0) return {Errc::io, "cannot copy " + from};
  return {};
}

}  // namespace dunlin::test
