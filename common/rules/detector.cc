#include "common/rules/detector.h"

#include <algorithm>

namespace dunlin::rules {

namespace {

// Returns whether a text is a word in lower case, apart from its capitals and separators.
bool spells(std::string_view text, const char* expected) {
  std::string_view word = expected;
  for (const char c : text) {
    if (word.starts_with('_')) word.remove_prefix(1);
    if (c == '_' || c == '-' || c == ' ') continue;
    if (!word.starts_with(c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c))
      return false;
    word.remove_prefix(1);
  }
  return word.empty();
}

}  // namespace

std::string_view detector_field(std::string_view name) {
  for (const char* const field : {"smoke", "water_leak", "battery_low"}) {
    if (spells(name, field)) return field;
  }
  return {};
}

std::optional<double> detector_state(std::string_view word) {
  static constexpr const char* kAlarmWords[] = {"true",  "on",  "yes",  "detected", "alarm",
                                                "smoke", "wet", "leak", "active",   "triggered"};
  static constexpr const char* kQuietWords[] = {
      "false",    "off", "no",      "not_detected", "clear", "cleared", "no_alarm",
      "no_smoke", "dry", "no_leak", "inactive",     "idle",  "normal",  "ok"};
  const auto is_it = [word](const char* each) { return spells(word, each); };
  if (std::ranges::any_of(kAlarmWords, is_it)) return 1;
  if (std::ranges::any_of(kQuietWords, is_it)) return 0;
  return std::nullopt;
}

}  // namespace dunlin::rules
