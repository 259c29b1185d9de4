#pragma once

#include "common/series/batch.h"

namespace dunlin::series {

// The newest value of one field of a series. Of a long text only the time and the entry are kept,
// so its value is NULL after decoding.
struct Newest {
  std::int64_t log = 0;  // Catalog::Log::id
  std::uint64_t definition = 0;
  std::size_t field = 0;
  Point point;
};
// Returns the newest value of a field of a decoded chunk, as it is stored.
Point newest_in(const SegmentRows& chunk, const Catalog::Log& log, std::size_t field);
Bytes encode_newest(const std::vector<Newest>& values);  // never empty
// The caller must give the points their logs. Returns `corrupt` for invalid input.
Result<std::vector<Newest>> decode_newest(ByteView bytes);
inline bool has_newest(ByteView bytes) {
  return !bytes.empty() && bytes[0] != 0;
}

}  // namespace dunlin::series
