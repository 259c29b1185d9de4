#pragma once

#include <string>

#include "common/base/ids.h"

namespace dunlin {

// The party that has a quota at a gateway (docs/internals/history.md#quotas). A device can invent
// tokens, so only those of gateways have quotas of their own.
struct Writer {
  NodeId node;
  std::string token = {};  // "" stands for the node's inputs and its clients without a token
  auto operator<=>(const Writer&) const = default;
};

}  // namespace dunlin
