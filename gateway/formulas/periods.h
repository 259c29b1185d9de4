#pragma once

#include "gateway/formulas/evaluation.h"

namespace dunlin::formulas {

// Evaluates a formula with increases or sums. It has one reading at the start of each period. If it
// is a flow (Plan::Sort), the buckets and the range of a question also divide the periods.
std::unique_ptr<Evaluation> evaluate_periods(const Evaluation::Question& question);

}  // namespace dunlin::formulas
