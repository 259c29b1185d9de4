#pragma once

#include "agent/manage/device.h"
#include "common/base/time/token_bucket.h"

namespace dunlin::agent {

// Tells the gateways why the device was away, and keeps the recent log across restarts
// (docs/internals/management.md, "Absences").
//
// The file `last-run` says how the previous process has ended, and `recent-log` has its last lines.
// A process may have only one such object at a time, because it catches the signals of a crash.
class Absences {
 public:
  explicit Absences(Device& device) : device_(device) {}
  ~Absences();

  // Call it when the database is open, and then every ten seconds. The first call reports how the
  // previous process has ended.
  void check();
  // Call it at the beginning of a clean stop, because some inits kill after a second.
  void note_stop();

  // Notes for the next start why this one has failed. `config_file` may be unreadable.
  static void note_failed_start(const std::string& config_file, const Error& error);

 private:
  void begin();
  void note_outage(const node::BrokerState::Outage& outage);
  void report(const std::string& cause, const std::string& sentence, const std::string& data = {});

  Device& device_;
  FileDescriptor record_, log_;
  bool begun_ = false;
  std::size_t saved_hash_ = 0;  // of the lines in `log_`
  // To spare the card, we save the log twenty times at once, and then every 15 minutes.
  static constexpr std::int64_t kSecondsForEachSave = 15 * 60;
  TokenBucket saves_{1, 20 * kSecondsForEachSave};
  std::optional<Instant> outage_end_;  // of the latest outage that we have looked at
  bool outage_noted_ = false;          // `record_` has an outage
};

}  // namespace dunlin::agent
