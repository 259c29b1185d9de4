#pragma once

#include <chrono>
#include <map>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <vector>

namespace dunlin::inputs {

// Remembers which inputs have ever stored a reading, so that a quiet one is healthy after a
// restart. The file `inputs_delivered` has a line for each of the latest 256: a hash of the
// settings, and then the streams of an input that may sleep, separated by tabs.
//
// It also remembers the overdue inputs, so that a restart does not heal them. Each has a line with
// "!", the hash, a tab and the seconds of its silence. Thread-safe.
class DeliveredInputs {
 public:
  using Streams = std::set<std::string>;

  // Reads the file of this data directory, unless it has done so already.
  void open(const std::string& data_dir);
  // Returns the streams of the input with these settings, or nothing if it has never delivered.
  std::optional<Streams> find(const std::string& settings);
  void note(const std::string& settings, const Streams& streams);
  // Returns for how long an overdue input has been silent at least, or 0 for any other.
  std::chrono::seconds silence(const std::string& settings);
  void set_silence(const std::string& settings, std::chrono::seconds silence);
  // Writes the file if it has changed. Logs a failure, and does not repeat that write.
  void save();

 private:
  struct Entry {
    std::string hash;
    Streams streams;
  };
  std::mutex mutex_;
  std::string path_;
  std::vector<Entry> entries_;                            // the one that has run last is at the end
  std::map<std::string, std::chrono::seconds> silences_;  // by hash
  bool changed_ = false;
};

}  // namespace dunlin::inputs
