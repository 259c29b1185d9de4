#include "common/query/summary_file.h"

#include <filesystem>

#include "common/storage/schema.h"

namespace dunlin::query {

namespace {

// The schema of summaries.db. Days count from 1970.
//   logs.taken      the entries that are summarised, from encode_intervals()
//   logs.rollbacks  how often the log had been rolled back when they were summarised
//   days.last       the log's last entry with a reading of that day
//   days.hours      the hourly totals, from encode_day()
//   begins.day      readings before this day are not summarised
constexpr const char* kSummaryTables = R"sql(
CREATE TABLE logs(
  id INTEGER PRIMARY KEY, node BLOB NOT NULL, epoch INTEGER NOT NULL, track INTEGER NOT NULL,
  taken BLOB NOT NULL, rollbacks INTEGER NOT NULL, UNIQUE(node, epoch, track));
CREATE TABLE fields(
  id INTEGER PRIMARY KEY, stream TEXT NOT NULL, name TEXT NOT NULL, UNIQUE(stream, name));
CREATE TABLE days(
  log INTEGER NOT NULL, field INTEGER NOT NULL, day INTEGER NOT NULL, last INTEGER NOT NULL,
  hours BLOB NOT NULL,
  PRIMARY KEY(log, field, day)) WITHOUT ROWID;
CREATE TABLE begins(day INTEGER NOT NULL);
)sql";

}  // namespace

std::string summary_file(const std::string& database) {
  return (std::filesystem::path(database).parent_path() / "summaries.db").string();
}

Result<void> prepare_summaries(storage::Connection& db) {
  DUNLIN_ASSIGN(const std::int64_t version, db.query_integer("PRAGMA user_version"));
  DUNLIN_ASSIGN(const std::int64_t application, db.query_integer("PRAGMA application_id"));
  if (version == 0 && application == 0) {
    DUNLIN_ASSIGN(storage::Transaction transaction, storage::Transaction::begin(db));
    DUNLIN_TRY(db.execute(kSummaryTables));
    DUNLIN_TRY(db.execute(("PRAGMA application_id = " + std::to_string(storage::kApplicationId) +
                           "; PRAGMA user_version = " + std::to_string(kSummaryVersion))
                              .c_str()));
    return transaction.commit();
  }
  if (application != storage::kApplicationId) return {Errc::corrupt, "another program's database"};
  if (version != kSummaryVersion)
    return {Errc::unsupported, "version " + std::to_string(version) + " of the summaries"};
  return {};
}

}  // namespace dunlin::query
