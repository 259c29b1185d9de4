#pragma once

#include <span>

#include "common/core/codec/lineage.h"

namespace dunlin {

inline constexpr std::size_t kLineageClocksMax = 2048;  // so many always fit into an entry

// Encodes the Lineage of moved entries, with the clocks at which they were first written. Lost
// entries and changes of tables have no clocks.
Op moved_lineage_op(const Lineage& lineage, std::span<const Hlc> clocks);
// Returns these clocks, or nothing for any other operation.
std::optional<std::vector<Hlc>> moved_clocks_in(const Op& op);

}  // namespace dunlin
