#pragma once

#include <functional>
#include <optional>
#include <string>

#include "common/query/catalog.h"

namespace dunlin::query {

// Readings as SQL tables, decoded from stored segments during the query:
//
//   samples(stream, node, name, epoch, seq, row, time, field, value)   a row per reading and field
//   "stream_<name>"(node, name, epoch, seq, row, time, <fields>)       a row per reading
//
// `node` (32 hex digits) and `name` identify the device. `epoch` (16 hex digits) and `seq` locate
// the log entry, and `row` numbers the stream's readings in it from 0. `time` is UTC microseconds.
// It is NULL if the device recorded only its uptime and the time of that boot is still unknown.
// Decimals are REAL, booleans are 0 or 1, and missing values are NULL.
//
// The scan skips whole segments using equality constraints on stream, node, name, epoch, seq and
// time, and range constraints on seq and time. The default order is node, epoch, track, seq, row.

class SummaryReader;

// State shared by a Reader and its virtual tables. Must outlive the SQLite connection.
struct SamplesContext {
  storage::Connection* db = nullptr;
  const Catalog* catalog = nullptr;    // the catalog changes only between SQL statements
  SummaryReader* summaries = nullptr;  // null if the database has no hourly summaries
  bool names = true;                   // whether tables of readings have a `name` column
  std::uint64_t segments_decoded = 0;
  std::optional<Error> failure;   // the error of a failed statement
  std::function<bool()> expired;  // whether the statement has used up its time
};

// Records a virtual table's error and returns the result code to pass to SQLite.
int fail_table(sqlite3_vtab* table, SamplesContext& context, const Error& error);

// Registers the table `samples`, and the function present_definition(node, epoch, id), which says
// whether the catalog has a row of the table `streams`.
Result<void> register_samples(SamplesContext& context);

// Replaces the context's catalog and the tables `stream_<name>`. The former catalog must still
// exist. No statement may be running.
Result<void> use_catalog(SamplesContext& context, const Catalog& catalog);

}  // namespace dunlin::query
