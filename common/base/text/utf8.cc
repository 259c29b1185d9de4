#include "common/base/text/utf8.h"

#include <algorithm>

#include <cstddef>
#include <cstdint>
#include <cstring>

namespace dunlin {

namespace {

// Checks a word at a time. The text must not be shorter than a word.
template <typename Word>
bool is_ascii_by_words(std::string_view text) {
  const auto word_at = [text](std::size_t at) {
    Word word = 0;
    std::memcpy(&word, text.data() + at, sizeof word);
    return word;
  };
  const std::size_t last = text.size() - sizeof(Word);
  Word bits = word_at(last);
  for (std::size_t at = 0; at < last; at += sizeof(Word)) bits |= word_at(at);
  return (bits & static_cast<Word>(0x8080808080808080ULL)) == 0;
}

}  // namespace

bool is_utf8(std::string_view text) {
  if (text.size() >= 8 ? is_ascii_by_words<std::uint64_t>(text)
                       : text.size() >= 4 && is_ascii_by_words<std::uint32_t>(text))
    return true;
  const auto* p = reinterpret_cast<const std::uint8_t*>(text.data());
  const auto* const end = p + text.size();
  const auto continues = [&](std::ptrdiff_t i) { return p + i < end && (p[i] & 0xc0) == 0x80; };
  while (p < end) {
    const std::uint8_t lead = *p;
    if (lead < 0x80) {
      p += 1;
    } else if (lead >= 0xc2 && lead <= 0xdf && continues(1)) {
      p += 2;
    } else if (lead >= 0xe0 && lead <= 0xef && continues(1) && continues(2)) {
      if ((lead == 0xe0 && p[1] < 0xa0) || (lead == 0xed && p[1] > 0x9f)) return false;
      p += 3;
    } else if (lead >= 0xf0 && lead <= 0xf4 && continues(1) && continues(2) && continues(3)) {
      if ((lead == 0xf0 && p[1] < 0x90) || (lead == 0xf4 && p[1] > 0x8f)) return false;
      p += 4;
    } else {
      return false;
    }
  }
  return true;
}

std::string fitted_utf8(std::string_view text, std::size_t bytes_max) {
  std::size_t size = std::min(text.size(), bytes_max);
  while (size < text.size() && size > 0 && (text[size] & 0xc0) == 0x80) --size;
  std::string out(text.substr(0, size));
  const auto beyond_ascii = [](unsigned char c) { return c >= 0x80; };
  if (!is_utf8(out)) std::replace_if(out.begin(), out.end(), beyond_ascii, '?');
  return out;
}

}  // namespace dunlin
