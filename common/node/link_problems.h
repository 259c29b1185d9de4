#pragma once

#include <vector>

#include "common/base/problem.h"
#include "common/core/replication/pacer.h"

namespace dunlin::node {

// Puts the trouble of an agent's link into words for its status.
std::vector<Problem> link_problems(const replication::LinkTrouble& trouble);

// Returns the advice for one of these problems, or "" for another code. It is inline, because the
// agent's HTTP module calls it and does not link this library.
inline std::string link_advice(std::string_view code) {
  if (code == "budget_low" || code == "budget_used_up")
    return "Raise `budget` in [link], or add to this month with `dunlin command run DEVICE allow "
           "SIZE`.";
  if (code == "budget_uncounted")
    return "Ask the provider, and lower `budget` in [link] for that month. This notice ends when "
           "the agent restarts.";
  if (code == "reserve_empty")
    return "Raise `budget` in [link] on the device, or wait for next month.";
  if (code == "sending_summaries")
    return "`dunlin reading fetch` gets the raw readings of a time range.";
  return "";
}

}  // namespace dunlin::node
