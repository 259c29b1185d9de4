#include "dunlin/bytes.h"

#include "common/base/text/text.h"

namespace dunlin {

std::string to_hex(ByteView bytes) {
  static constexpr char kDigits[] = "0123456789abcdef";
  std::string text;
  text.reserve(bytes.size() * 2);
  for (std::uint8_t byte : bytes) {
    text.push_back(kDigits[byte >> 4]);
    text.push_back(kDigits[byte & 15]);
  }
  return text;
}

Result<Bytes> from_hex(std::string_view text) {
  if (text.size() % 2 != 0) return {Errc::malformed, "hex text of odd length"};
  Bytes bytes;
  bytes.reserve(text.size() / 2);
  for (std::size_t i = 0; i < text.size(); i += 2) {
    const auto byte = number_from<std::uint8_t>(text.substr(i, 2), 16);
    if (!byte) return {Errc::malformed, "not a hex digit at offset " + std::to_string(i)};
    bytes.push_back(*byte);
  }
  return bytes;
}

}  // namespace dunlin
