#pragma once

#include <vector>

#include "common/base/problems/problem.h"
#include "common/core/replication/link/pacer.h"

namespace dunlin::node {

// Puts the trouble of an agent's link into words for its status.
std::vector<Problem> link_problems(const replication::LinkTrouble& trouble);

}  // namespace dunlin::node
