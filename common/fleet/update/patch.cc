#include "common/fleet/update/patch.h"

#include <zstd.h>

#include <algorithm>
#include <bit>
#include <memory>

namespace dunlin::update {

namespace {

constexpr int kQuickLevel = 3, kThoroughLevel = 17;
// A thorough patch is half as large as a quick one, but takes 10 s for a root file system.
constexpr std::size_t kQuickPatchBytesMax = 256 * 1024;

Result<Bytes> compress(ByteView content, Patching from, int level) {
  const std::unique_ptr<ZSTD_CCtx, decltype(&ZSTD_freeCCtx)> context(ZSTD_createCCtx(),
                                                                     ZSTD_freeCCtx);
  if (!context) return {Errc::io, "no memory to make a patch"};
  const auto set = [&](ZSTD_cParameter name, int value) {
    ZSTD_CCtx_setParameter(context.get(), name, value);
  };
  set(ZSTD_c_compressionLevel, level);
  if (!from.base.empty()) {
    // The window must reach from the end of the content back to the start of the base.
    const auto bits = static_cast<int>(std::bit_width(from.base.size() + content.size()));
    set(ZSTD_c_windowLog, std::clamp(bits, 10, 30));
    set(ZSTD_c_enableLongDistanceMatching, 1);
    ZSTD_CCtx_refPrefix(context.get(), from.base.data(), from.base.size());
  }
  Bytes patch(ZSTD_compressBound(content.size()));
  const std::size_t size =
      ZSTD_compress2(context.get(), patch.data(), patch.size(), content.data(), content.size());
  if (ZSTD_isError(size) != 0) return {Errc::io, std::string("zstd: ") + ZSTD_getErrorName(size)};
  patch.resize(size);
  return patch;
}

}  // namespace

// Few devices need whole files, so only patches get the thorough level.
Result<Bytes> make_patch(ByteView content, Patching from) {
  DUNLIN_ASSIGN(Bytes quick, compress(content, from, kQuickLevel));
  if (from.base.empty() || quick.size() <= kQuickPatchBytesMax) return quick;
  return compress(content, from, kThoroughLevel);
}

Result<Bytes> apply_patch(ByteView patch, Patching from, std::size_t size) {
  const std::unique_ptr<ZSTD_DCtx, decltype(&ZSTD_freeDCtx)> context(ZSTD_createDCtx(),
                                                                     ZSTD_freeDCtx);
  if (!context) return {Errc::io, "no memory to apply a patch"};
  ZSTD_DCtx_refPrefix(context.get(), from.base.data(), from.base.size());
  Bytes content(size);
  if (ZSTD_decompressDCtx(context.get(), content.data(), size, patch.data(), patch.size()) != size)
    return {Errc::malformed, "a patch does not give a file of the expected size"};
  return content;
}

}  // namespace dunlin::update
