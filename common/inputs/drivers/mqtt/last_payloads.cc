#include "common/inputs/drivers/mqtt/last_payloads.h"

#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <cstdlib>
#include <fstream>
#include <optional>
#include <utility>

#include "common/inputs/cleaning/reading_filter.h"
#include "common/inputs/cleaning/recent_messages.h"
#include "common/rules/detector.h"
#include "common/security/private_file.h"

namespace dunlin::inputs {

namespace {

constexpr Duration kBrokerSavesEvery = std::chrono::minutes(30);  // Mosquitto's default
constexpr int kAlarmsFileVersion = 1;

// Returns whether a detector's value is its alarm, and nothing for all other values.
std::optional<bool> alarm_in(const NamedValue& value) {
  const std::string& name = value.field.name;
  constexpr std::string_view kGases[] = {"carbon_monoxide", "co_alarm", "gas", "gas_alarm"};
  if (rules::detector_field(name).empty() && std::ranges::count(kGases, name) == 0) return {};
  if (!is_state_value(value)) return {};
  if (equals_literal(value, "1")) return true;
  if (equals_literal(value, "0")) return false;
  const std::optional<double> state = rules::detector_state(spelling_of(value));
  return state ? std::optional(*state == 1) : std::nullopt;
}

}  // namespace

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

std::string series_on(std::string_view topic, const Reading& reading) {
  std::string series = std::string(topic) + '\0' + reading.stream + '\0';
  for (const NamedValue& value : reading.values) {
    if (value.is_tag()) series += value.text + '\0';
  }
  return series;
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
  const std::string series = series_on(topic, reading);
  for (const NamedValue& value : reading.values) {
    if (value.is_tag()) news.push_back(value);
  }
  const std::size_t tags = news.size();
  for (const NamedValue& value : reading.values) {
    if (is_state_value(value) && note(series + value.field.name, spelling_of(value)))
      news.push_back(value);
  }
  if (news.size() == tags) news.clear();
  return news;
}

void LastAlarms::open(std::string path) {
  path_ = std::move(path);
  alarms_.clear();
  std::ifstream file(path_);
  int version = 0;
  bool stopped = false;
  if (!(file >> version >> stopped) || version != kAlarmsFileVersion) return;
  std::uint64_t key = 0;
  Alarm alarm{.before_crash = !stopped};
  while (alarms_.size() < LastPayloads::kTopicsMax && file >> key >> alarm.payload >> alarm.ended &&
         alarm.ended >= 0)
    alarms_[key] = alarm;
  unsaved_ = stopped && !alarms_.empty();
}

Result<void> LastAlarms::save(bool stops) {
  const bool is_due = std::exchange(unsaved_, false) || (stops && !alarms_.empty());
  if (!is_due || path_.empty()) return {};
  std::string text = std::to_string(kAlarmsFileVersion) + (stops ? " 1\n" : " 0\n");
  for (const auto& [key, alarm] : alarms_) {
    text += std::to_string(key) + " " + std::to_string(alarm.payload) + " " +
            std::to_string(alarm.ended) + "\n";
  }
  return security::write_private_file(path_, text);
}

void LastAlarms::sift(const Source& source, Reading& reading) {
  if (std::ranges::none_of(reading.values,
                           [](const NamedValue& value) { return alarm_in(value).has_value(); }))
    return;
  const std::string series = series_on(source.topic, reading);
  std::erase_if(reading.values, [&](const NamedValue& value) {
    const std::optional<bool> is_alarm = alarm_in(value);
    return is_alarm && !admits(short_hash(series + value.field.name), *is_alarm, source,
                               reading.time_us.has_value());
  });
}

bool LastAlarms::admits(std::uint64_t key, bool is_alarm, const Source& source, bool has_time) {
  const auto is_over = [&](const auto& each) {
    return each.second.ended != 0 &&
           std::abs(source.arrived - each.second.ended) > kBrokerSavesEvery.count();
  };
  const auto known = alarms_.find(key);
  if (known == alarms_.end()) {
    if (!is_alarm) return true;
    std::erase_if(alarms_, is_over);
    if (alarms_.size() >= LastPayloads::kTopicsMax) return true;
    alarms_[key] = {short_hash(source.payload)};
    unsaved_ = true;
    return true;
  }
  Alarm& alarm = known->second;
  const bool lasts = alarm.ended == 0;
  if (source.retained && lasts != is_alarm) {
    // The rules put a reading with its own time in its place, which may be before this change.
    if (has_time) return true;
    if (lasts) return false;
    if (alarm.before_crash && !is_over(*known) && alarm.payload == short_hash(source.payload))
      return false;
  }
  alarm.before_crash = false;
  if (is_alarm) alarm.payload = short_hash(source.payload);
  if (lasts == is_alarm) return true;
  alarm.ended = is_alarm ? 0 : std::max<UtcMicros>(source.arrived, 1);
  unsaved_ = true;
  return true;
}

}  // namespace dunlin::inputs
