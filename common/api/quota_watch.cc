#include "common/api/quota_watch.h"

#include "common/base/wall_clock.h"
#include "common/query/catalog.h"
#include "common/storage/feed.h"
#include "common/storage/log_files.h"

namespace dunlin::api {

void QuotaWatch::add_to(node::NodeReport& report) {
  constexpr int kRests = 20;
  const std::lock_guard lock(mutex_);
  if (const Instant began = steady_now(); began >= next_look_) {
    // Keep the last result after an error. Queries and the status of the disk report that error.
    (void)look();
    next_look_ = began + kRests * (steady_now() - began);
  }
  for (const NodeId& node : nodes_) {
    report.problems.push_back(
        {.severity = Problem::Severity::warning,
         .code = "stream_quota",
         .cause =
             "The node has too many streams, fields or boots, so queries leave some of them out.",
         .advice =
             "Look at its streams in the console. If they are junk, run `dunlin device revoke "
             "NAME --invalidate-all`.",
         .node = node});
  }
}

Result<void> QuotaWatch::look() {
  DUNLIN_ASSIGN(storage::LogFiles files, storage::open_log_files(database_));
  DUNLIN_ASSIGN(
      const std::string counts,
      files.db.query_text(
          "SELECT (SELECT count(*) FROM streams) || ' ' || (SELECT count(*) FROM anchors)"));
  DUNLIN_ASSIGN(const std::string branches, storage::read_branches(files));
  if (counts + branches == fingerprint_) return {};
  DUNLIN_ASSIGN(const auto catalog, query::Catalog::load(files.db));
  nodes_ = catalog->over_quota();
  fingerprint_ = counts + branches;
  return {};
}

}  // namespace dunlin::api
