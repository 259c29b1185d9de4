#include "common/fleet/silent_sensors.h"

#include "common/base/problems/problem_table.h"
#include "common/base/text/json.h"

namespace dunlin::fleet {

namespace {

constexpr std::size_t kSilentDataBytesMax = 300;  // a Vector has no more room for a problem
constexpr std::size_t kSilentNamesBytes = 120, kSilentTagsBytesShown = 160;

}  // namespace

std::string SilentSensors::encode() const {
  std::string text = R"({"count":)" + std::to_string(count) + R"(,"series":[)";
  for (const Series& each : named) {
    const std::string item =
        (text.ends_with('[') ? "[" : ",[") +
        nlohmann::json(each.stream).dump(-1, ' ', false, nlohmann::json::error_handler_t::replace) +
        "," + tags_json(each.tags) + "]";
    if (text.size() + item.size() + 2 <= kSilentDataBytesMax) text += item;
  }
  return text + "]}";
}

std::optional<SilentSensors> SilentSensors::decode(std::string_view data) {
  const nlohmann::json json = parse_json(data);
  const auto total = json.find("count"), list = json.find("series");
  if (total == json.end() || !total->is_number_unsigned() || list == json.end() ||
      !list->is_array())
    return std::nullopt;
  SilentSensors silent{total->get<std::uint64_t>()};
  if (silent.count == 0 || silent.count < list->size()) return std::nullopt;
  for (const nlohmann::json& item : *list) {
    if (!item.is_array() || item.size() != 2 || !item[0].is_string() || !item[1].is_object())
      return std::nullopt;
    Series& series = silent.named.emplace_back(Series{item[0].get<std::string>(), {}});
    for (const auto& tag : item[1].items()) {
      if (!tag.value().is_string()) return std::nullopt;
      series.tags.insert(series.tags.end(), {tag.key(), tag.value().get<std::string>()});
    }
  }
  return silent;
}

Problem SilentSensors::notice() const {
  std::string names;
  std::size_t shown = 0;
  for (; shown < named.size() && names.size() < kSilentNamesBytes; ++shown) {
    names += shown == 0 ? ": " : ", ";
    names += foreign_text(named[shown].stream) + " with " +
             foreign_text(tags_text(named[shown].tags), kSilentTagsBytesShown);
  }
  if (shown > 0 && shown < count) names += " and others";
  Problem problem = make_notice(
      "sensor_silent", std::to_string(count) + (count == 1 ? " series has" : " series have") +
                           " had no reading for more than an hour" + names + ".");
  problem.data = encode();
  return problem;
}

}  // namespace dunlin::fleet
