#pragma once

#include <chrono>
#include <cstdint>
#include <cstdio>
#include <string>

namespace dunlin::bench {

// Options of the receiving process of the benchmark's baseline (the "pipe"). source.h explains the
// protocol.
struct PipeSinkOptions {
  std::string database;              // path of the database, which is created if missing
  std::uint16_t broker_port = 1883;  // the broker runs on 127.0.0.1
  std::string topic = "pipe";
  std::int64_t readings = 0;  // the sink ends when the reading with this id is durable
  int confirm_every = 10;     // under load, send one confirmation for this many messages
  std::chrono::seconds time_limit{600};
  std::FILE* out = stdout;
};

// Runs the receiving process, which inserts one row per reading and commits each message. Returns
// 0, or 1 after an error or a timeout, and prints the reason on stderr. Prints JSON lines
// (report.h):
//
//   "connected"  subscribed and ready, once per connection
//   "durable"    the last reading is on disk; "readings" is the number of rows
//   "newest"     the reading with the highest "id" is on disk; comes with "durable"
//   "latency"    "latency_us" of a reading from append to commit; trickle only, at the end
//   "finished"   resources used, "database_bytes" after a checkpoint, "commits",
//                "duplicates" and "out_of_order" readings, "malformed" messages
int pipe_sink_main(const PipeSinkOptions& options);

}  // namespace dunlin::bench
