#include "gateway/sinks/selection.h"

#include <algorithm>

namespace dunlin::gateway {

TimeSpan span_of(const std::vector<Block>& blocks) {
  TimeSpan span{TimeSpan().last, TimeSpan().first};
  for (const Block& block : blocks) {
    for (std::size_t at = block.part.begin; at < block.part.end; ++at) {
      if (const std::optional<UtcMicros> time = block.part.time(at))
        span = {std::min(span.first, *time), std::max(span.last, *time)};
    }
  }
  return span;
}

}  // namespace dunlin::gateway
