#pragma once

#include <mutex>
#include <optional>

#include "agent/manage/device.h"
#include "common/base/telemetry/rate_limit.h"

namespace dunlin::agent {

// Receives the device's desired state, verifies it, stores it in the file `desired`, and passes it
// to each Handler. Verifies and passes on questions, too. Runs on the main thread.
//
// If the signer of the stored state is revoked, the handlers lose its commands and its update. They
// keep its settings and rules until a gateway replaces the state, because the signer may have been
// an honest gateway that broke.
class Reconciler {
 public:
  // The device and the handlers must outlive the reconciler. Close the device's database before you
  // destroy the reconciler.
  Reconciler(Device& device, std::vector<Handler*> handlers)
      : device_(device), handlers_(std::move(handlers)) {}

  // Does what is due, and returns the pause until the next call. The database must be open.
  Duration work();
  // Wakes the device if the signer of its state was revoked. Call it regularly, even while idle.
  void tick();

 private:
  Result<void> begin();
  Result<void> receive(ByteView bytes);
  Result<void> pass_question(ByteView bytes);
  bool signer_newly_revoked();
  void disown_state();
  void report_received(const std::string& refusal = {});

  Device& device_;
  const std::vector<Handler*> handlers_;
  std::optional<fleet::Recipient> self_;
  std::optional<fleet::DesiredMessage> desired_;
  bool disowned_ = false;  // the signer of `desired_` was revoked, and the handlers know it
  Instant repeat_at_{};    // when the device repeats its reports
  bool knew_time_ = false;
  RateLimit refusals_{std::chrono::hours(1)};

  std::mutex mutex_;
  std::deque<Bytes> arrived_, questions_;  // guarded by mutex_
};

}  // namespace dunlin::agent
