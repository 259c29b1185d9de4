#pragma once

#include "common/fleet/plan.h"
#include "common/rules/condition.h"
#include "common/series/corrections/correction.h"

// Says what corrections mean for rules (docs/internals/rules.md, "Corrections").

namespace dunlin::gateway {

// Returns whether a correction is about a stream that the condition may test.
bool concerns(const rules::Condition& condition, const series::Correction& correction);

// Returns a name in the condition that a rename after `since` has taken away, or "".
std::string former_name_in(const rules::Condition& condition,
                           const series::Corrections& corrections, UtcMicros since);

// Sets `renamed` and `series_renamed` in each rule of the plan.
void mark_renamed_rules(const series::Corrections& corrections, fleet::Plan& plan);

}  // namespace dunlin::gateway
