#pragma once

#include "tests/bench/replicate.h"
#include "tests/support/fleet.h"

namespace dunlin::bench {

struct SinksOptions {
  std::string output = "postgresql";  // "clickhouse" runs only the benchmark part `rate`
  std::vector<std::string> parts = {"rate", "latency", "fleet"};
  std::size_t devices = 10'000;       // number of devices in the part `fleet`
  std::int64_t readings = 5'000'000;  // number of readings in the part `rate`
  std::int64_t replay = 10'000'000;   // readings that are replayed beside live ones
};

// Measures how fast a gateway feeds a real output.
Result<Figures> run_sinks(const SinksOptions& options);

// A gateway that stores readings of ten devices, for a sink to replay. Their stream is `air`.
class FilledGateway {
 public:
  static Result<std::unique_ptr<FilledGateway>> make(std::int64_t readings);

  // Restarts the gateway with a new sink, and waits until that is connected.
  Result<void> add_sink(const std::string& keys);
  Result<void> begin_replay();
  bool replayed() const;
  // Replays all readings, and returns the readings per second. Then stops the gateway.
  Result<double> replay_rate();
  test::Fleet& fleet() { return fleet_; }

 private:
  FilledGateway(std::unique_ptr<test::Mosquitto> broker, std::int64_t readings)
      : fleet_(std::move(broker)), readings_(readings) {}
  double metric(const std::string& name) const;

  test::Fleet fleet_;
  test::Member& gateway_ = fleet_.add_gateway();
  const std::int64_t readings_;
  int sinks_ = 0;  // numbers the sinks; a new name makes each sink start from scratch
  std::string sink_;
};

// Returns the rates of a sink and of its rival, and their ratio. Each is the median of its rounds.
Figures rate_figures(const std::string& output, const std::string& rival,
                     const std::vector<std::pair<double, double>>& rounds);

}  // namespace dunlin::bench
