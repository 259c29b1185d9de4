#include "common/node/link_problems.h"
#include "common/base/problems/problem_table.h"

namespace dunlin::node {

// The causes contain no numbers, because each change of a text costs the agent a report.
std::vector<Problem> link_problems(const replication::LinkTrouble& trouble) {
  using Funds = replication::LinkTrouble::Funds;
  std::vector<Problem> out;
  if (trouble.funds == Funds::low)
    out.push_back(make_problem(
        "budget_low",
        "The budget will not last the month at the usual rate, so readings arrive later or as "
        "summaries."));
  if (trouble.funds == Funds::reserve)
    out.push_back(make_problem(
        "budget_low",
        "The budget is used up. Until the month ends, the device sends only alarms and results."));
  if (trouble.funds == Funds::empty)
    out.push_back(make_problem(
        "budget_low",
        "The budget and its reserve are used up. Until the month ends, not even alarms leave."));
  if (trouble.withholds)
    out.push_back(make_notice(
        "sending_summaries",
        "The readings do not fit the budget, so the device keeps them and sends summaries."));
  return out;
}

}  // namespace dunlin::node
