#include "agent/manage/input_reports.h"

#include <algorithm>
#include <cstdio>

#include "common/base/os/files.h"
#include "common/base/telemetry/log.h"
#include "common/base/time/wall_clock.h"
#include "common/security/private_file.h"

namespace dunlin::agent {

namespace {

constexpr char kInputsFile[] = "inputs";
constexpr Duration kInputsSettle = std::chrono::seconds(1);
// A device may send this many reports at once, and then one in each interval.
constexpr int kInputReportsBurst = 10;
constexpr Duration kInputReportsInterval = std::chrono::minutes(30);
constexpr Duration kFirstReadingGrace = std::chrono::seconds(5);
constexpr Duration kNewErrorAfter = std::chrono::hours(1);
// Retention deletes old reports, so the device repeats its latest one.
constexpr Duration kInputsRepeatAfter = std::chrono::hours(24);

}  // namespace

bool InputReportPolicy::take(const fleet::InputStates& known, bool announced,
                             const fleet::InputStates& present, Instant now) {
  using fleet::InputState;
  if (!reported_at_) reported_at_ = now;
  const Duration passed = now - *reported_at_;
  const auto same_state = [&](const InputState& a, const InputState& b) {
    // An input that has read its file to the end is not worth a first report.
    // Neither is one that gets its first reading a moment after the start.
    const bool same = a.state == b.state || (announced && b.state == "ended") ||
                      (announced && b.state == "waiting" && passed < kFirstReadingGrace);
    return same && a.id == b.id && a.type == b.type && a.error.empty() == b.error.empty() &&
           (announced || a.awaited_stream == b.awaited_stream);
  };
  const auto has_new_error = [&](const InputState& input) {
    return !input.error.empty() && input.error_age < passed;
  };
  const bool errors_differ =
      !std::ranges::equal(known, present, {}, &InputState::error, &InputState::error);
  const bool due =
      !std::ranges::equal(known, present, same_state) ||
      (passed >= kNewErrorAfter && errors_differ && std::ranges::any_of(present, has_new_error)) ||
      (passed >= kInputsRepeatAfter && !announced);
  const Instant refilled_at = std::max(refilled_at_, now) + kInputReportsInterval;
  if (!due || refilled_at > now + kInputReportsBurst * kInputReportsInterval) return false;
  refilled_at_ = refilled_at;
  reported_at_ = now;
  return true;
}

Duration InputReports::work() {
  const Instant now = steady_now();
  if (!check_at_) check_at_ = now + kInputsSettle;
  if (now < *check_at_) return *check_at_ - now;
  check_at_.reset();
  check();
  return kIdle;
}

void InputReports::follow_epoch() {
  const std::string present = epoch_text(device_.node().report().epoch) + "\n";
  if (present == epoch_) return;
  epoch_ = present;
  reported_.reset();
  const Result<std::string> stored = read_small_file(device_.file(kInputsFile));
  if (stored.ok() && stored->starts_with(epoch_)) reported_ = fleet::inputs_from(*stored);
  // An image shows this file in status.txt, so an outdated one must go.
  if (stored.ok() && !reported_) std::remove(device_.file(kInputsFile).c_str());
}

void InputReports::check() {
  if (!device_.config().managed || device_.reopening()) return;
  if (epoch_.empty() || reported_) follow_epoch();
  const std::string text = fleet::inputs_text(device_.sampler().states());
  fleet::InputStates present = fleet::inputs_from(text);
  const fleet::InputStates& known = reported_ ? *reported_ : device_.announced_inputs();
  // A report that says no more than the Hello needs no repetition.
  const bool announced = known == device_.announced_inputs();
  if (!policy_.take(known, announced, present, steady_now())) return;
  device_.report({"inputs", "", "changed", "", 0, text});
  reported_ = std::move(present);
  const Result<void> stored =
      security::write_private_file(device_.file(kInputsFile), epoch_ + text);
  if (!stored.ok()) telemetry::warn("inputs_not_stored", {{"error", stored.error().message()}});
}

}  // namespace dunlin::agent
