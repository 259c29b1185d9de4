#include "common/formats/text.h"

#include <algorithm>

#include "common/base/text/utf8.h"
#include "common/core/log/limits.h"

namespace dunlin::formats {

namespace {

bool is_beyond_ascii(char c) {
  return static_cast<unsigned char>(c) >= 0x80;
}

bool stream_name_byte(char c) {
  return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') ||
         is_beyond_ascii(c) || std::string_view("_.:/-").find(c) != std::string_view::npos;
}

}  // namespace

std::string excerpt(std::string_view text) {
  constexpr std::size_t kBytesMax = 60;
  std::string out = fitted_utf8(text, kBytesMax);
  for (std::size_t at = 0; at < out.size(); ++at) {
    const auto byte = [&](std::size_t index) { return static_cast<unsigned char>(out[index]); };
    // Replace the C1 control characters, U+0080 to U+009F, because terminals interpret them too.
    if (byte(at) == 0xc2 && byte(at + 1) < 0xa0) out.replace(at, 2, "?");
    if (byte(at) < ' ' || byte(at) == 0x7f) out[at] = '?';
  }
  return '"' + out + (text.size() > kBytesMax ? "\"..." : "\"");
}

std::string stream_name_from(std::string_view text) {
  std::size_t size = std::min(text.size(), kNameBytesMax);
  while (size < text.size() && size > 0 && (text[size] & 0xc0) == 0x80)
    --size;  // do not cut within a UTF-8 character
  std::string out(text.substr(0, size));
  const bool letters = is_utf8(out);
  std::replace_if(
      out.begin(), out.end(),
      [&](char c) { return !stream_name_byte(c) || (is_beyond_ascii(c) && !letters); }, '_');
  return out;
}

}  // namespace dunlin::formats
