#include "gateway/manage/corrected_rules.h"

#include <algorithm>

namespace dunlin::gateway {

namespace {

using CorrectionAction = query::Correction::Action;

bool selects_by(const rules::Condition& condition, std::string_view tag) {
  return std::ranges::any_of(condition.comparisons, [&](const auto& each) {
    return std::ranges::count(each.selector, tag, &rules::Condition::TagTest::key) > 0;
  });
}

// Returns whether a device, which knows only the old names, would come to other results.
bool changes_results(const rules::Condition& condition, const query::Correction& rename) {
  if (rename.action == CorrectionAction::rename_stream)
    return !condition.any_stream || selects_by(condition, rules::kStreamTag);
  if (rename.action == CorrectionAction::rename_tag) {
    return std::ranges::any_of(rename.set, [&](const auto& each) {
      const query::Correction::Column* const column = rename.column(each.column);
      return selects_by(condition, each.column) ||
             (column != nullptr && selects_by(condition, column->declared));
    });
  }
  for (const std::string& name : {rename.old_name, rename.new_name}) {
    for (const std::string& stream : rename.streams) {
      if (condition.subject_of(stream, name) && !condition.subject_of(stream, "")) return true;
    }
    if (selects_by(condition, name)) return true;
  }
  return false;
}

}  // namespace

bool concerns(const rules::Condition& condition, const query::Correction& correction) {
  if (correction.action == CorrectionAction::rename_stream &&
      condition.concerns(correction.new_name))
    return true;
  return std::ranges::any_of(correction.streams,
                             [&](const std::string& stream) { return condition.concerns(stream); });
}

void mark_renamed_rules(const query::Corrections& corrections, fleet::Plan& plan) {
  for (fleet::Plan::ScopedRule& rule : plan.rules) {
    const Result<rules::Condition> condition = rules::Condition::parse(rule.rule.condition);
    for (const query::Correction& each : corrections) {
      if (!condition.ok() || each.undone || !each.is_standing() ||
          each.action == CorrectionAction::unknown || !concerns(*condition, each))
        continue;
      rule.renamed = rule.renamed || changes_results(*condition, each);
      // The row of a renamed field does not say whether it is a tag.
      rule.series_renamed = rule.series_renamed || each.action != CorrectionAction::rename_stream ||
                            condition->any_stream;
    }
  }
}

}  // namespace dunlin::gateway
