#pragma once

#include "common/fleet/update/blobs.h"

namespace dunlin::update {

// A node downloads a blob from a gateway through the broker, one piece at a time
// (docs/internals/updates.md). It publishes on <cell>/want/<node>, and reads <cell>/piece/<node>.
inline constexpr char kWantTopic[] = "want/", kPieceTopic[] = "piece/";
inline constexpr std::size_t kPieceBytes = 16 * 1024;
inline constexpr std::size_t kTransferBytesMax = kPieceBytes + 128;

// Requests and answers have the same form.
struct Piece {
  // The gateway that is asked, or that answers. A request without one asks who has the blob.
  NodeId gateway;
  Blob blob;  // in a request, the blob's size is 0
  std::uint64_t offset = 0;
  Bytes bytes = {};  // the blob's data; empty when asking or answering who has the blob
  bool operator==(const Piece&) const = default;
};
Bytes write_piece(const Piece& piece);
Result<Piece> read_piece(ByteView message);

// Returns a gateway's answer to a request. Returns `not_found` if the gateway lacks the blob, or
// if the request is for another gateway.
Result<Piece> answer(const Piece& request, const Blobs& blobs, const NodeId& self);

// Decides what a downloading node asks for. Only one request is under way at a time, so a download
// never queues more than one piece ahead of other messages.
class Download {
 public:
  explicit Download(Blobs& blobs) : blobs_(blobs) {}

  // Returns the request to send now, if one is due. The size of `wanted` is an upper bound.
  std::optional<Piece> request(const Blob& wanted, Instant now);
  // Returns when the next request is due, unless an answer arrives earlier.
  Instant due() const { return due_; }
  // Stores an answer, or ignores one that does not fit the request. Errors are those of Blobs.
  Result<void> take(const Piece& piece);

 private:
  Blobs& blobs_;
  Blob wanted_;
  NodeId gateway_;  // zero while no gateway is chosen
  bool waiting_ = false;
  Instant due_{};
  Duration timeout_{};
};

}  // namespace dunlin::update
