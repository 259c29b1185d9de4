#pragma once

#include "gateway/formulas/evaluation.h"

namespace dunlin::formulas {

// Evaluates a formula without a period. It has a reading whenever one of its amounts has, or
// without amounts whenever the value of an operand begins or ends.
std::unique_ptr<Evaluation> evaluate_points(const Evaluation::Question& question);

}  // namespace dunlin::formulas
