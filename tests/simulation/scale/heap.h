#pragma once

#include <cstddef>
#include <cstdint>

// Builds with sanitizers count no memory, because their allocator conflicts with ours. The build
// defines DUNLIN_COUNTS_HEAP, because compilers have no common macro for sanitizers.

namespace dunlin::simulation {

// Counts memory by its owner. In programs that include this, operator new notes the current owner,
// and counts the memory for it until anybody frees it. The counted size is that of malloc's blocks,
// without the note. Only one thread at a time may allocate for an owner.

inline constexpr std::size_t kHeapOwnersMax = 65'536;

// While the object lives, memory is counted for `owner`. 0, and owners beyond the maximum, are not
// counted.
class HeapOwner {
 public:
  explicit HeapOwner(std::size_t owner);
  ~HeapOwner();
  HeapOwner(const HeapOwner&) = delete;
  HeapOwner& operator=(const HeapOwner&) = delete;

 private:
  std::uint32_t before_;
};

std::size_t heap_bytes(std::size_t owner);  // at present
std::size_t heap_peak(std::size_t owner);   // greatest value since forget_heap_peaks()
void forget_heap_peaks();

}  // namespace dunlin::simulation
