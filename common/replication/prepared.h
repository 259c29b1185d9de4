#pragma once

#include <map>
#include <memory>
#include <optional>

#include "common/codec/segment_codec.h"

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
    Result<DecodedSegment> decoded;              // without the entries, to save memory
    std::optional<Result<void>> signature = {};  // result of the check with the sender's key
  };

  Prepared() = default;  // holds no results
  // Decodes the segments in `envelope` up to the limit kDecodedMax, and checks signatures with the
  // sender's `key`. Skips segments of control tracks, whose decoded entries would have to stay in
  // memory.
  Prepared(ByteView envelope, const NodeId& sender, Bytes key, Verifier& verifier);

  // Returns the result for a segment with exactly these bytes, or null.
  const Segment* find(const std::shared_ptr<const Bytes>& bytes) const;
  // Returns the result of the signature check with this key, or null if there was none.
  const Result<void>* signature(const std::shared_ptr<const Bytes>& bytes, const Bytes& key) const;
  std::size_t cost() const { return cost_; }  // sum of decoding_cost()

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
