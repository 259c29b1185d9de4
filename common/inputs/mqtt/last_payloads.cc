#include "common/inputs/mqtt/last_payloads.h"

#include <unistd.h>

#include <fstream>
#include <utility>

#include "common/inputs/recent_messages.h"
#include "common/security/private_file.h"

namespace dunlin::inputs {

void LastPayloads::take_from(const std::string& path) {
  std::ifstream file(path);
  std::uint64_t topic = 0, payload = 0;
  while (hashes_.size() < kTopicsMax && file >> topic >> payload) hashes_[topic] = payload;
  (void)::unlink(path.c_str());
}

Result<void> LastPayloads::save_to(const std::string& path) const {
  std::string text;
  for (const auto& [topic, payload] : hashes_)
    text += std::to_string(topic) + " " + std::to_string(payload) + "\n";
  return security::write_private_file(path, text);
}

bool LastPayloads::note(std::string_view topic, std::string_view payload) {
  const std::uint64_t key = short_hash(topic), hash = short_hash(payload);
  const auto known = hashes_.find(key);
  if (known != hashes_.end()) return std::exchange(known->second, hash) != hash;
  if (hashes_.size() < kTopicsMax) hashes_.emplace(key, hash);
  return true;
}

}  // namespace dunlin::inputs
