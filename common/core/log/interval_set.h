#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "common/base/ids.h"

namespace dunlin {

struct Interval {
  Seq first = 0;
  Seq last = 0;  // the interval includes this number
  Seq size() const { return last - first + 1; }
  auto operator<=>(const Interval&) const = default;
};

// A set of sequence numbers as sorted, disjoint, non-adjacent closed intervals. With n intervals,
// lookups cost O(log n) and updates O(n). Combining two sets takes linear time. A log without gaps
// needs one interval.
class IntervalSet {
 public:
  IntervalSet() = default;

  bool empty() const { return intervals_.empty(); }
  const std::vector<Interval>& intervals() const { return intervals_; }
  // Returns how many sequence numbers the set contains.
  std::uint64_t count() const;

  bool contains(Seq seq) const;
  bool contains(Interval interval) const;
  bool intersects(Interval interval) const;
  void insert(Interval interval);
  void erase(Interval interval);
  void insert(const IntervalSet& other);
  void erase(const IntervalSet& other);

  // Returns the numbers of `within` that are not in this set.
  IntervalSet complement(Interval within) const;
  // Returns the smallest number >= `from` that is not in the set.
  Seq first_absent(Seq from) const;
  // Returns the largest n such that [1..n] is in the set; 0 if 1 is not in it.
  Seq prefix() const;
  std::optional<Seq> first() const;
  std::optional<Seq> last() const;

  bool operator==(const IntervalSet&) const = default;

 private:
  std::vector<Interval> intervals_;
};

}  // namespace dunlin
