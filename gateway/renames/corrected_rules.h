#pragma once

#include "common/fleet/plan.h"
#include "common/rules/condition.h"
#include "common/series/corrections/correction.h"

// Says what corrections mean for rules, formulas and panels, which keep the names that their
// authors wrote (docs/reference/corrections.md, "Renames").

namespace dunlin::gateway {

// Returns whether a correction is about a stream that the condition may test.
bool concerns(const rules::Condition& condition, const series::Correction& correction);

using TagTests = std::vector<rules::Condition::TagTest>;
struct FieldName {
  std::string stream, field;  // `field` is "" for the whole stream
  TagTests selector = {};
  bool operator==(const FieldName&) const = default;
};
// Returns what a field is called now. A name that a later rename has given to something else means
// that new owner. If some readings may keep a former value of a tag, the selector gets both values.
FieldName present_name(const FieldName& written, const series::Corrections& corrections);

// Does the same for STREAM.FIELD or STREAM, whose parts may have dots themselves.
struct SubjectName {
  std::string subject;
  TagTests selector = {};
  bool operator==(const SubjectName&) const = default;
};
SubjectName present_subject(const SubjectName& written, const series::Corrections& corrections);

// Parses a condition, and gives it the present names. Has the errors of Condition::parse().
Result<rules::Condition> present_condition(std::string_view text,
                                           const series::Corrections& corrections);

// Returns whether a device, which knows only the written names, would come to other results for a
// condition. It is false for a query.
bool misleads_devices(const std::string& text, const series::Corrections& corrections);
// Sets `renamed` in each rule of the plan.
void mark_renamed_rules(const series::Corrections& corrections, fleet::Plan& plan);

}  // namespace dunlin::gateway
