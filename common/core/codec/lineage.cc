#include "common/core/codec/lineage.h"

#include <algorithm>

#include "common/core/log/limits.h"

namespace dunlin {

void Lineage::add(Run run) {
  std::erase_if(runs, [&](const Run& old) { return old.first >= run.first; });
  if (runs.size() == kRunsMax) runs.erase(runs.begin());
  runs.push_back(run);
}

Interval Lineage::last_shared(const Lineage& other, Seq last) const {
  if (runs.empty() || other.runs.empty()) return {0, last};
  const auto common = std::ranges::find_first_of(runs, other.runs);
  if (common == runs.end())
    return {0, std::min(last, std::max(runs.front().first, other.runs.front().first) - 1)};
  const auto [own, theirs] =
      std::mismatch(common, runs.end(), std::ranges::find(other.runs, *common), other.runs.end());
  if (own != runs.end()) last = std::min(last, own->first - 1);
  if (theirs != other.runs.end()) last = std::min(last, theirs->first - 1);
  return {last, last};
}

void encode_lineage(CborWriter& writer, const Lineage& lineage) {
  writer.array(lineage.runs.size() * 2);
  Seq previous = 0;
  for (const Lineage::Run& run : lineage.runs) {
    writer.uint(run.first - previous);
    writer.uint(run.id);
    previous = run.first;
  }
}

Result<Lineage> decode_lineage(CborReader& reader) {
  DUNLIN_ASSIGN(const std::uint64_t items, reader.array());
  if (items % 2 != 0 || items > 2 * Lineage::kRunsMax)
    return reader.error(Errc::malformed, "the lineage has the wrong number of items");
  Lineage lineage;
  Seq first = 0;
  for (std::uint64_t i = 0; i < items; i += 2) {
    DUNLIN_ASSIGN(const std::uint64_t step, reader.uint());
    DUNLIN_ASSIGN(const std::uint64_t id, reader.uint());
    if (step == 0 || step > kSeqMax - first || id > UINT32_MAX)
      return reader.error(Errc::malformed, "the lineage has an invalid run");
    first += step;
    lineage.runs.push_back({first, static_cast<std::uint32_t>(id)});
  }
  return lineage;
}

Op lineage_op(const Lineage& lineage) {
  Bytes cbor;
  CborWriter w(cbor);
  w.array(2);
  w.uint(Lineage::kCode);
  encode_lineage(w, lineage);
  return UnknownOp{Lineage::kCode, std::move(cbor)};
}

bool is_lineage(const Op& op) {
  const auto* const raw = std::get_if<UnknownOp>(&op);
  return raw != nullptr && raw->code == Lineage::kCode;
}

std::optional<Lineage> lineage_in(const Entry& entry) {
  if (entry.ops.empty() || !is_lineage(entry.ops.back())) return std::nullopt;
  CborReader r(std::get<UnknownOp>(entry.ops.back()).cbor);
  if (!r.array_of(2).ok() || !r.uint().ok()) return std::nullopt;
  Result<Lineage> lineage = decode_lineage(r);
  if (!lineage.ok()) return std::nullopt;
  return *std::move(lineage);
}

}  // namespace dunlin
