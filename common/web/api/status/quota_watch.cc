#include "common/web/api/status/quota_watch.h"

#include "common/base/wall_clock.h"
#include "common/series/catalog.h"

namespace dunlin::api {

void QuotaWatch::add_to(node::NodeReport& report) {
  constexpr int kRests = 20;
  const std::lock_guard lock(mutex_);
  if (const Instant began = steady_now(); began >= next_refresh_) {
    // Keep the last result after an error. Queries and the status of the disk report that error.
    (void)refresh();
    next_refresh_ = began + kRests * (steady_now() - began);
  }
  for (const NodeId& node : nodes_) {
    report.problems.push_back(
        {.severity = Problem::Severity::warning,
         .code = "stream_quota",
         .cause =
             "The node has too many streams, fields or boots, so queries leave some of them out.",
         .advice = "Look at its streams in the console. If they are junk, delete and purge them, "
                   "or run `dunlin device revoke NAME --invalidate-all`.",
         .node = node});
  }
  const auto corrections = query::CorrectionWatch(database_).applied();
  if (!corrections.ok() && corrections.error().code == Errc::corrupt) {
    report.problems.push_back(
        {.severity = Problem::Severity::warning,
         .code = "correction_broken",
         .cause = "The node cannot read its corrections: " + corrections.error().context,
         .advice = "Stop the node, delete tables.db and start it. The node rebuilds that file."});
  }
  if (!corrections.ok()) return;
  for (const query::Correction& each : **corrections) {
    if (each.undone || each.action != query::Correction::Action::unknown) continue;
    report.problems.push_back(
        {.severity = Problem::Severity::warning,
         .code = "correction_broken",
         .cause = "This version cannot read the correction " + foreign_text(each.id) +
                  ", so queries of its streams fail.",
         .advice = "Update this node, or run `dunlin corrections undo` with that id."});
  }
}

Result<void> QuotaWatch::refresh() {
  if (!follower_) {
    DUNLIN_ASSIGN(follower_, query::Follower::open(database_));
  }
  DUNLIN_TRY(follower_->poll());
  DUNLIN_ASSIGN(const auto catalog, follower_->catalog());
  nodes_ = catalog->over_quota();
  return {};
}

}  // namespace dunlin::api
