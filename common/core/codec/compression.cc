#include "common/core/codec/compression.h"

#define ZSTD_STATIC_LINKING_ONLY  // for ZSTD_c_literalCompressionMode
#include <zstd.h>

#include "common/base/check.h"
#include "common/base/owned.h"
#include "common/core/codec/columns.h"
#include "common/core/codec/segment_codec.h"

namespace dunlin {

namespace {

constexpr int kCompressLevel = 1;
// The zstd level for columns of numbers. At this level zstd finds only long repeats. Short repeats
// in noisy numbers are accidents, and encoding them takes more bits than Huffman codes.
constexpr int kCompressNumbersLevel = -512;

}  // namespace

Bytes compress_columns(const EncodedColumns& columns) {
  thread_local const Owned<ZSTD_CCtx, ZSTD_freeCCtx> context(ZSTD_createCCtx());
  const std::size_t size = columns.bytes.size();
  std::size_t numbers = 0;
  for (const auto& block : columns.blocks) numbers += block.end - block.begin;
  const auto set = [](ZSTD_cParameter parameter, int value) {
    return !ZSTD_isError(ZSTD_CCtx_setParameter(context.get(), parameter, value));
  };
  // The level for numbers needs this experimental parameter, which a later libzstd may refuse.
  const bool has_huffman = set(ZSTD_c_literalCompressionMode, ZSTD_ps_enable);
  DUNLIN_CHECK(set(ZSTD_c_compressionLevel,
                   has_huffman && numbers > size / 8 * 7 ? kCompressNumbersLevel : kCompressLevel));
  ZSTD_CCtx_setPledgedSrcSize(context.get(), size);

  constexpr std::size_t kBlockHeader = 3;
  Bytes packed(ZSTD_compressBound(size) + 2 * kBlockHeader * columns.blocks.size());
  ZSTD_outBuffer out{packed.data(), packed.size(), 0};
  ZSTD_inBuffer in{columns.bytes.data(), 0, 0};
  const auto compress_to = [&](std::size_t end, ZSTD_EndDirective directive) {
    in.size = end;
    DUNLIN_CHECK(ZSTD_compressStream2(context.get(), &out, &in, directive) == 0);
  };
  for (const auto& block : columns.blocks) {
    compress_to(block.begin, ZSTD_e_flush);
    compress_to(block.end, ZSTD_e_flush);
  }
  compress_to(size, ZSTD_e_end);
  packed.resize(out.pos);
  return packed;
}

bool decompress_into(ByteView packed, std::span<std::uint8_t> plain) {
  thread_local const Owned<ZSTD_DCtx, ZSTD_freeDCtx> context(ZSTD_createDCtx());
  DUNLIN_CHECK(context != nullptr);
  return ZSTD_decompressDCtx(context.get(), plain.data(), plain.size(), packed.data(),
                             packed.size()) == plain.size();
}

}  // namespace dunlin
