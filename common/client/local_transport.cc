#include "common/client/local_transport.h"

#include <grp.h>
#include <unistd.h>

#include <cerrno>
#include <filesystem>
#include <thread>

namespace dunlin::client {

namespace {

constexpr auto kSocketTimeout = std::chrono::seconds(30);
constexpr auto kReopensWithin = std::chrono::seconds(3);

// Returns whether a node that does not answer may do so soon. A node removes its socket for a
// moment when it applies a new configuration, and that changes the socket's folder.
bool may_be_reopening(const std::filesystem::path& socket) {
  std::error_code failed;
  const std::filesystem::path linked = std::filesystem::read_symlink(socket, failed);
  const std::filesystem::path folder = (failed ? socket : linked).parent_path();
  const auto changed = std::filesystem::last_write_time(folder, failed);
  return !failed && std::chrono::abs(std::chrono::file_clock::now() - changed) <= kReopensWithin;
}

}  // namespace

Result<Transport> local_transport(const std::string& path, const std::string& name) {
  if (::access(path.c_str(), W_OK) != 0 && errno == EACCES)
    return {Errc::untrusted,
            "you may not use " + path + "; run the command with sudo" +
                (::getgrnam("dunlin") == nullptr
                     ? ""
                     : ", or join the group with `sudo adduser $USER dunlin` and log in again")};
  return Transport([path, once = socket_transport(path, name)](
                       const Request& request, Answer& answer, const auto& on_body) {
    const auto deadline = std::chrono::steady_clock::now() + kSocketTimeout;
    for (;; std::this_thread::sleep_for(std::chrono::milliseconds(20))) {
      Result<void> done = once(request, answer, on_body);
      if (done.ok() || done.error().reason != kNotRunning || !may_be_reopening(path) ||
          std::chrono::steady_clock::now() > deadline)
        return done;
    }
  });
}

}  // namespace dunlin::client
