#pragma once

#include "common/core/log/admission.h"
#include "common/node/topics.h"

namespace dunlin::node {

// Returns the prefix of the topics on which gateways copy history. <reader>/<sender> follows.
inline std::string history_topics(std::string_view fleet) {
  return topic_root(fleet, kBackboneName) + "history/";
}

}  // namespace dunlin::node
