#pragma once

#include <string>

#include "common/query/catalog.h"
#include "common/query/query.h"

namespace dunlin::query {

// Opens a database read-only and returns one row of statistics per log: its identity, entry range,
// missing, lost and acknowledged entries, size and time span. Returns the errors of Reader::open(),
// or `corrupt` if a log's stored state cannot be decoded.
Result<Table> inspect(const std::string& path);

// Lists the fields that nodes currently declare, in the columns stream, field, type and unit.
// Leaves out streams whose readings are all deleted. Errors as for inspect().
Result<Table> inspect_streams(const std::string& path);
// Does the same with an open database. A non-empty `node`, an id in hex, selects one node.
Result<Table> inspect_streams(Reader& reader, const std::string& node);

// Returns whether a correction deletes readings of a schema, so that none may be left.
bool has_deletions(const Catalog::Shape& shape);
// Returns whether a stream has a reading or a summary. Errors are those of SegmentScan.
Result<bool> has_readings(SamplesContext& context, const Catalog::Stream& stream);

}  // namespace dunlin::query
