#pragma once

#include "agent/manage/device.h"

namespace dunlin::agent {

// Decides when a device reports its inputs. Each report costs bytes on the link, so an input that
// keeps changing gets few of them (docs/internals/management.md, "Inputs"). Has no I/O.
class InputReportPolicy {
 public:
  // Returns whether to report `present` now, given what the gateways know. If so, it counts the
  // report as sent. `announced` says that they know only what the Hello says.
  bool take(const fleet::InputStates& known, bool announced, const fleet::InputStates& present,
            Instant now);

 private:
  std::optional<Instant> reported_at_;  // the latest report, or else the first call
  Instant refilled_at_{};               // when the budget of reports is full again
};

// Reports the state and the latest error of each input when they change. The file `inputs` keeps
// the latest report, so that a restart alone costs no report.
class InputReports final : public Handler {
 public:
  explicit InputReports(Device& device) : device_(device) {}

  void desire(const fleet::DesiredMessage&) override {}
  // Calls check() a second later, because a setting or a command may have restarted an input.
  Duration work() override;
  // Reports the inputs if that is due. Call it every few seconds while the database is open.
  void check();

 private:
  // Forgets the latest report if a new epoch has begun, because gateways then ignore it.
  void follow_epoch();

  Device& device_;
  InputReportPolicy policy_;
  std::optional<Instant> check_at_;
  std::string epoch_;                           // the first line of the file; empty before check()
  std::optional<fleet::InputStates> reported_;  // the latest report in this epoch
};

}  // namespace dunlin::agent
