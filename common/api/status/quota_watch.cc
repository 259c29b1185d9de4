#include "common/api/status/quota_watch.h"

#include <filesystem>

#include "common/base/data_files.h"
#include "common/base/problems/problem_table.h"
#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"
#include "common/series/corrections/corrector.h"
#include "common/storage/sandbox/views.h"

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
    report.problems.push_back(make_problem(
        "over_quota",
        "The device has too many streams, fields or boots, so queries leave some of them out.",
        {.node = node,
         .advice = "Look at its streams in the console. If they are junk, delete and purge them, "
                   "or run `dunlin device revoke NAME --invalidate-all`."}));
  }
  report.problems.insert(report.problems.end(), clashes_.begin(), clashes_.end());
  const auto corrections = series::CorrectionWatch(database_).applied();
  if (!corrections.ok() && corrections.error().code == Errc::corrupt) {
    report.problems.push_back(make_problem(
        "tables_behind", "The device cannot read its corrections: " + corrections.error().context));
  }
  if (!corrections.ok()) return;
  for (const series::Correction& each : **corrections) {
    const bool unknown = each.action == series::Correction::Action::unknown;
    if (const std::string why = series::correction_failure(each.id);
        !why.empty() && !each.undone && !unknown) {
      report.problems.push_back(make_problem(
          "correction_broken",
          "The correction of " + utc_second_text(each.time) + " has failed: " + why + "."));
    }
    if (each.undone || !unknown) continue;
    report.problems.push_back(make_problem(
        "correction_broken",
        "This version cannot read a correction, so queries of its streams fail.",
        {.advice =
             "Update this device, or undo it under Events or with `dunlin correction undo`."}));
  }
}

Result<void> QuotaWatch::refresh() {
  if (!follower_) {
    DUNLIN_ASSIGN(follower_, series::Follower::open(database_));
  }
  DUNLIN_TRY(follower_->poll());
  DUNLIN_ASSIGN(const auto catalog, follower_->catalog());
  nodes_ = catalog->over_quota();
  return find_clashes(catalog);
}

Result<void> QuotaWatch::find_clashes(std::shared_ptr<const series::Catalog> catalog) {
  constexpr std::size_t kListedMax = 5;
  const std::string path = std::filesystem::path(database_).replace_filename(kTablesFile);
  if (!storage::database_exists(path)) return {};
  DUNLIN_ASSIGN(auto db, storage::Connection::open(path, SQLITE_OPEN_READONLY));
  DUNLIN_ASSIGN(const auto names, storage::shared_names(db, "main"));
  const auto corrections = std::make_shared<series::Corrections>();
  if (!names.empty()) {
    DUNLIN_ASSIGN(*corrections, series::read_corrections(db, "main"));
  }
  // The shared catalog knows nothing of renamed and dropped streams.
  const auto matters = [&names](const series::Correction& each) {
    const auto is_taken = [&names](const std::string& name) { return names.contains(lower(name)); };
    return is_taken(each.new_name) || std::ranges::any_of(each.streams, is_taken);
  };
  if (std::ranges::any_of(*corrections, matters)) {
    DUNLIN_ASSIGN(catalog, series::Catalog::load(follower_->db(), {}, corrections));
  }
  clashes_.clear();
  for (const auto& [name, wins] : names) {
    const auto stream = catalog->tables().find("stream_" + name);
    if (stream == catalog->tables().end() || (wins && stream->second.dropped) ||
        clashes_.size() == kListedMax)
      continue;
    clashes_.push_back(notice_unless(
        !wins, make_problem("table_problem",
                            "Both a stream and a shared table or view have the name " + name +
                                (wins ? ", so SQL finds the stream only as stream_" + name + "."
                                      : ". Queries read the stream."),
                            {.advice = "Rename or drop one of them."})));
  }
  return {};
}

}  // namespace dunlin::api
