#pragma once

#include <span>

#include "dunlin/bytes.h"

// The zstd frames of segments and chunks; segment_codec.h declares compress_columns(). A thread
// keeps one context for each direction from its first use on. That for decompressing has 96 KB.
namespace dunlin {

// Payloads and columns below this size are too small for zstd to shrink.
inline constexpr std::size_t kCompressBytesMin = 160;

// Decompresses `packed`. Returns false unless it is valid and fills `plain` exactly.
bool decompress_into(ByteView packed, std::span<std::uint8_t> plain);

}  // namespace dunlin
