#include "common/storage/schema.h"

namespace dunlin::storage {

namespace {

// Column formats: `epoch` is bit-cast to a signed integer. `state` comes from encode_log_state().
// `streams` is a CBOR array of the segment's stream ids. `definition` is an encoded Define. Times
// are UTC in microseconds; time_max < time_min if no reading of the segment has a UTC time.
//
// `boot_spans` and `anchors` give a UTC time to readings that are timed since boot. The times in
// `log_presence` change every few minutes, so they are stored apart from the large rows of `nodes`.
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
  streams BLOB NOT NULL, body BLOB NOT NULL);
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
CREATE TABLE revocations(
  node BLOB PRIMARY KEY, hlc INTEGER NOT NULL, operation BLOB NOT NULL) WITHOUT ROWID;
CREATE TABLE quarantine(
  id INTEGER PRIMARY KEY, peer BLOB NOT NULL, reason TEXT NOT NULL, detail TEXT NOT NULL,
  at INTEGER NOT NULL, times INTEGER NOT NULL DEFAULT 1, released INTEGER NOT NULL DEFAULT 0,
  hash BLOB NOT NULL UNIQUE, body BLOB NOT NULL);
CREATE INDEX quarantine_released ON quarantine(id) WHERE released = 1;
CREATE TABLE log_presence(node BLOB PRIMARY KEY, state BLOB NOT NULL) WITHOUT ROWID;
)sql",
    // Only gateways take this step. It adds the blocks (blocks.h) and the index of their series.
    R"sql(
CREATE TABLE log_blocks(
  id INTEGER PRIMARY KEY AUTOINCREMENT, log INTEGER NOT NULL, state INTEGER NOT NULL,
  first INTEGER, last INTEGER, time_min INTEGER, time_max INTEGER, readings INTEGER,
  unindexed INTEGER, chunks INTEGER, bytes INTEGER, began INTEGER, arrived INTEGER);
CREATE INDEX log_blocks_by_arrival ON log_blocks(arrived) WHERE state = 0;
CREATE INDEX log_blocks_by_entry ON log_blocks(log, first) WHERE state < 3;
CREATE INDEX log_blocks_by_time ON log_blocks(log, time_max) WHERE state < 3;
CREATE INDEX log_blocks_unindexed ON log_blocks(log) WHERE state = 0 AND unindexed > 0;
CREATE INDEX log_blocks_idle ON log_blocks(state, bytes) WHERE state > 0;
CREATE TABLE log_parts(id INTEGER PRIMARY KEY, block INTEGER NOT NULL, body BLOB NOT NULL);
CREATE INDEX log_parts_by_block ON log_parts(block);
CREATE TABLE log_chunks(
  id INTEGER PRIMARY KEY, block INTEGER, series INTEGER, definition INTEGER,
  time_min INTEGER, time_max INTEGER, last INTEGER, readings INTEGER,
  part INTEGER, start INTEGER, size INTEGER, checksum INTEGER, hours BLOB);
CREATE INDEX log_chunks_by_series ON log_chunks(block, series);
CREATE TABLE series_index(
  id INTEGER PRIMARY KEY AUTOINCREMENT, log INTEGER, stream TEXT, last INTEGER, time_max INTEGER,
  checksum INTEGER, tags TEXT, newest BLOB);
CREATE INDEX series_by_log ON series_index(log, stream);
CREATE TABLE series_tags(key INTEGER, series INTEGER, PRIMARY KEY(key, series)) WITHOUT ROWID;
CREATE INDEX segments_by_time ON segments(time_max) WHERE streams <> x'';
CREATE INDEX segments_by_arrival ON segments(id) WHERE streams <> x'';
CREATE INDEX segments_newest ON segments(log, time_max) WHERE streams <> x'';
CREATE INDEX segments_head ON segments(log, first, last) WHERE streams <> x'';
)sql",
};
static_assert(std::ssize(kSteps) == kLogFormat.newest - kLogFormat.oldest + 1);

}  // namespace

std::span<const char* const> schema_steps(bool blocks) {
  return {kSteps, blocks ? std::size(kSteps) : 1};
}

Result<void> check_schema(Connection& db, const std::string& path) {
  DUNLIN_ASSIGN(const std::int64_t version, read_version(db, path, kLogFormat));
  if (version == 0) return {Errc::not_found, path + " has no log yet"};
  return {};
}

}  // namespace dunlin::storage
