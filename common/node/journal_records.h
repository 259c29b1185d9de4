#pragma once

#include "common/core/replication/io.h"

// Encodes the records of the journal (docs/reference/log_format.md, "The journal"). The decoders
// return `malformed` or `truncated`.
namespace dunlin::node::journal {

// The first byte of a record.
enum class Kind : std::uint8_t { checkpoint = 1, source = 2, rows = 3 };

// Says which rows are still missing if the node's own logs are in a certain state.
struct Checkpoint {
  std::uint64_t logs = 0;     // a fingerprint of that state
  std::uint64_t file = 0;     // MappedRecords::identity()
  std::uint64_t journal = 0;  // Journal::id()
  Seq next_row = 1;           // this row and all later ones are missing, too
  IntervalSet missing = {};
  bool operator==(const Checkpoint&) const = default;
};
Bytes encode(const Checkpoint& checkpoint);
Result<Checkpoint> decode_checkpoint(ByteView record);

// A source record has all that many appends share: the schema, token, import and boot. The record
// is its head followed by a body, which is equal for equal sources.
void put_source_head(Bytes& out, std::uint64_t id);
void put_source_body(Bytes& out, const replication::Append& append, std::uint64_t boot);
Result<std::uint64_t> decode_source_id(ByteView record);
// Returns an append without rows. Its `boot` is set if its times are provisional.
Result<replication::Append> decode_source(ByteView record);

struct RowsHead {
  std::uint64_t source = 0;
  Interval numbers;
};
// Encodes at least one row.
void put_rows(Bytes& out, const RowsHead& head, const Rows& rows);
Result<RowsHead> decode_rows_head(ByteView record);
Result<Rows> decode_rows(ByteView record, std::size_t fields);

// Returns how many rows of a stopped node's journal wait for its next start; 0 after any error.
std::uint64_t count_waiting_rows(const std::string& path);

}  // namespace dunlin::node::journal
