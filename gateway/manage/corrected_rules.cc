#include "gateway/manage/corrected_rules.h"

#include <algorithm>
#include <set>

namespace dunlin::gateway {

namespace {

using CorrectionAction = series::Correction::Action;

bool selects_by(const rules::Condition& condition, std::string_view tag) {
  return std::ranges::any_of(condition.comparisons, [&](const auto& each) {
    return std::ranges::count(each.selector, tag, &rules::Condition::TagTest::key) > 0;
  });
}

// Returns whether a device, which knows only the old names, would come to other results.
bool changes_results(const rules::Condition& condition, const series::Correction& rename) {
  if (rename.action == CorrectionAction::rename_stream)
    return !condition.any_stream || selects_by(condition, rules::kStreamTag);
  if (rename.action == CorrectionAction::rename_tag) {
    return std::ranges::any_of(rename.set, [&](const auto& each) {
      const series::Correction::Column* const column = rename.column(each.column);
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

bool selects_value(const rules::Condition& condition, std::string_view tag,
                   std::string_view value) {
  return std::ranges::any_of(condition.comparisons, [&](const auto& each) {
    return std::ranges::any_of(each.selector, [&](const rules::Condition::TagTest& test) {
      return test.key == tag && test.value == value;
    });
  });
}

// Returns the old names of a rename that the condition uses.
std::set<std::string> old_names_in(const rules::Condition& condition,
                                   const series::Correction& rename) {
  std::set<std::string> names;
  for (const std::string& stream : rename.streams) {
    if (!condition.concerns(stream)) continue;
    if (rename.action == CorrectionAction::rename_stream &&
        (!condition.any_stream || selects_value(condition, rules::kStreamTag, stream)))
      names.insert(stream);
    if (rename.action == CorrectionAction::rename_field &&
        (selects_by(condition, rename.old_name) ||
         (condition.subject_of(stream, rename.old_name) && !condition.subject_of(stream, ""))))
      names.insert(rename.old_name);
  }
  for (const auto& assignment : rename.set) {
    const series::Correction::Column* const column = rename.column(assignment.column);
    for (const auto& tag : rename.tags) {
      if (tag.key != assignment.column && (column == nullptr || tag.key != column->declared))
        continue;
      for (const std::string& value : tag.values) {
        if (selects_value(condition, tag.key, value) &&
            !selects_value(condition, tag.key, assignment.value))
          names.insert(value);
      }
    }
  }
  return names;
}

}  // namespace

bool concerns(const rules::Condition& condition, const series::Correction& correction) {
  if (correction.action == CorrectionAction::rename_stream &&
      condition.concerns(correction.new_name))
    return true;
  return std::ranges::any_of(correction.streams,
                             [&](const std::string& stream) { return condition.concerns(stream); });
}

std::string former_name_in(const rules::Condition& condition,
                           const series::Corrections& corrections, UtcMicros since) {
  std::set<std::string> former;
  for (const series::Correction& each : corrections) {
    if (each.undone || !each.is_standing() || each.time < since || !concerns(condition, each))
      continue;
    former.merge(old_names_in(condition, each));
    former.erase(each.new_name);
    for (const auto& assignment : each.set) former.erase(assignment.value);
  }
  return former.empty() ? "" : *former.begin();
}

void mark_renamed_rules(const series::Corrections& corrections, fleet::Plan& plan) {
  for (fleet::Plan::ScopedRule& rule : plan.rules) {
    const Result<rules::Condition> condition = rules::Condition::parse(rule.rule.condition);
    for (const series::Correction& each : corrections) {
      // An attached history changes nothing about the readings that a sensor takes from now on.
      if (!condition.ok() || each.undone || !each.is_standing() || each.attaches() ||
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
