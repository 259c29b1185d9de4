#pragma once

#include <cstddef>
#include <cstdint>

namespace dunlin {

// Limits of the data format, the same on every node. Input that exceeds them is rejected.
inline constexpr std::size_t kEntryBytesMax = 48 * 1024;  // size of one entry in CBOR
inline constexpr std::size_t kEntryOpsBytesMax =
    kEntryBytesMax - 1024;                                  // size limit for an entry's operations
inline constexpr std::size_t kSegmentBytesMax = 64 * 1024;  // size of an encoded segment
inline constexpr std::size_t kSegmentDecodedBytesMax =
    1024 * 1024;  // uncompressed size of a segment's entries
inline constexpr std::size_t kSegmentEntriesMax = 4096;
inline constexpr std::size_t kMessageBytesMax = 128 * 1024;  // size of an encoded message
// The greatest sequence number. It must fit a signed 64-bit integer, because SQLite stores it as
// one.
inline constexpr std::uint64_t kSeqMax = 1ULL << 62;

inline constexpr std::size_t kFieldsMax = 256;     // tags and fields of a reading or a definition
inline constexpr std::size_t kNameBytesMax = 128;  // longest name of a node, stream, field or unit
inline constexpr std::size_t kEntryReadingsMax = 1000;
inline constexpr std::size_t kRevokeEndsMax = 256;  // ends in one part of a revocation

}  // namespace dunlin
