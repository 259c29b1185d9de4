#include "common/formats/p1_telegram.h"

#include <algorithm>
#include <utility>

#include "common/base/text/text.h"
#include "common/formats/crc16.h"

namespace dunlin::formats {

Result<std::string_view> P1Telegram::add(std::string_view line) {
  constexpr std::size_t kBytesMax = 16 << 10;
  // Some meters send a zero byte before each telegram.
  const std::string_view bare = line.substr(std::min(line.find_first_not_of('\0'), line.size()));
  if (bare.starts_with('/')) {
    text_ = std::string(bare) + "\r\n";
    if (std::exchange(open_, true)) return {Errc::truncated, "a telegram is cut off"};
    return std::string_view();
  }
  if (!open_) return std::string_view();
  if (!line.starts_with('!')) {
    text_.append(line).append("\r\n");
    open_ = text_.size() <= kBytesMax;
    if (!open_) return {Errc::too_large, "a telegram is longer than 16 KiB"};
    return std::string_view();
  }
  open_ = false;
  text_ += '!';
  // Only meters that send a CRC have these lines, so a telegram with them must have a CRC.
  const auto has = [&](const char* code) { return text_.find(code) != text_.npos; };
  const bool has_crc = line.size() > 1 || has(":0.2.8(") || has(":96.1.4(") || has("0-0:1.0.0(");
  if (has_crc && number_from<std::uint16_t>(line.substr(1), 16) != crc16(as_bytes(text_), 0))
    return {Errc::malformed, "a telegram has a wrong CRC, so it is left out"};
  // Without a CRC, only the parity shows noise. The port turns such a character into a zero byte.
  const auto is_noise = [](unsigned char c) { return c == 0 || c > 0x7f; };
  if (!has_crc && std::ranges::any_of(text_, is_noise))
    return {Errc::malformed, "a telegram has invalid characters; check `baud` and `mode`"};
  return std::string_view(text_);
}

}  // namespace dunlin::formats
