#pragma once

#include <cstdio>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "common/base/os/file_descriptor.h"
#include "common/base/text/encoding.h"
#include "common/formats/lines.h"
#include "dunlin/result.h"

namespace dunlin::cli {

inline constexpr char kEncodingAdvice[] =
    "; name the encoding with --encoding, such as windows-1252";

// Reads a file or a pipe once, in bounded memory. Recognises gzip and zstd, and decompresses them.
// Not thread-safe.
class InputFile {
 public:
  static constexpr std::size_t kRecordBytesMax = 256 << 10;

  // The path "-" means standard input. The file's text is UTF-8, unless a byte-order mark or
  // `encoding` names another.
  static Result<std::unique_ptr<InputFile>> open(const std::string& path,
                                                 const std::string& encoding = {});
  ~InputFile();

  // Returns the next bytes: more than kRecordBytesMax, or all that are left. The view is valid
  // until the next call. Returns `truncated` or `malformed` for damaged compressed data.
  Result<std::string_view> peek();
  // Moves on by some of the bytes that peek() has returned.
  void skip(std::size_t bytes);
  // Moves behind the next line feed, however far away it is.
  Result<void> skip_line();

  // Returns `malformed` if bytes that have been read do not fit the encoding. Their text is
  // kUndecodable.
  const Result<void>& decoded() const { return decoded_; }
  // Passes the remaining rows to `take` until that returns false. Returns the errors of peek() and
  // decoded().
  Result<void> read_rows(formats::LineSplitter::CsvDelimiter delimiter,
                         const std::function<bool(const Result<std::string_view>& row)>& take);

  // Returns the number of the line with the next byte, counted from 1.
  std::uint64_t line() const { return line_; }
  // Returns the share of the file that has been read, 0 to 1; nothing for a pipe.
  std::optional<double> fraction() const;
  // Returns whether others can read the same text by opening the path.
  bool is_plain_file() const {
    return size_ && !decoder_ && path_ != "-" && !has_encoding_ && !has_bare_returns_;
  }

 private:
  class Decoder;
  InputFile(std::string path, FileDescriptor file, const std::string& encoding);
  Result<bool> read_more(std::string& into);  // returns false at the end

  const std::string path_;
  const FileDescriptor file_;
  std::optional<std::uint64_t> size_;
  std::uint64_t bytes_read_ = 0, line_ = 1;
  std::unique_ptr<Decoder> decoder_;
  TextDecoder text_decoder_;
  const bool has_encoding_;
  Result<void> decoded_;
  std::string compressed_, encoded_, text_;
  std::size_t at_ = 0;  // position of the next byte in `text_`
  bool ended_ = false;
  bool has_bare_returns_ = false;  // as line ends, which become line feeds
};

// A file without a name in $TMPDIR, or else in /var/tmp, because /tmp may be in memory.
struct CloseTemporary {
  void operator()(std::FILE* file) const { std::fclose(file); }
};
using TemporaryFile = std::unique_ptr<std::FILE, CloseTemporary>;
Result<TemporaryFile> make_temporary_file();
// Returns the error for the current errno after using such a file.
Error temporary_file_error();

}  // namespace dunlin::cli
