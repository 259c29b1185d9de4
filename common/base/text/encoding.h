#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "dunlin/result.h"

// Turns bytes into UTF-8 with iconv(3). Text is UTF-8, unless a byte-order mark or an `encoding`
// names another. The mark wins. An encoding is a name that `iconv -l` lists, or "" for UTF-8.
//
// Bytes that do not fit give the error `malformed` with the reason kEncodingReason and a text such
// as "line 3 is not UTF-8". The caller adds which of its options names the encoding.
namespace dunlin {

inline constexpr std::string_view kEncodingReason = "encoding";
// Stands in decoded text for bytes that do not fit. It is never part of UTF-8.
inline constexpr char kUndecodable = '\xff';

// Returns `unsupported` if this machine cannot decode an encoding.
Result<void> check_encoding(const std::string& encoding);

// Decodes a whole text, and removes its byte-order mark.
Result<std::string> decode_text(std::string_view bytes, const std::string& encoding = {});
// Does the same, but puts kUndecodable in place of bytes that do not fit.
std::string decode_leniently(std::string_view bytes, const std::string& encoding = {});

// Decodes one source, whose pieces may end within a character. For one thread. Use either decode()
// and finish(), or splittable() and decode_line().
class TextDecoder {
 public:
  // With an encoding that check_encoding() refuses, no byte fits.
  explicit TextDecoder(std::string encoding = {});

  // Appends the next piece to `text`, without the byte-order mark. After an error, `text` has the
  // whole piece, too, with kUndecodable in it.
  Result<void> decode(std::string_view bytes, std::string& text);
  // Call it at the end of the source. Fails if that is within a character.
  Result<void> finish(std::string& text);

  // Returns the next piece in a form that can be cut at '\n'. That changes only UTF-16 and UTF-32,
  // so positions in other files do not depend on `encoding`. The view is valid until the next call.
  std::string_view splittable(std::string_view bytes);
  // Decodes lines that were cut from those pieces. The view is valid until the next call.
  Result<std::string_view> decode_line(std::string_view line);

  // Says that the first bytes are not the start of the source, and so are no byte-order mark.
  void begin_in_the_middle() { choose({}); }

 private:
  struct Close {
    void operator()(void* converter) const;
  };
  bool begin(std::string_view& bytes);
  void choose(std::string_view start);
  void convert(std::string_view bytes, bool ends, std::string& text);
  Result<void> append(std::string_view bytes, bool ends, std::string& text);

  std::string encoding_;
  std::unique_ptr<void, Close> converter_;  // UTF-8 needs one only for cut or wrong characters
  std::size_t unit_bytes_ = 0;              // of a code unit; 0 until the encoding is chosen
  std::string held_;                        // the start of a character or of a byte-order mark
  std::string start_, piece_, line_;        // the memory of returned views
  std::uint64_t line_feeds_ = 0;
  bool has_text_ = false;
};

}  // namespace dunlin
