#pragma once

#include <functional>

#include "gateway/sinks/batch.h"
#include "gateway/sinks/clickhouse/client.h"

namespace dunlin::gateway::clickhouse {

// Times by ClickHouse's clock, in seconds since 1970.
struct Clock {
  std::uint32_t now = 0;
  // When the most recently started server started. Two queries may differ by a second.
  std::uint32_t started = 0;
};

// The table that says which entries ClickHouse holds. A range of entries is stored as two steps: +1
// at its first entry and -1 after its last. ClickHouse sums the steps, so adjacent ranges merge.
// Each write records (claims) only its own entries, so it cannot hide a gap that a restore has
// left.
//
// ClickHouse has no transactions and does not wait for its disk, so a crash may keep a claim and
// lose its readings. A claim therefore carries the time of its write, and becomes void when a
// server restarts. Once it is old enough, settle() makes it permanent.
class Cursors {
 public:
  // Maps each log and time of writing to the claimed entries. Permanent claims have the time 0.
  struct Claim {
    std::map<Seq, std::int64_t> steps;
    IntervalSet entries() const;
  };
  using Claims = std::map<LogId, std::map<std::uint32_t, Claim>>;
  // Adds rows with the cells node, epoch, track, written, seq and step to `claims`.
  static Result<void> parse(const std::vector<Row>& rows, Claims& claims);

  Cursors(Client& client, std::string table, Duration settle);

  // Returns the entries that ClickHouse holds of these logs, or of all logs if `logs` is empty.
  Result<Entries> read(const std::vector<LogId>& logs, const Clock& clock);
  // Claims entries whose readings were inserted between `clock.started` and `clock.now`.
  Result<void> add(const Entries& entries, const Clock& clock);
  Result<void> erase(const Entries& entries);
  // Makes old claims permanent, and removes void ones. Call it about once in each window().
  Result<void> settle(const Clock& clock);
  // Removes all claims that are not yet permanent.
  Result<void> distrust() { return settle({.now = 0, .started = UINT32_MAX}); }
  // Claims within this number of seconds get the same time, so that their ranges merge.
  std::uint32_t window() const { return std::max(settle_ / 2, 1U); }

 private:
  using OnPage = std::function<Result<void>(Claims&)>;
  // Reads the table in pages, for the nodes of these logs, or for all nodes if `logs` is empty.
  // A node's rows never span two pages. Stops at the first error.
  Result<void> load(const std::vector<LogId>& logs, const OnPage& on_page);
  Result<void> insert(const Claims& changes);

  Client& client_;
  const std::string table_;
  const std::uint32_t settle_;  // seconds
};

// Returns the log whose node, epoch and track are the first three cells of a row.
Result<LogId> log_of(const Row& row);

}  // namespace dunlin::gateway::clickhouse
