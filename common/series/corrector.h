#pragma once

#include <unordered_map>

#include "common/series/chunk_index.h"
#include "common/series/correction_sql.h"

namespace dunlin::query {

// What all Correctors of one catalog have found out.
struct CorrectionCache {
  CorrectionSql sql;
  // The clocks of some entries of each log, in microseconds, sorted by entry.
  using Clocks = std::vector<std::pair<Seq, UtcMicros>>;
  std::unordered_map<std::int64_t, Clocks> clocks;
};

struct SummaryHead;

// Returns whether the devices and the entries of a correction include any of a log.
bool selects_log(const Correction& correction, const Catalog::Log& log);

// Applies the corrections of a catalog to decoded readings, to the index of series and to
// summaries (docs/internals/corrections.md). ChunkIndex uses it below all scans.
//
// All Correctors of one catalog must run on one thread. Errors: those of SQLite, `corrupt`, and
// `invalid_argument` if a correction cannot be evaluated.
class Corrector {
 public:
  using Step = Catalog::Step;
  using Chunk = ChunkIndex::Chunk;

  // The arguments must outlive the object. `sql` is for corrections that the catalog does not own.
  Corrector(storage::Connection& db, const Catalog& catalog, CorrectionSql* sql = nullptr)
      : db_(db), catalog_(catalog), sql_(sql) {}

  // ---- decoded readings ----

  // Returns whether corrections may change the wanted readings in some entries of a log.
  Result<bool> touches(const Catalog::Log& log, Interval entries, const WantedFields& wanted = {});
  // Corrects readings that were decoded with WantedFields::corrected, or with all columns.
  Result<void> apply(const Catalog::Log& log, SegmentRows& rows);
  // Returns a number that differs for two writes of a point if a correction of its series came
  // between them. `tags` are those that the point was written with.
  Result<std::size_t> generation(const Catalog::Log& log, const Catalog::Shape& shape, Seq seq,
                                 UtcMicros time, const Tags& tags);

  // ---- indexed series and their chunks ----

  struct Series {
    Tags tags;                       // as they were written
    std::vector<std::size_t> steps;  // the places of the shapes' steps that may select the series
    std::vector<Tags> outcomes;      // the tags that its readings may have in the end; never empty
  };
  // `shape` is any schema of the series' stream. The result is valid until the next call. `tags`
  // spares a lookup.
  Result<const Series*> series(const Catalog::Log& log, const Catalog::Shape& shape,
                               std::int64_t id, std::string_view tags = {});

  // What the corrections do to some readings of one series.
  struct Verdict {
    bool touched = false;  // something may change
    bool mixed = false;    // only decoding tells what; the next members are then meaningless
    bool gone = false;
    Tags tags = {};  // of all the readings, if `touched`
  };
  // Uses the chunk's `hours`, if it has any. A chunk without `id` stands for a whole series.
  Result<Verdict> verdict(const Chunk& chunk);
  // Returns whether the newest values that the index has of a series (rollup_codec.h) are still
  // right.
  Result<bool> keeps_newest(const Catalog::Log& log, std::int64_t series, ByteView newest,
                            UtcMicros time_max);

  // ---- chunks of which only summaries remain ----

  using Hours = std::map<UtcMicros, std::map<std::size_t, Totals>>;  // by hour and field
  static Result<Hours> hours_in(const Chunk& chunk);
  // Removes the hours that corrections make wrong, and those whose tags are not `only`.
  Result<void> correct_hours(Chunk& chunk, const Tags* only);
  // Returns the rows of the table `meta` that let these functions work once retention has deleted
  // a log's entries. The first says where in the log the corrections end. The second says which of
  // them the summaries of a block already follow.
  using Note = std::pair<std::string, std::string>;
  Result<std::optional<Note>> note_clocks(const Catalog::Log& log);  // nothing if it is up to date
  static Note note_block(std::int64_t block, const Catalog::Log& log, UtcMicros time_min,
                         UtcMicros time_max);
  static std::string note_key(std::int64_t block);

  // ---- previews ----

  // These functions count what a further step would select. They ignore when it was written.
  Result<std::size_t> count(const Step& step, const Catalog::Log& log,
                            const SegmentRows::Part& part);
  Result<std::size_t> count_hours(const Step& step, const Chunk& chunk, const Tags& tags);
  // Returns the newest entry of a log that the database has, with its clock; {0, 0} if it has none.
  Result<std::pair<Seq, UtcMicros>> newest_entry(const Catalog::Log& log);

 private:
  enum class Reach { none, some, all };
  using TakeRow = std::function<void(std::size_t row, const std::vector<Value>& values)>;

  Result<CorrectionCache::Clocks*> clocks_of(const Catalog::Log& log);
  Result<bool> probe(const Catalog::Log& log, Seq low, Seq high, UtcMicros clock);
  Result<Seq> last_covered(const Correction& correction, const Catalog::Log& log, Interval entries);
  Result<Reach> reach_in_log(const Correction& correction, const Catalog::Log& log,
                             Interval entries);
  Result<bool> selects_series(const Step& step, const Catalog::Log& log, const Tags& tags);
  Result<Reach> reach(const Step& step, const Chunk& chunk, const Tags& tags);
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
  Result<std::string> note(const std::string& key);

  storage::Connection& db_;
  const Catalog& catalog_;
  CorrectionSql* sql_;
  std::unordered_map<std::int64_t, Series> series_;
};

}  // namespace dunlin::query
