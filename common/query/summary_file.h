#pragma once

#include <string>

#include "common/storage/sqlite.h"

namespace dunlin::query {

// The file summaries.db, next to log.db, stores the minimum, maximum, sum and count for each log,
// field and hour. These summaries speed up long-range queries and remain after the readings are
// deleted. They may lag behind the logs; the table `logs` records which entries they cover. See
// docs/reference/log_format.md, "Summaries".
inline constexpr int kSummaryVersion = 1;

// Returns the path of the summaries.db that belongs to a log database.
std::string summary_file(const std::string& database);

// Creates the tables if the file is new. Returns `unsupported` for another format version, or
// `corrupt` if the file is damaged or is not a summary database.
Result<void> prepare_summaries(storage::Connection& db);

}  // namespace dunlin::query
