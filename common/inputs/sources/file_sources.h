#pragma once

#include <cstdint>
#include <map>
#include <stop_token>
#include <string>
#include <vector>

#include "common/inputs/intake.h"
#include "common/inputs/sources/value_range.h"

namespace dunlin::inputs {

// Tells the loggers apart whose files match one pattern. Files are one source if their names differ
// only in a date, or if one continues the times and values of the other. For one thread.
class FileSources {
 public:
  // Reads what an earlier run of the input has saved. `format` must outlive this object.
  FileSources(const InputSink::Home& home, const InputFormat& format, std::stop_token stop);
  ~FileSources() { save(); }
  FileSources(const FileSources&) = delete;
  FileSources& operator=(const FileSources&) = delete;

  // Sets the files that match now.
  void set_files(const std::vector<std::string>& paths);
  // Returns the value of the tag `file` for one of these files, or "" for the first source. May
  // read all of them. Logs a failure to save.
  std::string tag_of(const std::string& path);

 private:
  struct Source {
    std::size_t rank = 0;  // older sources have lower ranks
    std::string tag;
  };
  // A file, and what it has in its readings without tags.
  struct File {
    std::string name;  // of its source: the path without dates
    std::int64_t size = -1;
    UtcMicros seen = 0;  // when it was last written, as of the first look at it
    UtcMicros first = 0, last = 0;
    std::int64_t step = 0;                            // between its two newest times
    std::uint64_t first_row = 0;                      // a hash
    std::map<std::uint64_t, ValueRange> fields = {};  // by a hash of stream and name
    bool timed = false;
  };

  const File& outline_of(const std::string& path);
  static bool breaks_off(const File& earlier, const File& later);
  bool are_rivals(const std::string& a, const std::string& b);
  // Returns whether an older source has the tag of `source` and a rival of `path`.
  bool is_taken(const Source& source, const std::string& path, UtcMicros written_since);
  std::string likeliest_tag(const std::string& path) const;
  std::string free_tag(const std::string& path) const;
  void save();

  const std::string path_;
  const bool joins_;
  const InputFormat& format_;
  const std::stop_token stop_;
  std::map<std::string, Source> sources_;  // by name
  std::map<std::string, File> files_;      // by path
  std::size_t next_rank_ = 0;
  bool changed_ = false;
};

}  // namespace dunlin::inputs
