#pragma once

#include <atomic>
#include <cstdint>

#include "dunlin/result.h"

namespace dunlin::storage {

// Bounds the memory of foreign SQL in a program that embeds us. Our daemons give SQLite an
// allocator and a limit (metered_heap.cc), but a host shares SQLite with us and must get neither.
//
// While a HeapWatch exists, a thread compares SQLite's heap with its size at the start. After a
// growth of 256 MiB, it interrupts the SQL of the watch's own thread. SQLite 3.40 takes no
// interruption while it compiles. For as long as the thread gets no answer, it therefore limits
// SQLite's heap to a further 128 MiB.
class HeapWatch {
 public:
  // Makes all later watches count. Without this call, they do nothing.
  static void enable();

  HeapWatch();  // a watch inside another one does nothing
  ~HeapWatch();
  HeapWatch(const HeapWatch&) = delete;
  HeapWatch& operator=(const HeapWatch&) = delete;

  // Returns true once if the calling thread must end its statement. Takes nanoseconds.
  static bool interrupts();
  // Waits while another thread's SQL may fill the limited heap, for about ten seconds at most. Call
  // it before SQLite allocates. It usually takes nanoseconds.
  static void await_heap();
  // Returns `too_large` if the calling thread's watch has seen too much growth.
  static Result<void> outcome();

 private:
  class Thread;
  std::int64_t began_with_ = 0;  // bytes
  std::atomic<bool> exceeded_ = false, interrupting_ = false;
};

}  // namespace dunlin::storage
