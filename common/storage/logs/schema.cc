#include "common/storage/logs/schema.h"

namespace dunlin::storage {

namespace {

// Column formats: `epoch` is bit-cast to a signed integer. `state` comes from encode_log_state().
// `streams` is a CBOR array of the segment's stream ids. `definition` is an encoded Define. Times
// are UTC in microseconds; time_max < time_min if no reading of the segment has a UTC time.
//
// `boot_spans` and `anchors` give a UTC time to readings with provisional times. The times in
// `log_presence` change every few minutes, so they are stored apart from the large rows of `nodes`.
//
// A salvage recognises rows by the types of their columns, so remains.cc must follow each change.
constexpr const char* kSteps[] = {
    R"sql(
CREATE TABLE meta(key TEXT PRIMARY KEY, value NOT NULL) WITHOUT ROWID;
CREATE TABLE nodes(
  node BLOB PRIMARY KEY, public_key BLOB NOT NULL, name TEXT NOT NULL,
  certificate BLOB) WITHOUT ROWID;
CREATE TABLE logs(
  id INTEGER PRIMARY KEY, node BLOB NOT NULL, epoch INTEGER NOT NULL, track INTEGER NOT NULL,
  bytes INTEGER NOT NULL, segments INTEGER NOT NULL, state BLOB NOT NULL,
  UNIQUE(node, epoch, track));
CREATE TABLE segments(
  id INTEGER PRIMARY KEY, log INTEGER NOT NULL REFERENCES logs(id),
  first INTEGER NOT NULL, last INTEGER NOT NULL,
  time_min INTEGER NOT NULL, time_max INTEGER NOT NULL, readings INTEGER NOT NULL,
  compacted INTEGER NOT NULL DEFAULT 0, streams BLOB NOT NULL, body BLOB NOT NULL);
CREATE UNIQUE INDEX segments_by_log ON segments(log, first, last);
CREATE TABLE streams(
  node BLOB NOT NULL, epoch INTEGER NOT NULL, id INTEGER NOT NULL,
  version INTEGER NOT NULL, name TEXT NOT NULL, definition BLOB NOT NULL,
  PRIMARY KEY(node, epoch, id)) WITHOUT ROWID;
CREATE TABLE forks(
  log INTEGER NOT NULL REFERENCES logs(id), seq INTEGER NOT NULL, hash BLOB NOT NULL,
  body BLOB NOT NULL, PRIMARY KEY(log, seq, hash)) WITHOUT ROWID;
CREATE TABLE boot_spans(
  segment INTEGER NOT NULL REFERENCES segments(id), boot INTEGER NOT NULL,
  low INTEGER NOT NULL, high INTEGER NOT NULL, PRIMARY KEY(segment, boot)) WITHOUT ROWID;
CREATE TRIGGER segment_deleted AFTER DELETE ON segments BEGIN
  DELETE FROM boot_spans WHERE segment = OLD.id;
END;
CREATE TABLE anchors(
  node BLOB NOT NULL, epoch INTEGER NOT NULL, boot INTEGER NOT NULL, seq INTEGER NOT NULL,
  boot_id TEXT NOT NULL, monotonic INTEGER NOT NULL, utc INTEGER NOT NULL,
  uncertainty INTEGER NOT NULL, PRIMARY KEY(node, epoch, boot, seq)) WITHOUT ROWID;
CREATE VIEW anchored_spans(segment, time_min, time_max) AS
  SELECT b.segment, b.low - a.monotonic + a.utc, b.high - a.monotonic + a.utc
  FROM boot_spans b JOIN segments s ON s.id = b.segment JOIN logs l ON l.id = s.log
  JOIN anchors a ON a.node = l.node AND a.epoch = l.epoch AND a.boot = b.boot;
CREATE VIEW log_spans AS SELECT id, log, first, last, time_min, time_max, readings FROM segments;
CREATE TABLE revocations(
  node BLOB PRIMARY KEY, hlc INTEGER NOT NULL, operation BLOB NOT NULL) WITHOUT ROWID;
CREATE TABLE log_revocation_parts(
  node BLOB NOT NULL, hlc INTEGER NOT NULL, part INTEGER NOT NULL, operation BLOB NOT NULL,
  PRIMARY KEY(node, hlc, part)) WITHOUT ROWID;
CREATE TABLE quarantine(
  id INTEGER PRIMARY KEY, peer BLOB NOT NULL, reason TEXT NOT NULL, detail TEXT NOT NULL,
  at INTEGER NOT NULL, times INTEGER NOT NULL DEFAULT 1, released INTEGER NOT NULL DEFAULT 0,
  hash BLOB NOT NULL UNIQUE, body BLOB NOT NULL);
CREATE INDEX quarantine_released ON quarantine(id) WHERE released = 1;
CREATE TABLE log_presence(node BLOB PRIMARY KEY, state BLOB NOT NULL) WITHOUT ROWID;
)sql",
    // Only gateways take this step. It adds the history (history.h). Each `record` has a checksum,
    // and the columns beside it serve only to find it. `history_copies` has a second copy of all
    // that cannot be rebuilt, except readings. Only a salvage reads it. Ranges and gaps are never
    // updated.
    R"sql(
CREATE TABLE history_chunks(id INTEGER PRIMARY KEY AUTOINCREMENT, record BLOB, padding BLOB);
CREATE TABLE history_ranges(
  log INTEGER, first INTEGER, last INTEGER, time_min INTEGER, time_max INTEGER, readings INTEGER,
  arrived INTEGER, record BLOB, clocks BLOB, UNIQUE(log, first));
CREATE INDEX history_ranges_by_arrival ON history_ranges(arrived);
CREATE TABLE history_gaps(
  id INTEGER PRIMARY KEY, stream TEXT, author INTEGER, series INTEGER, time_min INTEGER,
  time_max INTEGER, reason INTEGER, record BLOB);
CREATE INDEX history_gaps_by_time ON history_gaps(stream, time_max);
CREATE INDEX history_gaps_by_series ON history_gaps(author, series);

CREATE TABLE history_series(
  id INTEGER PRIMARY KEY AUTOINCREMENT, node BLOB, stream TEXT, mixed INTEGER, dirty INTEGER,
  content INTEGER, record BLOB);
CREATE INDEX history_series_by_node ON history_series(node, stream);
CREATE INDEX history_series_mixed ON history_series(stream) WHERE mixed;
CREATE INDEX history_series_dirty ON history_series(id) WHERE dirty;
CREATE TABLE history_tags(key INTEGER, series INTEGER, PRIMARY KEY(key, series)) WITHOUT ROWID;
CREATE TABLE history_index(
  series INTEGER, time_max INTEGER, id INTEGER, time_min INTEGER, state INTEGER, bytes INTEGER,
  record BLOB, PRIMARY KEY(series, time_max, id)) WITHOUT ROWID;
CREATE TABLE history_derived(id INTEGER PRIMARY KEY, body BLOB);
CREATE TABLE history_coverage(log INTEGER PRIMARY KEY, record BLOB);

CREATE INDEX segments_head ON segments(log, first, last, time_min, time_max, readings)
  WHERE compacted = 0;
DROP VIEW log_spans;
CREATE VIEW log_spans AS
  SELECT id, log, first, last, time_min, time_max, readings FROM segments WHERE compacted = 0
  UNION ALL SELECT -rowid, log, first, last, time_min, time_max, readings FROM history_ranges;

CREATE TABLE history_copies(
  kind TEXT, log INTEGER, number INTEGER, record BLOB, clocks BLOB, UNIQUE(kind, log, number));
INSERT INTO history_copies SELECT 'segment', log, s.id, body, NULL
  FROM segments s JOIN logs l ON l.id = log WHERE track IN (0, 2, 3);
CREATE TRIGGER insert_segment_copy AFTER INSERT ON segments
WHEN (SELECT track FROM logs WHERE id = NEW.log) IN (0, 2, 3) BEGIN
  REPLACE INTO history_copies VALUES('segment', NEW.log, NEW.id, NEW.body, NULL);
END;
CREATE TRIGGER update_segment_copy AFTER UPDATE OF body ON segments
WHEN (SELECT track FROM logs WHERE id = NEW.log) IN (0, 2, 3) BEGIN
  REPLACE INTO history_copies VALUES('segment', NEW.log, NEW.id, NEW.body, NULL);
END;
CREATE TRIGGER delete_segment_copy AFTER DELETE ON segments BEGIN
  DELETE FROM history_copies WHERE kind = 'segment' AND log = OLD.log AND number = OLD.id;
END;
CREATE TRIGGER insert_range_copy AFTER INSERT ON history_ranges BEGIN
  REPLACE INTO history_copies VALUES('range', NEW.log, NEW.first, NEW.record, NEW.clocks);
END;
CREATE TRIGGER delete_range_copy AFTER DELETE ON history_ranges BEGIN
  DELETE FROM history_copies WHERE kind = 'range' AND log = OLD.log AND number = OLD.first;
END;
CREATE TRIGGER insert_gap_copy AFTER INSERT ON history_gaps BEGIN
  REPLACE INTO history_copies VALUES('gap', 0, NEW.id, NEW.record, NULL);
END;
CREATE TRIGGER delete_gap_copy AFTER DELETE ON history_gaps BEGIN
  DELETE FROM history_copies WHERE kind = 'gap' AND log = 0 AND number = OLD.id;
END;
)sql",
};

}  // namespace

std::span<const char* const> schema_steps(bool history) {
  return {kSteps, history ? std::size(kSteps) : 1};
}

Result<void> check_schema(Connection& db, const std::string& path) {
  DUNLIN_ASSIGN(const std::int64_t version, read_version(db, path, kLogFormat));
  if (version == 0) return {Errc::not_found, path + " has no log yet"};
  return {};
}

}  // namespace dunlin::storage
