#include <benchmark/benchmark.h>

#include <cstdio>
#include <optional>
#include <string>

#include "tests/bench/figures.h"

namespace {

// Returns the run's error, if any. Google Benchmark 1.8 renamed the error fields.
template <typename Run>
std::optional<std::string> failure_of(const Run& run) {
  if constexpr (requires { run.error_occurred; }) {
    return run.error_occurred ? std::optional(run.error_message) : std::nullopt;
  } else {
    return run.skipped ? std::optional(run.skip_message) : std::nullopt;
  }
}

// Prints each result as a figure, in nanoseconds per item that the benchmark counts.
class FigureReporter final : public benchmark::BenchmarkReporter {
 public:
  bool ReportContext(const Context&) override { return true; }
  void ReportRuns(const std::vector<Run>& runs) override {
    for (const Run& run : runs) {
      if (const auto failure = failure_of(run)) {
        std::fprintf(stderr, "%s: %s\n", run.benchmark_name().c_str(), failure->c_str());
        failed = true;
        continue;
      }
      const auto items = run.counters.find("items_per_second");
      if (items == run.counters.end()) continue;
      dunlin::bench::print({.figure = run.benchmark_name(),
                            .value = 1e9 / items->second.value,
                            .unit = "ns",
                            .system = "dunlin"});
    }
  }
  bool failed = false;
};

}  // namespace

int main(int argc, char** argv) {
  benchmark::Initialize(&argc, argv);
  if (benchmark::ReportUnrecognizedArguments(argc, argv)) return 2;
  FigureReporter reporter;
  benchmark::RunSpecifiedBenchmarks(&reporter);
  return reporter.failed ? 1 : 0;
}
