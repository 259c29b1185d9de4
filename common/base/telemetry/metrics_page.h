#pragma once

#include <deque>
#include <string>
#include <utility>
#include <vector>

namespace dunlin::telemetry {

// The values of one scrape of /metrics. Each part of a program adds its own metric families.
// Counters count from the start of the process. Every label value must come from a set that the
// program bounds, never from untrusted input. Not thread-safe.
//
//   page.counter("dunlin_greetings_total", "Greetings, by language.").add(7, {{"language", "en"}});
struct MetricsPage {
  using Labels = std::vector<std::pair<std::string, std::string>>;
  struct Family {
    std::string name, help;
    bool is_counter = false;
    std::vector<std::pair<double, Labels>> samples = {};

    template <typename Number>
    void add(Number value, Labels labels = {}) {
      samples.emplace_back(static_cast<double>(value), std::move(labels));
    }
    // Adds one sample for each pair of a label's value and a number.
    template <typename Counts>
    void add_all(const char* label, const Counts& counts) {
      for (const auto& [value, count] : counts) add(count, {{label, std::string(value)}});
    }
  };

  // These functions add a family. The reference stays valid as long as the page.
  Family& gauge(const char* name, const char* help) {
    return families.emplace_back(Family{name, help, false});
  }
  Family& counter(const char* name, const char* help) {
    return families.emplace_back(Family{name, help, true});
  }

  std::deque<Family> families;
};

}  // namespace dunlin::telemetry
