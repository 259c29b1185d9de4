#include "common/inputs/sampling/delivered_inputs.h"

#include <algorithm>
#include <sstream>
#include <utility>

#include "common/base/os/files.h"
#include "common/base/sha256.h"
#include "common/base/telemetry/log.h"
#include "common/security/private_file.h"

namespace dunlin::inputs {

namespace {

constexpr std::size_t kDeliveredMax = 256;

std::string hash_of_settings(const std::string& settings) {
  const auto digest = sha256(as_bytes(settings));
  return to_hex(digest).substr(0, 16);
}

}  // namespace

void DeliveredInputs::open(const std::string& data_dir) {
  const std::string path = data_dir + "/inputs_delivered";
  const std::lock_guard lock(mutex_);
  if (data_dir.empty() || std::exchange(path_, path) == path) return;
  const Result<std::string> stored = read_small_file(path);
  entries_.clear();
  silences_.clear();
  std::istringstream lines(stored.ok() ? *stored : "");
  for (std::string line; std::getline(lines, line);) {
    std::istringstream cells(line);
    if (line.starts_with('!')) {
      std::string hash;
      std::uint32_t seconds = 0;
      if (cells.ignore() >> hash >> seconds) silences_[hash] = std::chrono::seconds(seconds);
      continue;
    }
    Entry& entry = entries_.emplace_back();
    std::getline(cells, entry.hash, '\t');
    for (std::string stream; std::getline(cells, stream, '\t');) entry.streams.insert(stream);
  }
  changed_ = false;
}

std::optional<DeliveredInputs::Streams> DeliveredInputs::find(const std::string& settings) {
  const std::lock_guard lock(mutex_);
  const auto found = std::ranges::find(entries_, hash_of_settings(settings), &Entry::hash);
  if (found == entries_.end()) return std::nullopt;
  std::rotate(found, found + 1, entries_.end());
  return entries_.back().streams;
}

void DeliveredInputs::note(const std::string& settings, const Streams& streams) {
  const std::string hash = hash_of_settings(settings);
  const std::lock_guard lock(mutex_);
  std::erase_if(entries_, [&](const Entry& each) { return each.hash == hash; });
  if (entries_.size() >= kDeliveredMax) entries_.erase(entries_.begin());
  entries_.push_back({hash, streams});
  changed_ = true;
}

std::chrono::seconds DeliveredInputs::silence(const std::string& settings) {
  const std::lock_guard lock(mutex_);
  const auto found = silences_.find(hash_of_settings(settings));
  return found == silences_.end() ? std::chrono::seconds() : found->second;
}

void DeliveredInputs::set_silence(const std::string& settings, std::chrono::seconds silence) {
  const std::string hash = hash_of_settings(settings);
  const std::lock_guard lock(mutex_);
  silences_.erase(hash);
  if (silences_.size() >= kDeliveredMax) silences_.erase(silences_.begin());
  if (silence.count() > 0) silences_[hash] = silence;
  changed_ = true;
}

void DeliveredInputs::save() {
  const std::lock_guard lock(mutex_);
  if (path_.empty() || !std::exchange(changed_, false)) return;
  std::string text;
  for (const Entry& entry : entries_) {
    text += entry.hash;
    for (const std::string& stream : entry.streams) text += "\t" + stream;
    text += "\n";
  }
  for (const auto& [hash, silence] : silences_)
    text += "!" + hash + "\t" + std::to_string(silence.count()) + "\n";
  const Result<void> saved = security::write_private_file(path_, text);
  if (!saved.ok()) telemetry::warn("inputs_not_stored", {{"error", saved.error().message()}});
}

}  // namespace dunlin::inputs
