#pragma once

#include <deque>
#include <map>
#include <memory>

#include "common/table/access.h"
#include "common/table/store.h"

namespace dunlin::table {

// Builds a restatement: changes that repeat all writes of a node's log that are still in effect.
// These are cells with their old stamps, totals of counters, and deleted rows. Works in short
// steps, and the tables may change between them. An outdated restated cell loses against the newer
// write.
class Restatement {
 public:
  Restatement(Store& store, const Author& self);
  ~Restatement();

  // Reads up to 2,000 rows. Returns the next operation, or nothing if none is full yet.
  Result<std::optional<UnknownOp>> step();
  bool done() const { return read_all_ && ready_.empty(); }

 private:
  class Builder;
  Builder& builder_of(const LogId& log);
  Result<void> add_definitions();
  Result<void> read_rows();
  Result<void> add_row(RowState& state, std::uint32_t log);

  Store& store_;
  const Author self_;
  std::map<LogId, std::unique_ptr<Builder>> builders_;  // of the own log and its MovedTotals
  std::deque<UnknownOp> ready_;
  std::uint32_t table_ = 0;  // with `key_`: the row that was read last
  Bytes key_;
  bool begun_ = false, read_all_ = false;
};

}  // namespace dunlin::table
