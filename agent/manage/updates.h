#pragma once

#include <mutex>

#include "agent/manage/device.h"
#include "common/base/os/child_program.h"
#include "common/fleet/rollout.h"
#include "common/fleet/update/handover.h"
#include "common/fleet/update/transfer.h"

namespace dunlin::agent {

// Downloads the release of the desired state, and has dunlin-updater install it. After the restart,
// it checks that the device is healthy with the new version. That period is called the trial. If
// the trial fails, the updater (not the agent) returns to the old version.
//
// $DUNLIN_UPDATER names the program that wakes the updater, and $DUNLIN_UPDATE_STATUS names the
// file with its answer. Packages, images and archives set both. Without them, every update fails.
class Updates final : public Handler {
 public:
  explicit Updates(Device& device);

  void desire(const fleet::DesiredMessage& desired) override;
  Duration work() override;
  void repeat_reports() override;

 private:
  // The device's progress in its latest rollout. The file `progress` keeps it across restarts.
  struct Progress {
    std::string rollout, state, detail;
    UtcMicros began = 0;
    std::int64_t took = 0;  // microseconds from `began` to the latest report
    // The ids of the inputs that worked with the old version. A comma follows each id.
    std::string inputs;
    std::string reason = {};  // the Error::reason of a failure
  };
  bool has_ended() const { return progress_.state == "kept" || progress_.state == "failed"; }
  bool is_fetching() const {
    return progress_.state == "downloading" || progress_.state == fleet::kOverBudget;
  }
  void report(const std::string& state, const std::string& detail = {},
              const std::string& reason = {});

  Result<Duration> advance(const update::Status& status);
  Result<Duration> fetch(const update::Status& status);
  // Returns whether the budget of the link allows a download, and reports each change of that.
  bool can_afford(std::uint64_t bytes);
  Result<Duration> download(const update::Blob& blob);
  void end_download();
  // Adds the inputs that have delivered readings lately to `progress_.inputs`. These inputs must
  // also work with the new version. Returns whether the list has grown.
  bool note_working_inputs(const update::Status& status);
  bool has_worked(const std::string& input) const;
  Duration switch_over(const update::Status& status);
  Result<Duration> prove_health(const update::Status& status);
  std::string ailment();
  Result<void> write_request(const update::Request& request);
  // Starts the updater for the request's step. If that step was the last one requested, only checks
  // whether the updater has failed.
  Result<void> ask(const update::Request& request);
  Result<void> check_updater();

  Device& device_;
  const std::string updater_, status_file_;
  update::Blobs blobs_;
  update::Download download_{blobs_};
  std::optional<fleet::Update> wanted_;
  // When the desired state was signed. Serves as the present time until the device knows the time.
  UtcMicros signed_at_ = 0;
  Progress progress_;
  bool active_ = true, subscribed_ = false;
  bool afforded_ = false;  // the budget has allowed the present download to begin
  int damaged_ = 0;        // how many downloaded files had a wrong hash

  std::optional<ChildProgram> child_;
  std::string asked_;  // the latest step that the updater was asked for
  Instant asked_at_{};
  std::optional<Instant> switch_at_, healthy_since_;
  std::string said_;         // why the trial has not succeeded yet, as last told to the updater
  bool confirming_ = false;  // the last report of the trial is on its way to a gateway

  std::mutex mutex_;
  std::deque<Bytes> arrived_;  // guarded by mutex_
};

}  // namespace dunlin::agent
