// Parses an expression, a saved engine, and a device's report of its alert state.
#include <cmath>

#include "common/fleet/alert_report.h"
#include "common/rules/engine.h"
#include "common/rules/query_rule.h"
#include "gateway/formulas/formula.h"
#include "tests/fuzz/fuzz.h"

namespace dunlin::fuzz {

namespace {

void check_tree(const std::string& text, expression::Place place) {
  const Result<expression::Tree> tree = expression::parse(text, place);
  if (!tree.ok()) return;
  DUNLIN_CHECK(tree->root < tree->nodes.size());
  for (std::size_t i = 0; i < tree->nodes.size(); ++i) {
    const expression::Node& node = tree->nodes[i];
    DUNLIN_CHECK(node.begin <= node.end && node.end <= text.size());
    DUNLIN_CHECK(node.kind < expression::Node::Kind::group || (node.left < i && node.right < i));
  }
}

}  // namespace

void take(ByteView input) {
  const std::string text(as_text(input));
  using expression::Place;
  for (const Place place : {Place::rule, Place::filter, Place::formula}) check_tree(text, place);
  if (const Result<rules::Condition> condition = rules::Condition::parse(text); condition.ok()) {
    DUNLIN_CHECK(!condition->subjects.at(0).empty());
    rules::Engine engine(*condition, 0, {});
    const rules::FieldValues values(condition->subjects.size(), rules::TimedValue{0, 1.0});
    engine.apply("", {0, values}, 0);
    engine.advance(condition->hold.count());
    DUNLIN_CHECK(engine.series().at("").firing() || !condition->is_missing());
  }
  DUNLIN_CHECK(rules::is_query(text) || !rules::QueryRule::parse(text).ok());
  DUNLIN_CHECK(rules::is_query(text) || rules::title_of(text) == text);
  const auto exists = [](const std::string& name) { return name.size() % 2 == 0; };
  if (const auto formula = formulas::Formula::parse(text, exists); formula.ok()) {
    std::vector<double> values(formula->nodes.size(), 1);
    DUNLIN_CHECK(!formula->operands.empty() && !std::isinf(formula->compute(values)));
  }
  rules::Engine restored(rules::Condition::parse("a.x > 1 and a.y > 1 for 1s").value(), 0, {});
  if (CborReader reader(input); restored.restore(reader).ok()) {
    restored.evaluate(kUtcDay, {});
    restored.advance(kUtcDay);
  }
  const rules::AlertState alert_state =
      fleet::alert_state_from({"rule", "name", "ok", "", 1, text});
  DUNLIN_CHECK(fleet::alert_state_from(fleet::report_of("name", alert_state)) == alert_state);
  if (const auto series = fleet::series_state_from({"alert", "name", "ok", "", 1, text})) {
    const fleet::Report report = fleet::report_of("name", series->first, series->second);
    DUNLIN_CHECK(fleet::series_state_from(report) == series);
  }
}

}  // namespace dunlin::fuzz
