#include "common/inputs/drivers/mqtt/known_series.h"

#include <fstream>
#include <utility>

#include "common/inputs/cleaning/recent_messages.h"
#include "common/inputs/drivers/mqtt/last_payloads.h"
#include "common/security/private_file.h"

namespace dunlin::inputs {

void KnownSeries::open(std::string path, bool has_run) {
  path_ = std::move(path);
  hashes_.clear();
  std::ifstream file(path_);
  knows_all_ = !path_.empty() && (file.is_open() || !has_run);
  unsaved_ = knows_all_ && !file.is_open();
  std::uint64_t hash = 0;
  while (hashes_.size() < LastPayloads::kTopicsMax && file >> hash) hashes_.insert(hash);
}

Result<void> KnownSeries::save() {
  if (!std::exchange(unsaved_, false) || path_.empty()) return {};
  std::string text;
  for (const std::uint64_t hash : hashes_) text += std::to_string(hash) + "\n";
  return security::write_private_file(path_, text);
}

bool KnownSeries::note(std::string_view topic, const formats::Reading& reading) {
  if (hashes_.size() >= LastPayloads::kTopicsMax) return false;
  if (!hashes_.insert(short_hash(series_on(topic, reading))).second) return false;
  unsaved_ = true;
  return knows_all_;
}

}  // namespace dunlin::inputs
