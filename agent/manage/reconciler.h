#pragma once

#include <mutex>
#include <optional>

#include "agent/manage/device.h"
#include "common/telemetry/rate_limit.h"

namespace dunlin::agent {

// Receives the device's desired state, verifies it, stores it in the file `desired`, and passes it
// to each Part. Runs on the main thread, and starts no other thread.
class Reconciler {
 public:
  // The device and the parts must outlive the reconciler. Close the device's database before you
  // destroy the reconciler.
  Reconciler(Device& device, std::vector<Part*> parts)
      : device_(device), parts_(std::move(parts)) {}

  // Does what is due, and returns the pause until the next call. The database must be open.
  Duration work();

 private:
  Result<void> begin();
  Result<void> receive(ByteView bytes);
  void report_received(const std::string& refusal = {});

  Device& device_;
  const std::vector<Part*> parts_;
  std::optional<manage::Recipient> self_;
  std::optional<manage::DesiredMessage> desired_;
  Instant repeat_at_{};  // when the device repeats its reports
  bool knew_time_ = false;
  RateLimit refusals_{std::chrono::hours(1)};

  std::mutex mutex_;
  std::deque<Bytes> arrived_;  // guarded by mutex_
};

}  // namespace dunlin::agent
