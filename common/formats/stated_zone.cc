#include "common/formats/stated_zone.h"

#include <algorithm>
#include <utility>

#include "common/base/text/text.h"
#include "common/base/time/time_zone.h"

namespace dunlin::formats {

namespace {

// Returns the offset of a zone's abbreviation, "" if several zones share it, or nothing.
std::optional<std::string_view> offset_of_abbreviation(std::string_view word) {
  constexpr std::pair<std::string_view, std::string_view> kOffsets[] = {
      {"ACDT", "+10:30"}, {"ACST", "+9:30"}, {"ADT", "-3"},  {"AEDT", "+11"}, {"AEST", "+10"},
      {"AKDT", "-8"},     {"AKST", "-9"},    {"AST", ""},    {"AWST", "+8"},  {"BRT", "-3"},
      {"BST", ""},        {"CDT", ""},       {"CEST", "+2"}, {"CET", "+1"},   {"CST", ""},
      {"EDT", "-4"},      {"EEST", "+3"},    {"EET", "+2"},  {"EST", "-5"},   {"HKT", "+8"},
      {"HST", "-10"},     {"IST", ""},       {"JST", "+9"},  {"KST", "+9"},   {"MDT", "-6"},
      {"MESZ", "+2"},     {"MEZ", "+1"},     {"MSK", "+3"},  {"MST", "-7"},   {"NZDT", "+13"},
      {"NZST", "+12"},    {"PDT", "-7"},     {"PST", "-8"},  {"SAST", "+2"},  {"SGT", "+8"}};
  for (const auto& [name, offset] : kOffsets) {
    if (name == word) return offset;
  }
  return std::nullopt;
}

// Returns the zone of "UTC" or "GMT", given the text that follows these letters.
StatedZone zone_after_utc(const std::string& letters, std::string_view rest) {
  const auto skip_blanks = [&] {
    rest.remove_prefix(std::min(rest.find_first_not_of(' '), rest.size()));
  };
  skip_blanks();
  const bool west = rest.starts_with('-') || rest.starts_with("\u2212");
  if (!west && !rest.starts_with('+')) return {"UTC", true};
  rest.remove_prefix(rest.starts_with("\u2212") ? 3 : 1);
  skip_blanks();
  const std::string_view offset = rest.substr(0, rest.find_first_not_of("0123456789:."));
  if (offset.empty()) return {"UTC", true};
  const std::string name = letters + (west ? "-" : "+") + std::string(offset);
  // Windows writes "(UTC+01:00) Amsterdam, Berlin" for a zone with summer time.
  rest.remove_prefix(offset.size());
  const bool has_places = rest.size() > 2 && rest.starts_with(") ") && rest[2] >= 'A';
  return {name, !has_places && TimeZone::from(name).ok()};
}

}  // namespace

std::optional<StatedZone> zone_named_in(std::string_view text) {
  const auto words = [text](std::string_view separators, const auto& zone_of) {
    for (std::size_t at = 0; at < text.size();) {
      const std::size_t end = std::min(text.find_first_of(separators, at), text.size());
      if (auto zone = zone_of(std::string(text.substr(at, end - at)), text.substr(end)))
        return zone;
      at = end + 1;
    }
    return std::optional<StatedZone>();
  };
  const auto place = [](const std::string& word, std::string_view) -> std::optional<StatedZone> {
    if (word.find('/') == word.npos || !TimeZone::from(word).ok()) return std::nullopt;
    return StatedZone{word, true};
  };
  const auto letters = [](const std::string& word, std::string_view rest) {
    const std::string small = lower(word);
    std::optional<StatedZone> zone;
    if (small == "gmt") zone = zone_after_utc("GMT", rest);
    if (small == "utc" || small == "dateutc" || word.ends_with("UTC") || word.ends_with("Utc"))
      zone = zone_after_utc("UTC", rest);
    if (offset_of_abbreviation(word)) zone = {word, false};
    return zone;
  };
  const std::optional<StatedZone> named = words(" \t,;:=()[]\"", place);
  return named ? named : words(" \t,;:=_/()[]\".+-\xe2", letters);
}

std::optional<StatedZone> zone_of_cell(std::string_view cell) {
  if (const std::optional<std::string_view> offset = offset_of_abbreviation(cell))
    return StatedZone{std::string(offset->empty() ? cell : *offset), !offset->empty()};
  if (!cell.empty() && TimeZone::from(cell).ok()) return StatedZone{std::string(cell), true};
  return zone_named_in(cell);
}

std::optional<StatedZone> take_zone_suffix(std::string& time) {
  if (time.empty() || time.back() < 'A') return std::nullopt;
  const std::size_t blank = time.rfind(' ');
  if (blank == time.npos || !offset_of_abbreviation(std::string_view(time).substr(blank + 1)))
    return std::nullopt;
  std::optional<StatedZone> zone = zone_of_cell(std::string_view(time).substr(blank + 1));
  time.resize(blank);
  return zone;
}

}  // namespace dunlin::formats
