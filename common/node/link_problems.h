#pragma once

#include <vector>

#include "common/base/problem.h"
#include "common/replication/pacer.h"

namespace dunlin::node {

// Puts the trouble of an agent's link into words for its status.
std::vector<Problem> link_problems(const replication::LinkTrouble& trouble);

// Returns the advice for one of these problems, or "" for another code.
std::string link_advice(std::string_view code);

}  // namespace dunlin::node
