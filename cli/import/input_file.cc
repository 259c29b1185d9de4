#include "cli/import/input_file.h"

#define ZLIB_CONST
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>
#include <zlib.h>
#include <zstd.h>

#include <algorithm>
#include <cerrno>

#include "common/base/check.h"
#include "common/base/os/files.h"
#include "common/formats/csv_reader.h"

namespace dunlin::cli {

namespace {

constexpr std::size_t kReadBytes = 128 << 10;
constexpr std::string_view kGzipMagic = "\x1f\x8b", kZstdMagic = "\x28\xb5\x2f\xfd";
constexpr std::size_t kMagicBytesMax = 10;

// Returns the command that unpacks a file with this start, if InputFile cannot do so, or "".
std::string unpacker_for(std::string_view start) {
  if (start.starts_with("\xfd\x37zXZ")) return "xzcat";
  if (start.starts_with("PK\x03\x04")) return "unzip -p";
  const bool is_bzip2 = start.starts_with("BZh") && start.find("1AY&SY") == 4;
  return is_bzip2 ? "bzcat" : "";
}

}  // namespace

// Decompresses any number of gzip members or zstd frames that follow each other.
class InputFile::Decoder {
 public:
  explicit Decoder(bool zstd) : zstd_(zstd ? ZSTD_createDStream() : nullptr) {
    constexpr int kGzipWindow = 15 + 16;
    DUNLIN_CHECK(zstd == (zstd_ != nullptr) && inflateInit2(&gzip_, kGzipWindow) == Z_OK);
  }
  ~Decoder() {
    ZSTD_freeDStream(zstd_);
    inflateEnd(&gzip_);
  }
  Decoder(const Decoder&) = delete;
  Decoder& operator=(const Decoder&) = delete;

  // Consumes bytes of `in`, and appends up to kReadBytes to `out`. Returns false for damaged data.
  bool decode(std::string& in, std::string& out) {
    const std::size_t before = out.size();
    out.resize(before + kReadBytes);
    ZSTD_inBuffer source{in.data(), in.size(), 0};
    ZSTD_outBuffer target{out.data() + before, kReadBytes, 0};
    const bool good = zstd_ != nullptr ? decode_zstd(source, target) : decode_gzip(source, target);
    in.erase(0, source.pos);
    out.resize(before + target.pos);
    has_more_ = !at_boundary_ && target.pos == kReadBytes;
    return good;
  }
  bool has_more() const { return has_more_; }        // output may come without further input
  bool at_boundary() const { return at_boundary_; }  // a member or frame has just ended

 private:
  bool decode_zstd(ZSTD_inBuffer& source, ZSTD_outBuffer& target) {
    const std::size_t state = ZSTD_decompressStream(zstd_, &target, &source);
    at_boundary_ = state == 0;
    return !ZSTD_isError(state);
  }
  bool decode_gzip(ZSTD_inBuffer& source, ZSTD_outBuffer& target) {
    if (at_boundary_) inflateReset(&gzip_);
    gzip_.next_in = static_cast<const Bytef*>(source.src);
    gzip_.avail_in = static_cast<uInt>(source.size);
    gzip_.next_out = static_cast<Bytef*>(target.dst);
    gzip_.avail_out = static_cast<uInt>(target.size);
    const int state = inflate(&gzip_, Z_NO_FLUSH);
    source.pos = source.size - gzip_.avail_in;
    target.pos = target.size - gzip_.avail_out;
    at_boundary_ = state == Z_STREAM_END;
    return state == Z_OK || state == Z_STREAM_END || state == Z_BUF_ERROR;
  }

  ZSTD_DStream* const zstd_;
  z_stream gzip_{};
  bool at_boundary_ = false, has_more_ = false;
};

InputFile::InputFile(std::string path, FileDescriptor file, const std::string& encoding)
    : path_(std::move(path)),
      file_(std::move(file)),
      text_decoder_(encoding),
      has_encoding_(!encoding.empty()) {
  struct stat info{};
  if (::fstat(file_.get(), &info) == 0 && S_ISREG(info.st_mode))
    size_ = static_cast<std::uint64_t>(info.st_size);
}

InputFile::~InputFile() = default;

Result<std::unique_ptr<InputFile>> InputFile::open(const std::string& path,
                                                   const std::string& encoding) {
  if (const Result<void> known = check_encoding(encoding); !known.ok())
    return {Errc::invalid_argument, known.error().context};
  FileDescriptor file(path == "-" ? ::fcntl(STDIN_FILENO, F_DUPFD_CLOEXEC, 0)
                                  : ::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (file.get() < 0) return {Errc::not_found, "cannot open " + path + ": " + last_os_error()};
  std::unique_ptr<InputFile> input(new InputFile(path, std::move(file), encoding));
  std::string start;
  for (bool more = true; more && start.size() < kMagicBytesMax;) {
    DUNLIN_ASSIGN(more, input->read_more(start));
  }
  if (const std::string unpacker = unpacker_for(start); !unpacker.empty()) {
    return {Errc::invalid_argument, "this command unpacks only gzip and zstd, so use a pipe: " +
                                        unpacker + " " + path + " | dunlin reading import -"};
  }
  if (start.starts_with(kGzipMagic) || start.starts_with(kZstdMagic))
    input->decoder_ = std::make_unique<Decoder>(start.starts_with(kZstdMagic));
  (input->decoder_ ? input->compressed_ : input->encoded_) = std::move(start);
  DUNLIN_ASSIGN(const std::string_view text, input->peek());
  input->has_bare_returns_ = !formats::check_line_ends(text).ok();
  if (input->has_bare_returns_) std::ranges::replace(input->text_, '\r', '\n');
  return {std::move(input)};
}

Result<bool> InputFile::read_more(std::string& into) {
  const std::size_t before = into.size();
  into.resize(before + kReadBytes);
  ssize_t count = 0;
  do {
    count = ::read(file_.get(), into.data() + before, kReadBytes);
  } while (count < 0 && errno == EINTR);
  if (count < 0) return {Errc::io, "cannot read " + path_ + ": " + last_os_error()};
  into.resize(before + static_cast<std::size_t>(count));
  bytes_read_ += static_cast<std::uint64_t>(count);
  return count > 0;
}

Result<std::string_view> InputFile::peek() {
  if (ended_ || text_.size() - at_ > kRecordBytesMax) return std::string_view(text_).substr(at_);
  text_.erase(0, std::exchange(at_, 0));
  while (!ended_ && text_.size() <= 4 * kRecordBytesMax) {
    if (!decoder_ || (compressed_.empty() && !decoder_->has_more())) {
      DUNLIN_ASSIGN(const bool more, read_more(decoder_ ? compressed_ : encoded_));
      if (!more && decoder_ && !decoder_->at_boundary())
        return {Errc::truncated, path_ + " is incomplete: its compressed data ends too early"};
      ended_ = !more;
    } else if (!decoder_->decode(compressed_, encoded_)) {
      return {Errc::malformed, "the compressed data of " + path_ + " is damaged"};
    }
    Result<void> fits = text_decoder_.decode(encoded_, text_);
    encoded_.clear();
    if (ended_ && fits.ok()) fits = text_decoder_.finish(text_);
    if (!fits.ok() && decoded_.ok())
      decoded_ = {Errc::malformed, fits.error().context + kEncodingAdvice};
  }
  if (has_bare_returns_) std::ranges::replace(text_, '\r', '\n');
  return std::string_view(text_);
}

void InputFile::skip(std::size_t bytes) {
  const std::string_view skipped = std::string_view(text_).substr(at_, bytes);
  for (std::size_t end = skipped.find('\n'); end != skipped.npos; end = skipped.find('\n', end + 1))
    ++line_;
  at_ += skipped.size();
}

Result<void> InputFile::skip_line() {
  while (true) {
    DUNLIN_ASSIGN(const std::string_view text, peek());
    const std::size_t end = text.find('\n');
    skip(end == text.npos ? text.size() : end + 1);
    if (end != text.npos || text.empty()) return {};
  }
}

Result<void> InputFile::read_rows(
    formats::LineSplitter::CsvDelimiter delimiter,
    const std::function<bool(const Result<std::string_view>&)>& take) {
  constexpr std::size_t kRowBytesMax = 1 << 20;  // as in the input `file`
  formats::LineSplitter rows(kRowBytesMax, std::move(delimiter));
  bool goes_on = true;
  const formats::LineSplitter::OnLine on_row =
      [&](std::uint64_t, const Result<std::string_view>& row) { goes_on = goes_on && take(row); };
  while (goes_on) {
    DUNLIN_ASSIGN(const std::string_view ahead, peek());
    DUNLIN_TRY(decoded_);
    if (ahead.empty()) break;
    const std::string_view text = ahead.substr(0, kReadBytes);
    rows.feed(text, on_row);
    skip(text.size());
  }
  rows.finish(on_row);
  return {};
}

std::optional<double> InputFile::fraction() const {
  if (!size_) return std::nullopt;
  return bytes_read_ >= *size_ ? 1 : static_cast<double>(bytes_read_) / static_cast<double>(*size_);
}

Result<TemporaryFile> make_temporary_file() {
  const std::string chosen = environment_variable("TMPDIR");
  const char* const usual = ::access("/var/tmp", W_OK) == 0 ? "/var/tmp" : "/tmp";
  std::string path = (chosen.empty() ? usual : chosen) + "/dunlin-import-XXXXXX";
  FileDescriptor descriptor(::mkostemp(path.data(), O_CLOEXEC));
  if (descriptor.get() < 0) return temporary_file_error();
  ::unlink(path.c_str());
  TemporaryFile file(::fdopen(descriptor.get(), "w+"));
  if (!file) return temporary_file_error();
  descriptor.release();
  return {std::move(file)};
}

Error temporary_file_error() {
  return {Errc::io, "cannot use a temporary file: " + last_os_error() +
                        "; set TMPDIR to a folder with room for the uncompressed data"};
}

}  // namespace dunlin::cli
