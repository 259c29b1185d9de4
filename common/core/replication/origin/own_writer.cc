#include "common/core/replication/origin/own_writer.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "common/base/check.h"
#include "common/base/time/backoff.h"

namespace dunlin::replication {

namespace {

// The minimum time between writes, so that under load many entries share a signature and a commit.
// A write starts earlier when kWriteBytes of entries are waiting.
constexpr Duration kWriteSpacing = std::chrono::milliseconds(2);
constexpr std::size_t kWriteBytes = 64 * 1024;
// Tags make readings several times larger, and compress well only among many readings. So while
// full entries of tagged readings wait, the limits above are higher.
constexpr std::size_t kBulkBytesMin = 16 * 1024;
constexpr Duration kBulkWriteSpacing = std::chrono::milliseconds(25);
constexpr std::size_t kBulkWriteBytes = 200 * 1024;
// The node logs a warning if readings are still not on disk this long after their flush deadline.
constexpr Duration kLate = std::chrono::seconds(1);
constexpr Backoff kWriteRetry{std::chrono::seconds(1), std::chrono::seconds(30)};
// The node waits this long before it stores which entries were acknowledged, to reduce flash wear.
constexpr Duration kAckWriteDelay = std::chrono::seconds(10);

}  // namespace

bool OwnWriter::has_work() const {
  return tracks_.has_cut() || !releases_.empty() || !rollbacks_.empty() || c_.budget.write_due();
}

// Returns whether a track has a large entry of tagged readings as its newest unwritten one.
bool OwnWriter::has_bulk() const {
  return std::ranges::any_of(tracks_.data(), [&](const OwnTrack& track) {
    const Chain& cut = track.cut();
    if (cut.empty() || cut.links.back().canonical_bytes < kBulkBytesMin) return false;
    const auto* const samples = std::get_if<Samples>(&cut.entries.back().ops.front());
    const Define* const define = samples == nullptr ? nullptr : streams_.find(samples->stream);
    return define != nullptr && has_tags(define->schema);
  });
}

void OwnWriter::write_if_due(const Moment& now) {
  // An extra write to free disk space can exist only while a failed write waits for that space.
  DUNLIN_CHECK(!relief_ || write_);
  if (write_ && failed_ && needs_relief() && !(releases_.empty() && write_->releases.empty()))
    return start_relief(*write_);
  if (write_ || failed_) return;
  epochs_.switch_if_due(now);
  if (!has_work() && !(acks_due_ && *acks_due_ <= now.mono)) return;
  const bool bulk = has_bulk();
  // Write a table change without delay, because its caller is waiting. A delay would gain nothing,
  // because only one change can be pending at a time.
  if (tracks_.change_awaits_write() ||
      tracks_.cut_bytes() >= (bulk ? kBulkWriteBytes : kWriteBytes) ||
      now.mono >= wrote_at_ + (bulk ? kBulkWriteSpacing : kWriteSpacing))
    start_write(now);
}

void OwnWriter::write_now(const Moment& now) {
  wrote_at_ = now.mono - kBulkWriteSpacing;
  write_if_due(now);
}

void OwnWriter::begin_epoch(const Moment& now) {
  rearranges_ = true;
  epochs_.begin();
  write_if_due(now);
}

void OwnWriter::roll_back(const Moment& now, const Rollback& rollback,
                          std::vector<SegmentRecord> kept) {
  rearranges_ = true;
  rollbacks_.push_back(rollback);
  if (!kept.empty()) kept_ = std::move(kept);
  write_if_due(now);
}

bool OwnWriter::release(const Release& release) {
  IntervalSet& leaving = leaving_[release.log];
  if (leaving.contains(release.interval)) return false;
  leaving.insert(release.interval);
  releases_.push_back(release);
  return true;
}

void OwnWriter::on_acks_changed(const Moment& now) {
  if (!acks_due_) acks_due_ = now.mono + kAckWriteDelay;
}

Result<void> OwnWriter::build(std::vector<SegmentRecord>& segments) {
  DUNLIN_TRY(tracks_.build(tracks_.control(), segments));
  for (const OwnTrack& track : tracks_.data()) DUNLIN_TRY(tracks_.build(track, segments));
  return {};
}

void OwnWriter::start_write(const Moment& now) {
  OwnWrite write;
  if (const Result<void> built = build(write.segments); !built.ok())
    return on_failed(now, built.error());
  write.token = c_.next_token();
  write.releases = std::exchange(releases_, {});
  write.rollbacks = std::exchange(rollbacks_, {});
  write.epoch = epochs_.take_fresh();
  for (const SegmentRecord& segment : write.segments) {
    if (segment.info.log.track == kWithheldTrack &&
        !c_.budget.memory().summarised.contains(c_.epoch))
      c_.budget.change().summarised[c_.epoch] = 0;
  }
  write.link = c_.budget.take_memory();
  write.entries_cut = tracks_.entries_cut();
  write.sources = tracks_.take_sources();
  write.segments.insert(write.segments.begin(), kept_.begin(), kept_.end());
  kept_.clear();
  write.canonical_bytes = tracks_.take(tracks_.control(), write.appended);
  for (OwnTrack& track : tracks_.data())
    write.canonical_bytes += tracks_.take(track, write.appended);
  wrote_at_ = now.mono;
  emit(write_.emplace(std::move(write)));
}

// After a write failed on a full disk, frees space by committing the pending deletions separately.
//
// The same commit must record the deleted readings as lost, in our metadata log. A log may have no
// gap, so the commit also takes the metadata entries of the failed write.
//
// Truncations of logs stay in the failed write, because that write copies the truncated entries.
void OwnWriter::start_relief(OwnWrite& failed) {
  OwnWrite relief;
  // A gateway's retention declares nothing lost, and its full disk refuses even metadata.
  if (c_.role == Role::agent) {
    OwnTrack& control = tracks_.control();
    const auto is_control = [&](const SegmentRecord& s) { return s.info.log == control.log(); };
    std::ranges::copy_if(failed.segments, std::back_inserter(relief.segments), is_control);
    if (!tracks_.build(control, relief.segments).ok()) return;
    relief.canonical_bytes = tracks_.take(control, relief.appended);
    std::erase_if(failed.segments, is_control);
    relief.epoch = std::exchange(failed.epoch, {});
  }
  relief.token = c_.next_token();
  relief.releases = std::exchange(failed.releases, {});
  relief.releases.insert(relief.releases.end(), releases_.begin(), releases_.end());
  releases_.clear();
  failed_ = false;
  emit(relief_.emplace(std::move(relief)));
}

void OwnWriter::emit(const OwnWrite& write) {
  Write out{static_cast<const Changes&>(write), write.token};
  out.rows = write.appended.rows;
  for (const SegmentRecord& segment : write.segments) uplink_.written(segment.info);
  if (acks_due_) {
    // Store each log's set of acknowledged entries even if it is empty, because a gateway may have
    // withdrawn its acknowledgements.
    for (const auto& [id, log] : c_.table.logs) {
      if (c_.delivers(id) && log.state.head() > 0) out.acks.push_back({id, log.state.acked()});
    }
    acks_due_.reset();
  }
  c_.outputs.emplace_back(std::move(out));
}

OwnWriter::Finished OwnWriter::on_write_finished(const Moment& now, const WriteFinished& finished) {
  std::optional<OwnWrite>& running = relief_ && relief_->token == finished.token ? relief_ : write_;
  if (!running || running->token != finished.token) return Finished::foreign;
  if (!finished.outcomes.ok()) {
    on_failed(now, finished.outcomes.error());
    disk_full_ = finished.outcomes.error().code == Errc::storage_full;
    return disk_full_ ? Finished::disk_full : Finished::retrying;
  }
  failed_ = false;
  retry_after_ = Duration{};
  const OwnWrite done = *std::move(running);
  running = std::nullopt;
  if (done.late && done.appended.due)
    c_.stats.flush_late_max = std::max(c_.stats.flush_late_max, now.mono - *done.appended.due);
  became_durable(done, *finished.outcomes);
  uplink_.push(now, done.segments);
  if (write_) {
    emit(*write_);  // the deletions freed space, so retry the write
    return Finished::retrying;
  }
  disk_full_ = false;
  entries_stored_ = done.entries_cut;
  return Finished::stored;
}

// Schedules a retry of the failed write with the same bytes. Callers keep waiting for its entries.
void OwnWriter::on_failed(const Moment& now, const Error& error) {
  failed_ = true;
  retry_after_ = kWriteRetry.after(retry_after_);
  retry_at_ = now.mono + retry_after_;
  acks_due_ = now.mono;
  c_.notice(Notice::Kind::storage_failed, c_.self(), error.message());
}

void OwnWriter::became_durable(const OwnWrite& write, const std::vector<WriteOutcome>& outcomes) {
  DUNLIN_CHECK(outcomes.size() == write.segments.size());
  for (const Rollback& rollback : write.rollbacks) {
    c_.table.log(rollback.log).state.roll_back(rollback.last, rollback.hash);
    uplink_.rolled_back(rollback.log, rollback.last);
    if (holds_tables(rollback.log.track)) c_.outputs.emplace_back(TablesBehind{});
  }
  if (write.epoch || !write.rollbacks.empty()) rearranges_ = false;
  for (std::size_t i = 0; i < write.segments.size(); ++i) {
    const SegmentInfo& info = write.segments[i].info;
    LogRecord& log = c_.table.log(info.log);
    if (outcomes[i].kind == WriteOutcome::Kind::fork) {
      c_.stats.forks += 1;
      c_.notice(Notice::Kind::fork, c_.self(),
                "own log " + info.log.to_string() + " has two branches on this disk");
      continue;
    }
    log.state.admit(info);
    tracks_.on_stored(info);
    c_.stats.entries_appended += info.last - info.first + 1;
    for (const Entry& entry : write.segments[i].control) {
      for (const Op& op : entry.ops) {
        if (const auto* lost = std::get_if<Lost>(&op))
          c_.table.log({c_.self(), lost->epoch, lost->track}).state.declare_lost(lost->ranges);
      }
    }
  }
  for (const Release& release : write.releases) {
    c_.table.log(release.log).state.release(release.interval, release.before, release.after);
    leaving_[release.log].erase(release.interval);
  }
}

// Returns when to report that the running write is late, unless that is done.
std::optional<Instant> OwnWriter::late_at() const {
  if (!write_ || write_->late) return std::nullopt;
  const std::optional<Instant> due = write_->appended.due;
  return due ? std::optional(*due + kLate) : std::nullopt;
}

void OwnWriter::on_deadline(const Moment& now) {
  if (write_ && late_at().value_or(Instant::max()) <= now.mono) {
    write_->late = true;
    c_.stats.flushes_late += 1;
    c_.notice(
        Notice::Kind::flush_late, c_.self(),
        "a write is late, so a power cut would lose more readings than flush_interval allows");
  }
  if (failed_ && retry_at_ <= now.mono) {
    failed_ = false;
    if (relief_) {
      emit(*relief_);
    } else if (write_) {
      emit(*write_);
    }
  }
  write_if_due(now);
}

std::optional<Instant> OwnWriter::next_deadline() const {
  if (failed_) return std::min(retry_at_, late_at().value_or(retry_at_));
  if (write_) return late_at();
  // Acknowledgements wait for the next write, if entries are waiting for it.
  if (!has_work()) return acks_due_;
  return wrote_at_ + (has_bulk() ? kBulkWriteSpacing : kWriteSpacing);
}

bool OwnWriter::deletes() const {
  return std::ranges::any_of(leaving_, [](const auto& log) { return !log.second.empty(); });
}

bool OwnWriter::deletes(const LogId& log) const {
  const auto leaving = leaving_.find(log);
  return leaving != leaving_.end() && !leaving->second.empty();
}

IntervalSet OwnWriter::staying(const LogId& log) const {
  IntervalSet held = c_.table.log(log).state.held();
  if (const auto leaving = leaving_.find(log); leaving != leaving_.end())
    held.erase(leaving->second);
  return held;
}

std::size_t OwnWriter::bytes() const {
  return (write_ ? write_->canonical_bytes : 0) + (relief_ ? relief_->canonical_bytes : 0);
}

}  // namespace dunlin::replication
