#include "gateway/sinks/series_limit.h"

#include <algorithm>
#include <cstring>

#include "common/base/sha256.h"
#include "common/base/time/wall_clock.h"
#include "common/fleet/update/files.h"
#include "common/query/output/format_table.h"

namespace dunlin::gateway {

namespace {

constexpr std::size_t kSketchHashes = 32, kSketchedTagsMax = 256, kSketchedStreamsMax = 16;
constexpr std::size_t kNamedStreamsMax = 3;
// The pause after a save is at least this long, and this many times as long as the save took.
constexpr std::chrono::seconds kSeriesSavePause{10};
constexpr int kSeriesSaveRest = 100;

std::uint64_t short_hash(std::string_view text) {
  const Hash hash = sha256(as_bytes(text));
  std::uint64_t out = 0;
  std::memcpy(&out, hash.data(), sizeof out);
  return out;
}

// Returns the tag with the most values. If several have equally many, joins them with "or".
std::string busiest_tag(const std::map<std::string, std::set<std::uint64_t>>& sketches) {
  std::string names;
  std::pair<std::size_t, std::uint64_t> most;
  for (const auto& [tag, hashes] : sketches) {
    const std::pair<std::size_t, std::uint64_t> values{
        hashes.size(), hashes.size() < kSketchHashes ? 0 : ~*hashes.rbegin()};
    if (values < most) continue;
    names = values > most ? tag : names + " or " + tag;
    most = values;
  }
  return names;
}

}  // namespace

std::string SeriesLimit::maintain(const std::string& folder, UtcMicros now) {
  if (path_.empty()) {
    path_ = folder + "/series";
    if (const Result<void> loaded = load(); !loaded.ok())
      problem_ = "cannot read the list of admitted series: " + loaded.error().context;
  }
  if (std::exchange(today_, now / kUtcDay) != now / kUtcDay) forget_idle();
  if (steady_now() >= next_save_) save();
  return problem_;
}

Result<void> SeriesLimit::load() {
  const Result<Bytes> file = update::read_part(path_, {0, SIZE_MAX});
  if (!file.ok()) return file.error().code == Errc::not_found ? Result<void>() : file.error();
  for (std::size_t at = 0; at + sizeof(Record) <= file->size(); at += sizeof(Record)) {
    Record record;
    std::memcpy(&record, file->data() + at, sizeof record);
    use(record);  // leaves the series out if the user has lowered a limit
  }
  changed_ = false;
  return {};
}

void SeriesLimit::save() {
  static_assert(std::has_unique_object_representations_v<Record>);
  if (!changed_ || path_.empty()) return;
  const Instant began = steady_now();
  std::string bytes;
  bytes.reserve(count_ * sizeof(Record));
  for (const auto& [node, device] : devices_) {
    for (const auto& [stream, days] : device.streams) {
      for (const auto& [series, day] : days) {
        const Record record{node, stream, series, day};
        bytes.append(reinterpret_cast<const char*>(&record), sizeof record);
      }
    }
  }
  const Result<void> saved = update::replace_file(path_, bytes);
  changed_ = !saved.ok();
  problem_ = saved.ok() ? "" : "cannot save the list of admitted series: " + saved.error().context;
  next_save_ = steady_now() + kSeriesSavePause + kSeriesSaveRest * (steady_now() - began);
}

void SeriesLimit::forget_idle() {
  sketches_.clear();
  if (limits_.idle_days == 0) return;
  const auto is_idle = [&](const auto& series) {
    return series.second < today_ - limits_.idle_days;
  };
  for (auto& [node, device] : devices_) {
    for (auto& [stream, days] : device.streams) {
      const std::size_t idle = std::erase_if(days, is_idle);
      device.count -= idle;
      count_ -= idle;
      changed_ = changed_ || idle > 0;
    }
    std::erase_if(device.streams, [](const auto& stream) { return stream.second.empty(); });
  }
}

bool SeriesLimit::use(const Record& record) {
  Device& device = devices_[record.node];
  const auto stream = device.streams.find(record.stream);
  if (stream != device.streams.end()) {
    Days& days = stream->second;
    if (const auto known = days.find(record.series); known != days.end()) {
      if (std::exchange(known->second, record.day) != record.day) changed_ = true;
      return true;
    }
    if (record.stream != 0 && days.size() >= limits_.per_device - limits_.per_device / 10)
      return false;
  }
  if (device.count >= limits_.per_device || count_ >= limits_.total) return false;
  device.streams[record.stream][record.series] = record.day;
  device.count += 1;
  count_ += 1;
  changed_ = true;
  return true;
}

bool SeriesLimit::admit(const series::Catalog::Log& device, const std::string& stream,
                        const Tags& tags, std::string_view id) {
  const std::uint64_t of_stream = short_hash(stream);
  if (use({device.log.node, tags.empty() ? 0 : of_stream, of_stream ^ short_hash(id), today_}))
    return true;
  note_refusal({device.name, stream}, tags);
  return false;
}

void SeriesLimit::note_refusal(Crowded stream, const Tags& tags) {
  if (!refused_.contains(stream) && refused_.size() >= kNamedStreamsMax) return;
  std::map<std::string, Sketch>& of_stream = sketches_[stream];
  refused_.insert(std::move(stream));
  for (const auto& [tag, value] : tags) {
    if (!of_stream.contains(tag) && of_stream.size() >= kSketchedTagsMax) continue;
    Sketch& sketch = of_stream[tag];
    sketch.insert(std::hash<std::string>()(value));
    if (sketch.size() > kSketchHashes) sketch.erase(std::prev(sketch.end()));
  }
}

std::string SeriesLimit::take_refusals() {
  std::string text;
  for (const Crowded& stream : std::exchange(refused_, {})) {
    text += (text.empty() ? "the stream " : ", and the stream ") + stream.second + " of " +
            stream.first;
    const std::string tag = busiest_tag(sketches_[stream]);
    if (!tag.empty()) text += ", whose tag " + tag + " has the most values";
  }
  if (sketches_.size() > kSketchedStreamsMax) sketches_.clear();
  return query::printable(text);
}

}  // namespace dunlin::gateway
