#pragma once

#include <string>

#include "common/query/query.h"

namespace dunlin::query {

// Returns one row for each log: node, name, epoch, track, first and last entry, missing, lost and
// acked entries, readings, bytes, and the UTC of the oldest and newest reading (ISO 8601). Opens
// the file read-only. Errors as for Reader::open; `corrupt` when a version vector cannot be
// decoded.
Result<Table> inspect(const std::string& path);

// Returns the fields of each stream's latest version on any node: stream, field, type and unit.
// Errors as for inspect().
Result<Table> inspect_streams(const std::string& path);

}  // namespace dunlin::query
