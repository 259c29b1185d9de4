#pragma once

#include <mutex>

#include "agent/inputs/child_program.h"
#include "agent/manage/device.h"
#include "common/update/handover.h"
#include "common/update/transfer.h"

namespace dunlin::agent {

// Downloads the release of the desired state, and has dunlin-updater install it. In the new version
// it finds out whether the device is healthy. The updater, not the agent, returns to the old one.
//
// $DUNLIN_UPDATER names the program that wakes the updater, and $DUNLIN_UPDATE_STATUS names the
// file with its answer. Images and archives set both. Without them, every update fails.
class Updates final : public Part {
 public:
  explicit Updates(Device& device);

  void desire(const manage::DesiredMessage& desired) override;
  Duration work() override;
  void repeat_reports() override;

 private:
  // The device's part in its latest rollout. The file `progress` keeps it across restarts.
  struct Progress {
    std::string rollout, state, detail;
    UtcMicros began = 0;
    std::int64_t took = 0;  // microseconds from `began` to the latest report
    std::string inputs;     // ids of the inputs that worked before the switch, each before a comma
  };
  bool has_ended() const { return progress_.state == "kept" || progress_.state == "failed"; }
  void tell(const std::string& state, const std::string& detail = {});

  Result<Duration> advance(const update::Status& status);
  Result<Duration> fetch(const update::Status& status);
  Result<Duration> download(const update::Blob& blob);
  void end_download();
  // Adds the inputs that deliver now to those that the new version must read. Returns whether the
  // list has grown.
  bool note_working_inputs(const update::Status& status);
  bool has_worked(const std::string& input) const;
  Duration switch_over(const update::Status& status);
  Result<Duration> prove_health(const update::Status& status);
  std::string ailment();
  Result<void> write_request(const update::Request& request);
  // Wakes the updater for a step, unless it was asked for that step before.
  Result<void> ask(const update::Request& request);
  Result<void> check_updater();

  Device& device_;
  const std::string updater_, status_file_;
  update::Blobs blobs_;
  update::Download download_{blobs_};
  std::optional<manage::Update> wanted_;
  UtcMicros signed_at_ = 0;  // of the desired state; stands in for the time until it is known
  Progress progress_;
  bool active_ = true, subscribed_ = false;
  int damaged_ = 0;  // blobs that arrived with a wrong hash

  std::optional<ChildProgram> child_;
  std::string asked_;  // the latest step that the updater was asked for
  Instant asked_at_{};
  std::optional<Instant> switch_at_, healthy_since_;
  std::string said_;         // the latest reason why the trial goes on
  bool confirming_ = false;  // the last report of the trial is on its way to a gateway

  std::mutex mutex_;
  std::deque<Bytes> arrived_;  // guarded by mutex_
};

}  // namespace dunlin::agent
