#pragma once

#include <map>
#include <memory>
#include <optional>

#include "common/core/codec/segment_codec.h"

namespace dunlin::replication {

// Limit on the uncompressed bytes decoded from one message. Highly compressed data could otherwise
// occupy a thread for seconds.
inline constexpr std::size_t kDecodedMax = 2 * 1024 * 1024;

// Returns a segment's uncompressed size as a measure of decoding work, or the maximum size if
// decoding failed.
std::size_t decoding_cost(const Result<DecodedSegment>& decoded);

// Precomputes the expensive work on a Segments message, so that it can run on another thread:
// decoding, hashing, and verifying the signatures of pushed segments. The result depends only on
// the message and the sender's key. The replica still decides whether to accept each segment.
class Prepared {
 public:
  struct Segment {
    Result<DecodedSegment> decoded;  // the segment without its entries, to save memory
    // The result of verifying the segment's signature, if that was done in advance.
    std::optional<Result<void>> signature = {};
  };

  Prepared() = default;  // constructs an object without results
  // Decodes the segments in `envelope`, up to kDecodedMax bytes, and checks their signatures with
  // the sender's `key`. Skips metadata segments, because their decoded entries would take much
  // memory.
  Prepared(ByteView envelope, const NodeId& sender, Bytes key, Verifier& verifier);

  // Returns the result for a segment with exactly these bytes, or null.
  const Segment* find(const std::shared_ptr<const Bytes>& bytes) const;
  // Returns the result of the signature check with this key, or null if there was none.
  const Result<void>* signature(const std::shared_ptr<const Bytes>& bytes, const Bytes& key) const;
  // Returns the number of bytes that were decoded, as a measure of the work done.
  std::size_t cost() const { return cost_; }

 private:
  struct ByContent {
    bool operator()(const std::shared_ptr<const Bytes>& a,
                    const std::shared_ptr<const Bytes>& b) const {
      return *a < *b;
    }
  };

  Bytes key_;
  std::map<std::shared_ptr<const Bytes>, Segment, ByContent> segments_;
  std::size_t cost_ = 0;
};

}  // namespace dunlin::replication
