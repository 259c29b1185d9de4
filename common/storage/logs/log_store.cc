#include "common/storage/logs/log_store.h"
#include "common/storage/meta.h"

#include <algorithm>
#include <array>
#include <limits>

#include "common/base/check.h"
#include "common/core/codec/cbor.h"
#include "common/core/codec/entry_codec.h"
#include "common/core/codec/log_state_codec.h"
#include "common/core/codec/segment_codec.h"
#include "common/core/log/limits.h"
#include "common/storage/history/history.h"
#include "common/storage/history/unused_definitions.h"
#include "common/storage/logs/anchors.h"
#include "common/storage/logs/expired.h"
#include "common/storage/logs/presence.h"
#include "common/storage/logs/rollbacks.h"
#include "common/storage/logs/schema.h"
#include "common/storage/logs/sources.h"
#include "common/storage/logs/table_snapshots.h"
#include "common/storage/page_checksums.h"
#include "common/storage/row_values.h"

namespace dunlin::storage {

namespace {

Bytes encode_stream_ids(const std::vector<std::uint64_t>& ids) {
  Bytes out;
  CborWriter writer(out);
  writer.array(ids.size());
  for (std::uint64_t id : ids) writer.uint(id);
  return out;
}

// Returns the lowest sequence number at which a segment that contains `seq` can begin.
Seq earliest_with(Seq seq) {
  return seq > kSegmentEntriesMax ? seq - kSegmentEntriesMax : 1;
}

// Returns the first entry in the range `shared` that differs between the stored log and an incoming
// segment. `farthest` is the prepared query that finds the stored segment containing an entry.
Result<std::optional<Difference>> first_parting(Statement& farthest, std::int64_t row,
                                                Interval shared, const EntryHashes& coming) {
  for (Seq next = shared.first; next <= shared.last;) {
    DUNLIN_ASSIGN(const bool held, farthest.with(row, earliest_with(next), next).step());
    if (!held) break;
    const auto found = first_difference(farthest.blob(1), coming);
    next = loaded(farthest.integer(0)) + 1;
    farthest.reset();
    if (!found.ok() || *found) return found;
  }
  return std::optional<Difference>();
}

// Gives a node the newest name among its epochs that are not sealed, in whatever order they arrive.
// Clocks alone would not do, because a blank card may start in 1970. Returns the name, or "" if
// the segment has no bearing on it.
Result<std::string> settle_name(Connection& db, const SegmentRecord& segment,
                                const LogState& state) {
  if (segment.control.empty()) return std::string();
  const LogId& log = segment.info.log;
  const std::string prefix = "name " + log.node.to_string() + " ";
  bool affected = false;
  for (const Entry& entry : segment.control) {
    for (const Op& op : entry.ops) {
      if (const auto* open = std::get_if<Open>(&op)) {
        affected = true;
        if (state.sealed() && entry.seq <= state.sealed()->last) continue;
        DUNLIN_TRY(
            db.run("INSERT INTO meta(key, value) VALUES(?1, printf('%016x ', ?2) || ?3)"
                   " ON CONFLICT(key) DO UPDATE SET value = max(value, excluded.value)",
                   prefix + epoch_text(log.epoch), entry.hlc.value, open->name));
      } else if (const auto* seal = std::get_if<Seal>(&op); seal && seal->track == kControlTrack) {
        affected = true;
        DUNLIN_TRY(db.run("DELETE FROM meta WHERE key = ?1", prefix + epoch_text(seal->epoch)));
      }
    }
  }
  if (!affected) return std::string();
  DUNLIN_ASSIGN(Statement newest, db.prepare("SELECT ifnull(substr(max(value), 18), '') FROM meta"
                                             " WHERE key > ?1 AND key < ?1 || 'g'",
                                             prefix));
  DUNLIN_TRY(newest.step());
  std::string name(newest.text(0));
  if (!name.empty())
    DUNLIN_TRY(db.run("UPDATE nodes SET name = ?2 WHERE node = ?1", log.node.bytes, name));
  return name;
}

// Once this many losing versions of a conflicting log are stored, we ignore further ones.
constexpr std::uint64_t kForksKeptPerLog = 16;

}  // namespace

LogStore::LogStore(Connection db, const Options& options)
    : db_(std::move(db)), options_(options), merger_(options.merging) {}

Result<void> LogStore::prepare() {
  if (has_history_) DUNLIN_TRY(count_catalog_changes(db_));
  const auto prepare_into = [&](Statement& statement, const std::string& sql) -> Result<void> {
    DUNLIN_ASSIGN(statement, db_.prepare(sql));
    return {};
  };
  DUNLIN_TRY(prepare_into(
      insert_segment_,
      "INSERT INTO segments(log, first, last, time_min, time_max, readings, streams, body, id)"
      " VALUES(?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9)"));
  DUNLIN_TRY(prepare_into(insert_log_,
                          "INSERT INTO logs(node, epoch, track, bytes, segments, state)"
                          " VALUES(?1, ?2, ?3, 0, 0, ?4)"));
  DUNLIN_TRY(prepare_into(update_log_,
                          "UPDATE logs SET bytes = ?2, segments = ?3, state = ?4 WHERE id = ?1"));
  DUNLIN_TRY(
      prepare_into(insert_node_,
                   "INSERT INTO nodes(node, public_key, name) VALUES(?1, ?2, iif(?4, ?3, ''))"
                   " ON CONFLICT(node) DO UPDATE SET name = ?3 WHERE ?4"));
  DUNLIN_TRY(prepare_into(insert_member_,
                          "INSERT INTO nodes(node, public_key, name, certificate)"
                          " VALUES(?1, ?2, ?3, ?4) ON CONFLICT(node) DO UPDATE"
                          " SET name = excluded.name, certificate = excluded.certificate"));
  DUNLIN_TRY(prepare_into(insert_revocation_,
                          "INSERT INTO revocations(node, hlc, operation) VALUES(?1, ?2, ?3)"
                          " ON CONFLICT(node) DO UPDATE SET hlc = excluded.hlc,"
                          " operation = excluded.operation WHERE excluded.hlc > hlc"));
  DUNLIN_TRY(
      prepare_into(insert_stream_,
                   "INSERT OR IGNORE INTO streams(node, epoch, id, version, name, definition)"
                   " VALUES(?1, ?2, ?3, ?4, ?5, ?6)"));
  DUNLIN_TRY(
      prepare_into(insert_boot_span_,
                   "INSERT INTO boot_spans(segment, boot, low, high) VALUES(?1, ?2, ?3, ?4)"));
  // These queries find the segments that contain given entries. Segments have a maximum length, so
  // the queries scan only those that start shortly before these entries.
  DUNLIN_TRY(prepare_into(select_earliest_,
                          "SELECT body FROM segments WHERE log = ?1"
                          " AND first BETWEEN ?2 AND ?3 AND last >= ?3 ORDER BY first LIMIT 1"));
  DUNLIN_TRY(prepare_into(select_farthest_,
                          "SELECT last, body FROM segments"
                          " WHERE id = (SELECT id FROM segments"
                          " WHERE log = ?1 AND first BETWEEN ?2 AND ?3 AND last >= ?3"
                          " ORDER BY last DESC LIMIT 1)"));
  DUNLIN_TRY(prepare_into(select_newest_,
                          "SELECT first, last, body FROM segments"
                          " WHERE log = ?1 AND first BETWEEN ?2 AND ?3 AND last >= ?4"
                          " ORDER BY first DESC"));
  DUNLIN_TRY(prepare_into(select_oldest_,
                          "SELECT first, last, readings, id, body"
                          " FROM segments WHERE log = ?1 AND first >= ?2 AND last >= ?3"
                          " ORDER BY first"));
  DUNLIN_TRY(prepare_into(select_first_arrived_,
                          "SELECT s.log, length(s.body) FROM segments s CROSS JOIN logs l"
                          " ON l.id = s.log WHERE l.track NOT IN (0, 2, 3)"
                          " ORDER BY s.id"));
  DUNLIN_TRY(prepare_into(delete_boot_spans_, "DELETE FROM boot_spans WHERE segment = ?1"));
  DUNLIN_TRY(prepare_into(delete_one_, "DELETE FROM segments WHERE id = ?1"));
  DUNLIN_TRY(prepare_into(update_segment_,
                          "UPDATE segments SET first = ?2, last = ?3, time_min = ?4, time_max = ?5,"
                          " readings = ?6, streams = ?7, body = ?8 WHERE id = ?1"));
  DUNLIN_TRY(merger_.prepare(db_));
  return prepare_into(
      delete_range_,
      "DELETE FROM segments WHERE log = ?1 AND first BETWEEN ?2 AND ?3 AND last <= ?3"
      " RETURNING length(body)");
}

Result<LogStore::LogRow> LogStore::row_of(const LogId& log, std::map<LogId, LogRow>& changed) {
  if (const auto it = changed.find(log); it != changed.end()) return it->second;
  if (const auto it = rows_.find(log); it != rows_.end()) return it->second;
  LogRow row{.id = 0, .state = LogState(log)};
  const Bytes state = encode_log_state(row.state);
  DUNLIN_TRY(insert_log_.run(log, state));
  row.id = sqlite3_last_insert_rowid(db_.raw());
  return row;
}

Result<void> LogStore::write_row(const LogRow& row) {
  const Bytes state = encode_log_state(row.state);
  return update_log_.run(row.id, row.bytes, row.segments, state);
}

// Replaces the committed state of a log.
void LogStore::adopt(LogRow row) {
  LogRow& known = rows_[row.state.id()];
  track_bytes_[row.state.id().track] += row.bytes - known.bytes;
  known = std::move(row);
}

Result<std::vector<WriteOutcome>> LogStore::commit(const Changes& changes) {
  const Epoch former = epoch_;
  std::map<LogId, LogRow> changed;
  Result<std::vector<WriteOutcome>> outcomes = write(changes, changed);
  if (!outcomes.ok() && outcomes.error().code == Errc::storage_full) {
    // The WAL may have been full. Retry after a checkpoint, which lets SQLite reuse the WAL file.
    changed.clear();
    epoch_ = former;
    DUNLIN_TRY(db_.query_integer("PRAGMA wal_checkpoint(PASSIVE)"));
    outcomes = write(changes, changed);
  }
  if (!outcomes.ok()) {
    epoch_ = former;
    return outcomes;
  }
  for (auto& [log, row] : changed) adopt(std::move(row));
  merger_.committed(changes, *outcomes);
  return outcomes;
}

Result<std::vector<WriteOutcome>> LogStore::write(const Changes& changes,
                                                  std::map<LogId, LogRow>& changed) {
  DUNLIN_ASSIGN(Transaction transaction, Transaction::begin(db_));
  if (changes.epoch) DUNLIN_TRY(begin_epoch(*changes.epoch));
  for (const Rollback& rollback : changes.rollbacks) DUNLIN_TRY(roll_back(rollback, changed));
  // Delete before storing, to make room.
  for (const Release& release : changes.releases) DUNLIN_TRY(delete_segments(release, changed));
  std::vector<WriteOutcome> outcomes;
  outcomes.reserve(changes.segments.size());
  for (const SegmentRecord& segment : changes.segments) {
    DUNLIN_ASSIGN(const WriteOutcome outcome, store_segment(segment, changed));
    outcomes.push_back(outcome);
  }
  for (const Acked& ack : changes.acks) {
    DUNLIN_ASSIGN(LogRow row, row_of(ack.log, changed));
    row.state.acknowledge(ack.acked);
    changed[ack.log] = std::move(row);
  }
  for (const KnownNode& member : changes.members) {
    DUNLIN_TRY(
        insert_member_.run(member.node.bytes, member.public_key, member.name, member.certificate));
  }
  for (const auto& [hlc, revoke] : changes.revocations) DUNLIN_TRY(keep_revocation(hlc, revoke));
  for (const Quarantined& refused : changes.refused) DUNLIN_TRY(quarantine().keep(refused));
  for (const std::int64_t id : changes.settled) DUNLIN_TRY(quarantine().discard(id));
  DUNLIN_TRY(store_presence(db_, changes));
  DUNLIN_TRY(keep_sources(db_, changes.sources));
  if (changes.link) DUNLIN_TRY(write_meta(db_, "link", to_hex(*changes.link)));
  for (const auto& [log, row] : changed) DUNLIN_TRY(write_row(row));
  DUNLIN_TRY(commit_with_room(transaction));
  return outcomes;
}

Result<void> LogStore::commit_with_room(Transaction& transaction) {
  if (page_size_ == 0) {
    DUNLIN_ASSIGN(page_size_, db_.query_integer("PRAGMA page_size"));
  }
  return storage::commit_with_room(db_, transaction, page_size_);
}

// Switches this node to a new, empty set of logs (an epoch). Saves the node's logical clock first,
// because a restart normally reads the clock from the logs.
Result<void> LogStore::begin_epoch(Epoch epoch) {
  DUNLIN_TRY(keep_own_hlc());
  epoch_ = epoch;
  return db_.run(
      "INSERT INTO meta(key, value) VALUES('epoch', ?1)"
      " ON CONFLICT(key) DO UPDATE SET value = excluded.value",
      epoch.value);
}

Result<void> LogStore::insert_boot_spans(std::int64_t segment, const SegmentInfo& info) {
  for (const BootSpan& span : info.boots) {
    DUNLIN_TRY(insert_boot_span_.run(segment, span.boot, span.low, span.high));
  }
  return {};
}

// Remembers two facts from a segment that this node wrote, because the node needs them even after
// the segment is deleted: its logical clock, and the boots whose readings wait for an anchor.
Result<void> LogStore::note_own(const SegmentInfo& info) {
  own_hlc_ = std::max(own_hlc_, info.hlc_last);
  const auto after = static_cast<UtcMicros>(hlc_at_start_.millis()) * 1000;
  for (const BootSpan& span : info.boots) DUNLIN_TRY(note_unanchored(db_, info.log, span, after));
  return {};
}

Result<void> LogStore::keep_own_hlc() {
  DUNLIN_ASSIGN(const std::uint64_t known, read_meta_number(db_, "hlc"));
  return own_hlc_.value > known ? write_meta(db_, "hlc", std::to_string(own_hlc_.value))
                                : Result<void>{};
}

Result<WriteOutcome> LogStore::store_segment(const SegmentRecord& segment,
                                             std::map<LogId, LogRow>& changed) {
  const SegmentInfo& info = segment.info;
  DUNLIN_ASSIGN(LogRow row, row_of(info.log, changed));
  const LogState::Fit fit = row.state.fit(info);
  std::optional<Difference> parting;
  if (fit == LogState::Fit::covered || fit == LogState::Fit::overlaps) {
    DUNLIN_ASSIGN(parting, difference(row, segment));
  }
  WriteOutcome outcome;
  std::optional<SegmentRecord> won;
  if (parting) {
    DUNLIN_ASSIGN(won, winner(row, segment, *parting));
  }
  if (won) {
    DUNLIN_TRY(set_aside(row, won->info.first, info, parting->seq));
    outcome = {WriteOutcome::Kind::won, parting->seq};
  } else if (const auto twice = parting ? parting->seq : row.state.misfit(info)) {
    Forks forks(db_);
    DUNLIN_ASSIGN(const std::uint64_t known, forks.count_of(row.id));
    if (known >= kForksKeptPerLog) return WriteOutcome{WriteOutcome::Kind::fork, *twice, true};
    DUNLIN_ASSIGN(std::int64_t room, forks.room(info.log.node));
    DUNLIN_ASSIGN(const bool fresh, forks.keep(row.id, {*twice, info.after, *segment.bytes}, room));
    return WriteOutcome{WriteOutcome::Kind::fork, *twice, !fresh};
  } else if (fit == LogState::Fit::covered) {
    return WriteOutcome{WriteOutcome::Kind::duplicate};
  }

  if (is_own(info.log)) DUNLIN_TRY(note_own(info));
  DUNLIN_TRY(insert(row, won ? *won : segment));
  changed[info.log] = std::move(row);
  DUNLIN_TRY(apply_control(won ? *won : segment, changed));
  if (!options_.authority && info.log.node != node_) {
    DUNLIN_ASSIGN(outcome.name, settle_name(db_, segment, changed.at(info.log).state));
  }
  return outcome;
}

Result<void> LogStore::insert(LogRow& row, const SegmentRecord& segment) {
  const SegmentInfo& info = segment.info;
  const Bytes streams = encode_stream_ids(info.streams);
  insert_segment_.with(row.id, info.first, info.last, info.time_min, info.time_max, info.readings,
                       streams, *segment.bytes);
  // Never reuse a segment id, because we derive a segment's age from its id.
  DUNLIN_TRY(insert_segment_.bind(9, ++last_segment_).run());
  row.state.admit(info);
  row.bytes += segment.bytes->size();
  row.segments += 1;
  DUNLIN_TRY(note_snapshot(db_, info));
  if (has_history_) DUNLIN_TRY(mark_used(db_, info.log, info.streams));
  DUNLIN_TRY(show_provisional_times(db_, info, is_own(info.log), arrival_));
  return insert_boot_spans(last_segment_, info);
}

// Finds the first difference between a segment and the stored entries. Hashes are chained, so one
// comparison verifies a contiguous range: if its last entry matches, all earlier ones match, too.
Result<std::optional<Difference>> LogStore::difference(const LogRow& row,
                                                       const SegmentRecord& segment) {
  const SegmentInfo& info = segment.info;
  std::optional<EntryHashes> coming;
  for (const LogState::Run& run : row.state.runs()) {
    if (run.last < info.first || run.first > info.last) continue;
    const Seq last = std::min(run.last, info.last);
    DUNLIN_ASSIGN(const std::optional<Hash> here, hash_at(row, last));
    if (last == info.last && here == info.after) continue;
    if (!coming) {
      DUNLIN_ASSIGN(const SegmentHeader header, parse_segment(*segment.bytes));
      DUNLIN_ASSIGN(coming, entry_hashes(header));
    }
    if (here == coming->at(last)) continue;
    DUNLIN_ASSIGN(
        const auto found,
        first_parting(select_farthest_, row.id, {std::max(run.first, info.first), last}, *coming));
    if (found) return found;
  }
  return std::optional<Difference>();
}

// Returns the last entry of a log that can no longer grow. A log ends where the revocation of its
// node says, or else where the node itself wrote an end marker.
Result<std::optional<LogState::Sealed>> LogStore::end_of(const LogRow& row) {
  const LogId& log = row.state.id();
  DUNLIN_ASSIGN(Statement select, db_.prepare("SELECT operation FROM revocations WHERE node = ?1"));
  DUNLIN_ASSIGN(const bool revoked, select.with(log.node.bytes).step());
  if (!revoked) return row.state.sealed();
  DUNLIN_ASSIGN(const Revoke revoke, revocation_of(select.blob(0)));
  const Revoke::End* end = revoke.end_of(log);
  return end != nullptr ? std::optional(LogState::Sealed{end->last, end->hash}) : std::nullopt;
}

Result<bool> LogStore::wins(const LogRow& row, const SegmentRecord& segment,
                            const Difference& parting) {
  if (segment.info.log.node == node_) return false;
  DUNLIN_ASSIGN(const std::optional<LogState::Sealed> end, end_of(row));
  if (end && end->last >= parting.seq) {
    DUNLIN_ASSIGN(const std::optional<Hash> here, hash_at(row, end->last));
    if (here == end->hash) return false;
    DUNLIN_ASSIGN(const std::optional<Hash> coming, hash_in(*segment.bytes, end->last));
    if (coming == end->hash) return true;
  }
  // When two versions of a log conflict, the one with the lower hash at the first differing entry
  // wins. If our version of that entry is not stored, the incoming version wins for now.
  DUNLIN_ASSIGN(const std::vector<StoredSegment> parts,
                read_row(row.id, {parting.seq, parting.seq}, 0));
  return parts.empty() || parting.coming < parting.stored;
}

// Resolves a conflict (fork) between an incoming segment and the stored log. Returns the segment to
// store, or nothing if the incoming one loses or its hashes do not continue the stored entries.
Result<std::optional<SegmentRecord>> LogStore::winner(const LogRow& row,
                                                      const SegmentRecord& segment,
                                                      const Difference& parting) {
  const SegmentInfo& info = segment.info;
  std::optional<SegmentRecord> won;
  const Hash* left = row.state.hash_after(info.first - 1);
  if (left != nullptr && *left != info.before) return won;
  DUNLIN_ASSIGN(const bool wins_here, wins(row, segment, parting));
  if (!wins_here) return won;
  // If a stored segment contains the winning segment's first entry, splice the two together.
  DUNLIN_ASSIGN(const bool around,
                select_earliest_.with(row.id, earliest_with(info.first), info.first).step());
  if (!around) return std::optional(segment);
  Result<std::optional<SegmentRecord>> record = joined(select_earliest_.blob(0), segment);
  select_earliest_.reset();
  return record;
}

// Returns the hash of entry `seq` from the log's state or a stored segment, if either has it.
Result<std::optional<Hash>> LogStore::hash_at(const LogRow& row, Seq seq) {
  if (const Hash* end = row.state.hash_after(seq)) return std::optional(*end);
  DUNLIN_ASSIGN(const std::vector<StoredSegment> found, read_row(row.id, {seq, seq}, 0));
  return found.empty() ? std::optional<Hash>() : hash_in(found.front().bytes, seq);
}

// Moves the losing version of a conflicting log into the table `forks`, from the point where the
// versions differ. Keeps as many segments as the quota allows, because they may be the only copies.
Result<void> LogStore::set_aside(LogRow& row, Seq from, const SegmentInfo& winner, Seq parting) {
  DUNLIN_ASSIGN(Statement select, db_.prepare("SELECT first, last, body FROM segments"
                                              " WHERE log = ?1 AND first >= ?2 AND last >= ?3",
                                              row.id, from, parting));
  Forks forks(db_);
  DUNLIN_ASSIGN(std::int64_t room, forks.room(row.state.id().node));
  for (bool first = true; first || room > 0; first = false) {
    DUNLIN_ASSIGN(const bool more, select.step());
    if (!more) break;
    const ByteView body = select.blob(2);
    DUNLIN_ASSIGN(const std::optional<Hash> after, hash_in(body, loaded(select.integer(1))));
    if (!after) return {Errc::corrupt, "a segment does not end at the entry that its row names"};
    const Seq seq = std::max(parting, loaded(select.integer(0)));
    DUNLIN_TRY(forks.keep(row.id, {seq, *after, body}, room));
  }
  select.reset();
  DUNLIN_TRY(delete_range(row, {from, kSeqMax}));
  return cut(row, winner.first - 1, winner.before);
}

Result<void> LogStore::apply_control(const SegmentRecord& segment,
                                     std::map<LogId, LogRow>& changed) {
  const LogId& log = segment.info.log;
  for (const Entry& entry : segment.control) {
    for (const Op& op : entry.ops) {
      if (const auto* open = std::get_if<Open>(&op)) {
        // One of our former logs has come back, perhaps with a former name.
        if (log.node == node_ && log.epoch != epoch_ &&
            rows_.contains({node_, epoch_, kControlTrack}))
          continue;
        // In a fleet with an authority, only its certificate names another member.
        const bool names_itself =
            !options_.authority || log.node == options_.authority || log.node == node_;
        DUNLIN_TRY(insert_node_.run(log.node.bytes, open->public_key, open->name,
                                    std::int64_t{names_itself}));
      } else if (const auto* seal = std::get_if<Seal>(&op)) {
        const LogId target{log.node, seal->epoch, seal->track};
        DUNLIN_ASSIGN(LogRow row, row_of(target, changed));
        row.state.seal(seal->last, seal->hash);
        changed[target] = std::move(row);
      } else if (const auto* lost = std::get_if<Lost>(&op)) {
        const LogId target{log.node, lost->epoch, lost->track};
        DUNLIN_ASSIGN(LogRow row, row_of(target, changed));
        row.state.declare_lost(lost->ranges);
        changed[target] = std::move(row);
      } else if (std::holds_alternative<Revoke>(op)) {
        if (log.node == options_.authority) DUNLIN_TRY(keep_revocation(entry.hlc, op));
      } else {
        DUNLIN_TRY(apply_definition(log, entry.seq, op));
      }
    }
  }
  return {};
}

Result<void> LogStore::keep_revocation(Hlc hlc, const Op& op) {
  Bytes operation;
  CborWriter writer(operation);
  encode_op(writer, op);
  const Revoke& revoke = std::get<Revoke>(op);
  const auto& node = revoke.node.bytes;
  const Hlc stamp = revoke.stamp(hlc);
  if (revoke.whole()) {
    DUNLIN_TRY(insert_revocation_.run(node, stamp.value, operation));
    DUNLIN_ASSIGN(Statement erase,
                  db_.prepare("DELETE FROM log_revocation_parts WHERE node = ?1 AND hlc <= ?2"));
    DUNLIN_TRY(erase.run(node, stamp.value));
    return storage::note_redefined(db_);
  }
  // Queries must not see a part, or they would hide the logs that the other parts name.
  DUNLIN_ASSIGN(
      Statement insert,
      db_.prepare("INSERT OR IGNORE INTO log_revocation_parts SELECT ?1, ?2, ?3, ?4 WHERE"
                  " NOT EXISTS(SELECT 1 FROM revocations WHERE node = ?1 AND hlc >= ?2)"));
  DUNLIN_TRY(insert.run(node, stamp.value, revoke.part, operation));
  DUNLIN_ASSIGN(
      Statement select,
      db_.prepare("SELECT operation FROM log_revocation_parts WHERE node = ?1 AND hlc = ?2"
                  " AND ?3 = (SELECT count(*) FROM log_revocation_parts"
                  " WHERE node = ?1 AND hlc = ?2) ORDER BY part"));
  select.with(node, stamp.value, revoke.parts);
  std::vector<Revoke> parts;
  DUNLIN_FOR_EACH_ROW(select) {
    DUNLIN_ASSIGN(parts.emplace_back(), revocation_of(select.blob(0)));
  }
  return parts.empty() ? Result<void>() : keep_revocation(stamp, Revoke::join(parts));
}

// Stores a stream's schema or the UTC time of a device's boot. Queries need both to interpret
// readings.
Result<void> LogStore::apply_definition(const LogId& log, Seq seq, const Op& op) {
  if (const auto* define = std::get_if<Define>(&op)) {
    Bytes definition;
    CborWriter writer(definition);
    encode_op(writer, op);
    return insert_stream_.run(log.node.bytes, log.epoch.value, define->id, define->version,
                              define->schema.name, definition);
  }
  const auto* anchor = std::get_if<TimeAnchor>(&op);
  return anchor == nullptr ? Result<void>() : add_anchor(db_, log, seq, *anchor);
}

// Rebuilds a node's stream definitions and anchors from its log of metadata, after a rollback
// has removed entries from that log.
Result<void> LogStore::apply_definitions_again(const LogRow& row) {
  const LogId& log = row.state.id();
  DUNLIN_TRY(storage::note_redefined(db_));
  DUNLIN_TRY(db_.run("DELETE FROM streams WHERE node = ?1 AND epoch = ?2", log.node.bytes,
                     log.epoch.value));
  // An anchor that has dated another epoch stays, because it was right for those readings.
  DUNLIN_TRY(db_.run("DELETE FROM anchors WHERE node = ?1 AND epoch = ?2 AND seq < ?3",
                     log.node.bytes, log.epoch.value, kLaterEpochSeq));
  DUNLIN_ASSIGN(const std::vector<StoredSegment> newest_first,
                read_row(row.id, {1, kSeqMax}, std::numeric_limits<std::uint64_t>::max()));
  for (auto segment = newest_first.rbegin(); segment != newest_first.rend(); ++segment) {
    DUNLIN_ASSIGN(const std::vector<Entry> entries, entries_of(segment->bytes));
    for (const Entry& entry : entries) {
      for (const Op& op : entry.ops) DUNLIN_TRY(apply_definition(log, entry.seq, op));
    }
  }
  return {};
}

Result<void> LogStore::roll_back(const Rollback& rollback, std::map<LogId, LogRow>& changed) {
  DUNLIN_ASSIGN(LogRow row, row_of(rollback.log, changed));
  const Seq next = rollback.last + 1;
  DUNLIN_ASSIGN(const std::vector<StoredSegment> around, read_row(row.id, {next, next}, ~0ULL));
  for (const StoredSegment& segment : around) {
    if (segment.interval.first < next) {
      return {Errc::invalid_argument, "a segment of " + rollback.log.to_string() + " goes beyond " +
                                          std::to_string(rollback.last)};
    }
  }
  DUNLIN_TRY(keep_own_hlc());
  DUNLIN_TRY(cut(row, rollback.last, rollback.hash));
  changed[rollback.log] = std::move(row);
  return {};
}

// Deletes all segments after entry `last`, which must be a segment boundary.
Result<void> LogStore::cut(LogRow& row, Seq last, const Hash& hash) {
  DUNLIN_TRY(delete_range(row, {last + 1, kSeqMax}));
  if (has_history_)
    DUNLIN_TRY(History(db_).remove_entries(row.id, row.state.id(), {last + 1, kSeqMax}));
  DUNLIN_TRY(roll_back_snapshot(db_, row.state, row.id, last));
  row.state.roll_back(last, hash);
  DUNLIN_TRY(note_rollback(db_, row.id, last));
  const bool control = row.state.id().track == kControlTrack;
  return control ? apply_definitions_again(row) : Result<void>{};
}

Result<void> LogStore::delete_range(LogRow& row, Interval interval) {
  delete_range_.with(row.id, interval.first, interval.last);
  DUNLIN_FOR_EACH_ROW(delete_range_) {
    row.bytes -= loaded(delete_range_.integer(0));
    row.segments -= 1;
  }
  return {};
}

Result<void> LogStore::delete_segments(const Release& release, std::map<LogId, LogRow>& changed) {
  DUNLIN_ASSIGN(LogRow row, row_of(release.log, changed));
  // Summaries stand for deleted withheld readings, and queries say that already.
  if (!has_history_ && !is_kept_whole(release.log.track) && release.log.track != kWithheldTrack)
    DUNLIN_TRY(note_expired(db_, row.id, release.log, release.interval));
  DUNLIN_TRY(delete_range(row, release.interval));
  // A merge may have put the entries to delete into a larger segment. In that case they stay
  // stored until a later request deletes that whole segment.
  DUNLIN_ASSIGN(
      const bool found,
      select_farthest_.with(row.id, earliest_with(release.interval.first), release.interval.first)
          .step());
  const bool merged = found && loaded(select_farthest_.integer(0)) >= release.interval.last;
  select_farthest_.reset();
  if (!merged) row.state.release(release.interval, release.before, release.after);
  if (is_own(release.log)) DUNLIN_TRY(keep_own_hlc());
  changed[release.log] = std::move(row);
  return {};
}

Result<std::uint64_t> LogStore::merge_step() {
  const LogId* due = merger_.due();
  if (due == nullptr) return std::uint64_t{0};
  const LogId log = *due;
  LogRow row = rows_.at(log);
  // Do not merge segments of this node's former logs. If such a log turns out to conflict with
  // another copy, we may have to cut it at one of its original segment boundaries.
  if (log.node == node_ && log.epoch != epoch_) {
    merger_.pass(log);
    return std::uint64_t{0};
  }
  const bool own = log.node == node_ && log.track != kControlTrack;
  DUNLIN_ASSIGN(const std::optional<SegmentMerger::Replacement> replacement,
                merger_.next(log, row.id, own ? &row.state.acked() : nullptr));
  if (!replacement) return std::uint64_t{0};
  const std::uint64_t before = row.segments;
  DUNLIN_TRY(replace(*replacement, row));
  const std::uint64_t fewer = before - row.segments;
  adopt(std::move(row));
  return fewer;
}

Result<void> LogStore::replace(const SegmentMerger::Replacement& replacement, LogRow& row) {
  DUNLIN_ASSIGN(Transaction transaction, Transaction::begin(db_));
  for (const StoredSpan& span : replacement.gone) {
    DUNLIN_TRY(delete_one_.run(span.id));
    row.bytes -= span.bytes;
    row.segments -= 1;
  }
  if (replacement.merged) {
    const SegmentInfo& info = replacement.merged->info;
    const Bytes streams = encode_stream_ids(info.streams);
    DUNLIN_TRY(update_segment_.run(replacement.into.id, info.first, info.last, info.time_min,
                                   info.time_max, info.readings, streams,
                                   *replacement.merged->bytes));
    DUNLIN_TRY(delete_boot_spans_.run(replacement.into.id));
    DUNLIN_TRY(insert_boot_spans(replacement.into.id, info));
    row.bytes += replacement.merged->bytes->size();
    row.bytes -= replacement.into.bytes;
  }
  DUNLIN_TRY(write_row(row));
  return transaction.commit();
}

Result<std::vector<StoredSegment>> LogStore::read(const LogId& log, Interval wanted,
                                                  std::uint64_t bytes_max) {
  const auto row = rows_.find(log);
  if (row == rows_.end()) return std::vector<StoredSegment>{};
  return read_row(row->second.id, wanted, bytes_max);
}

Result<std::vector<StoredSegment>> LogStore::read_row(std::int64_t row, Interval wanted,
                                                      std::uint64_t bytes_max) {
  std::vector<StoredSegment> found;
  select_newest_.with(row, earliest_with(wanted.first), wanted.last, wanted.first);
  std::uint64_t total = 0;
  DUNLIN_FOR_EACH_ROW(select_newest_) {
    const ByteView body = select_newest_.blob(2);
    total += body.size();
    if (!found.empty() && total > bytes_max) {
      select_newest_.reset();
      return found;
    }
    found.push_back({{loaded(select_newest_.integer(0)), loaded(select_newest_.integer(1))},
                     Bytes(body.begin(), body.end())});
  }
  return found;
}

Result<std::vector<OldSegment>> LogStore::oldest(const LogId& log, std::uint64_t bytes_min,
                                                 Seq from) {
  const auto row = rows_.find(log);
  if (row == rows_.end()) return std::vector<OldSegment>{};
  return collect_oldest(row->second, {.bytes_min = bytes_min, .from = from});
}

Result<std::vector<OldSegment>> LogStore::held_for(const LogId& log, Duration age) {
  const auto row = rows_.find(log);
  if (row == rows_.end()) return std::vector<OldSegment>{};
  return collect_oldest(row->second, {.arrived_by = arrivals_.held_for(age)});
}

Result<void> LogStore::pass(Duration running, Duration spacing) {
  return arrivals_.pass(db_, running, last_segment_, spacing);
}

Result<std::vector<OldSegment>> LogStore::collect_oldest(const LogRow& row, const Oldest& what) {
  constexpr std::size_t kOldestMax = 4096;
  // Segments arrive out of order, so the search for old segments must look past some that arrived
  // recently. It gives up after this many recent ones.
  constexpr std::size_t kYoungMax = 16;
  std::vector<OldSegment> found;
  std::size_t young = 0;
  std::uint64_t total = 0;
  select_oldest_.with(row.id, earliest_with(what.from), what.from);
  DUNLIN_FOR_EACH_ROW(select_oldest_) {
    const Interval interval{loaded(select_oldest_.integer(0)), loaded(select_oldest_.integer(1))};
    const ByteView body = select_oldest_.blob(4);
    const Result<SegmentHeader> header = parse_segment(body);
    if (!header.ok()) {
      select_oldest_.reset();
      return as_corrupt(header.error());
    }
    const bool keep = what.arrived_by &&
                      (select_oldest_.integer(3) > *what.arrived_by ||
                       (row.state.id().node == node_ && !row.state.acked().contains(interval)));
    // A request to delete a segment needs the hash of the segment's last entry. Take it from the
    // next segment's header, or from the log's state if no segment follows directly.
    if (!found.empty() && found.back().release.interval.last + 1 == interval.first) {
      found.back().release.after = header->before;
    }
    young += keep ? 1 : 0;
    if (young > kYoungMax || total >= what.bytes_min || found.size() == kOldestMax ||
        interval.last > what.to) {
      select_oldest_.reset();
      break;
    }
    if (keep) continue;
    OldSegment item{{row.state.id(), interval, header->before, {}},
                    loaded(select_oldest_.integer(2)),
                    body.size()};
    if (const Hash* after = row.state.hash_after(interval.last)) item.release.after = *after;
    total += item.bytes;
    found.push_back(std::move(item));
  }
  // A peer's segment may overlap the end of a compacted one, which must go nevertheless.
  for (OldSegment& old : found) {
    if (!has_history_ || old.release.after != Hash{}) continue;
    DUNLIN_ASSIGN(const std::optional<Hash> after, hash_at(row, old.release.interval.last));
    old.release.after = after.value_or(Hash{});
  }
  // Leave out segments whose last hash we did not find, which can happen where segments overlap.
  // The request to delete a segment needs that hash.
  std::erase_if(found, [](const OldSegment& old) { return old.release.after == Hash{}; });
  if (!found.empty()) merger_.listed(row.state.id(), found.back().release.interval.last);
  return found;
}

Result<std::vector<OldSegment>> LogStore::first_arrived(std::uint64_t bytes_min) {
  // First work out how many bytes to delete from each log, by counting the segments that arrived
  // earliest. Then take that many bytes from the start of each log, where its oldest entries are.
  std::map<std::int64_t, std::uint64_t> shares;
  std::uint64_t total = 0;
  while (total < bytes_min) {
    DUNLIN_ASSIGN(const bool more, select_first_arrived_.step());
    if (!more) break;
    shares[select_first_arrived_.integer(0)] += loaded(select_first_arrived_.integer(1));
    total += loaded(select_first_arrived_.integer(1));
  }
  select_first_arrived_.reset();
  return collect_shares(shares);
}

// Merges the logs by the stamps of their oldest segments, because stamps grow within each log.
Result<std::vector<OldSegment>> LogStore::first_written(
    std::uint64_t bytes_min, Hlc latest, const std::function<bool(const LogId&, Interval)>& stays) {
  struct Next {
    const LogRow* log;
    Interval entries;
    std::uint64_t bytes;
  };
  std::multimap<Hlc, Next> oldest;
  const auto add = [&](const LogRow& row, Seq from) -> Result<void> {
    DUNLIN_ASSIGN(const bool found, select_oldest_.with(row.id, earliest_with(from), from).step());
    if (!found) return {};
    Next next{&row,
              {loaded(select_oldest_.integer(0)), loaded(select_oldest_.integer(1))},
              select_oldest_.blob(4).size()};
    const Result<std::vector<Entry>> entries = entries_of(select_oldest_.blob(4));
    select_oldest_.reset();
    if (!entries.ok()) return entries.error();
    oldest.emplace(entries->back().hlc <= latest ? entries->back().hlc : Hlc{}, next);
    return {};
  };
  for (const auto& [log, row] : rows_) {
    if (!is_kept_whole(log.track) && row.segments > 0) DUNLIN_TRY(add(row, 1));
  }
  std::map<std::int64_t, std::uint64_t> shares;
  for (std::uint64_t total = 0; total < bytes_min && !oldest.empty();) {
    const Next next = oldest.extract(oldest.begin()).mapped();
    if (stays && stays(next.log->state.id(), next.entries)) break;
    shares[next.log->id] += next.bytes;
    total += next.bytes;
    DUNLIN_TRY(add(*next.log, next.entries.last + 1));
  }
  return collect_shares(shares);
}

// Returns the oldest segments of some logs. `bytes` maps each log's row id to their total size.
Result<std::vector<OldSegment>> LogStore::collect_shares(
    const std::map<std::int64_t, std::uint64_t>& bytes) {
  std::vector<OldSegment> found;
  for (const auto& [log, row] : rows_) {
    const auto share = bytes.find(row.id);
    if (share == bytes.end()) continue;
    DUNLIN_ASSIGN(std::vector<OldSegment> old, collect_oldest(row, {.bytes_min = share->second}));
    std::move(old.begin(), old.end(), std::back_inserter(found));
  }
  return found;
}

Result<std::vector<OldSegment>> LogStore::overtaken() {
  constexpr std::uint64_t kBytesOfEach = 256 * 1024;
  std::vector<OldSegment> found;
  for (const auto& [log, row] : rows_) {
    const LogState& state = row.state;
    if (log.node == node_ || is_kept_whole(log.track)) continue;
    if (state.released().empty() || state.runs().empty()) continue;
    const Seq released = *state.released().last();
    if (state.runs().front().first > released) continue;
    DUNLIN_ASSIGN(std::vector<OldSegment> old,
                  collect_oldest(row, {.bytes_min = kBytesOfEach, .to = released}));
    std::move(old.begin(), old.end(), std::back_inserter(found));
  }
  return found;
}

const LogState* LogStore::state(const LogId& log) const {
  const auto row = rows_.find(log);
  return row == rows_.end() ? nullptr : &row->second.state;
}

std::vector<LogId> LogStore::logs() const {
  std::vector<LogId> logs;
  for (const auto& [log, row] : rows_) {
    if (row.segments > 0) logs.push_back(log);
  }
  return logs;
}

std::vector<LogId> LogStore::logs_of(const NodeId& node) const {
  std::vector<LogId> logs;
  for (auto it = rows_.lower_bound({node, {}, {}}); it != rows_.end() && it->first.node == node;
       ++it) {
    if (it->second.segments > 0) logs.push_back(it->first);
  }
  return logs;
}

Result<std::uint64_t> LogStore::note_boot(std::string_view key) {
  DUNLIN_ASSIGN(const std::string last_id, read_meta(db_, "boot_id"));
  DUNLIN_ASSIGN(const std::uint64_t last, read_meta_number(db_, "boot"));
  if (last_id == key) return last;
  DUNLIN_ASSIGN(Transaction transaction, Transaction::begin(db_));
  DUNLIN_TRY(write_meta(db_, "boot_id", key));
  DUNLIN_TRY(write_meta(db_, "boot", std::to_string(last + 1)));
  DUNLIN_TRY(transaction.commit());
  return last + 1;
}

Result<std::uint64_t> LogStore::used_bytes() {
  DUNLIN_ASSIGN(const std::int64_t pages, db_.query_integer("PRAGMA page_count"));
  DUNLIN_ASSIGN(const std::int64_t free_pages, db_.query_integer("PRAGMA freelist_count"));
  DUNLIN_ASSIGN(const std::int64_t page_size, db_.query_integer("PRAGMA page_size"));
  return loaded((pages - free_pages) * page_size);
}

Result<std::uint64_t> LogStore::spare_bytes() {
  DUNLIN_ASSIGN(const std::int64_t free_pages, db_.query_integer("PRAGMA freelist_count"));
  DUNLIN_ASSIGN(const std::int64_t page_size, db_.query_integer("PRAGMA page_size"));
  return loaded(free_pages * page_size);
}

Result<void> LogStore::change_history(const std::function<Result<void>(Connection&)>& change) {
  if (!has_history_)
    return {Errc::storage_full, "the file had no room for the tables of history at its start"};
  DUNLIN_ASSIGN(Transaction transaction, Transaction::begin(db_));
  DUNLIN_TRY(change(db_));
  return commit_with_room(transaction);
}

Result<bool> LogStore::shrink() {
  constexpr std::int64_t kSpareShare = 64;
  DUNLIN_ASSIGN(const std::int64_t mode, db_.query_integer("PRAGMA auto_vacuum"));
  DUNLIN_ASSIGN(const std::int64_t pages, db_.query_integer("PRAGMA page_count"));
  DUNLIN_ASSIGN(const std::int64_t spare, db_.query_integer("PRAGMA freelist_count"));
  if (mode == 0 || spare <= pages / kSpareShare) {
    sqlite3_db_release_memory(db_.raw());  // compaction has filled the cache with chunks
    return false;
  }
  DUNLIN_TRY(db_.execute("PRAGMA incremental_vacuum(1024)"));
  DUNLIN_TRY(db_.query_integer("PRAGMA wal_checkpoint(PASSIVE)"));
  return true;
}

std::uint64_t LogStore::log_bytes(const LogId& log) const {
  const auto row = rows_.find(log);
  return row == rows_.end() ? 0 : row->second.bytes;
}

}  // namespace dunlin::storage
