#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace dunlin::config {

// The source of a value from another machine is this prefix and the key of its setting.
inline constexpr std::string_view kSettingSource = "setting ";

// An error in a configuration. `what` is for people; a program decides by the other members.
struct Mistake {
  enum class Kind : std::uint8_t {
    other,
    invalid,       // the key or its value is wrong whatever the other keys say
    unknown_key,   // the program has not asked for the key
    misspelt_key,  // the same, and `what` suggests a known key
    excluded,      // another key of the table rules this one out
    conflict,      // another table needs the same hardware
  };

  std::string source;  // a file, an environment variable, or a setting
  std::string what;
  Kind kind = Kind::other;
  std::uint32_t line = 0;    // 0 if the source has no lines
  std::string section = {};  // "[broker]" or "[[input]]"; empty at the top level
  std::string key = {};      // empty if the mistake concerns the whole source

  bool operator==(const Mistake&) const = default;

  // Returns the key of the setting that is the source, or "".
  std::string setting() const {
    return source.starts_with(kSettingSource) ? source.substr(kSettingSource.size()) : "";
  }
  // Returns "[section] key: what".
  std::string detail() const {
    if (section.empty()) return key.empty() ? what : key + ": " + what;
    return section + " " + key + ": " + what;
  }
  // Returns "source:line: [section] key: what".
  std::string text() const {
    return source + (line == 0 ? "" : ":" + std::to_string(line)) + ": " + detail();
  }
};

}  // namespace dunlin::config
