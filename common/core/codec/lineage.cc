#include "common/core/codec/lineage.h"

#include "common/core/codec/cbor.h"
#include "common/core/codec/moved_lineage.h"
#include "common/core/log/limits.h"

namespace dunlin {

namespace {

Result<Lineage> decode_lineage(ByteView cbor, std::optional<std::vector<Hlc>>& clocks) {
  CborReader r(cbor);
  Lineage lineage;
  DUNLIN_ASSIGN(const std::uint64_t items, r.array());
  if (items != 5 && items != 6) return {Errc::malformed, "not a lineage"};
  DUNLIN_TRY(r.uint());
  DUNLIN_ASSIGN(lineage.track.value, r.uint());
  DUNLIN_ASSIGN(lineage.first, r.uint());
  DUNLIN_ASSIGN(lineage.id.run, r.uint());
  DUNLIN_ASSIGN(lineage.id.position, r.uint());
  for (const Seq seq : {lineage.first, lineage.id.position}) {
    if (seq == 0 || seq > kSeqMax) return {Errc::malformed, "no such entry"};
  }
  if (items == 5) return lineage;
  DUNLIN_ASSIGN(const std::uint64_t count, r.array());
  if (count > kLineageClocksMax) return {Errc::malformed, "too many clocks"};
  clocks.emplace();
  for (std::uint64_t millis = 0, step = 0; clocks->size() < count;) {
    std::uint64_t counter = 0;
    if (r.peek() == CborReader::Type::array) {
      DUNLIN_TRY(r.array_of(2));
      DUNLIN_ASSIGN(counter, r.uint());
    }
    DUNLIN_ASSIGN(const std::int64_t change, r.integer());
    step += static_cast<std::uint64_t>(change);
    millis += step;
    if (millis >> 48 != 0 || counter > UINT16_MAX) return {Errc::malformed, "no such clock"};
    clocks->push_back(Hlc::of(millis, static_cast<std::uint16_t>(counter)));
  }
  return lineage;
}

Bytes begin_lineage(const Lineage& lineage, std::uint64_t items) {
  Bytes cbor;
  CborWriter w(cbor);
  w.array(items);
  w.uint(Lineage::kCode);
  w.uint(lineage.track.value);
  w.uint(lineage.first);
  w.uint(lineage.id.run);
  w.uint(lineage.id.position);
  return cbor;
}

}  // namespace

Op lineage_op(const Lineage& lineage) {
  return UnknownOp{Lineage::kCode, begin_lineage(lineage, 5)};
}

Op moved_lineage_op(const Lineage& lineage, std::span<const Hlc> clocks) {
  Bytes cbor = begin_lineage(lineage, 6);
  CborWriter w(cbor);
  w.array(clocks.size());
  std::uint64_t millis = 0, step = 0;
  for (const Hlc clock : clocks) {
    if (clock.counter() != 0) {
      w.array(2);
      w.uint(clock.counter());
    }
    w.integer(static_cast<std::int64_t>(clock.millis() - millis - step));
    step = clock.millis() - millis;
    millis = clock.millis();
  }
  return UnknownOp{Lineage::kCode, std::move(cbor)};
}

std::optional<std::vector<Hlc>> moved_clocks_in(const Op& op) {
  const auto* const raw = std::get_if<UnknownOp>(&op);
  std::optional<std::vector<Hlc>> clocks;
  if (raw == nullptr || raw->code != Lineage::kCode || !decode_lineage(raw->cbor, clocks).ok())
    return std::nullopt;
  return clocks;
}

std::optional<Lineage> lineage_in(const Op& op) {
  const auto* const raw = std::get_if<UnknownOp>(&op);
  if (raw == nullptr || raw->code != Lineage::kCode) return std::nullopt;
  std::optional<std::vector<Hlc>> clocks;
  const Result<Lineage> lineage = decode_lineage(raw->cbor, clocks);
  return lineage.ok() ? std::optional(*lineage) : std::nullopt;
}

}  // namespace dunlin
