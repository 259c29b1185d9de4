#pragma once

#include <optional>
#include <string>
#include <string_view>

#include <stop_token>

#include "common/base/time/time.h"
#include "dunlin/result.h"

namespace dunlin {

// Reports the program's state to systemd, or to any service manager that set $NOTIFY_SOCKET, with
// datagrams of sd_notify(3). Without a service manager every call succeeds and does nothing.
// Thread-safe.
class ServiceManager {
 public:
  // `address` is a path, or "@name" for an abstract socket; "" = no service manager.
  explicit ServiceManager(std::string address) : address_(std::move(address)) {}
  // Reads $NOTIFY_SOCKET; call it before threads start.
  static ServiceManager from_environment();

  static constexpr Duration kStepMax = std::chrono::minutes(1);

  Result<void> ready() const { return notify("READY=1"); }
  // Reports that a configuration reload has begun. Call ready() afterwards, even if it fails.
  Result<void> reloading() const;
  // Extends the timeout of a slow startup or reload to kStepMax from now.
  Result<void> progress() const;
  Result<void> stopping() const { return notify("STOPPING=1"); }
  Result<void> watchdog() const { return notify("WATCHDOG=1"); }
  // Asks dunlin-supervisor to reboot the machine. Returns `unsupported` under any other manager.
  Result<void> reboot() const;
  // Sets the line that `systemctl status` shows; `text` must not contain a newline.
  Result<void> status(std::string_view text) const { return notify("STATUS=" + std::string(text)); }

  // Returns the interval within which watchdog() must be called, if this process has one
  // ($WATCHDOG_USEC).
  static std::optional<Duration> watchdog_interval();

 private:
  Result<void> notify(std::string_view state) const;
  std::string address_;
};

}  // namespace dunlin
