#pragma once

#include <unordered_map>

#include "common/series/chunk.h"
#include "common/series/correction_sql.h"
#include "common/series/segment_rows.h"

namespace dunlin::query {

// What all Correctors of one catalog have found out.
struct CorrectionCache {
  CorrectionSql sql;
  // The clocks of some entries of each log, in microseconds, sorted by entry.
  using Clocks = std::vector<std::pair<Seq, UtcMicros>>;
  std::unordered_map<std::int64_t, Clocks> clocks;
  std::unordered_map<std::string, std::shared_ptr<const SeriesCorrections>> series;
};

struct SummaryHead;

// The rollups of one series (rollup_codec.h).
struct TaggedHours {
  Tags tags;
  Bytes hours;
};

// Returns a hash of the corrections, revocations and replacements that may change a chunk's
// readings, or 0 if there are none.
storage::Stamp stamp_of(const Chunk& chunk);
// Returns the logical clock before which a correction covers the entries of a log.
UtcMicros clock_for(const Correction& correction, const Catalog::Log& log);
// Returns a logical clock in microseconds, with its counter in place of the last three digits.
inline UtcMicros micros_of(Hlc clock) {
  return static_cast<UtcMicros>(clock.millis()) * 1000 + std::min<int>(clock.counter(), 999);
}

// Returns whether the devices and the entries of a correction include any of a log.
bool selects_log(const Correction& correction, const Catalog::Log& log);

// Applies the corrections of a catalog to decoded readings, to the index of series and to
// summaries (docs/internals/corrections.md). Resolver uses it below all scans.
//
// All Correctors of one catalog must run on one thread. Errors: those of SQLite, `corrupt`, and
// `invalid_argument` if a correction cannot be evaluated.
class Corrector {
 public:
  using Step = Catalog::Step;

  // The arguments must outlive the object. `sql` is for corrections that the catalog does not own.
  Corrector(storage::Connection& db, const Catalog& catalog, CorrectionSql* sql = nullptr)
      : db_(db), catalog_(catalog), sql_(sql) {}

  // ---- decoded readings ----

  // Returns whether corrections may change the wanted readings in some entries of a log.
  Result<bool> touches(const Catalog::Log& log, Interval entries, const WantedFields& wanted = {});
  // Corrects readings that were decoded with WantedFields::corrected, or with all columns.
  // Applies all corrections, or `only` one.
  Result<void> apply(const Catalog::Log& log, SegmentRows& rows, const Correction* only = nullptr);
  // Returns whether a correction of a schema was made after an entry.
  Result<bool> covers(const Correction& correction, const Catalog::Log& log,
                      const Catalog::Shape& shape, Seq seq);
  Result<UtcMicros> clock_of(const Catalog::Log& log, Seq seq);  // see micros_of()

  // ---- series ----

  // `log` is any log of the series' author, `shape` any schema of its stream, and `tags` are JSON.
  Result<std::shared_ptr<const SeriesCorrections>> series(const Catalog::Log& log,
                                                          const Catalog::Shape& shape,
                                                          std::string_view tags);

  // ---- chunks of which only rollups remain ----

  using Hours = std::map<UtcMicros, std::map<std::size_t, Totals>>;  // by hour and field
  static Result<Hours> hours_in(const Chunk& chunk, ByteView bytes);
  // Returns the rollups of a record for each series that corrections make of it.
  Result<std::vector<TaggedHours>> rollups(const Chunk& chunk, storage::ChunkRecord record);

  // ---- previews ----

  // These functions count what a further step would select. They ignore when it was written.
  Result<std::size_t> count(const Step& step, const Catalog::Log& log,
                            const SegmentRows::Part& part);
  Result<std::size_t> count_hours(const Step& step, const Chunk& chunk, const TaggedHours& rollups);
  // Returns the newest entry of a log that the database has, with its clock; {0, 0} if it has none.
  Result<std::pair<Seq, UtcMicros>> newest_entry(const Catalog::Log& log);

 private:
  enum class Reach { none, some, all };
  using TakeRow = std::function<void(std::size_t row, const std::vector<Value>& values)>;

  Result<CorrectionCache::Clocks> read_clocks(const Catalog::Log& log, Interval entries);
  Result<bool> probe(const Catalog::Log& log, Seq low, Seq high, UtcMicros clock);
  Result<Seq> last_covered(const Correction& correction, const Catalog::Log& log, Interval entries);
  Result<Reach> reach_in_log(const Correction& correction, const Catalog::Log& log,
                             Interval entries);
  Result<bool> selects_series(const Step& step, const Catalog::Log& log, const Tags& tags);
  Result<bool> selects_tags(const Correction& correction, const Catalog::Log& log,
                            const Tags& tags);
  Result<bool> selects_hour(const Step& step, const Chunk& chunk, const Tags& tags,
                            const Hours::value_type& hour);
  Result<void> select(const Step& step, const Catalog::Log& log, const SegmentRows::Part& part,
                      Seq last, const TakeRow& take);
  Result<void> apply(const Step& step, const Catalog::Log& log, const SegmentRows::Columns& columns,
                     Interval entries, SegmentRows& rows);
  Result<CorrectionSql::Compiled*> compiled(const Correction& correction);
  // These functions correct the summaries of withheld readings. `covered` says whether the summary
  // was written before the correction. `cell` returns the values of a field of the summary.
  Result<Reach> reach_in_period(const Step& step, const Catalog::Log& log, const Tags& tags,
                                const SummaryHead& head, bool covered,
                                const std::function<Totals(int place)>& cell);
  Result<void> apply_to_summaries(const Step& step, const Catalog::Log& log,
                                  const SegmentRows::Columns& columns, Interval entries,
                                  SegmentRows& rows);
  Result<void> correct_hour_of_summaries(const Step& step, const Chunk& chunk, Tags& tags,
                                         Hours::value_type& hour);

  storage::Connection& db_;
  const Catalog& catalog_;
  CorrectionSql* sql_;
};

}  // namespace dunlin::query
