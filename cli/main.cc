#include <poll.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>

#include <sqlite3.h>
#include "cli/commands/commands.h"
#include "common/node/transport/mqtt/proxy.h"
#include "gateway/formulas/value.h"

namespace {

// Ends the program only if nobody reads its output any more, as in `dunlin reading tail | head`.
// OpenSSL raises the same signal when a server has hung up, and that must become an error message.
void on_broken_pipe(int) {
  const int error = errno;
  pollfd output{STDOUT_FILENO, 0, 0};
  if (::poll(&output, 1, 0) > 0) {
    std::signal(SIGPIPE, SIG_DFL);
    std::raise(SIGPIPE);
  }
  errno = error;
}

}  // namespace

int main(int argc, char** argv) {
  std::signal(SIGPIPE, on_broken_pipe);
  dunlin::hide_proxies_from_paho();
  sqlite3_hard_heap_limit64(256 << 20);  // a query may use views that another node has defined
  dunlin::formulas::enable();
  return dunlin::cli::run_dunlin({argv + 1, argv + argc});
}
