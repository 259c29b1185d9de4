#include "common/node/link_problems.h"

namespace dunlin::node {

// The causes contain no numbers, because each change of a text costs the agent a report.
std::vector<Problem> link_problems(const replication::LinkTrouble& trouble) {
  using Funds = replication::LinkTrouble::Funds;
  using Severity = Problem::Severity;
  std::vector<Problem> out;
  const auto add = [&](Severity severity, const char* code, const char* cause) {
    out.push_back({severity, code, cause, link_advice(code)});
  };
  if (trouble.funds == Funds::low)
    add(Severity::warning, "budget_low",
        "The budget will not last the month at the usual rate, so readings arrive later or as "
        "summaries.");
  if (trouble.funds == Funds::reserve)
    add(Severity::warning, "budget_used_up",
        "The budget is used up. Until the month ends, the agent sends only alarms and results.");
  if (trouble.funds == Funds::empty)
    add(Severity::critical, "reserve_empty",
        "The budget and its reserve are used up. Until the month ends, not even alarms leave.");
  if (trouble.withholds)
    add(Severity::notice, "sending_summaries",
        "The readings do not fit the budget, so the agent keeps them and sends summaries.");
  return out;
}

}  // namespace dunlin::node
