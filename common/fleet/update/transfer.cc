#include "common/fleet/update/transfer.h"

#include <algorithm>

#include "common/base/time/backoff.h"
#include "common/core/codec/cbor.h"

namespace dunlin::update {

namespace {

constexpr Backoff kAskAgain{std::chrono::seconds(1), std::chrono::seconds(60)};
// A link of 9600 bit/s needs 14 s for a piece. Asking again earlier would fill it with copies.
constexpr Duration kPieceTakesMax = std::chrono::seconds(20);

}  // namespace

Bytes write_piece(const Piece& piece) {
  Bytes out;
  CborWriter w(out);
  w.array(5);
  w.bytes(piece.gateway.bytes);
  w.bytes(piece.blob.hash);
  w.uint(piece.blob.size);
  w.uint(piece.offset);
  w.bytes(piece.bytes);
  return out;
}

Result<Piece> read_piece(ByteView message) {
  CborReader r(message);
  Piece piece;
  DUNLIN_TRY(r.array_of(5));
  DUNLIN_TRY(r.bytes_into(piece.gateway.bytes));
  DUNLIN_TRY(r.bytes_into(piece.blob.hash));
  DUNLIN_ASSIGN(piece.blob.size, r.uint());
  DUNLIN_ASSIGN(piece.offset, r.uint());
  DUNLIN_ASSIGN(const ByteView bytes, r.bytes());
  if (bytes.size() > kPieceBytes) return r.error(Errc::too_large, "a piece exceeds 16 KiB");
  piece.bytes.assign(bytes.begin(), bytes.end());
  DUNLIN_TRY(r.finish());
  return piece;
}

Result<Piece> answer(const Piece& request, const Blobs& blobs, const NodeId& self) {
  const std::optional<std::uint64_t> size = blobs.size(request.blob.hash);
  if (!size || (request.gateway != self && request.gateway != NodeId()))
    return {Errc::not_found, "the request is for another gateway"};
  Piece piece{self, {request.blob.hash, *size}, request.offset};
  if (request.gateway != self) return piece;
  DUNLIN_ASSIGN(piece.bytes, read_part(blobs.path(piece.blob.hash), {piece.offset, kPieceBytes}));
  return piece;
}

std::optional<Piece> Download::request(const Blob& wanted, Instant now) {
  if (wanted == wanted_ && waiting_ && now < due_) return std::nullopt;
  if (waiting_) gateway_ = {};  // our gateway did not answer, so ask all gateways
  timeout_ = waiting_ ? kAskAgain.after(timeout_) : kAskAgain.first;
  due_ = now + (gateway_ == NodeId() ? timeout_ : kPieceTakesMax);
  wanted_ = wanted;
  waiting_ = true;
  return Piece{gateway_, {wanted.hash, 0}, blobs_.received(wanted.hash)};
}

Result<void> Download::take(const Piece& piece) {
  if (!waiting_ || piece.blob.hash != wanted_.hash || piece.blob.size > wanted_.size ||
      piece.offset != blobs_.received(wanted_.hash))
    return {};
  // After a crash all bytes may be there already. Then an empty piece completes the blob.
  const bool adds = !piece.bytes.empty() || piece.offset >= piece.blob.size;
  if (!adds && gateway_ != NodeId()) return {};  // another gateway was faster
  gateway_ = piece.gateway;
  waiting_ = false;
  return adds ? blobs_.append(piece.blob, piece.offset, piece.bytes) : Result<void>();
}

}  // namespace dunlin::update
