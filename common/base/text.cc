#include "common/base/text.h"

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

std::string double_quoted(std::string_view text) {
  std::string out = "\"";
  for (const char c : text) out.append(c == '"' ? 2 : 1, c);
  return out + '"';
}

}  // namespace dunlin
