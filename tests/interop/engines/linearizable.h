#pragma once

#include <algorithm>
#include <cstdint>
#include <functional>
#include <limits>
#include <set>
#include <vector>

namespace dunlin::test {

// One call of a client, as an outside observer saw it. Times are ticks of one shared counter.
template <typename State>
struct Call {
  static constexpr std::uint64_t kUnknown = std::numeric_limits<std::uint64_t>::max();

  std::uint64_t begin = 0;
  // kUnknown if the client learnt no outcome. The call may then act at any later time, or never.
  std::uint64_t end = kUnknown;
  // Applies the call to a model. Returns false if the model would have answered differently.
  std::function<bool(State&)> apply;
};

// Returns whether the calls have an order that explains every answer, and in which no call comes
// before one that ended before it began. This is the search of Wing and Gong, with Lowe's cache.
template <typename State>
bool is_linearizable(const std::vector<Call<State>>& calls, const State& initial) {
  // A point of the search: which calls are already ordered, and the model's state after them.
  using Point = std::pair<std::vector<bool>, State>;
  std::vector<Point> open{{std::vector<bool>(calls.size()), initial}};
  std::set<Point> seen;
  while (!open.empty()) {
    const Point point = std::move(open.back());
    open.pop_back();
    std::uint64_t first_end = Call<State>::kUnknown;
    for (std::size_t i = 0; i < calls.size(); ++i) {
      if (!point.first[i]) first_end = std::min(first_end, calls[i].end);
    }
    if (first_end == Call<State>::kUnknown) return true;
    for (std::size_t i = 0; i < calls.size(); ++i) {
      if (point.first[i] || calls[i].begin > first_end) continue;
      Point next = point;
      next.first[i] = true;
      if (!calls[i].apply(next.second)) continue;
      // Skip a call whose outcome is unknown if it would not change the state here.
      if (calls[i].end == Call<State>::kUnknown && next.second == point.second) continue;
      if (seen.insert(next).second) open.push_back(std::move(next));
    }
  }
  return false;
}

}  // namespace dunlin::test
