#pragma once

#include "dunlin/bytes.h"

namespace dunlin::update {

// A patch is a zstd frame that may refer to an earlier file, like those of `zstd --patch-from`.
struct Patching {
  ByteView base;  // the earlier file; empty for plain compression
};

Result<Bytes> make_patch(ByteView content, Patching from);
// Returns the `size` bytes that a patch describes, or `malformed`.
Result<Bytes> apply_patch(ByteView patch, Patching from, std::size_t size);

}  // namespace dunlin::update
