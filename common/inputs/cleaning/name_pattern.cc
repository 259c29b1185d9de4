#include "common/inputs/cleaning/name_pattern.h"

namespace dunlin::inputs {

std::optional<std::vector<std::string>> match_wildcards(std::string_view pattern,
                                                        std::string_view text) {
  // Only the latest star ever grows, so the time is at most the product of the two sizes.
  struct Star {
    std::size_t in_pattern = 0, text_end = 0, part = 0;
  };
  Star star;
  bool has_star = false;
  std::vector<std::string> parts;
  for (std::size_t p = 0, t = 0; p < pattern.size() || t < text.size(); ++p) {
    const bool both = p < pattern.size() && t < text.size();
    if (p < pattern.size() && pattern[p] == '*') {
      star = {p, t, parts.size()};
      has_star = true;
      parts.emplace_back();
    } else if (both && pattern[p] == '?' && text[t] >= '0' && text[t] <= '9') {
      parts.emplace_back(text.substr(t++, 1));
    } else if (both && pattern[p] != '?' && pattern[p] == text[t]) {
      ++t;
    } else if (has_star && star.text_end < text.size()) {
      parts.resize(star.part + 1);
      parts.back() += text[star.text_end++];
      p = star.in_pattern;
      t = star.text_end;
    } else {
      return std::nullopt;
    }
  }
  return parts;
}

std::optional<std::string> fill_placeholders(
    std::string_view text, const std::function<std::string(const std::string&)>& value_of) {
  std::string out;
  for (std::size_t open = text.find('{'); open != text.npos; open = text.find('{')) {
    const std::size_t close = text.find('}', open);
    if (close == text.npos) return std::nullopt;
    const std::string value = value_of(std::string(text.substr(open + 1, close - open - 1)));
    if (value.empty()) return std::nullopt;
    out.append(text.substr(0, open)).append(value);
    text.remove_prefix(close + 1);
  }
  return out.append(text);
}

}  // namespace dunlin::inputs
