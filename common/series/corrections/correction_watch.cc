#include <sys/stat.h>

#include <algorithm>
#include <filesystem>
#include <thread>
#include <utility>

#include "common/base/data_files.h"
#include "common/base/time/wall_clock.h"
#include "common/core/codec/log_state_codec.h"
#include "common/core/codec/table_ops.h"
#include "common/series/corrections/correction.h"
#include "common/series/follow/follower.h"
#include "common/storage/history/history.h"
#include "common/storage/logs/log_file.h"
#include "common/storage/meta.h"

namespace dunlin::series {

namespace {

// Returns whether an entry has the id of the table fleet_corrections, as CBOR writes it. The id is
// the hash of a built-in definition, and so a constant of the format.
bool may_hold_correction(const Entry& entry) {
  constexpr std::string_view kTableId = "\x1b\xd4\x50\xae\x7f\xb9\x7f\xe8\xd7";
  return std::ranges::any_of(entry.ops, [&](const Op& op) {
    const std::optional<ChangeBytes> change = change_in(op);
    return change && as_text(change->cbor).find(kTableId) != std::string_view::npos;
  });
}

Result<std::int64_t> data_version_of(storage::Connection& db) {
  DUNLIN_ASSIGN(storage::Statement select, db.cached("PRAGMA data_version"));
  DUNLIN_TRY(select.step());
  const std::int64_t version = select.integer(0);
  select.reset();
  return version;
}

}  // namespace

class CorrectionWatch::Impl {
 public:
  Impl(const std::string& log_path, const std::string& tables_path)
      : log_path_(log_path),
        path_(tables_path.empty()
                  ? std::filesystem::path(log_path).replace_filename(kTablesFile).string()
                  : tables_path),
        follows_log_(tables_path.empty()) {}

  Result<std::shared_ptr<const Corrections>> applied() {
    DUNLIN_TRY(read_tables());
    return corrections_;
  }

  Result<std::shared_ptr<const Corrections>> get(Duration wait) {
    const Instant deadline = steady_now() + wait;
    // Later entries do not count, so a busy node cannot keep the caller waiting.
    DUNLIN_TRY(poll());
    while (true) {
      const Result<void> read = read_tables();
      if (rescan_) DUNLIN_TRY(poll());
      if (unchecked_.empty()) return corrections_;
      DUNLIN_TRY(check_logs());
      // The cursors may be newer than the corrections, so read these once more.
      if (unchecked_.empty()) continue;
      if (steady_now() >= deadline) {
        return Error{
            Errc::backpressure,
            "the log has corrections that tables.db lacks, so deleted readings could show; " +
                (read.ok()
                     ? "try again, or start the node and its tables"
                     : "stop the node, delete tables.db and start it: " + read.error().context),
            kCorrectionsPending};
      }
      std::this_thread::sleep_for(std::chrono::milliseconds(5));
    }
  }

 private:
  // Leaves the file closed after an error, so that its cursors do not count.
  Result<void> read_tables() {
    struct stat info{};
    const bool exists = ::stat(path_.c_str(), &info) == 0 && info.st_size > 0;
    const auto read = [&]() -> Result<void> {
      if (!db_ || info.st_ino != file_) {
        db_.reset();
        DUNLIN_ASSIGN(db_, storage::open_for_reading(path_));
        version_ = -1;
      }
      DUNLIN_ASSIGN(const std::int64_t version, data_version_of(*db_));
      if (version == version_) return {};
      DUNLIN_ASSIGN(Corrections fresh, read_corrections(*db_, "main"));
      version_ = version;
      if (fresh != *corrections_)
        corrections_ = std::make_shared<const Corrections>(std::move(fresh));
      return {};
    };
    const Result<void> done = exists ? read() : Result<void>();
    if (!exists || !done.ok()) db_.reset();
    const std::uint64_t file = db_ ? info.st_ino : 0;
    rescan_ = rescan_ || (file_ != 0 && file != file_);
    file_ = file;
    return done;
  }

  // Adds the logs of tables that have new entries to `unchecked_`.
  Result<void> poll() {
    if (follows_log_ && !follower_) {
      DUNLIN_ASSIGN(Follower opened, Follower::open(log_path_, Follower::Logs::tables));
      // An agent may store such logs for others without keeping tables.
      DUNLIN_ASSIGN(const std::string interest, storage::read_meta(opened.db(), "interest"));
      DUNLIN_ASSIGN(const bool gateway, storage::has_history(opened.db()));
      follows_log_ = gateway || interest.empty() || interest.ends_with("\ntables");
      if (follows_log_) follower_.emplace(std::move(opened));
    }
    if (!follower_) return {};
    DUNLIN_ASSIGN(const std::int64_t version, data_version_of(follower_->db()));
    if (version == log_version_ && !rescan_) return {};
    if (rescan_) follower_->rescan();
    DUNLIN_ASSIGN(std::vector<FollowedLog> changed, follower_->poll());
    for (const FollowedLog& log : changed) {
      if (log.log.track == kTablesTrack) unchecked_[log.log] = log;
    }
    log_version_ = version;
    rescan_ = false;
    return {};
  }

  // Returns the entries of a log that tables.db has applied. Returns all entries if their author is
  // known not to be an operator (role 2), so that no device can block the queries.
  Result<IntervalSet> settled_entries(const FollowedLog& log) {
    IntervalSet settled;
    if (!db_) return settled;
    DUNLIN_ASSIGN(storage::Statement select, db_->cached(R"sql(
SELECT role, taken FROM dunlin_logs WHERE node = ?1 AND
  iif(role = 2, epoch = ?2 AND track = ?3 AND rollbacks = ?4, bytes > 0 OR taken <> x'80'))sql"));
    select.with(log.log.node.bytes, log.log.epoch.value, log.log.track.value, log.rollbacks.times);
    DUNLIN_FOR_EACH_ROW(select) {
      CborReader reader(select.blob(1));
      if (const Result<IntervalSet> taken = decode_intervals(reader); taken.ok())
        settled.insert(*taken);
      if (select.integer(0) != 2) settled.insert(Interval{1, kSeqMax});
    }
    return settled;
  }

  // Removes logs from `unchecked_`, until one has a correction that tables.db has not applied.
  Result<void> check_logs() {
    for (; !unchecked_.empty(); unchecked_.erase(unchecked_.begin())) {
      const FollowedLog& log = unchecked_.begin()->second;
      IntervalSet skipped = log.held.complement({1, kSeqMax});
      if (const Result<IntervalSet> settled = settled_entries(log); settled.ok())
        skipped.insert(*settled);
      if (skipped.prefix() == kSeqMax) {
        harmless_.erase({log.log, log.rollbacks.times});
        continue;
      }
      IntervalSet& harmless = harmless_[{log.log, log.rollbacks.times}];
      while (true) {
        skipped.insert(harmless);
        DUNLIN_ASSIGN(const auto segment, follower_->next(log, skipped));
        if (!segment) break;
        DUNLIN_ASSIGN(const std::vector<Entry> entries, segment->entries());
        if (std::ranges::any_of(entries, may_hold_correction)) return {};
        harmless.insert(segment->fresh);
      }
    }
    return {};
  }

  const std::string log_path_, path_;
  bool follows_log_;
  std::optional<storage::Connection> db_;
  std::uint64_t file_ = 0;  // the inode that `db_` has open
  std::int64_t version_ = -1, log_version_ = -1;
  std::shared_ptr<const Corrections> corrections_ = std::make_shared<const Corrections>();
  std::optional<Follower> follower_;
  bool rescan_ = false;  // the logs were compared with a file that is gone
  std::map<LogId, FollowedLog> unchecked_;
  // The unapplied entries without a correction, by log and number of rollbacks.
  std::map<std::pair<LogId, std::uint64_t>, IntervalSet> harmless_;
};

CorrectionWatch::CorrectionWatch(const std::string& log_path, const std::string& tables_path)
    : impl_(std::make_unique<Impl>(log_path, tables_path)) {}
CorrectionWatch::CorrectionWatch(CorrectionWatch&&) noexcept = default;
CorrectionWatch& CorrectionWatch::operator=(CorrectionWatch&&) noexcept = default;
CorrectionWatch::~CorrectionWatch() = default;

Result<std::shared_ptr<const Corrections>> CorrectionWatch::get(Duration wait) {
  return impl_->get(wait);
}

Result<std::shared_ptr<const Corrections>> CorrectionWatch::applied() {
  return impl_->applied();
}

}  // namespace dunlin::series
