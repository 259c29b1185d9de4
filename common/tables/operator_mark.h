#pragma once

#include "common/tables/definition.h"

namespace dunlin::tables {

// A node with the operator's rights sets this bit in the `number` of its views and foreign keys,
// and readers refuse it from others. The author itself cannot serve as the mark, because the
// operator's snapshots repeat the definitions of revoked nodes.
inline constexpr std::uint64_t kOperatorMark = std::uint64_t{1} << 32;

inline bool takes_operator_mark(const Alteration& change) {
  return change.kind == Alteration::Kind::view || change.kind == Alteration::Kind::foreign_key;
}

inline bool has_operator_mark(const Definition* definition) {
  const auto* const change = std::get_if<Alteration>(definition);
  return change != nullptr && takes_operator_mark(*change) && (change->number & kOperatorMark) != 0;
}

inline Alteration with_operator_mark(Alteration change) {
  if (takes_operator_mark(change)) change.number |= kOperatorMark;
  return change;
}

}  // namespace dunlin::tables
