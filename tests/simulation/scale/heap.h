#pragma once

#include <cstddef>
#include <cstdint>

// Heap accounting is off in sanitizer builds, whose allocator conflicts with ours. The build
// defines DUNLIN_COUNTS_HEAP, because compilers have no common macro for sanitizers.

namespace dunlin::simulation {

// Tracks heap usage per owner, such as a simulated node. A replacement operator new tags each
// allocation with the current owner, who is charged until the memory is freed. Sizes include
// malloc's overhead but not the tag. Only one thread at a time may allocate for an owner.

inline constexpr std::size_t kHeapOwnersMax = 65'536;

// Charges allocations in its scope to `owner`. Owner 0 and out-of-range owners are not tracked.
class HeapOwner {
 public:
  explicit HeapOwner(std::size_t owner);
  ~HeapOwner();
  HeapOwner(const HeapOwner&) = delete;
  HeapOwner& operator=(const HeapOwner&) = delete;

 private:
  std::uint32_t before_;
};

std::size_t heap_bytes(std::size_t owner);  // returns the owner's current usage
std::size_t heap_peak(std::size_t owner);   // greatest value since forget_heap_peaks()
void forget_heap_peaks();

}  // namespace dunlin::simulation
