#include "common/core/replication/stats.h"

#include <algorithm>

namespace dunlin::replication {

namespace {

Vector::Inputs without_lengths(Vector::Inputs inputs) {
  std::erase_if(inputs.silent,
                [](const auto& each) { return each.second < InputStats::kSilentSeconds; });
  for (auto& [stream, silence] : inputs.silent) silence = 0;
  return inputs;
}

}  // namespace

Vector::Inputs InputStats::report(Instant now) {
  Vector::Inputs inputs = at(now);
  reported_ = without_lengths(inputs);
  return inputs;
}

bool InputStats::has_news(Instant now) const {
  return reported_ != without_lengths(at(now));
}

Vector::Inputs InputStats::at(Instant now) const {
  Vector::Inputs inputs{refused_, {}, failing_, problems_};
  for (const auto& [stream, last] : last_) {
    const auto silent = std::chrono::duration_cast<std::chrono::seconds>(now - last);
    inputs.silent[stream] = static_cast<std::uint64_t>(silent.count());
    if (inputs.silent.size() <= kInputStreamsMax) continue;
    inputs.silent.erase(
        std::ranges::min_element(inputs.silent, {}, [](const auto& each) { return each.second; }));
  }
  return inputs;
}

}  // namespace dunlin::replication
