#pragma once

#include "common/core/codec/chunk.h"
#include "common/storage/history/history_records.h"
#include "common/storage/sqlite.h"

namespace dunlin::storage {

// Returns whether the file has the tables of history. An agent's file never gets them.
Result<bool> has_history(Connection& db);

// Returns a key of the table `history_tags`. Different arguments may give the same key.
std::int64_t tag_key(std::string_view stream, std::string_view tag, std::string_view value);

// Returns a record like `like` with some readings, which `order` lists by time. Their UTC is their
// time plus `started`; without that, the record keeps the times of `like`.
ChunkRecord record_of(const ChunkRecord& like, const ChunkRows& rows,
                      std::span<const std::uint32_t> order, std::optional<UtcMicros> started);
// Returns the readings of a chunk whose entries are `wanted`; nothing if there are none.
Result<std::optional<ChunkRecord>> select_entries(const ChunkRecord& chunk,
                                                  const IntervalSet& wanted);

// Reads and writes the tables of a gateway's history (docs/internals/history.md). It verifies the
// checksum of all that it reads. It has no state, and the caller makes the transactions.
//
// `log` is a row id of the table `logs`. Errors: those of SQLite, and `corrupt`.
class History {
 public:
  explicit History(Connection& db) : db_(&db) {}
  Connection& db() const { return *db_; }

  // Calls `take` for the records in the first column of a statement. `sql` is one of few texts.
  template <typename Record, typename Take>
  Result<void> for_each(Take&& take, std::string_view sql, const auto&... values) const {
    DUNLIN_ASSIGN(Statement rows, db_->cached(sql));
    rows.with(values...);
    while (true) {
      DUNLIN_ASSIGN(const bool found, step(rows));
      if (!found) return {};
      DUNLIN_ASSIGN(Record record, decode_record<Record>(rows.blob(0)));
      if constexpr (std::is_same_v<Record, Gap>) record.id = rows.integer(1);
      DUNLIN_TRY(take(record));
    }
  }
  template <typename Record>
  Result<std::vector<Record>> select(std::string_view sql, const auto&... values) const {
    std::vector<Record> all;
    const auto take = [&all](Record& record) {
      all.push_back(std::move(record));
      return Result<void>();
    };
    DUNLIN_TRY(for_each<Record>(take, sql, values...));
    return all;
  }

  // ---- series ----

  Result<std::optional<SeriesInfo>> series(std::int64_t id) const;
  Result<std::optional<SeriesInfo>> series(const SeriesKey& key) const;
  Result<std::vector<SeriesInfo>> series_of(const NodeId& node) const;
  Result<void> update(const SeriesInfo& series);
  Result<void> mark_dirty(std::int64_t series, TimeSpan times);
  Result<void> remove(const SeriesInfo& series);  // it must have no chunks

  // ---- chunks ----

  // Selects the chunks of a series that overlap some times, in the order of their last times.
  struct Page {
    std::int64_t series = 0, span_max = 0;  // as in SeriesInfo
    TimeSpan times = kAllTimes;
    bool newest_first = false;
    std::int64_t limit = -1;
    std::optional<std::pair<UtcMicros, std::int64_t>> after = {};  // a last time and an id
  };
  Result<std::vector<ChunkInfo>> next(Page& page) const;  // also moves `after` on
  Result<std::vector<ChunkInfo>> chunks(const SeriesInfo& series, TimeSpan times = kAllTimes) const;
  Result<ChunkRecord> record(const ChunkInfo& chunk) const;

  enum class Derived { patch, hours };  // see codec/chunk.h and series/rollup_codec.h
  Result<Bytes> derived(const ChunkInfo& chunk, Derived what) const;

  // Adds an unresolved chunk, and its series if that is new. If it has points that history did not
  // have before, the caller must also invalidate() the chunks whose points they may replace.
  Result<ChunkInfo> add(const ChunkRecord& chunk);
  Result<void> remove(const ChunkInfo& chunk);
  Result<void> update(const ChunkInfo& chunk);
  // Also replaces what is derived from the chunk, and sets `has_patch` and `has_hours`.
  Result<void> update(ChunkInfo chunk, Bytes patch, Bytes hours);
  // Makes compaction resolve the chunks of some times again. Until then, readers do that.
  Result<void> invalidate(std::int64_t series, TimeSpan times);

  // ---- entries ----

  Result<Coverage> coverage(std::int64_t log) const;
  Result<std::vector<EntryRange>> ranges(std::int64_t log, Interval entries) const;
  Result<EntryClocks> clocks(std::int64_t log, const EntryRange& range) const;
  // Adds a range in place of those that lie within it. Queries no longer read its segments.
  Result<void> add(std::int64_t log, const EntryRange& range, const EntryClocks& clocks);
  // Adds ranges without clocks for those entries that history lacks. A gap must stand for them.
  Result<void> add_absent(std::int64_t log, EntryRange range);
  Result<void> extend_times(std::int64_t log, Interval entries, TimeSpan times);
  // Takes entries out of history with their readings, as if they had never come. Rollups that also
  // count other entries become gaps.
  Result<void> remove_entries(std::int64_t log, const LogId& id, Interval entries);

  // ---- gaps ----

  // Returns the gaps that overlap some times: those of a stream as it was written, or all.
  Result<std::vector<Gap>> gaps(const std::optional<std::string>& stream = {},
                                TimeSpan times = kAllTimes) const;
  Result<std::vector<Gap>> gaps_of_author(const NodeId& node) const;
  // A gap without a `log` joins its neighbour of the same kind, so that they stay few.
  Result<void> add(Gap gap);
  Result<void> remove(const Gap& gap);

 private:
  Result<bool> step(Statement& rows) const;
  Result<void> run(std::string_view sql, const auto&... values) {
    DUNLIN_ASSIGN(Statement statement, db_->cached(sql));
    return statement.with(values...).run();
  }
  Result<std::optional<Gap>> gap_to_join(const Gap& gap) const;
  Result<SeriesInfo> add_series(const SeriesKey& key);
  Result<void> remove_readings(const SeriesInfo& series, const ChunkInfo& chunk, Interval entries);

  Connection* db_;
};

}  // namespace dunlin::storage
