#include "common/inputs/drivers/mqtt/last_payloads.h"

#include <unistd.h>

#include <fstream>
#include <utility>

#include "common/inputs/cleaning/reading_filter.h"
#include "common/inputs/cleaning/recent_messages.h"
#include "common/rules/detector.h"
#include "common/security/private_file.h"

namespace dunlin::inputs {

bool is_state_value(const NamedValue& value) {
  if (value.is_tag() || value.cell.kind == Cell::Kind::missing) return false;
  if (value.field.kind != FieldKind::unknown) return value.field.kind == FieldKind::state;
  // A word in a field with a unit, such as "unavailable", is no state.
  if (!value.field.unit.empty()) return false;
  return value.cell.kind == Cell::Kind::boolean || value.cell.kind == Cell::Kind::text ||
         ((!rules::detector_field(value.field.name).empty() ||
           value.field.name == "carbon_monoxide") &&
          (equals_literal(value, "0") || equals_literal(value, "1")));
}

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

std::vector<NamedValue> LastPayloads::note_states(std::string_view topic, const Reading& reading) {
  std::vector<NamedValue> news;
  std::string series = std::string(topic) + '\0' + reading.stream + '\0';
  for (const NamedValue& value : reading.values) {
    if (!value.is_tag()) continue;
    series += value.text + '\0';
    news.push_back(value);
  }
  const std::size_t tags = news.size();
  for (const NamedValue& value : reading.values) {
    if (is_state_value(value) && note(series + value.field.name, spelling_of(value)))
      news.push_back(value);
  }
  if (news.size() == tags) news.clear();
  return news;
}

}  // namespace dunlin::inputs
