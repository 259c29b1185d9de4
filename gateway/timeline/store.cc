#include "gateway/timeline/store.h"

#include <algorithm>
#include <nlohmann/json.hpp>

#include "common/base/telemetry/log.h"
#include "common/base/time/wall_clock.h"
#include "common/storage/repair/set_aside.h"

namespace dunlin::gateway {

namespace {

constexpr std::size_t kTimelineTextBytesMax = 500;
constexpr std::int64_t kPruneAfterEntries = 256;

// `pruned` has the time up to which the entries of each group were deleted. Its column `node` names
// the group: the kind and the user for changes, and the node for other entries.
constexpr char kTimelineSchema[] = R"sql(
PRAGMA page_size = 1024; PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL;
PRAGMA wal_autocheckpoint = 128; PRAGMA journal_size_limit = 262144; PRAGMA cache_size = -512;
BEGIN;
CREATE TABLE IF NOT EXISTS entries(id INTEGER PRIMARY KEY, time INTEGER, kind TEXT, action TEXT,
  severity TEXT, node TEXT, device TEXT, scope TEXT, subject TEXT, detail TEXT, requested_by TEXT,
  is_change INTEGER, identity INTEGER UNIQUE);
CREATE INDEX IF NOT EXISTS entries_by_time ON entries(time);
CREATE TABLE IF NOT EXISTS states(key TEXT PRIMARY KEY, number INTEGER, text TEXT) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS pruned(is_change INTEGER, node TEXT, time INTEGER,
  PRIMARY KEY(is_change, node)) WITHOUT ROWID;
COMMIT)sql";

// Cuts a long text between two characters, and marks the cut.
void cut_long_text(std::string& text) {
  if (text.size() <= kTimelineTextBytesMax) return;
  // Padding must not push the end of a rule out of sight.
  const auto blank = [](unsigned char a, unsigned char b) { return a <= ' ' && b <= ' '; };
  text.erase(std::unique(text.begin(), text.end(), blank), text.end());
  if (text.size() <= kTimelineTextBytesMax) return;
  std::size_t end = kTimelineTextBytesMax;
  while (end > 0 && (static_cast<unsigned char>(text[end]) & 0xc0) == 0x80) --end;
  text.resize(end);
  text += "...";
}

// Returns FNV-1a, which stays the same across versions, or 0 for an empty text.
std::uint64_t identity_hash(std::string_view text) {
  std::uint64_t hash = 0xcbf29ce484222325;
  for (const char each : text) hash = (hash ^ static_cast<unsigned char>(each)) * 0x100000001b3;
  return text.empty() ? 0 : hash;
}

std::string json_list(const std::vector<std::string>& texts) {
  return nlohmann::json(texts).dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
}

// A person can push own entries out of the timeline, so the log has a copy. The detail stays out,
// because a setting may be a secret.
void log_change(const TimelineEntry& entry) {
  if (!entry.is_change) return;
  telemetry::info("change_recorded", {{"kind", entry.kind},
                                      {"action", entry.action},
                                      {"scope", entry.scope},
                                      {"subject", entry.subject},
                                      {"by", entry.requested_by}});
}

}  // namespace

Result<void> TimelineStore::open() {
  const std::lock_guard lock(mutex_);
  if (db_) return {};
  const Result<void> opened = open_file();
  if (opened.ok()) return {};
  discard_if_damaged(opened.error());
  return open_file();
}

Result<void> TimelineStore::open_file() {
  DUNLIN_ASSIGN(auto db,
                storage::Connection::open(path_, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE));
  if (!db.execute(kTimelineSchema).ok())
    return storage::sqlite_error(db.raw(), "cannot open " + path_);
  if (has_states_) {
    // This file replaces a damaged one.
    for (const auto& [key, state] : states_) unsaved_keys_.insert(key);
  } else {
    DUNLIN_ASSIGN(auto select, db.prepare("SELECT key, number, text FROM states"));
    DUNLIN_FOR_EACH_ROW(select) {
      states_[std::string(select.text(0))] = {select.integer(1), std::string(select.text(2))};
    }
  }
  has_states_ = true;
  db_ = std::move(db);
  return {};
}

void TimelineStore::discard_if_damaged(const Error& error) {
  if (error.code != Errc::corrupt) return;
  db_.reset();
  const Result<std::string> kept = storage::set_aside(path_, storage::Keep::first_and_last);
  if (kept.ok())
    telemetry::error("timeline_damaged", {{"error", error.message()}, {"set_aside", *kept}});
}

void TimelineStore::add(TimelineEntry entry) {
  // While the disk is full, the earliest entries stay, because they show the cause.
  if (std::ssize(unsaved_) >= kChangesMax) return;
  // A wrong clock must not pin an entry to the top.
  const UtcMicros now = utc_now();
  if (entry.time <= 0 || entry.time > now) entry.time = now;
  for (std::string* const text : {&entry.scope, &entry.subject, &entry.detail, &entry.requested_by})
    cut_long_text(*text);
  unsaved_.push_back(std::move(entry));
}

Result<void> TimelineStore::insert(TimelineEntry entry) {
  for (std::string* const text : {&entry.subject, &entry.detail, &entry.requested_by})
    cut_long_text(*text);
  const std::string key = key_of_node(entry.node);
  const std::lock_guard lock(mutex_);
  if (!db_) return {Errc::closed, "the timeline is not open"};
  DUNLIN_TRY(db_->run(R"sql(
INSERT INTO entries VALUES(NULL, ?, ?, ?, '', ?, ifnull((SELECT text FROM states WHERE key = ?), ''),
  '', ?, ?, ?, ?, nullif(?, 0))
ON CONFLICT(identity) DO UPDATE SET requested_by = excluded.requested_by WHERE requested_by = '')sql",
                      utc_now(), entry.kind, entry.action, entry.node, key, entry.subject,
                      entry.detail, entry.requested_by, entry.is_change,
                      identity_hash(entry.identity)));
  log_change(entry);
  until_pruning_ -= 1;
  return {};
}

Result<void> TimelineStore::set_subject(const std::string& kind, UtcMicros time,
                                        std::string subject) {
  cut_long_text(subject);
  DUNLIN_TRY(save());
  const std::lock_guard lock(mutex_);
  if (!db_) return {Errc::closed, "the timeline is not open"};
  DUNLIN_TRY(
      db_->run("UPDATE entries SET subject = ? WHERE kind = ? AND time = ?", subject, kind, time));
  return {};
}

void TimelineStore::set(const std::string& key, State state) {
  cut_long_text(state.text);
  const auto [place, is_new] = states_.try_emplace(key);
  if (!is_new && place->second == state) return;
  place->second = std::move(state);
  unsaved_keys_.insert(key);
}

void TimelineStore::erase(const std::string& key) {
  if (states_.erase(key) > 0) unsaved_keys_.insert(key);
}

TimelineStore::States TimelineStore::states_with(const std::string& prefix) const {
  States found;
  for (auto each = states_.lower_bound(prefix);
       each != states_.end() && each->first.starts_with(prefix); ++each)
    found.insert(*each);
  return found;
}

Result<void> TimelineStore::save() {
  if (unsaved_.empty() && unsaved_keys_.empty()) return {};
  DUNLIN_TRY(open());
  const std::lock_guard lock(mutex_);
  if (const Result<void> written = write(); !written.ok()) {
    discard_if_damaged(written.error());
    return written.error();
  }
  unsaved_ = std::vector<TimelineEntry>();
  unsaved_keys_.clear();
  return {};
}

Result<void> TimelineStore::write() {
  if (!db_) return {Errc::closed, "the timeline is not open"};
  DUNLIN_ASSIGN(auto transaction, storage::Transaction::begin(*db_));
  // An entry that is derived again must not return after prune() has deleted it.
  DUNLIN_ASSIGN(auto insert, db_->prepare(R"sql(
INSERT OR IGNORE INTO entries SELECT NULL, ?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11,
  nullif(?12, 0)
WHERE ?12 = 0 OR ?1 > ifnull((SELECT time FROM pruned
  WHERE is_change = ?11 AND node = iif(?11, ?2 || ' ' || ?10, ?5)), 0))sql"));
  for (const TimelineEntry& each : unsaved_) {
    const auto node = states_.find(key_of_node(each.node));
    const std::string name = node == states_.end() ? std::string() : node->second.text;
    DUNLIN_TRY(insert.run(each.time, each.kind, each.action, each.severity, each.node, name,
                          each.scope, each.subject, each.detail, each.requested_by, each.is_change,
                          identity_hash(each.identity)));
    if (sqlite3_changes(db_->raw()) > 0) {
      log_change(each);
      until_pruning_ -= 1;
    } else if (each.kind == "correction") {  // its words have the present names
      DUNLIN_TRY(db_->run("UPDATE entries SET detail = ?1 WHERE identity = ?2 AND detail <> ?1",
                          each.detail, identity_hash(each.identity)));
    }
  }
  DUNLIN_ASSIGN(auto replace, db_->prepare("REPLACE INTO states VALUES(?, ?, ?)"));
  DUNLIN_ASSIGN(auto remove, db_->prepare("DELETE FROM states WHERE key = ?"));
  for (const std::string& key : unsaved_keys_) {
    const auto state = states_.find(key);
    DUNLIN_TRY(state == states_.end() ? remove.run(key)
                                      : replace.run(key, state->second.number, state->second.text));
  }
  if (until_pruning_ < 0) {
    DUNLIN_TRY(prune(true));
    DUNLIN_TRY(prune(false));
    until_pruning_ = kPruneAfterEntries;
  }
  return transaction.commit();
}

// Each group of changes has its own limit. Beyond the total limit, the largest groups lose their
// oldest entries. So one user or node cannot displace the entries of others.
Result<void> TimelineStore::prune(bool changes) {
  const std::string surplus = R"sql(
WITH grouped AS (SELECT id, time, kind, action, iif(?1, kind || ' ' || requested_by, node) AS name
  FROM entries WHERE is_change = ?1),
ranked AS (SELECT *, row_number() OVER (PARTITION BY name ORDER BY time DESC, id DESC) AS place
  FROM grouped),
surplus AS (SELECT * FROM ranked ORDER BY place, time DESC LIMIT -1
  OFFSET (SELECT min(?2, count(*)) FROM ranked WHERE place <= ?3)) )sql";
  const std::int64_t most = changes ? kChangesMax : kOthersMax;
  const std::int64_t per_group = changes ? kChangesPerKindAndUserMax : kOthersMax;
  // After a restart, a deletion is derived again without its user.
  DUNLIN_TRY(db_->run(surplus + R"sql(
INSERT INTO pruned SELECT ?1, name, max(time) FROM surplus GROUP BY name
UNION ALL SELECT ?1, kind || ' ', max(time) FROM surplus
  WHERE ?1 AND action IN ('removed', 'ended') GROUP BY kind
ON CONFLICT(is_change, node) DO UPDATE SET time = max(time, excluded.time))sql",
                      changes, most, per_group));
  return db_->run(surplus + "DELETE FROM entries WHERE id IN (SELECT id FROM surplus)", changes,
                  most, per_group);
}

Result<SqlResult> TimelineStore::list(const Filter& filter) {
  SqlResult out{{"time", "cursor", "kind", "action", "severity", "node", "device", "scope",
                 "subject", "detail", "requested_by"},
                {}};
  const std::string kinds = json_list(filter.kinds), scopes = json_list(filter.scopes);
  const std::lock_guard lock(mutex_);
  if (!db_) return out;
  DUNLIN_ASSIGN(auto select, db_->prepare(R"sql(
SELECT time, time || '-' || id, kind, action, severity, node, device, scope, subject, detail,
  requested_by
FROM entries WHERE (time, id) < (?1, ?2)
  AND (?3 = '[]' OR kind IN (SELECT value FROM json_each(?3)))
  AND (?4 = '' OR node = ?4 OR scope IN (SELECT value FROM json_each(?5)))
  AND (?6 = '' OR instr(lower(printf('%s %s %s %s %s %s %s', kind, action, device, scope, subject,
    detail, requested_by)), lower(?6)))
ORDER BY time DESC, id DESC LIMIT ?7 + 1)sql",
                                          filter.before.first, filter.before.second, kinds,
                                          filter.node, scopes, filter.text, filter.limit));
  DUNLIN_FOR_EACH_ROW(select) {
    SqlValues& row = out.rows.emplace_back(1, SqlValue(select.integer(0)));
    for (int column = 1; column < std::ssize(out.columns); ++column)
      row.emplace_back(std::string(select.text(column)));
  }
  out.truncated = std::ssize(out.rows) > filter.limit;
  if (out.truncated) out.rows.pop_back();
  return out;
}

}  // namespace dunlin::gateway
