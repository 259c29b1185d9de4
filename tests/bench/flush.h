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
  idle,    // one reading a second, with values that never change
  burst,   // greenhouse model, 100 readings a second
};

struct FlushOptions {
  Shape shape = Shape::steady;
  // Seconds of readings per flush. A flush is capped at 1000 readings, the limit for one entry.
  std::vector<std::uint64_t> intervals = {1, 2, 5, 10, 60, 300, 3600};
  std::uint64_t flushes = 1024;  // flushes to measure for each flush interval
  bool tls = false;
};

// Measures the bytes that a flush costs on the wire and on the disk. Each flush is a segment and a
// commit of its own, and the gateway acknowledges it before the next one.
//
// Wire bytes are those that ByteCounter counts after the start of the connection. The agent's disk
// bytes are those that the kernel writes for it (/proc/PID/io), with compaction and checkpoints.
Result<std::vector<Figure>> run_flush(const FlushOptions& options);

// Measures the wire and disk bytes of an agent that idles for `time`. Returns the totals, and the
// hourly rates over the second half of the run, which excludes start-up traffic.
Result<std::vector<Figure>> run_quiet(std::chrono::seconds time, bool tls);

}  // namespace dunlin::bench
