#include "common/storage/logs/table_snapshots.h"

#include <algorithm>
#include <cstdlib>

#include "common/core/codec/segment_codec.h"
#include "common/core/codec/table_ops.h"
#include "common/core/log/limits.h"
#include "common/storage/logs/log_store.h"
#include "common/storage/meta.h"
#include "common/storage/row_values.h"

namespace dunlin::storage {

namespace {

std::string snapshot_key(const LogId& log) {
  return "restated " + log.node.to_string() + " " + std::to_string(log.epoch.value) +
         (log.track == kTablesTrack ? "" : " " + std::to_string(log.track.value));
}

// Parses "FIRST LAST". An empty string yields two zeros.
Interval parse_snapshot_range(const std::string& text) {
  char* end = nullptr;
  const Seq first = std::strtoull(text.c_str(), &end, 10);
  return {first, std::strtoull(end, nullptr, 10)};
}

Result<std::map<std::string, Interval>> read_snapshots(Connection& db) {
  std::map<std::string, Interval> all;
  DUNLIN_ASSIGN(
      Statement select,
      db.prepare("SELECT key, value FROM meta WHERE key > 'restated ' AND key < 'restated!'"));
  DUNLIN_FOR_EACH_ROW(select) {
    all.emplace(select.text(0), parse_snapshot_range(std::string(select.text(1))));
  }
  return all;
}

Result<void> forget_snapshot(Connection& db, const LogId& log) {
  const std::string key = snapshot_key(log);
  return db.run("DELETE FROM meta WHERE key = ?1", key);
}

// Returns a request to delete the entries before `keep`, rounded down to a segment boundary.
// Returns nothing if no entries precede that boundary, or if entry `keep` is not stored.
Result<std::optional<Release>> release_before(LogStore& store, const LogId& log, Seq keep) {
  while (keep > 1) {
    DUNLIN_ASSIGN(const std::vector<StoredSegment> around, store.read(log, {keep, keep}, ~0ULL));
    if (around.empty()) break;
    const Result<SegmentHeader> header = parse_segment(around.back().bytes);
    if (!header.ok()) return as_corrupt(header.error());
    if (header->first >= keep)
      return std::optional(Release{log, {1, keep - 1}, {}, header->before});
    // The cut falls inside this segment, so move it back to the segment's start. Then check again,
    // because an overlapping segment may start even earlier.
    keep = header->first;
  }
  return std::optional<Release>();
}

}  // namespace

Result<void> note_snapshot(Connection& db, const SegmentInfo& segment) {
  if (!segment.snapshot) return {};
  const auto [first, last] = *segment.snapshot;
  DUNLIN_ASSIGN(const std::string known, read_meta(db, snapshot_key(segment.log)));
  if (parse_snapshot_range(known).last >= last) return {};
  return write_meta(db, snapshot_key(segment.log),
                    std::to_string(first) + " " + std::to_string(last));
}

Result<void> roll_back_snapshot(Connection& db, const LogState& before, std::int64_t row,
                                Seq kept) {
  if (!holds_tables(before.id().track)) return {};
  DUNLIN_ASSIGN(const std::string known, read_meta(db, snapshot_key(before.id())));
  if (before.released().empty() && parse_snapshot_range(known).last <= kept) return {};
  DUNLIN_TRY(forget_snapshot(db, before.id()));
  DUNLIN_ASSIGN(Statement select,
                db.prepare("SELECT body FROM segments WHERE log = ?1 ORDER BY first DESC", row));
  SegmentInfo found{.log = before.id()};
  while (!found.snapshot) {
    DUNLIN_ASSIGN(const bool more, select.step());
    if (!more) return {};
    DUNLIN_ASSIGN(const std::vector<Entry> entries, entries_of(select.blob(0)));
    for (const Entry& entry : entries) {
      if (snapshot_ended_by(entry)) found.snapshot = snapshot_ended_by(entry);
    }
  }
  return note_snapshot(db, found);
}

Result<bool> LogStore::is_revoked(const NodeId& node) {
  DUNLIN_ASSIGN(Statement select, db_.cached("SELECT 1 FROM revocations WHERE node = ?1"));
  return select.with(node.bytes).step();
}

// Adds the entries of other logs that a stored snapshot in `log` replaces. Each of these logs keeps
// the segment with its last entry, which proves the head to other nodes. Returns whether all are
// deleted already.
Result<bool> LogStore::add_replaced(const LogId& log, Interval snapshot,
                                    std::vector<OldSegment>& found) {
  constexpr std::uint64_t kTailBytes = 512 << 10;  // a snapshot names the logs at its end
  DUNLIN_ASSIGN(const std::vector<StoredSegment> tail, read(log, snapshot, kTailBytes));
  std::map<LogId, Seq> named;
  for (const StoredSegment& segment : tail) {
    replaced_cost_ += segment.bytes.size();
    DUNLIN_ASSIGN(const std::vector<Entry> entries, entries_of(segment.bytes));
    for (const Entry& entry : entries) {
      const std::optional<Replaces> replaces = replaces_in(entry, log.track);
      if (!replaces || replaces->snapshot.first != snapshot.first || entry.seq >= snapshot.last)
        continue;
      replaced_cost_ += replaces->logs.size() * sizeof(Replaces::Log);
      for (const auto& [id, last] : replaces->logs) named.emplace(id, last);
    }
  }
  bool done = true;
  for (const auto& [id, last] : named) {
    if (id == log) continue;
    const LogState* const other = state(id);
    if (other != nullptr && other->released().contains(last)) continue;
    DUNLIN_ASSIGN(const bool revoked, is_revoked(id.node));
    if (other == nullptr || !other->held().contains(last) || (id.node != log.node && !revoked)) {
      done = false;  // the last entry or the revocation may still arrive
      continue;
    }
    replaced_cost_ += std::min<std::uint64_t>(log_bytes(id), kSegmentBytesMax);
    DUNLIN_ASSIGN(const std::optional<Release> release, release_before(*this, id, last));
    if (!release || other->released().contains(release->interval)) continue;
    done = false;
    merger_.listed(id, release->interval.last);
    found.push_back({*release});
    if (id.node != log.node) found.back().replaced_by = log.node;
  }
  return done;
}

Result<std::vector<OldSegment>> LogStore::obsolete_segments(Role role) {
  std::vector<OldSegment> found;
  DUNLIN_ASSIGN(const auto snapshots, read_snapshots(db_));
  if (snapshots.empty()) return found;
  // A hostile snapshot may name logs that it never gets to replace, so limit the work for them.
  constexpr std::uint64_t kAllowance = 256 << 10;
  replaced_cost_ -= std::min(replaced_cost_, kAllowance);
  const bool rests = replaced_cost_ > 0;
  for (const auto& [log, row] : rows_) {
    if (!holds_tables(log.track)) continue;
    const auto known = snapshots.find(snapshot_key(log));
    if (known == snapshots.end()) continue;
    if (!row.state.held().contains(known->second)) {
      // A snapshot in another log may have replaced this one.
      if (row.state.released().contains(known->second.first)) DUNLIN_TRY(forget_snapshot(db_, log));
      continue;
    }
    // A snapshot that a revocation has taken back replaces nothing.
    DUNLIN_ASSIGN(const std::optional<LogState::Sealed> end, end_of(row));
    DUNLIN_ASSIGN(const bool revoked, is_revoked(log.node));
    if (end ? end->last < known->second.last : revoked) continue;
    Seq keep = known->second.first;
    const Seq safe = role == Role::agent && is_own(log) ? row.state.acked().prefix() : kSeqMax;
    keep = std::min(keep, safe + 1);
    DUNLIN_ASSIGN(const bool others_done, rests || safe < known->second.last
                                              ? Result<bool>(false)
                                              : add_replaced(log, known->second, found));
    DUNLIN_ASSIGN(const std::optional<Release> release, release_before(*this, log, keep));
    if (release && !row.state.released().contains(release->interval)) {
      merger_.listed(log, release->interval.last);
      found.push_back({*release});
    } else if (others_done) {
      DUNLIN_TRY(forget_snapshot(db_, log));
    }
  }
  return found;
}

}  // namespace dunlin::storage
