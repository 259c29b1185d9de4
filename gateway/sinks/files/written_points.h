#pragma once

#include <functional>
#include <map>
#include <optional>
#include <span>
#include <unordered_map>

#include "common/base/time/time_span.h"
#include "common/fleet/update/files.h"
#include "gateway/sinks/files/line_reader.h"

namespace dunlin::gateway {

// Finds the points (log/points.h) that the daily files have already. It remembers which times each
// series has in a file, and reads lines back only for a point among these. So only the files
// decide, also after a restart and if gateways share them. A part that it cannot read counts as
// empty.
//
// Call it while the folder is locked. For one thread.
class WrittenPoints {
 public:
  // Of the lines that others have written into a file, it reads at most so many bytes at once.
  static constexpr std::size_t kUnknownBytesMax = 64 << 20;

  WrittenPoints(bool is_csv, std::string compression)
      : is_csv_(is_csv), compression_(std::move(compression)) {}

  // Returns the numbers of those `points` that would change no value. `paths` are the files of one
  // stream and day, the oldest first, and `tags` names the tags of that stream.
  std::set<std::size_t> repeats(std::span<const std::string> paths,
                                const std::set<std::string>& tags,
                                std::span<const PointLine> points);
  // Notes a committed write, so that repeats() need not read it.
  void appended(const std::string& path, update::Range bytes, std::span<const PointLine> points);

 private:
  struct Part {
    update::Range bytes;
    dunlin::TimeSpan times = {};  // as in PointLine
  };
  struct File {
    std::uint64_t size = 0;
    std::vector<Part> parts = {};
    std::unordered_map<std::uint64_t, dunlin::TimeSpan> series = {};
  };
  using OnLine = std::function<void(update::Range member, const PointLine&)>;

  void read(const std::string& path, const std::set<std::string>& tags,
            std::span<const update::Range> ranges, const OnLine& on_line) const;
  const File& learn(const std::string& path, const std::set<std::string>& tags);
  void note(File& file, update::Range bytes, const PointLine& line);

  const bool is_csv_;
  const std::string compression_;
  std::map<std::string, File> files_;
  std::size_t entries_ = 0;  // the parts and series in `files_`
};

}  // namespace dunlin::gateway
