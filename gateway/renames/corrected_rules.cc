#include "gateway/renames/corrected_rules.h"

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
      const std::string& key = column == nullptr ? each.column : column->declared;
      const auto former = std::ranges::find(rename.tags, key, &series::TagCondition::key);
      const auto is_changed = [&](const rules::Condition::TagTest& test) {
        return test.key == key && (former == rename.tags.end() || test.value == each.value ||
                                   std::ranges::count(former->values, test.value) > 0);
      };
      return std::ranges::any_of(condition.comparisons, [&](const auto& comparison) {
        return std::ranges::any_of(comparison.selector, is_changed);
      });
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

// Applies a correction that sets tags to one test. `values` are those that stand for the test now.
void follow_value(const series::Correction& rename, const std::string& key,
                  const std::string& written, std::vector<std::string>& values) {
  const auto assigned = std::ranges::find_if(rename.set, [&](const auto& each) {
    const series::Correction::Column* const column = rename.column(each.column);
    return column != nullptr && column->declared == key;
  });
  const auto selected = std::ranges::find(rename.tags, key, &series::TagCondition::key);
  if (assigned == rename.set.end() || selected == rename.tags.end()) return;
  const bool is_whole = rename.nodes.empty() && rename.condition.empty() &&
                        !rename.has_time_range() && rename.tags.size() == 1;
  const auto is_renamed = [&](const std::string& value) {
    return std::ranges::count(selected->values, value) > 0;
  };
  if (is_whole && assigned->value == written) {
    values = {written};
  } else if (std::ranges::any_of(values, is_renamed)) {
    if (is_whole) std::erase_if(values, is_renamed);
    if (std::ranges::count(values, assigned->value) == 0) values.push_back(assigned->value);
  }
}

// A rule about all streams keeps its names, and gets the present ones of each renamed stream, too.
void follow_in_all_streams(rules::Condition& condition, const series::Corrections& corrections) {
  std::set<std::string> streams;
  for (const series::Correction& each : corrections) {
    if (each.is_standing()) streams.insert(each.streams.begin(), each.streams.end());
  }
  for (rules::Condition::Comparison& each : condition.comparisons) {
    const std::string& subject = condition.subjects[each.subject];
    const std::string field = subject.substr(std::min<std::size_t>(2, subject.size()));
    const TagTests written = each.selector;
    const auto add = [&each](const rules::Condition::TagTest& test) {
      if (std::ranges::count(each.selector, test) == 0) each.selector.push_back(test);
    };
    for (const std::string& stream : streams) {
      const FieldName present = present_name({stream, field, written}, corrections);
      if (present.field != field)
        condition.aliases.emplace_back(present.stream + "." + present.field, each.subject);
      for (const rules::Condition::TagTest& test : present.selector) {
        if (std::ranges::count(written, test.key, &rules::Condition::TagTest::key) > 0) add(test);
        if (test.key == rules::kStreamTag && test.value == stream)
          add({test.key, present.stream, test.equal});
      }
    }
  }
  // A detector's field may have had another spelling than that of the condition.
  for (const series::Correction& each : corrections) {
    if (!condition.is_detector || each.undone || each.action != CorrectionAction::rename_field)
      continue;
    for (const std::string& stream : each.streams) {
      if (!condition.subject_of(stream, each.old_name)) continue;
      const FieldName present = present_name({stream, each.old_name}, corrections);
      condition.aliases.emplace_back(present.stream + "." + present.field, 0);
    }
  }
}

}  // namespace

bool concerns(const rules::Condition& condition, const series::Correction& correction) {
  if (correction.action == CorrectionAction::rename_stream &&
      condition.concerns(correction.new_name))
    return true;
  return std::ranges::any_of(correction.streams,
                             [&](const std::string& stream) { return condition.concerns(stream); });
}

FieldName present_name(const FieldName& written, const series::Corrections& corrections) {
  FieldName name = written;  // its selector has the present keys, and the written values
  std::vector<std::vector<std::string>> values;
  const auto start = [&] {
    name = written;
    values.clear();
    for (const auto& test : written.selector) values.push_back({test.value});
  };
  start();
  for (const series::Correction& each : corrections) {
    if (each.undone) continue;
    const auto follow = [&each](std::string& present, const std::string& first) {
      if (present == each.old_name || first == each.new_name) present = each.new_name;
    };
    const bool of_stream = std::ranges::count(each.streams, name.stream) > 0;
    if (each.action == CorrectionAction::rename_stream) {
      if (of_stream) name.stream = each.new_name;
      if (each.new_name == written.stream && name.stream != written.stream) start();
    } else if (of_stream && each.action == CorrectionAction::rename_field) {
      follow(name.field, written.field);
      for (std::size_t i = 0; i < values.size(); ++i)
        follow(name.selector[i].key, written.selector[i].key);
    } else if (of_stream && each.action == CorrectionAction::rename_tag) {
      for (std::size_t i = 0; i < values.size(); ++i)
        follow_value(each, name.selector[i].key, name.selector[i].value, values[i]);
    }
  }
  const TagTests tests = std::exchange(name.selector, {});
  for (std::size_t i = 0; i < tests.size(); ++i) {
    for (const std::string& value : values[i])
      name.selector.push_back({tests[i].key, value, tests[i].equal});
  }
  return name;
}

SubjectName present_subject(const SubjectName& written, const series::Corrections& corrections) {
  const std::string& subject = written.subject;
  for (std::size_t dot = 0; dot < subject.size() && !corrections.empty();) {
    dot = std::min(subject.find('.', dot + 1), subject.size());
    const FieldName split{subject.substr(0, dot), subject.substr(std::min(dot + 1, subject.size())),
                          written.selector};
    const FieldName name = present_name(split, corrections);
    if (name != split)
      return {name.stream + (name.field.empty() ? "" : "." + name.field), name.selector};
  }
  return written;
}

Result<rules::Condition> present_condition(std::string_view text,
                                           const series::Corrections& corrections) {
  DUNLIN_ASSIGN(rules::Condition condition, rules::Condition::parse(text));
  if (condition.any_stream) {
    follow_in_all_streams(condition, corrections);
    return condition;
  }
  const std::vector<std::string> written = condition.subjects;
  for (rules::Condition::Comparison& each : condition.comparisons) {
    SubjectName present = present_subject({written[each.subject], each.selector}, corrections);
    // The written name matters again when a rename gives it to another stream, or is undone.
    if (present.subject != condition.subjects[each.subject])
      condition.aliases.emplace_back(written[each.subject], each.subject);
    condition.subjects[each.subject] = std::move(present.subject);
    each.selector = std::move(present.selector);
  }
  // Two names that a rename has joined are one field.
  for (rules::Condition::Comparison& each : condition.comparisons) {
    const auto first = std::ranges::find(condition.subjects, condition.subjects[each.subject]);
    each.subject = static_cast<std::size_t>(first - condition.subjects.begin());
  }
  return condition;
}

bool misleads_devices(const std::string& text, const series::Corrections& corrections) {
  if (corrections.empty()) return false;
  const Result<rules::Condition> written = rules::Condition::parse(text),
                                 condition = present_condition(text, corrections);
  if (!condition.ok()) return false;
  constexpr auto kSelector = &rules::Condition::Comparison::selector;
  if (!std::ranges::equal(written->comparisons, condition->comparisons, {}, kSelector, kSelector))
    return true;
  return std::ranges::any_of(corrections, [&](const series::Correction& each) {
    // An attached history changes nothing about the readings that a sensor takes from now on.
    return !each.undone && each.is_standing() && !each.attaches() &&
           each.action != CorrectionAction::unknown && concerns(*condition, each) &&
           changes_results(*condition, each);
  });
}

void mark_renamed_rules(const series::Corrections& corrections, fleet::Plan& plan) {
  for (fleet::Plan::ScopedRule& rule : plan.rules)
    rule.renamed = misleads_devices(rule.rule.condition, corrections);
}

}  // namespace dunlin::gateway
