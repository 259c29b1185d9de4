#pragma once

#include <chrono>
#include <cstdint>
#include <vector>

#include "dunlin/result.h"
#include "tests/bench/figures.h"

namespace dunlin::bench {

// Selects the kind of simulated readings. The agent flushes after a number of readings instead of
// an interval, so the benchmark never waits for the clock.
enum class Shape {
  steady,  // greenhouse model, one reading a second
  idle,    // the same times, with values that never change
  burst,   // greenhouse model, 100 readings a second
};

struct FlushOptions {
  Shape shape = Shape::steady;
  // Each flush has the readings of this many seconds, up to the limit of 1000 readings in an entry.
  std::vector<std::uint64_t> intervals = {1, 2, 5, 10, 60, 300, 3600};
  std::uint64_t flushes = 1024;  // for each interval
  bool tls = false;
};

// Measures the bytes that a flush costs on the wire and on the disk. Each flush is a segment and a
// commit of its own, and the gateway acknowledges it before the next one.
//
// Wire bytes are those that ByteCounter counts after the start of the connection. The agent's disk
// bytes are those that the kernel writes for it (/proc/PID/io), with compaction and checkpoints.
Result<std::vector<Figure>> run_flush(const FlushOptions& options);

// Measures the wire and disk bytes of an idle agent during `time`. Returns the total, and the bytes
// an hour in the second half, when the first acknowledgements are over.
Result<std::vector<Figure>> run_quiet(std::chrono::seconds time, bool tls);

}  // namespace dunlin::bench
