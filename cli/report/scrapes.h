#pragma once

#include <string>
#include <vector>

#include "cli/report/curves.h"

namespace dunlin::cli {

// Computes series from fetched /metrics pages as Prometheus would. Rates use windows of four
// scrapes. Adds the labels job and instance and the metric `up`, as Prometheus does.
class Scrapes final : public Source {
 public:
  // Starts a round of scrapes at time `at`. Then call add() or add_down() for each instance.
  void begin(double at);
  void add(const std::string& instance, const std::vector<Sample>& samples);
  void add_down(const std::string& instance);

  Result<Curves> ask(const Series& series, const Chosen& chosen, bool last) override;
  std::string about() const override;

 private:
  void put(const std::string& metric, Labels labels, double value);
  std::vector<Curve> select(const Series& series, const Chosen& chosen) const;
  std::map<std::string, std::string> names() const;

  std::vector<double> at_;
  std::map<std::string, std::map<Labels, std::vector<std::optional<double>>>> metrics_;
  std::map<std::string, std::size_t> instances_;  // number of pages by instance
};

}  // namespace dunlin::cli
