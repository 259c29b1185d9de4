#pragma once

#include <cstdint>
#include <vector>

#include "dunlin/result.h"
#include "tests/bench/figures.h"

namespace dunlin::bench {

struct ShardsOptions {
  std::vector<std::size_t> shards = {1, 2};
  std::size_t origins = 8;
  std::size_t segments = 1500;  // segments from each sending node
};

// Measures the write throughput of a gateway whose database is sharded over several files. The
// gateway runs in this process, on a real disk, and is fed signed segments from several nodes as
// fast as it accepts them.
//
// Mode `large` sends large segments, as after an outage. `small` sends one reading per segment.
// `mixed` is `small` with a concurrent SQL scan of all readings. Each mode also reports the CPU
// load of the main loop and the disk threads, in cores.
Result<std::vector<Figure>> run_shards(const ShardsOptions& options);

}  // namespace dunlin::bench
