#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>

#include "common/query/query.h"
#include "common/series/catalog.h"

namespace dunlin::query {

// Opens a database read-only and returns one row of statistics per log: its identity, entry range,
// missing, lost and acknowledged entries, size and time span. Returns the errors of Reader::open(),
// or `corrupt` if a log's stored state cannot be decoded.
Result<Table> inspect(const std::string& path);

// Lists the fields that nodes currently declare, in the columns stream, field, type, unit, kind,
// label and states. The metadata of whole streams applies. Leaves out streams whose readings are
// all deleted. Errors as for inspect().
Result<Table> inspect_streams(const std::string& path);
// Does the same with an open database. A non-empty `node`, an id in hex, selects one node.
Result<Table> inspect_streams(Reader& reader, const std::string& node);

// Lists the rows of Metadata, as GET /v1/metadata shows them.
Result<Table> inspect_metadata(Reader& reader);

// Returns whether a correction deletes readings of a schema, so that none may be left.
bool has_deletions(const Catalog::Shape& shape);

// Tells which streams have a reading or a summary left, within one snapshot.
class StreamsLeft {
 public:
  // `context` must outlive this object.
  explicit StreamsLeft(Snapshot& context) : context_(context) {}
  // Once the context has expired, returns true for all further streams. Errors are those of
  // SegmentScan.
  Result<bool> has(const Catalog::Stream& stream);

 private:
  Result<bool> has_unindexed(const Catalog::Stream& stream);
  Result<bool> has_indexed(const Catalog::Stream& stream);

  Snapshot& context_;
  std::map<const Catalog::Stream*, bool> known_;
  std::size_t empty_ = 0;  // how many streams we have searched for unindexed readings in vain
  std::optional<std::set<const Catalog::Stream*>> unindexed_;  // all that have such readings
};

}  // namespace dunlin::query
