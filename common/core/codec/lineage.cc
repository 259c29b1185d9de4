#include "common/core/codec/lineage.h"

#include "common/core/codec/cbor.h"
#include "common/core/log/limits.h"

namespace dunlin {

namespace {

Result<Lineage> decode_lineage(ByteView cbor) {
  CborReader r(cbor);
  Lineage lineage;
  DUNLIN_TRY(r.array_of(5));
  DUNLIN_TRY(r.uint());
  DUNLIN_ASSIGN(lineage.track.value, r.uint());
  DUNLIN_ASSIGN(lineage.first, r.uint());
  DUNLIN_ASSIGN(lineage.id.run, r.uint());
  DUNLIN_ASSIGN(lineage.id.position, r.uint());
  for (const Seq seq : {lineage.first, lineage.id.position}) {
    if (seq == 0 || seq > kSeqMax) return {Errc::malformed, "no such entry"};
  }
  return lineage;
}

}  // namespace

Op lineage_op(const Lineage& lineage) {
  Bytes cbor;
  CborWriter w(cbor);
  w.array(5);
  w.uint(Lineage::kCode);
  w.uint(lineage.track.value);
  w.uint(lineage.first);
  w.uint(lineage.id.run);
  w.uint(lineage.id.position);
  return UnknownOp{Lineage::kCode, std::move(cbor)};
}

std::optional<Lineage> lineage_in(const Op& op) {
  const auto* const raw = std::get_if<UnknownOp>(&op);
  if (raw == nullptr || raw->code != Lineage::kCode) return std::nullopt;
  const Result<Lineage> lineage = decode_lineage(raw->cbor);
  return lineage.ok() ? std::optional(*lineage) : std::nullopt;
}

}  // namespace dunlin
