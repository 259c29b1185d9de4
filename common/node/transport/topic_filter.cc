#include "common/node/transport/topic_filter.h"

#include <optional>

namespace dunlin {
namespace {

constexpr std::size_t kTopicBytesMax = 65'535;

bool is_plausible(std::string_view text) {
  return !text.empty() && text.size() <= kTopicBytesMax &&
         text.find('\0') == std::string_view::npos;
}

// Removes the first level from `rest`, and returns it. After the last level, `rest` has no value.
// Levels may be empty ("a//b" has three).
std::string_view take_level(std::optional<std::string_view>& rest) {
  const std::string_view text = *rest;
  const std::size_t slash = text.find('/');
  rest = slash == text.npos ? std::nullopt : std::optional(text.substr(slash + 1));
  return text.substr(0, slash);
}

}  // namespace

bool topic_matches(std::string_view filter, std::string_view topic) {
  if (topic.starts_with('$') && (filter.starts_with('+') || filter.starts_with('#'))) return false;
  std::optional<std::string_view> patterns = filter, levels = topic;
  while (patterns) {
    const std::string_view pattern = take_level(patterns);
    if (pattern == "#") return true;  // "#" also matches zero levels: "a/#" matches "a"
    if (!levels || (take_level(levels) != pattern && pattern != "+")) return false;
  }
  return !levels;
}

bool is_valid_topic(std::string_view topic) {
  return is_plausible(topic) && topic.find_first_of("+#") == std::string_view::npos;
}

bool is_valid_filter(std::string_view filter) {
  if (!is_plausible(filter)) return false;
  for (std::optional<std::string_view> levels = filter; levels;) {
    const std::string_view level = take_level(levels);
    if (level == "#") return !levels;
    if (level != "+" && level.find_first_of("+#") != std::string_view::npos) return false;
  }
  return true;
}

}  // namespace dunlin
