#pragma once

#include <mutex>
#include <set>
#include <string>

#include "common/node/node_view.h"
#include "common/series/follow/follower.h"

namespace dunlin::api {

// Finds the nodes whose streams or fields exceed their quota (log/stream_quota.h). Reads the
// definitions only when they have changed, and at most a twentieth of the time. Thread-safe.
class QuotaWatch {
 public:
  // `database` is the path of the log.
  explicit QuotaWatch(std::string database) : database_(std::move(database)) {}

  // Adds a problem for each such node.
  void add_to(node::NodeReport& report);

 private:
  Result<void> refresh();
  Result<void> find_clashes(std::shared_ptr<const series::Catalog> catalog);

  const std::string database_;
  std::mutex mutex_;
  Instant next_refresh_{};
  std::optional<series::Follower> follower_;
  std::set<NodeId> nodes_;
  std::vector<Problem> clashes_;  // streams that have the name of a table or a view
};

}  // namespace dunlin::api
