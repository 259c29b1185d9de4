#pragma once

#include <cstdint>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "common/ingest/batch_sink.h"

namespace dunlin::inputs {

// Returns whether a message from between the two times may count as one of the time `now`.
bool is_short_outage(const ingest::Stamp& since, const ingest::Stamp& now);

// What an MQTT input knows of its session at the broker: the client id, the subscriptions, and the
// last time when no message waited there. A file keeps that time as its time of modification.
// Thread-safe after open().
class SessionMemory {
 public:
  // Reads the file, unless it is that of another node. With an empty `path`, nothing is kept.
  void open(std::string path, const ingest::Stamp& now, const std::string& node);
  // Returns the client id of the last run, or "".
  const std::string& client_id() const { return client_id_; }
  // Notes the session of this run. Call it before connecting. Errors: those of writing a file.
  Result<void> begin(const std::string& client_id, std::set<std::string> filters);

  // Returns the filters of earlier runs that the session may still have.
  std::vector<std::string> former_filters() const;
  // Notes that the broker has removed them.
  Result<void> drop_former_filters();

  enum class Save : std::uint8_t { no, now_and_then, at_once };
  // Notes that all messages up to `now` have arrived.
  void caught_up(const ingest::Stamp& now, Save save);
  // Returns whether the messages that wait at the broker may be too old to get the time `now`.
  bool is_behind(const ingest::Stamp& now) const;

 private:
  Result<void> write();
  void touch();

  mutable std::mutex mutex_;
  std::string path_, node_, client_id_;
  std::set<std::string> filters_, former_;
  std::optional<ingest::Stamp> caught_up_;
  ingest::Stamp touched_;
};

}  // namespace dunlin::inputs
