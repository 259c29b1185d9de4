#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "cli/dashboards/panels.h"
#include "cli/report/exposition.h"

namespace dunlin::cli {

// The values of one curve over time. A series of a panel may have several curves.
struct Curve {
  Labels labels;
  std::vector<std::optional<double>> values;  // one for each time
};
struct Curves {
  std::vector<double> at;  // Unix seconds, ascending
  std::vector<Curve> curves;
};

using Chosen = std::map<std::string, std::string>;  // selected values by the name of the choice

// Provides the values of a report: a Prometheus, or /metrics pages that the report fetched itself.
class Source {
 public:
  virtual ~Source() = default;
  // Returns the curves of a series over the report's range, or with `last` only at its end.
  virtual Result<Curves> ask(const Series& series, const Chosen& chosen, bool last) = 0;
  virtual std::string about() const = 0;  // describes the source to readers
};

}  // namespace dunlin::cli
