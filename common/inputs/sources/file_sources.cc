#include "common/inputs/sources/file_sources.h"

#include <fcntl.h>
#include <re2/re2.h>
#include <sys/stat.h>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <iomanip>
#include <set>
#include <sstream>
#include <utility>

#include "common/base/os/file_descriptor.h"
#include "common/base/telemetry/log.h"
#include "common/base/time/wall_clock.h"
#include "common/formats/text.h"
#include "common/inputs/cleaning/reading_filter.h"
#include "common/inputs/sources/stable_hash.h"
#include "common/security/private_file.h"

namespace dunlin::inputs {

namespace {

// Beyond this number, the sources without a tag and without a file are forgotten.
constexpr std::size_t kFileSourcesMax = 256;

// Removes dates such as 2026-06-01, 20260601T1200, 2026/06 and 01.06.2026.
std::string without_dates(std::string path) {
  static const re2::RE2 kDate(
      R"((^|\D)(?:20\d\d[-_./]?(?:0[1-9]|1[0-2])(?:[-_./]?[0-3]\d(?:[-_T ]?\d\d(?:[-_.:]?\d\d){1,2})?)?)"
      R"(|[0-3]\d[-_.][0-3]\d[-_.](?:20)?\d\d)(\D|$))");
  re2::RE2::GlobalReplace(&path, kDate, R"(\1\2)");
  return path;
}

std::string letters_of_path(std::string text) {
  std::erase_if(text, [](char c) { return c >= '0' && c <= '9'; });
  return text;
}

std::uint64_t hash_of_row(const Reading& reading) {
  std::uint64_t hash = stable_hash(std::to_string(reading.time_us.value_or(0)));
  for (const NamedValue& value : reading.values) hash = stable_hash(spelling_of(value), hash);
  return hash;
}

class IdleSink final : public InputSink {
 public:
  Stamp now() override { return {utc_now(), false}; }
  Result<void> append(const StreamSchema&, Rows, bool) override { return {}; }
  void report(const std::string&, const Error&, std::uint64_t) override {}
  void waiting(std::optional<std::chrono::microseconds>) override {}
};

// Passes the readings without tags of a file to `take`. The input itself reports all errors.
void scan_file(const std::string& path, const InputFormat& format, const std::stop_token& stop,
               const std::function<void(const Reading&)>& take) {
  const FileDescriptor file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (file.get() < 0) return;
  IdleSink sink;
  SelfDefiningStreams streams(SelfDefiningStreams::Times::believed);
  streams.keep_if([&](const Reading& reading) {
    if (!reading.has_tags()) take(reading);
    return false;
  });
  (void)Intake(format, path, streams, sink).read_file(file.get(), format.data.encoding, stop);
}

}  // namespace

FileSources::FileSources(const InputSink::Home& home, const InputFormat& format,
                         std::stop_token stop)
    : path_(home.memory.empty() ? "" : home.memory + ".files"),
      joins_(home.joins_sources),
      format_(format),
      stop_(std::move(stop)) {
  std::ifstream file(path_);
  std::string name;
  for (Source each; file >> std::quoted(name) >> each.rank >> std::quoted(each.tag);) {
    sources_[name] = each;
    next_rank_ = std::max(next_rank_, each.rank + 1);
  }
}

void FileSources::save() {
  if (path_.empty() || !std::exchange(changed_, false)) return;
  std::ostringstream text;
  for (const auto& [name, each] : sources_)
    text << std::quoted(name) << ' ' << each.rank << ' ' << std::quoted(each.tag) << '\n';
  const Result<void> saved = security::write_private_file(path_, text.str());
  if (!saved.ok()) telemetry::warn("inputs_not_stored", {{"error", saved.error().message()}});
}

void FileSources::set_files(const std::vector<std::string>& paths) {
  std::map<std::string, File> former = std::exchange(files_, {});
  for (const std::string& path : paths) {
    if (!files_.insert(former.extract(path)).inserted) files_[path].name = without_dates(path);
  }
  if (former.empty() || sources_.size() <= kFileSourcesMax) return;
  std::set<std::string_view> present;
  for (const auto& [path, file] : files_) present.insert(file.name);
  std::erase_if(sources_, [&](const auto& each) {
    return each.second.tag.empty() && !present.contains(each.first);
  });
}

const FileSources::File& FileSources::outline_of(const std::string& path) {
  File& file = files_[path];
  struct stat status{};
  if (::stat(path.c_str(), &status) != 0 || status.st_size == file.size) return file;
  const UtcMicros written = status.st_mtim.tv_sec * 1'000'000LL + status.st_mtim.tv_nsec / 1000;
  file = {file.name, status.st_size, file.size < 0 ? written : file.seen};
  file.first = file.seen;
  file.last = written;
  scan_file(path, format_, stop_, [&](const Reading& reading) {
    const UtcMicros time = reading.time_us.value_or(written);
    // Files of one source overlap if they have forecasts, or the times of a clock that is not set.
    if (time > written + kUtcDay / 24 || time < kClockSetAfter) return;
    for (const NamedValue& value : reading.values) {
      if (value.cell.kind == Cell::Kind::missing) continue;
      const std::uint64_t field = stable_hash(value.field.name, stable_hash(reading.stream));
      const ValueRange number = ValueRange::of(value);
      file.fields.try_emplace(field, number).first->second.extend(number);
    }
    if (!reading.time_us) return;
    if (!std::exchange(file.timed, true)) {
      file.first = file.last = time;
      file.first_row = hash_of_row(reading);
    }
    if (time < file.first) file.first_row = hash_of_row(reading);
    if (time > file.last) file.step = time - file.last;
    file.first = std::min(file.first, time);
    file.last = std::max(file.last, time);
  });
  return file;
}

// Returns whether a file begins just after the other, but with values far from all of its values.
// A constant field proves nothing, because it may be a state or a setting.
bool FileSources::breaks_off(const File& earlier, const File& later) {
  if (!earlier.timed || !later.timed || later.first > earlier.last + 3 * earlier.step) return false;
  return std::ranges::any_of(earlier.fields, [&](const auto& each) {
    const auto found = later.fields.find(each.first);
    if (found == later.fields.end()) return false;
    const ValueRange &before = each.second, &after = found->second;
    return before.low < before.high && after.low < after.high && !before.is_near(after) &&
           !after.is_near(before);
  });
}

// Returns whether two files have different values of one field for the same period, or nearly so.
bool FileSources::are_rivals(const std::string& a, const std::string& b) {
  const File &of_a = outline_of(a), &of_b = outline_of(b);
  const bool a_leads = of_a.first <= of_b.first;
  const File &earlier = a_leads ? of_a : of_b, &later = a_leads ? of_b : of_a;
  // A logger's clock may step back between two files, and it may finish a file late.
  if (later.first > earlier.last - earlier.step)
    return letters_of_path(of_a.name) != letters_of_path(of_b.name) && breaks_off(earlier, later);
  const auto is_shared = [&](const auto& field) { return later.fields.contains(field.first); };
  if (std::ranges::none_of(earlier.fields, is_shared)) return false;
  if (!earlier.timed || !later.timed)
    return later.first < earlier.last && letters_of_path(a) != letters_of_path(b);
  bool repeats = false;  // as exports of one logger do
  scan_file(a_leads ? a : b, format_, stop_, [&](const Reading& reading) {
    repeats =
        repeats || (reading.time_us == later.first && hash_of_row(reading) == later.first_row);
  });
  return !repeats;
}

bool FileSources::is_taken(const Source& source, const std::string& path, UtcMicros written_since) {
  return std::ranges::any_of(files_, [&](const auto& each) {
    const auto other = sources_.find(each.second.name);
    if (other == sources_.end() || other->second.rank >= source.rank ||
        other->second.tag != source.tag)
      return false;
    struct stat status{};
    if (written_since > 0 &&
        (::stat(each.first.c_str(), &status) != 0 || status.st_mtime < written_since / 1'000'000))
      return false;
    return are_rivals(each.first, path);
  });
}

// Returns the tag of the most similar name that differs only in digits. Without such a name, the
// file continues the only logger, or else belongs to a further one.
std::string FileSources::likeliest_tag(const std::string& path) const {
  const std::string name = without_dates(path);
  const auto has_tag = [](const auto& each) { return !each.second.tag.empty(); };
  if (std::ranges::none_of(sources_, has_tag)) return "";
  const std::string letters = letters_of_path(name);
  std::optional<std::string> tag;
  std::ptrdiff_t most = -1;
  for (const auto& [other, source] : sources_) {
    const std::ptrdiff_t common = std::ranges::mismatch(name, other).in1 - name.begin();
    if (common <= most || letters_of_path(other) != letters) continue;
    most = common;
    tag = source.tag;
  }
  return tag ? *tag : free_tag(path);
}

// Names a source after its file, or after the folder if the loggers' files have one name.
std::string FileSources::free_tag(const std::string& path) const {
  const std::filesystem::path name = without_dates(path);
  const bool has_namesake = std::ranges::any_of(sources_, [&](const auto& each) {
    return each.first != name.string() &&
           std::filesystem::path(each.first).filename() == name.filename();
  });
  // A name that is only a date may be a serial number.
  const std::filesystem::path own =
      name.filename().string().starts_with('.') ? path : name.string();
  std::string wanted = stream_name_from((has_namesake ? name.parent_path() : own).stem().string());
  wanted.erase(wanted.find_last_not_of("-_.") + 1);
  wanted.erase(0, wanted.find_first_not_of("-_."));
  if (wanted.empty()) wanted = "file";
  std::string tag = wanted;
  const auto has_it = [&](const auto& each) { return each.second.tag == tag; };
  for (int n = 2; std::ranges::any_of(sources_, has_it); ++n)
    tag = wanted + "-" + std::to_string(n);
  return tag;
}

std::string FileSources::tag_of(const std::string& path) {
  if (joins_) return "";
  const std::string name = without_dates(path);
  const auto known = sources_.find(name);
  const bool is_new = known == sources_.end();
  Source source = is_new ? Source{next_rank_++, likeliest_tag(path)} : known->second;
  // Two loggers that write now may overlap only after further rows.
  const bool taken = is_taken(source, path, is_new ? 0 : utc_now() - kUtcDay);
  if (stop_.stop_requested()) return source.tag;  // the files were not read to their ends
  if (taken) source.tag = free_tag(path);
  sources_[name] = source;
  changed_ = changed_ || is_new || taken;
  if (!source.tag.empty()) save();
  return source.tag;
}

}  // namespace dunlin::inputs
