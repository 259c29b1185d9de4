#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "dunlin/result.h"
#include "tests/bench/figures.h"

namespace dunlin::bench {

// The workload. In `hostile`, an agent sends live readings, and another member of the fleet floods
// the broker during the second half of the run.
enum class Mode { online, backlog, trickle, hostile };
std::string to_string(Mode mode);

struct ReplicateOptions {
  std::uint64_t readings = 2'000'000;
  Mode mode = Mode::online;
  std::uint64_t batch = 100;  // readings per log entry; always 1 in the mode `trickle`
  // In the modes `backlog` and `hostile`, the agent also makes 200 live readings a second for this
  // long after it connects. It flushes each one at once, into a separate log.
  std::uint64_t live_seconds = 0;
  std::string data;  // a CSV file with a header; "" = use simulated readings
  std::string time;  // the file's time column or columns ("date time"); "" = use the current time
  std::vector<std::string> columns;  // the columns to read; empty = all
  bool against_pipe = false;
  bool tls = false;  // a fleet with an authority, certificates and access rights
  std::string self;  // path of this program
};

// The results of one benchmarked system, in the order in which they were measured.
using Figures = std::vector<Figure>;

// Measures a real agent, mosquitto and gateway, each a process.
Result<Figures> run_dunlin(const ReplicateOptions& options);
// Measures the baseline, a plain SQLite-over-MQTT pipeline (pipe/source.h), with real processes.
Result<Figures> run_pipe(const ReplicateOptions& options);

// Returns the p-th percentile (0 to 100) by nearest rank. Sorts `values`, which must not be empty.
double percentile(std::vector<double>& values, double p);

}  // namespace dunlin::bench
