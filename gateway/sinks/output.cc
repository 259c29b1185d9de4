#include "gateway/sinks/output.h"

namespace dunlin::gateway {

Duration read_settle(config::Table& table) {
  const Duration settle = table.duration("settle", std::chrono::minutes(1));
  if (settle < std::chrono::seconds(1) || settle > std::chrono::hours(24))
    table.add_error("settle", "should be between 1s and 1d");
  return settle;
}

Error other_filter(const std::string& place) {
  return {Errc::config,
          "another gateway feeds this " + place +
              " for another fleet, or with another filter; use the same filter, or another " +
              place};
}

}  // namespace dunlin::gateway
