#pragma once

#include <nlohmann/json.hpp>

#include "tests/support/engine_server.h"
#include "tests/support/mosquitto.h"
#include "tests/support/process.h"
#include "tests/support/temp_dir.h"

namespace dunlin::test {

// Debian's Prometheus or VictoriaMetrics, set up to take remote writes.
class SampleServer final : public EngineServer {
 public:
  struct Options {
    std::string program;         // "prometheus" or "victoria-metrics"
    std::string more_keys = {};  // further lines of sink_keys()
    std::string window = "1d";   // Prometheus's out_of_order_time_window
  };
  explicit SampleServer(Options given) : options(std::move(given)) {}
  Options options;  // changes take effect at the next start

  std::string sink_keys() const override;
  Result<void> start() override;
  void kill(std::uint64_t choice) override;
  Result<void> backup() override;
  Result<void> restore() override;
  Result<std::vector<std::int64_t>> numbers() override;

  // Returns the series that a selector has had in the last week, each with "metric" and "values".
  // Returns null if the server does not answer.
  nlohmann::json series(const std::string& selector) const;

 private:
  TempDir folder_;
  const std::uint16_t port_ = free_port();
  ChildProcess process_;
};

}  // namespace dunlin::test
