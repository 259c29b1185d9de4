#include "common/storage/logs/anchors.h"

#include <algorithm>
#include <map>
#include <sstream>

#include "common/base/time/node_clock.h"
#include "common/storage/meta.h"
#include "common/storage/row_values.h"

namespace dunlin::storage {

namespace {

std::string unanchored_key(std::uint64_t boot, Epoch epoch) {
  return "unanchored " + std::to_string(boot) + " " + std::to_string(epoch.value);
}

// Returns the `seq` of the row that counts for a boot, or nothing if it has no row.
Result<std::optional<std::int64_t>> first_anchor_of(Connection& db, const NodeId& node, Epoch epoch,
                                                    std::uint64_t boot) {
  DUNLIN_ASSIGN(Statement select, db.cached("SELECT seq FROM anchors WHERE node = ?1 AND epoch = ?2"
                                            " AND boot = ?3 ORDER BY seq LIMIT 1"));
  DUNLIN_ASSIGN(const bool found, select.with(node.bytes, epoch.value, boot).step());
  const std::optional<std::int64_t> seq = found ? std::optional(select.integer(0)) : std::nullopt;
  select.reset();
  return seq;
}

// Returns whether the segment, or a row of `anchors`, shows that the node has started again.
Result<bool> has_later_boot(Connection& db, const SegmentInfo& segment, std::uint64_t boot) {
  if (std::ranges::any_of(segment.boots, [&](const BootSpan& each) { return each.boot > boot; }))
    return true;
  DUNLIN_ASSIGN(Statement select,
                db.cached("SELECT 1 FROM anchors WHERE node = ?1 AND epoch = ?2 AND boot > ?3"));
  const Result<bool> found =
      select.with(segment.log.node.bytes, segment.log.epoch.value, boot).step();
  select.reset();
  return found;
}

constexpr const char* kInsertAnchor =
    "INSERT OR IGNORE INTO anchors(node, epoch, boot, seq, boot_id, monotonic, utc, uncertainty)"
    " VALUES(?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8)";

}  // namespace

Result<void> add_anchor(Connection& db, const LogId& log, Seq seq, const TimeAnchor& anchor) {
  if (anchor.monotonic_us < 0 || anchor.utc_us < 0 || seq >= Seq{kLaterEpochSeq}) return {};
  const Epoch epoch = anchor.epoch.value_or(log.epoch);
  DUNLIN_ASSIGN(const auto known, first_anchor_of(db, log.node, epoch, anchor.boot));
  DUNLIN_TRY(db.run(kInsertAnchor, log.node.bytes, epoch.value, anchor.boot,
                    stored(seq) + (anchor.epoch ? kLaterEpochSeq : 0), anchor.boot_id,
                    anchor.monotonic_us, anchor.utc_us, anchor.uncertainty_us));
  if (known != kProvisionalSeq) return {};
  DUNLIN_TRY(db.run("DELETE FROM anchors WHERE node = ?1 AND epoch = ?2 AND boot = ?3 AND seq = ?4",
                    log.node.bytes, epoch.value, anchor.boot, kProvisionalSeq));
  DUNLIN_TRY(db.run("DELETE FROM meta WHERE key = ?1", unanchored_key(anchor.boot, epoch)));
  return note_redefined(db);
}

Result<void> show_provisional_times(Connection& db, const SegmentInfo& segment, bool own,
                                    std::optional<UtcMicros> arrival) {
  const LogId& log = segment.log;
  for (const BootSpan& span : segment.boots) {
    const bool unset = !own && span.low < kEarliestPlausibleUtc;
    if (unset && !arrival) continue;
    DUNLIN_ASSIGN(const auto known, first_anchor_of(db, log.node, log.epoch, span.boot));
    if (known) continue;
    TimeAnchor shown;
    if (unset) {
      DUNLIN_ASSIGN(const bool ended, has_later_boot(db, segment, span.boot));
      if (ended || span.high < 0 || span.high >= kEarliestPlausibleUtc) continue;
      // The estimate covers the time for which a gateway may keep the anchor back.
      const std::int64_t half = NodeClock::kGatewayWait.count() / 2;
      shown = {.monotonic_us = span.high + half,
               .utc_us = *arrival + half,
               .uncertainty_us = static_cast<std::uint64_t>(half)};
    }
    DUNLIN_TRY(db.run(kInsertAnchor, log.node.bytes, log.epoch.value, span.boot, kProvisionalSeq,
                      shown.boot_id, shown.monotonic_us, shown.utc_us, shown.uncertainty_us));
    DUNLIN_TRY(note_redefined(db));
  }
  return {};
}

Result<void> note_unanchored(Connection& db, const LogId& log, const BootSpan& span,
                             UtcMicros after) {
  DUNLIN_ASSIGN(const auto known, first_anchor_of(db, log.node, log.epoch, span.boot));
  if (known && known != kProvisionalSeq) return {};
  const std::string key = unanchored_key(span.boot, log.epoch);
  DUNLIN_ASSIGN(const std::string value, read_meta(db, key));
  TimeSpan times;
  if (!value.empty()) std::istringstream(value) >> times.first >> times.last >> after;
  times.extend({span.low, span.high});
  return write_meta(
      db, key,
      std::to_string(times.first) + " " + std::to_string(times.last) + " " + std::to_string(after));
}

Result<std::vector<UnanchoredBoot>> read_unanchored(Connection& db) {
  std::map<std::uint64_t, UnanchoredBoot> by_number;
  DUNLIN_ASSIGN(Statement rows, db.prepare("SELECT substr(key, 12) || ' ' || value FROM meta"
                                           " WHERE key GLOB 'unanchored *'"));
  DUNLIN_FOR_EACH_ROW(rows) {
    std::istringstream in{std::string(rows.text(0))};
    UnanchoredBoot row;
    Epoch epoch;
    if (!(in >> row.boot >> epoch.value >> row.times.first >> row.times.last >> row.after))
      continue;
    UnanchoredBoot& boot = by_number.try_emplace(row.boot, row).first->second;
    boot.times.extend(row.times);
    boot.after = std::min(boot.after, row.after);
    boot.epochs.insert(epoch);
  }
  std::vector<UnanchoredBoot> boots;
  for (auto& [number, boot] : by_number) boots.push_back(std::move(boot));
  return boots;
}

}  // namespace dunlin::storage
