#include "common/base/text/text.h"

#include <algorithm>
#include <array>

namespace dunlin {

namespace {

bool looks_like_formula(std::string_view text) {
  const std::size_t first = text.find_first_not_of('\'');
  if (first == text.npos) return false;
  text.remove_prefix(first);
  if (std::string_view("=+-@\t\r").find(text[0]) == text.npos) return false;
  const bool digits = text.size() > 1 && text.find_first_not_of("0123456789.", 1) == text.npos;
  return !digits || (text[0] != '-' && text[0] != '+');
}

}  // namespace

std::string escape_formula(std::string_view text) {
  return (looks_like_formula(text) ? "'" : "") + std::string(text);
}

std::string_view unescape_formula(std::string_view cell) {
  return cell.starts_with('\'') && looks_like_formula(cell) ? cell.substr(1) : cell;
}

std::string lower(std::string_view text) {
  std::string out(text);
  for (char& c : out) c = c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c;
  return out;
}

bool is_missing(std::string_view text) {
  constexpr std::array<std::string_view, 13> kWords = {
      "",  "na", "n/a", "#n/a",     "nan",     "inf",        "null",
      "-", "--", "---", "infinity", "unknown", "unavailable"};
  constexpr std::size_t kSizeMax = 11;
  if (text.size() > kSizeMax) return false;
  if (text.size() > 3 && text != "---" && (text.front() == '-' || text.front() == '+'))
    text.remove_prefix(1);
  std::array<char, kSizeMax> small{};
  std::transform(text.begin(), text.end(), small.begin(),
                 [](char c) { return c >= 'A' && c <= 'Z' ? static_cast<char>(c | 0x20) : c; });
  return std::ranges::find(kWords, std::string_view(small.data(), text.size())) != kWords.end();
}

std::string double_quoted(std::string_view text) {
  std::string out = "\"";
  for (const char c : text) out.append(c == '"' ? 2 : 1, c);
  return out + '"';
}

}  // namespace dunlin
