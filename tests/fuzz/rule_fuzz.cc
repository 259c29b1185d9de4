// Parses the condition of a rule, and a device's report of its verdict.
#include "common/manage/condition.h"
#include "common/manage/verdict.h"
#include "tests/fuzz/fuzz.h"

namespace dunlin::fuzz {

void take(ByteView input) {
  const std::string text(as_text(input));
  if (const Result<manage::Condition> condition = manage::Condition::parse(text); condition.ok()) {
    DUNLIN_CHECK(!condition->subject.empty());
    manage::Watch watch(*condition, 0);
    watch.take(0, condition->is_met_by(condition->value).value(), 0);
    watch.pass(kLatestUtc);
    DUNLIN_CHECK(watch.firing() || !condition->is_missing());
  }
  const manage::Verdict verdict = manage::verdict_from({"rule", "name", "ok", "", 1, text});
  DUNLIN_CHECK(manage::verdict_from(manage::report_of("name", verdict)) == verdict);
}

}  // namespace dunlin::fuzz
