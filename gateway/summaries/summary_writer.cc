#include "gateway/summaries/summary_writer.h"

#include <algorithm>

#include "common/codec/log_state_codec.h"
#include "common/log/limits.h"
#include "common/query/summary_file.h"
#include "common/storage/row_values.h"
#include "common/storage/set_aside.h"

namespace dunlin::query {

namespace {

// The writer buffers at most this many daily summaries, about 2 MB, before it stores them.
constexpr std::size_t kDaysInMemoryMax = 1024;
constexpr std::int64_t kSummaryShare = 20;  // summaries may take 1/20 of the log database's size
constexpr std::int64_t kNoDay = std::numeric_limits<std::int64_t>::min();

Result<storage::Connection> open_summaries(const std::string& path) {
  DUNLIN_ASSIGN(storage::Connection db,
                storage::Connection::open(path, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE));
  // Commits need not be durable. If a crash loses a transaction, it also loses the record that its
  // log entries were summarised, so they are summarised again.
  DUNLIN_TRY(db.query_text("PRAGMA journal_mode = WAL"));
  DUNLIN_TRY(
      db.execute("PRAGMA synchronous = NORMAL; PRAGMA cache_size = -1000;"
                 " PRAGMA journal_size_limit = 4194304; PRAGMA secure_delete = OFF"));
  DUNLIN_TRY(prepare_summaries(db));
  return db;
}

}  // namespace

Result<SummaryWriter> SummaryWriter::open(const std::string& database) {
  Result<SummaryWriter> writer = open_file(database);
  if (writer.ok() || writer.error().code != Errc::corrupt) return writer;
  DUNLIN_ASSIGN(std::string renamed,
                storage::set_aside(summary_file(database), storage::Keep::first_and_last));
  writer = open_file(database);
  if (writer.ok()) writer->damaged_file_ = std::move(renamed);
  return writer;
}

Result<SummaryWriter> SummaryWriter::open_file(const std::string& database) {
  DUNLIN_ASSIGN(storage::Connection db, open_summaries(summary_file(database)));
  SummaryWriter writer(std::move(db), database);
  DUNLIN_TRY(writer.prepare());
  return writer;
}

Result<void> SummaryWriter::prepare() {
  DUNLIN_ASSIGN(select_log_, db_.prepare("SELECT id, taken, rollbacks FROM logs"
                                         " WHERE node = ?1 AND epoch = ?2 AND track = ?3"));
  DUNLIN_ASSIGN(upsert_log_,
                db_.prepare("INSERT INTO logs(node, epoch, track, taken, rollbacks)"
                            " VALUES(?1, ?2, ?3, ?4, ?5) ON CONFLICT DO UPDATE SET"
                            " taken = excluded.taken, rollbacks = excluded.rollbacks"));
  DUNLIN_ASSIGN(select_field_,
                db_.prepare("SELECT id FROM fields WHERE stream = ?1 AND name = ?2"));
  DUNLIN_ASSIGN(insert_field_, db_.prepare("INSERT INTO fields(stream, name) VALUES(?1, ?2)"));
  DUNLIN_ASSIGN(select_day_, db_.prepare("SELECT last, hours FROM days"
                                         " WHERE log = ?1 AND field = ?2 AND day = ?3"));
  DUNLIN_ASSIGN(upsert_day_, db_.prepare("INSERT OR REPLACE INTO days VALUES(?1, ?2, ?3, ?4, ?5)"));
  DUNLIN_ASSIGN(begins_, db_.query_integer("SELECT ifnull(max(day), " + std::to_string(kNoDay + 1) +
                                           " - 1) FROM begins"));
  return {};
}

Result<void> SummaryWriter::update(const std::stop_token& stop) {
  if (!follower_) {
    DUNLIN_ASSIGN(follower_, Follower::open(database_));
  }
  const Result<void> updated = add_changed_logs(stop);
  if (updated.ok() && !stop.stop_requested()) return {};
  follower_->rescan();
  fields_.clear();  // cached field ids may come from a transaction that was rolled back
  days_.clear();
  // Find out whether the damage is in summaries.db or in the log database.
  if (!updated.ok() && updated.error().code == Errc::corrupt) {
    const Result<std::string> verdict = db_.query_text("PRAGMA quick_check(1)");
    damaged_ = damaged_ || !verdict.ok() || *verdict != "ok";
  }
  // The next open() creates a new file.
  if (damaged_)
    DUNLIN_TRY(storage::set_aside(summary_file(database_), storage::Keep::first_and_last));
  return updated;
}

Result<void> SummaryWriter::add_changed_logs(const std::stop_token& stop) {
  const std::uint64_t version = follower_->catalog_version();
  DUNLIN_ASSIGN(std::vector<FollowedLog> changed, follower_->poll());
  // Entries of an unchanged log may have waited for a stream definition or a boot time.
  if (version != follower_->catalog_version()) {
    follower_->rescan();
    DUNLIN_ASSIGN(changed, follower_->poll());
  }
  for (const FollowedLog& log : changed) {
    if (stop.stop_requested()) return {};
    DUNLIN_ASSIGN(const auto catalog, follower_->catalog());
    if (const Catalog::Log* known = catalog->find(log.log)) DUNLIN_TRY(add_log(log, *known, stop));
  }
  return {};
}

// Adds all new entries of a log in one transaction, so readers never see half-rebuilt summaries.
Result<void> SummaryWriter::add_log(const FollowedLog& log, const Catalog::Log& known,
                                    const std::stop_token& stop) {
  DUNLIN_ASSIGN(storage::Transaction transaction, storage::Transaction::begin(db_));
  DUNLIN_ASSIGN(Cursor cursor, cursor_of(log.log));
  const IntervalSet before = cursor.feed.taken;
  Seq valid = log.last;
  const bool rolled_back = cursor.feed.rollbacks != log.rollbacks.times;
  if (rolled_back) valid = std::min(valid, log.rollbacks.kept);
  if (before.last().value_or(0) > valid) DUNLIN_TRY(roll_back(cursor, valid));
  cursor.feed.rollbacks = log.rollbacks.times;
  const std::size_t now_known = known.boots->size() + known.definitions->size();
  Waiting& waiting = waiting_[log.id];
  if (rolled_back || waiting.known != now_known) waiting = {now_known, {}};
  DUNLIN_TRY(add_new_entries(log, known, cursor, stop));
  if (stop.stop_requested() || (!rolled_back && cursor.feed.taken == before)) return {};
  DUNLIN_TRY(write_days(cursor));
  DUNLIN_TRY(write_cursor(log.log, cursor));
  return transaction.commit();
}

Result<void> SummaryWriter::add_new_entries(const FollowedLog& log, const Catalog::Log& known,
                                            Cursor& cursor, const std::stop_token& stop) {
  Waiting& waiting = waiting_[log.id];
  IntervalSet seen = waiting.entries;
  if (cursor.redone.empty()) seen.insert(cursor.feed.taken);
  while (!stop.stop_requested()) {  // an interrupted log is summarised again at the next start
    DUNLIN_ASSIGN(const std::optional<FollowedSegment> segment, follower_->next(log, seen));
    if (!segment) break;
    DUNLIN_ASSIGN(const IntervalSet added, add_segment(*segment, known, cursor));
    cursor.feed.taken.insert(added);
    seen.insert(segment->fresh);
    IntervalSet left = segment->fresh;
    left.erase(added);
    waiting.entries.insert(left);
  }
  return {};
}

Result<SummaryWriter::Cursor> SummaryWriter::cursor_of(const LogId& log) {
  Cursor cursor;
  for (const bool again : {false, true}) {
    DUNLIN_ASSIGN(const bool found, select_log_.with(log).step());
    if (found) break;
    if (again) return Error{Errc::corrupt, "the summaries lost a log"};
    DUNLIN_TRY(write_cursor(log, cursor));
  }
  cursor.id = select_log_.integer(0);
  CborReader reader(select_log_.blob(1));
  const Result<IntervalSet> taken = decode_intervals(reader);
  cursor.feed.rollbacks = storage::loaded(select_log_.integer(2));
  select_log_.reset();
  if (!taken.ok()) {
    damaged_ = true;
    return storage::as_corrupt(taken.error());
  }
  cursor.feed.taken = *taken;
  return cursor;
}

Result<void> SummaryWriter::write_cursor(const LogId& log, const Cursor& cursor) {
  Bytes taken;
  CborWriter writer(taken);
  encode_intervals(writer, cursor.feed.taken);
  return upsert_log_.run(log, taken, cursor.feed.rollbacks);
}

// Removes the log entries after `last` from the summaries by deleting every day that they
// contributed to. The writer then rebuilds those days from the remaining readings.
Result<void> SummaryWriter::roll_back(Cursor& cursor, Seq last) {
  cursor.feed.taken.erase({last + 1, kSeqMax});
  cursor.before = cursor.feed.taken;
  DUNLIN_ASSIGN(storage::Statement clear,
                db_.prepare("DELETE FROM days WHERE log = ?1 AND last > ?2 RETURNING field, day",
                            cursor.id, last));
  DUNLIN_FOR_EACH_ROW(clear) {
    cursor.redone.insert({clear.integer(0), clear.integer(1)});
  }
  return {};
}

// Summarises a segment's new entries and returns their sequence numbers. Skips entries without a
// UTC time. Skips the whole segment if it is corrupt or a stream definition is missing.
Result<IntervalSet> SummaryWriter::add_segment(const FollowedSegment& segment,
                                               const Catalog::Log& log, const Cursor& cursor) {
  const Result<void> decoded =
      rows_.decode(segment.body, log, segment.interval.first, segment.interval.last, {});
  // Skip a damaged segment. Queries and the background integrity check report the damage.
  if (!decoded.ok()) return IntervalSet();
  std::uint64_t readings = 0;
  IntervalSet added = segment.fresh;
  for (const SegmentRows::Part& part : rows_.parts()) {
    readings += part.end - part.begin;
    if (!part.started) added.erase({part.seq, part.seq});
  }
  if (readings != segment.readings) return IntervalSet();
  for (const SegmentRows::Part& part : rows_.parts()) {
    if (added.contains(part.seq)) DUNLIN_TRY(add_part(part, cursor));
  }
  return added;
}

// Adds a batch of readings to the hourly totals.
Result<void> SummaryWriter::add_part(const SegmentRows::Part& part, const Cursor& cursor) {
  const SegmentRows::Columns& columns = *part.columns;
  const Catalog::Shape& shape = *columns.shape;
  const bool known = cursor.before.contains(part.seq);
  const std::size_t fields = std::min(columns.fields.size(), shape.fields.size());
  for (std::size_t begin = part.begin, end = begin; begin < part.end; begin = end) {
    const std::optional<UtcMicros> time = part.time(begin);
    end = begin + 1;
    if (!time) continue;
    const std::int64_t day = day_of(*time);
    const auto hour = static_cast<std::size_t>((*time - day * kDayMicros) / kHourMicros);
    const UtcMicros low = day * kDayMicros + static_cast<std::int64_t>(hour) * kHourMicros;
    for (; end < part.end; ++end) {
      const std::optional<UtcMicros> next = part.time(end);
      if (!next || *next < low || *next - low >= kHourMicros) break;
    }
    if (day < begins_) continue;
    for (std::size_t i = 0; i < fields; ++i) {
      Totals totals;
      totals.add(columns.fields[i], shape.fields[i], begin, end);
      if (totals.count == 0) continue;
      DUNLIN_ASSIGN(const std::int64_t field, field_id(shape.stream->name, shape.fields[i].name));
      if (known && !cursor.redone.contains({field, day})) continue;
      Addition& addition = days_[{field, day}];
      addition.hours[hour].add(totals);
      addition.last = std::max(addition.last, part.seq);
    }
    // Flush to bound memory use: in imported data, every reading may fall on a different day.
    if (days_.size() >= kDaysInMemoryMax) DUNLIN_TRY(write_days(cursor));
  }
  return {};
}

Result<std::int64_t> SummaryWriter::field_id(const std::string& stream, const std::string& name) {
  const auto [known, added] = fields_.try_emplace({stream, name}, 0);
  if (!added) return known->second;
  select_field_.with(stream, name);
  const Result<bool> found = select_field_.step();
  if (found.ok() && *found) {
    known->second = select_field_.integer(0);
    select_field_.reset();
    return known->second;
  }
  insert_field_.with(stream, name);
  const Result<void> inserted = found.ok() ? insert_field_.run() : found.error();
  if (!inserted.ok()) {
    fields_.erase(known);
    return inserted.error();
  }
  return known->second = sqlite3_last_insert_rowid(db_.raw());
}

Result<void> SummaryWriter::write_days(const Cursor& cursor) {
  for (auto& [key, addition] : days_) {
    DUNLIN_ASSIGN(const bool found, select_day_.with(cursor.id, key.field, key.day).step());
    if (found) {
      const Result<DayTotals> known = decode_day(select_day_.blob(1));
      addition.last = std::max(addition.last, storage::loaded(select_day_.integer(0)));
      select_day_.reset();
      if (!known.ok()) {
        damaged_ = true;
        return storage::as_corrupt(known.error());
      }
      for (std::size_t hour = 0; hour < known->size(); ++hour)
        addition.hours[hour].add((*known)[hour]);
    }
    const Bytes hours = encode_day(addition.hours);
    DUNLIN_TRY(upsert_day_.run(cursor.id, key.field, key.day, addition.last, hours));
  }
  days_.clear();
  return {};
}

Result<void> SummaryWriter::trim(std::int64_t bytes_min) {
  if (!follower_) return {};
  DUNLIN_ASSIGN(const std::int64_t log_bytes,
                follower_->db().query_integer("SELECT ifnull(sum(bytes), 0) FROM logs"));
  const std::int64_t bytes_max = std::max(log_bytes / kSummaryShare, bytes_min);
  DUNLIN_ASSIGN(const std::int64_t bytes,
                db_.query_integer("SELECT (page_count - freelist_count) * page_size FROM"
                                  " pragma_page_count, pragma_freelist_count, pragma_page_size"));
  if (bytes <= bytes_max) return {};
  // Add up the row sizes, because the page count overstates the size after deletions. Delete down
  // to seven eighths of the limit, so that trimming is rare.
  DUNLIN_ASSIGN(std::int64_t rows_bytes,
                db_.query_integer("SELECT sum(length(hours) + 16) FROM days"));
  DUNLIN_ASSIGN(
      storage::Statement select,
      db_.prepare("SELECT day, sum(length(hours) + 16) FROM days GROUP BY day ORDER BY day"));
  std::int64_t begins = begins_;
  while (rows_bytes > bytes_max - bytes_max / 8) {
    DUNLIN_ASSIGN(const bool more, select.step());
    if (!more) break;
    begins = select.integer(0) + 1;
    rows_bytes -= select.integer(1);
  }
  select.reset();
  DUNLIN_ASSIGN(storage::Transaction transaction, storage::Transaction::begin(db_));
  DUNLIN_TRY(db_.run("DELETE FROM days WHERE day < ?1", begins));
  DUNLIN_TRY(db_.execute("DELETE FROM begins"));
  DUNLIN_TRY(db_.run("INSERT INTO begins VALUES(?1)", begins));
  DUNLIN_TRY(transaction.commit());
  begins_ = begins;
  return db_.execute("VACUUM");
}

}  // namespace dunlin::query
