#include "common/inputs/waiter.h"

#include <netdb.h>
#include <poll.h>
#include <sys/socket.h>

#include <algorithm>
#include <cerrno>

#include "common/base/os/files.h"
#include "common/base/owned.h"

namespace dunlin::inputs {

bool Waiter::ready(int fd, short events, Deadline deadline) const {
  while (!stopped()) {
    const auto left =
        std::chrono::ceil<std::chrono::milliseconds>(deadline - Deadline::clock::now()).count();
    const int longest = event_.timeout_ms() < 0 ? 60'000 : event_.timeout_ms();
    pollfd waits[] = {{fd, events, 0}, {event_.fd(), POLLIN, 0}};
    ::poll(waits, 2, static_cast<int>(std::clamp<std::int64_t>(left, 0, longest)));
    if (waits[0].revents != 0) return true;
    if (left <= 0) break;
  }
  return false;
}

Result<FileDescriptor> Waiter::connect(const HostPort& server, Deadline deadline) const {
  addrinfo hints{};
  hints.ai_socktype = SOCK_STREAM;
  addrinfo* found = nullptr;
  const std::string port = std::to_string(server.port.value_or(0));
  if (const int code = ::getaddrinfo(server.host.c_str(), port.c_str(), &hints, &found))
    return {Errc::not_connected, ::gai_strerror(code)};
  const Owned<addrinfo, ::freeaddrinfo> addresses(found);
  for (const addrinfo* each = found; each != nullptr; each = each->ai_next) {
    FileDescriptor fd(::socket(each->ai_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
    if (fd.get() < 0) continue;
    if (::connect(fd.get(), each->ai_addr, each->ai_addrlen) != 0 && errno != EINPROGRESS) continue;
    // An address that stays silent leaves half of the time to the further ones.
    const Deadline now = Deadline::clock::now();
    int error = ETIMEDOUT;
    socklen_t size = sizeof error;
    if (ready(fd.get(), POLLOUT, each->ai_next ? now + (deadline - now) / 2 : deadline))
      ::getsockopt(fd.get(), SOL_SOCKET, SO_ERROR, &error, &size);
    if (error == 0) return fd;
    fd.reset();
    errno = error;
  }
  return {Errc::not_connected, last_os_error()};
}

}  // namespace dunlin::inputs
