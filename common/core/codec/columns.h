#pragma once

#include <span>
#include <vector>

#include "common/core/codec/column_reader.h"
#include "common/core/log/entry.h"

namespace dunlin {

// The payload of a segment: consecutive entries, column by column. wire_format.md, "Columns", in
// docs/reference describes the layout.
struct EncodedColumns {
  // The byte range of a large column that compresses best in a separate zstd block, because each
  // block has its own Huffman codes.
  struct Block {
    std::size_t begin = 0, end = 0;  // offsets in `bytes`
  };
  Bytes bytes;
  std::vector<Block> blocks;  // in ascending order
};

// Encodes entries without loss: decoding gives the same entries and the same canonical bytes. The
// output depends only on the input.
EncodedColumns encode_columns(std::span<const Entry> entries);

// Decodes a payload strictly. Errors: `malformed` for trailing bytes, counts beyond the format
// limits and dangling references; `truncated` if the input ends early; `too_large` when the entries
// exceed kSegmentDecodedBytesMax. Memory use is bounded for any input.
Result<std::vector<Entry>> decode_columns(ByteView payload, Seq first, Seq last);

}  // namespace dunlin
