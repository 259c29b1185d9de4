// Parses the condition of a rule, and a device's report of its alert state.
#include "common/rules/alert_state.h"
#include "common/rules/condition.h"
#include "tests/fuzz/fuzz.h"

namespace dunlin::fuzz {

void take(ByteView input) {
  const std::string text(as_text(input));
  if (const Result<manage::Condition> condition = manage::Condition::parse(text); condition.ok()) {
    DUNLIN_CHECK(!condition->subjects.at(0).empty());
    manage::Watch watch(*condition, 0);
    const manage::FieldValues values(condition->subjects.size(), manage::TimedValue{0, 1.0});
    watch.take(0, watch.is_met(condition->verdict(values, {})), 0);
    watch.pass(kLatestUtc);
    DUNLIN_CHECK(watch.firing() || !condition->is_missing());
  }
  const manage::AlertState alert_state =
      manage::alert_state_from({"rule", "name", "ok", "", 1, text});
  DUNLIN_CHECK(manage::alert_state_from(manage::report_of("name", alert_state)) == alert_state);
  if (const auto series = manage::series_state_from({"alert", "name", "ok", "", 1, text})) {
    const manage::Report report = manage::report_of("name", series->first, series->second);
    DUNLIN_CHECK(manage::series_state_from(report) == series);
  }
}

}  // namespace dunlin::fuzz
