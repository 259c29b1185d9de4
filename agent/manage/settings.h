#pragma once

#include "agent/manage/device.h"

namespace dunlin::agent {

// Applies the settings of the desired state on top of the device's own configuration.
//
// New settings are on trial until a gateway acknowledges a report that the device made with them.
// The last good settings return if that takes longer than AgentConfig::rollback_after, or if the
// agent starts three times during the trial. The file `settings` keeps all this across restarts.
class RemoteSettings final : public Handler {
 public:
  // Configures the device with the stored settings. Call it before the database opens.
  explicit RemoteSettings(Device& device);

  // Returns the settings with which an agent runs in this data directory. Changes nothing.
  static Result<fleet::Settings> in_force(const std::string& data_dir);

  void desire(const fleet::DesiredMessage& desired) override;
  Duration work() override;
  void repeat_reports() override;

  // Ends a trial and returns to the last good settings. Returns false if there is no trial.
  bool revert(const std::string& reason);

 private:
  struct Stored {
    fleet::Settings good, wanted;
    UtcMicros wanted_time = 0;
    std::string state = "applied";  // the state of `wanted`: applied, trying, refused or reverted
    std::string detail;
    std::uint64_t starts = 0;  // how often the agent has started during the trial
  };
  static Result<Stored> read(const std::string& path);
  Result<void> write(const Stored& stored) const;
  bool trying() const { return stored_.state == "trying"; }
  // Stores the outcome for the wanted settings, and configures the device with the good settings.
  void settle(const std::string& state, const std::string& detail);
  void return_to_good();

  Device& device_;
  Stored stored_;
  fleet::Settings running_;
  bool unreported_ = false;
  // True if the good settings cannot be restored, because the device's own configuration is broken.
  bool stuck_ = false;
  Instant revert_at_{};
};

}  // namespace dunlin::agent
