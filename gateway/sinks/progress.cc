#include "gateway/sinks/progress.h"

#include "common/base/telemetry/log.h"
#include "common/base/time/wall_clock.h"
#include "common/core/codec/log_state_codec.h"
#include "common/storage/file_version.h"
#include "common/storage/meta.h"
#include "common/storage/repair/set_aside.h"
#include "common/storage/row_values.h"

namespace dunlin::gateway {

namespace {

// The column `entries` holds these sets, one after the other.
constexpr IntervalSet Progress::* kSavedSets[] = {
    &Progress::taken,    &Progress::skipped, &Progress::replayed, &Progress::to_erase,
    &Progress::replaced, &Progress::lost,    &Progress::partial};
// These may follow.
constexpr RefusedReadings Progress::* kSavedRefusals[] = {&Progress::refused, &Progress::objected};

constexpr char kProgressSchema[] =
    "CREATE TABLE logs(node BLOB, epoch INTEGER, track INTEGER, rollbacks INTEGER, entries BLOB,"
    " PRIMARY KEY(node, epoch, track)) WITHOUT ROWID;"
    "CREATE TABLE meta(key TEXT PRIMARY KEY, value NOT NULL) WITHOUT ROWID;"
    "CREATE TABLE charges(stream TEXT, kind INTEGER, name TEXT, node BLOB,"
    " PRIMARY KEY(stream, kind, name)) WITHOUT ROWID";

}  // namespace

IntervalSet without(IntervalSet a, const IntervalSet& b) {
  if (!b.empty()) a.erase(b);
  return a;
}

IntervalSet both(IntervalSet a, const IntervalSet& b) {
  a.erase(without(a, b));
  return a;
}

Result<ProgressFile> ProgressFile::open(const std::string& path, ProgressByLog& progress) {
  Result<ProgressFile> file = open_once(path, progress);
  if (file.ok() || file.error().code != Errc::corrupt) return file;
  DUNLIN_ASSIGN(const std::string kept, storage::set_aside(path, storage::Keep::first_and_last));
  telemetry::error("sink_progress_damaged",
                   {{"error", file.error().message()}, {"set_aside", kept}});
  progress.clear();
  return open_once(path, progress);
}

Result<ProgressFile> ProgressFile::open_once(const std::string& path, ProgressByLog& progress) {
  DUNLIN_ASSIGN(auto db,
                storage::Connection::open(path, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE));
  DUNLIN_TRY(db.execute("PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL"));
  DUNLIN_ASSIGN(const std::int64_t version,
                storage::read_version(db, path, storage::kProgressFormat));
  ProgressFile file(std::move(db));
  if (version != 0) {
    DUNLIN_ASSIGN(progress, file.read_rows());
    return file;
  }
  DUNLIN_ASSIGN(auto transaction, storage::Transaction::begin(file.db_));
  DUNLIN_TRY(file.db_.execute(kProgressSchema));
  DUNLIN_TRY(
      storage::write_version(file.db_, storage::kProgressFormat, storage::kProgressFormat.newest));
  DUNLIN_TRY(file.set_time("added", utc_now()));
  DUNLIN_TRY(file.write_rows(progress));
  DUNLIN_TRY(transaction.commit());
  return file;
}

Result<void> ProgressFile::save(const ProgressByLog& changed) {
  DUNLIN_ASSIGN(auto transaction, storage::Transaction::begin(db_));
  DUNLIN_TRY(write_rows(changed));
  return transaction.commit();
}

Result<std::vector<Quota::Charge>> ProgressFile::charges() {
  DUNLIN_ASSIGN(auto select,
                db_.prepare("SELECT stream, kind, name, lower(hex(node)) FROM charges"));
  std::vector<Quota::Charge> charges;
  while (true) {
    DUNLIN_ASSIGN(const bool more, select.step());
    if (!more) return charges;
    DUNLIN_ASSIGN(const NodeId node, NodeId::from_string(select.text(3)));
    charges.push_back({{std::string(select.text(0)), static_cast<Quota::Kind>(select.integer(1)),
                        std::string(select.text(2))},
                       node});
  }
}

Result<void> ProgressFile::add_charges(const std::vector<Quota::Charge>& charges) {
  DUNLIN_ASSIGN(auto transaction, storage::Transaction::begin(db_));
  DUNLIN_ASSIGN(auto insert, db_.prepare("REPLACE INTO charges VALUES(?, ?, ?, ?)"));
  for (const auto& [object, node] : charges) {
    insert.bind(1, std::string_view(object.stream)).bind(2, static_cast<std::int64_t>(object.kind));
    DUNLIN_TRY(insert.bind(3, std::string_view(object.name)).bind(4, ByteView(node.bytes)).run());
  }
  return transaction.commit();
}

Result<UtcMicros> ProgressFile::time(std::string_view name) {
  DUNLIN_ASSIGN(const std::uint64_t time, storage::read_meta_number(db_, name));
  return static_cast<UtcMicros>(time);
}

Result<void> ProgressFile::set_time(std::string_view name, UtcMicros time) {
  return storage::write_meta(db_, name, std::to_string(time));
}

Result<std::string> ProgressFile::text(std::string_view name) {
  return storage::read_meta(db_, name);
}

Result<void> ProgressFile::set_text(std::string_view name, std::string_view value) {
  return storage::write_meta(db_, name, value);
}

Result<void> ProgressFile::write_rows(const ProgressByLog& changed) {
  DUNLIN_ASSIGN(auto replace, db_.prepare("REPLACE INTO logs VALUES(?, ?, ?, ?, ?)"));
  for (const auto& [log, progress] : changed) {
    Bytes entries;
    CborWriter writer(entries);
    for (const auto set : kSavedSets) encode_intervals(writer, progress.*set);
    if (progress.refused.readings > 0 || progress.objected.readings > 0) {
      for (const auto refusals : kSavedRefusals) {
        encode_intervals(writer, (progress.*refusals).entries);
        writer.uint((progress.*refusals).readings);
      }
    }
    replace.bind(1, ByteView(log.node.bytes)).bind(2, storage::stored(log.epoch.value));
    replace.bind(3, storage::stored(log.track.value)).bind(4, storage::stored(progress.rollbacks));
    DUNLIN_TRY(replace.bind(5, ByteView(entries)).run());
  }
  return {};
}

Result<ProgressByLog> ProgressFile::read_rows() {
  DUNLIN_ASSIGN(auto select,
                db_.prepare("SELECT node, epoch, track, rollbacks, entries FROM logs"));
  ProgressByLog all;
  while (true) {
    DUNLIN_ASSIGN(const bool more, select.step());
    if (!more) return all;
    DUNLIN_ASSIGN(const LogId log, storage::read_log_id(select, 0));
    Progress& progress = all[log];
    progress.rollbacks = storage::loaded(select.integer(3));
    CborReader reader(select.blob(4));
    for (const auto set : kSavedSets) {
      Result<IntervalSet> entries = decode_intervals(reader);
      if (!entries.ok()) return storage::as_corrupt(entries.error());
      progress.*set = *std::move(entries);
    }
    for (const auto refusals : kSavedRefusals) {
      if (reader.finish().ok()) break;
      const Result<IntervalSet> entries = decode_intervals(reader);
      const Result<std::uint64_t> readings = entries.ok() ? reader.uint() : entries.error();
      if (!readings.ok()) return storage::as_corrupt(readings.error());
      progress.*refusals = {*readings, *entries};
    }
  }
}

}  // namespace dunlin::gateway
