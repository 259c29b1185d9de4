#pragma once

#include "gateway/formulas/pairing.h"

// Derives the unit of a formula from those of its operands (docs/reference/formulas.md, "Units").
namespace dunlin::formulas {

// Returns the unit of each node, or "" where the formula does not tell it. Returns
// `invalid_argument` if the formula adds or compares units that are known to differ, as W and kW.
Result<std::vector<std::string>> units_of_nodes(const Formula& formula,
                                                std::span<const std::string> by_operand);

// Gives each pair its unit, and removes the pairs whose units do not fit. Returns the error of one
// of those, if there are any.
Result<void> settle_units(const Formula& formula, std::span<const Members> by_operand,
                          std::vector<Pair>& pairs);

}  // namespace dunlin::formulas
