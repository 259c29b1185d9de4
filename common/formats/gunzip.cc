#include "common/formats/gunzip.h"

#include <zlib.h>

#include <string>

namespace dunlin::formats {

Gunzip::Gunzip() : stream_(std::make_unique<z_stream>()) {
  constexpr int kGzipOnly = 16;
  ready_ = inflateInit2(stream_.get(), kGzipOnly + MAX_WBITS) == Z_OK;
}

Gunzip::~Gunzip() {
  if (ready_) inflateEnd(stream_.get());
}

Result<void> Gunzip::feed(std::string_view piece, bool last,
                          const std::function<bool(std::string_view)>& take) {
  if (!ready_) return {Errc::io, "there is no memory to decompress gzip"};
  std::string out(64 * 1024, '\0');
  stream_->next_in = reinterpret_cast<Bytef*>(const_cast<char*>(piece.data()));
  stream_->avail_in = static_cast<uInt>(piece.size());
  for (bool more = false; more || stream_->avail_in > 0;) {
    stream_->next_out = reinterpret_cast<Bytef*>(out.data());
    stream_->avail_out = static_cast<uInt>(out.size());
    const int code = inflate(stream_.get(), Z_NO_FLUSH);
    if (code != Z_OK && code != Z_STREAM_END && code != Z_BUF_ERROR)
      return {Errc::malformed, "the gzip data is damaged"};
    within_ = code != Z_STREAM_END;
    more = within_ && stream_->avail_out == 0;
    if (!within_) inflateReset(stream_.get());
    if (!take(std::string_view(out).substr(0, out.size() - stream_->avail_out))) return {};
  }
  if (last && within_) return {Errc::truncated, "the gzip data is incomplete"};
  return {};
}

}  // namespace dunlin::formats
