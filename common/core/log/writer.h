#pragma once

#include <string>

#include "common/base/ids.h"

namespace dunlin {

// The party that has a share of a gateway's room (docs/internals/history.md#shares). A node can
// invent tokens, so they may only divide the share of their node.
struct Writer {
  NodeId node;
  std::string token = {};  // "" stands for the node's inputs and its clients without a token
  auto operator<=>(const Writer&) const = default;
};

}  // namespace dunlin
