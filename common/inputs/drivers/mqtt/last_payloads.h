#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <unordered_map>

#include "common/formats/reading.h"

namespace dunlin::inputs {

// Returns whether a value is a state: a boolean, a text, a field of the kind `state`, or the 0 or 1
// of a detector. Unlike a measurement, it still holds when it arrives late.
bool is_state_value(const formats::NamedValue& value);

// Returns a text that tells the series of a reading on a topic from all others.
std::string series_on(std::string_view topic, const formats::Reading& reading);

// Remembers a hash of the last payload, or of the last states, on each MQTT topic. With it, an
// input recognises a retained message that it has stored before. For one thread.
class LastPayloads {
 public:
  static constexpr std::size_t kTopicsMax = 16'384;  // further topics are not remembered

  // Loads the file and deletes it. After a crash nothing is known, because an outdated file could
  // make the input skip a message that it has not stored.
  void take_from(const std::string& path);
  Result<void> save_to(const std::string& path) const;

  // Notes a payload. Returns false if it equals the last one on its topic.
  bool note(std::string_view topic, std::string_view payload);
  // Notes the states of a reading. Returns those that differ from the last ones on the topic, with
  // the reading's tags. Returns nothing if no state differs.
  std::vector<formats::NamedValue> note_states(std::string_view topic,
                                               const formats::Reading& reading);
  bool empty() const { return hashes_.empty(); }

 private:
  std::unordered_map<std::uint64_t, std::uint64_t> hashes_;  // by the hash of the topic
};

// Remembers the present and the recent alarms of detectors, also across a crash. A broker's
// retained message may be older than they are: after a power cut, Mosquitto restores a snapshot of
// up to 30 minutes ago. And a message without the retain flag leaves the older one in place. Not
// thread-safe.
class LastAlarms {
 public:
  struct Source {
    std::string_view topic, payload;
    UtcMicros arrived = 0;
    bool retained = false;
  };

  // Reads the file. With an empty `path`, nothing is kept.
  void open(std::string path);
  // Writes the file if it is outdated. Only the last call of a run passes `stops`.
  Result<void> save(bool stops = false);

  // Notes the detectors of a reading. From a retained one without a time, it removes the end of an
  // alarm. After a crash, it also removes an alarm whose very payload has just been replaced.
  void sift(const Source& source, formats::Reading& reading);

 private:
  struct Alarm {
    std::uint64_t payload = 0;  // the hash of its last message
    UtcMicros ended = 0;
    bool before_crash = false;
  };
  bool admits(std::uint64_t key, bool is_alarm, const Source& source, bool has_time);

  std::string path_;
  std::unordered_map<std::uint64_t, Alarm> alarms_;  // by the hash of topic, series and field
  bool unsaved_ = false;
};

}  // namespace dunlin::inputs
