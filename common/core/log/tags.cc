#include "common/core/log/tags.h"

#include <algorithm>

#include "common/base/text/text.h"

namespace dunlin {

namespace {

void append_json_text(std::string& out, std::string_view text) {
  constexpr std::string_view kHex = "0123456789abcdef";
  out += '"';
  for (const char c : text) {
    const auto byte = static_cast<unsigned char>(c);
    if (byte < 0x20) {
      out.append("\\u00").append({kHex[byte >> 4], kHex[byte & 15]});
      continue;
    }
    if (c == '"' || c == '\\') out += '\\';
    out += c;
  }
  out += '"';
}

// Consumes a string of append_json_text() and the character after it, which is one of `ends`.
bool take_json_text(std::string_view& json, std::string& out, std::string_view ends) {
  if (!json.starts_with('"')) return false;
  for (std::size_t at = 1;;) {
    std::size_t stop = at;
    while (stop < json.size() && json[stop] != '"' && json[stop] != '\\') ++stop;
    if (stop + 1 >= json.size()) return false;
    out.append(json, at, stop - at);
    if (json[stop] == '"') {
      const bool ended = ends.find(json[stop + 1]) != std::string_view::npos;
      json.remove_prefix(stop + 2);
      return ended;
    }
    if (json[stop + 1] != 'u') {
      out += json[stop + 1];
      at = stop + 2;
      continue;
    }
    const auto code = number_from<unsigned char>(json.substr(stop + 2, 4), 16);
    if (!code) return false;
    out += static_cast<char>(*code);
    at = stop + 6;
  }
}

}  // namespace

Tags tags_of(std::span<const Field> fields, const Rows& rows, std::size_t row) {
  Tags tags;
  for (std::size_t i = 0; i < std::min(fields.size(), rows.fields()); ++i) {
    const Cell& cell = rows.cell(row, i);
    if (fields[i].type == FieldType::tag && cell.kind == Cell::Kind::text && cell.text_size > 0)
      tags.emplace_back(fields[i].name, rows.text(cell));
  }
  std::ranges::sort(tags);
  return tags;
}

std::string_view tag_value(const Tags& tags, std::string_view key) {
  const auto found = std::ranges::find(tags, key, &Tags::value_type::first);
  return found == tags.end() ? std::string_view() : found->second;
}

std::string tags_json(const Tags& tags) {
  std::string json = "{";
  for (const auto& [key, value] : tags) {
    if (json.size() > 1) json += ',';
    append_json_text(json, key);
    json += ':';
    append_json_text(json, value);
  }
  json += '}';
  return json;
}

Result<Tags> tags_from_json(std::string_view json) {
  Tags tags;
  if (json == "{}") return tags;
  bool valid = json.size() > 2 && json.front() == '{' && json.back() == '}';
  for (json.remove_prefix(valid ? 1 : 0); valid && !json.empty();) {
    auto& [key, value] = tags.emplace_back();
    valid = take_json_text(json, key, ":") && take_json_text(json, value, ",}");
  }
  if (!valid) return {Errc::malformed, "the tags of a series are damaged"};
  return tags;
}

std::string tags_text(const Tags& tags) {
  std::string text;
  for (const auto& [key, value] : tags) {
    if (!value.empty()) text += (text.empty() ? "" : ", ") + key + "=" + value;
  }
  return text;
}

}  // namespace dunlin
