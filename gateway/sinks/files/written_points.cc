#include "gateway/sinks/files/written_points.h"

#include <filesystem>

#include "common/query/output/export_format.h"

namespace dunlin::gateway {

namespace {

constexpr std::size_t kIndexEntriesMax = 500'000;
constexpr std::size_t kHeaderBytesMax = 512 * 1024;

// The writes of one point.
struct PointWrites {
  std::map<std::uint64_t, std::uint64_t> values;  // what the files say, by the name of the field
  std::vector<const PointLine*> added;
};

// Returns whether the line has changed a value.
bool apply_line(const PointLine& line, std::map<std::uint64_t, std::uint64_t>& values) {
  bool changed = false;
  for (const auto& [name, value] : line.fields) {
    const auto [known, is_new] = values.try_emplace(name, value);
    changed = std::exchange(known->second, value) != value || is_new || changed;
  }
  return changed;
}

// A batch may correct its own points, so its repetition changes a value and then restores it.
void add_unchanging(const PointWrites& point, std::set<std::size_t>& numbers) {
  auto values = point.values;
  for (const PointLine* const line : point.added) {
    if (!apply_line(*line, values)) numbers.insert(line->number);
  }
  if (values != point.values) return;
  for (const PointLine* const line : point.added) numbers.insert(line->number);
}

}  // namespace

void WrittenPoints::read(const std::string& path, const std::set<std::string>& tags,
                         std::span<const update::Range> ranges, const OnLine& on_line) const {
  if (ranges.empty()) return;
  std::optional<std::string> header = "";
  if (is_csv_) {
    const Result<Bytes> start = update::read_part(path, {0, kHeaderBytesMax});
    if (!start.ok()) return;
    std::string_view bytes = as_text(*start);
    header = query::take_decompressed(bytes, compression_);
    if (!header) return;
  }
  const LineReader reader(*header, tags);
  for (const update::Range& range : ranges) {
    const Result<Bytes> bytes = update::read_part(path, range);
    for (std::string_view rest = bytes.ok() ? as_text(*bytes) : ""; !rest.empty();) {
      const std::size_t left = rest.size();
      const std::optional<std::string> text = query::take_decompressed(rest, compression_);
      if (!text) break;
      const update::Range member{range.offset + bytes->size() - left, left - rest.size()};
      for (std::string_view lines = *text; !lines.empty();) on_line(member, reader.take(lines));
    }
  }
}

void WrittenPoints::note(File& file, update::Range bytes, const PointLine& line) {
  const std::size_t before = file.parts.size() + file.series.size();
  if (file.parts.empty() || file.parts.back().bytes.offset != bytes.offset)
    file.parts.push_back({bytes});
  file.parts.back().times.extend({line.time, line.time});
  file.series[line.series].extend({line.time, line.time});
  entries_ += file.parts.size() + file.series.size() - before;
}

const WrittenPoints::File& WrittenPoints::learn(const std::string& path,
                                                const std::set<std::string>& tags) {
  File& file = files_[path];
  std::error_code failed;
  const std::uint64_t size = std::filesystem::file_size(path, failed);
  if (failed || size < file.size) file = {};
  if (failed || size == file.size) return file;
  if (size - file.size <= kUnknownBytesMax) {
    const update::Range unknown[] = {{file.size, static_cast<std::size_t>(size - file.size)}};
    read(path, tags, unknown,
         [&](update::Range member, const PointLine& line) { note(file, member, line); });
    file.size = size;
  } else {
    file = {size};  // the unread lines may have replaced the known ones
  }
  return file;
}

void WrittenPoints::appended(const std::string& path, update::Range bytes,
                             std::span<const PointLine> points) {
  if (bytes.offset == 0) files_.erase(path);
  if (points.empty() && !files_.contains(path)) return;
  File& file = files_[path];
  if (file.size != bytes.offset) return;
  for (const PointLine& line : points) note(file, bytes, line);
  file.size += bytes.size_max;
}

std::set<std::size_t> WrittenPoints::repeats(std::span<const std::string> paths,
                                             const std::set<std::string>& tags,
                                             std::span<const PointLine> points) {
  if (entries_ > kIndexEntriesMax) {
    files_.clear();
    entries_ = 0;
  }
  std::vector<const File*> files;
  files.reserve(paths.size());
  for (const std::string& path : paths) files.push_back(&learn(path, tags));

  std::map<std::pair<std::int64_t, std::uint64_t>, PointWrites> doubtful;  // by time and series
  std::unordered_map<std::uint64_t, dunlin::TimeSpan> in_batch;
  for (const PointLine& line : points) {
    const auto may_have = [&line](const File* file) {
      const auto times = file->series.find(line.series);
      return times != file->series.end() && times->second.contains(line.time);
    };
    dunlin::TimeSpan& earlier = in_batch[line.series];
    if (earlier.contains(line.time) || std::ranges::any_of(files, may_have))
      doubtful.try_emplace({line.time, line.series});
    earlier.extend({line.time, line.time});
  }
  if (doubtful.empty()) return {};

  for (std::size_t i = 0; i < files.size(); ++i) {
    std::vector<update::Range> ranges;
    for (const Part& part : files[i]->parts) {
      const auto next = doubtful.lower_bound({part.times.first, 0});
      if (next != doubtful.end() && next->first.first <= part.times.last)
        ranges.push_back(part.bytes);
    }
    read(paths[i], tags, ranges, [&](update::Range, const PointLine& line) {
      const auto point = doubtful.find({line.time, line.series});
      if (point != doubtful.end()) apply_line(line, point->second.values);
    });
  }
  for (const PointLine& line : points) {
    const auto point = doubtful.find({line.time, line.series});
    if (point != doubtful.end()) point->second.added.push_back(&line);
  }
  std::set<std::size_t> numbers;
  for (const auto& [key, point] : doubtful) add_unchanging(point, numbers);
  return numbers;
}

}  // namespace dunlin::gateway
