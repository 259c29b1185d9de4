#include "common/base/text/encoding.h"

#include <iconv.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <utility>

#include "common/base/text/utf8.h"

namespace dunlin {

namespace {

using namespace std::string_view_literals;

constexpr const char* kUtf8Name = "UTF-8";
constexpr std::string_view kMarkInUtf8 = "\xef\xbb\xbf";

struct ByteOrderMark {
  std::string_view bytes;
  const char* encoding;
};
// The mark of UTF-32LE begins with that of UTF-16LE, so it comes first.
constexpr ByteOrderMark kByteOrderMarks[] = {{kMarkInUtf8, kUtf8Name},
                                             {"\xff\xfe\0\0"sv, "UTF-32LE"},
                                             {"\0\0\xfe\xff"sv, "UTF-32BE"},
                                             {"\xff\xfe", "UTF-16LE"},
                                             {"\xfe\xff", "UTF-16BE"}};

// Returns null if iconv does not know the encoding.
iconv_t open_iconv(const std::string& encoding) {
  iconv_t converter = ::iconv_open(kUtf8Name, encoding.c_str());
  return reinterpret_cast<std::intptr_t>(converter) == -1 ? nullptr : converter;
}

Error misfit(const std::string& what, const std::string& encoding) {
  return {Errc::malformed, what + " is not " + encoding, std::string(kEncodingReason)};
}

}  // namespace

Result<void> check_encoding(const std::string& encoding) {
  if (encoding.empty() || encoding == kUtf8Name) return {};
  iconv_t converter = open_iconv(encoding);
  if (converter == nullptr)
    return {Errc::unsupported,
            "this machine does not know the encoding; usual ones are windows-1252, iso-8859-1 and "
            "utf-16le"};
  ::iconv_close(converter);
  return {};
}

Result<std::string> decode_text(std::string_view bytes, const std::string& encoding) {
  TextDecoder decoder(encoding);
  std::string text;
  DUNLIN_TRY(decoder.decode(bytes, text));
  DUNLIN_TRY(decoder.finish(text));
  return text;
}

std::string decode_leniently(std::string_view bytes, const std::string& encoding) {
  TextDecoder decoder(encoding);
  std::string text;
  (void)decoder.decode(bytes, text);
  (void)decoder.finish(text);
  return text;
}

void TextDecoder::Close::operator()(void* converter) const {
  ::iconv_close(converter);
}

TextDecoder::TextDecoder(std::string encoding) : encoding_(std::move(encoding)) {
  if (encoding_.empty()) encoding_ = kUtf8Name;
}

// Holds the first bytes back while they may become a byte-order mark, and returns false until then.
bool TextDecoder::begin(std::string_view& bytes) {
  if (unit_bytes_ != 0) return true;
  if (!held_.empty()) bytes = start_ = std::exchange(held_, {}).append(bytes);
  if (std::ranges::any_of(kByteOrderMarks, [&](const ByteOrderMark& mark) {
        return mark.bytes.size() > bytes.size() && mark.bytes.starts_with(bytes);
      })) {
    held_ = bytes;
    return false;
  }
  choose(bytes);
  return true;
}

void TextDecoder::choose(std::string_view start) {
  const auto* const mark = std::ranges::find_if(
      kByteOrderMarks, [&](const ByteOrderMark& each) { return start.starts_with(each.bytes); });
  if (mark != std::end(kByteOrderMarks)) encoding_ = mark->encoding;
  unit_bytes_ = 1;
  if (encoding_ == kUtf8Name) return;
  // Four zero bytes are one character in UTF-32, two in UTF-16, and four in other encodings.
  std::string zeros;
  convert("\0\0\0\0"sv, true, zeros);
  unit_bytes_ = 4 / std::clamp<std::size_t>(zeros.size(), 1, 4);
}

void TextDecoder::convert(std::string_view bytes, bool ends, std::string& text) {
  if (!converter_) converter_.reset(open_iconv(encoding_));
  std::string source = std::exchange(held_, {}).append(bytes);
  if (!converter_) {
    for (const char byte : source) text += byte == '\n' ? byte : kUndecodable;
    return;
  }
  char* from = source.data();
  std::size_t left = source.size();
  while (left > 0 || ends) {
    std::array<char, 16384> buffer;
    char* to = buffer.data();
    std::size_t room = buffer.size();
    const bool flushes = left == 0;  // some converters wait whether an accent follows a letter
    const std::size_t done =
        ::iconv(converter_.get(), flushes ? nullptr : &from, &left, &to, &room);
    const int failure = done == static_cast<std::size_t>(-1) ? errno : 0;
    text.append(buffer.data(), to);
    if (flushes || (failure == EINVAL && !ends)) break;
    if (failure == 0 || failure == E2BIG) continue;
    text += kUndecodable;
    const std::size_t skipped = std::min(unit_bytes_, left);
    from += skipped;
    left -= skipped;
  }
  held_.assign(from, left);
}

Result<void> TextDecoder::append(std::string_view bytes, bool ends, std::string& text) {
  const std::size_t before = text.size();
  const bool is_plain = encoding_ == kUtf8Name && held_.empty() && is_utf8(bytes);
  if (is_plain) {
    text += bytes;
  } else {
    convert(bytes, ends, text);
  }
  if (text.size() > before && !std::exchange(has_text_, true) &&
      text.compare(before, kMarkInUtf8.size(), kMarkInUtf8) == 0)
    text.erase(before, kMarkInUtf8.size());
  std::string_view added = std::string_view(text).substr(before);
  std::uint64_t line = line_feeds_ + 1;
  line_feeds_ += static_cast<std::uint64_t>(std::ranges::count(added, '\n'));
  if (is_plain || is_utf8(added)) return {};
  for (; is_utf8(added.substr(0, added.find('\n'))); ++line)
    added.remove_prefix(added.find('\n') + 1);
  return misfit("line " + std::to_string(line), encoding_);
}

Result<void> TextDecoder::decode(std::string_view bytes, std::string& text) {
  return begin(bytes) ? append(bytes, false, text) : Result<void>();
}

Result<void> TextDecoder::finish(std::string& text) {
  if (unit_bytes_ != 0) return append({}, true, text);
  start_ = std::exchange(held_, {});
  choose(start_);
  return append(start_, true, text);
}

std::string_view TextDecoder::splittable(std::string_view bytes) {
  if (!begin(bytes)) return {};
  if (unit_bytes_ == 1) return bytes;
  piece_.clear();
  convert(bytes, false, piece_);
  return piece_;
}

Result<std::string_view> TextDecoder::decode_line(std::string_view line) {
  if (unit_bytes_ == 1 && encoding_ != kUtf8Name) {
    line_.clear();
    convert(line, true, line_);
    line = line_;
  }
  if (!is_utf8(line)) return misfit("the text", encoding_);
  // Files that were joined have a mark before later lines, too.
  if (line.starts_with(kMarkInUtf8)) line.remove_prefix(kMarkInUtf8.size());
  return line;
}

}  // namespace dunlin
