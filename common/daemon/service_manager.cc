#include "common/daemon/service_manager.h"

#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <cerrno>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <cstring>

#include "common/base/os/file_descriptor.h"
#include "common/base/os/files.h"
#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"

namespace dunlin {

ServiceManager ServiceManager::from_environment() {
  return ServiceManager(environment_variable("NOTIFY_SOCKET"));
}

Result<void> ServiceManager::reboot() const {
  if (environment_variable("DUNLIN_SUPERVISED") == "1") return notify("X_DUNLIN_REBOOT=1");
  return {
      Errc::unsupported,
      "this device runs in a container or was installed by hand, so it may not reboot its machine"};
}

std::optional<Duration> ServiceManager::watchdog_interval() {
  const auto microseconds = number_from<std::int64_t>(environment_variable("WATCHDOG_USEC"));
  if (!microseconds || *microseconds <= 0) return std::nullopt;
  const std::string pid = environment_variable("WATCHDOG_PID");
  if (!pid.empty() && number_from<std::int64_t>(pid) != getpid()) return std::nullopt;
  return Duration(*microseconds);
}

Result<void> ServiceManager::reloading() const {
  // systemd requires a CLOCK_MONOTONIC timestamp with a reload notification.
  return notify("RELOADING=1\nMONOTONIC_USEC=" +
                std::to_string(steady_now().time_since_epoch().count()));
}

Result<void> ServiceManager::progress() const {
  return notify("WATCHDOG=1\nEXTEND_TIMEOUT_USEC=" + std::to_string(kStepMax.count()));
}

Result<void> ServiceManager::notify(std::string_view state) const {
  if (address_.empty()) return {};
  sockaddr_un to{};
  to.sun_family = AF_UNIX;
  if ((address_[0] != '/' && address_[0] != '@') || address_.size() >= sizeof to.sun_path) {
    return {Errc::invalid_argument, "NOTIFY_SOCKET is not a usable address: " + address_};
  }
  std::memcpy(to.sun_path, address_.data(), address_.size());
  if (address_[0] == '@') to.sun_path[0] = '\0';

  const FileDescriptor fd(::socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0));
  if (fd.get() < 0) return {Errc::io, "socket: " + last_os_error()};
  const auto length = static_cast<socklen_t>(offsetof(sockaddr_un, sun_path) + address_.size());
  // Send without blocking, so that an unresponsive service manager cannot hang the program.
  const ssize_t sent = ::sendto(fd.get(), state.data(), state.size(), MSG_NOSIGNAL | MSG_DONTWAIT,
                                reinterpret_cast<const sockaddr*>(&to), length);
  if (sent < 0) return {Errc::io, "notify " + address_ + ": " + last_os_error()};
  return {};
}

}  // namespace dunlin
