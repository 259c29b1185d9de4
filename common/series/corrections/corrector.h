#pragma once

#include <unordered_map>

#include "common/series/corrections/correction_sql.h"
#include "common/series/corrections/moved_entries.h"
#include "common/series/rollups/rollup_codec.h"
#include "common/series/scan/chunk.h"

namespace dunlin::series {

// Says how many of some readings a correction selects. `some` also stands for "unknown".
enum class Reach { none, some, all };

// What all Correctors of one catalog have found out.
struct CorrectionCache {
  CorrectionSql sql;
  // The clocks of some entries of each log, in microseconds, sorted by entry.
  using Clocks = std::vector<std::pair<Seq, UtcMicros>>;
  std::unordered_map<std::int64_t, Clocks> clocks;
  std::unordered_map<std::string, std::shared_ptr<const SeriesCorrections>> series;
  std::unordered_map<std::int64_t, MovedEntries> moved;  // by log
};

struct SummaryHead;
struct ReadSet;

// Returns why a correction has failed in any reader of this process, or "". Thread-safe.
std::string correction_failure(const std::string& id);

// Returns a hash of the corrections, revocations and replacements that may change a chunk's
// readings, or 0 if there are none.
storage::Stamp stamp_of(const Chunk& chunk);
// Returns the logical clock before which a correction covers the entries of a log.
UtcMicros clock_for(const Correction& correction, const Catalog::Log& log);
// Returns a logical clock in microseconds, with its counter in place of the last three digits.
inline UtcMicros micros_of(Hlc clock) {
  return static_cast<UtcMicros>(clock.millis()) * 1000 + std::min<int>(clock.counter(), 999);
}

// Returns the tags that a selected reading gets.
Tags tags_after(const Correction& correction, Tags tags);
// Returns whether a correction deletes readings, or sets a field to NULL.
bool deletes_values(const Correction& correction);
// Returns whether the devices and the entries of a correction include any of a log.
bool selects_log(const Correction& correction, const Catalog::Log& log);

// Applies the corrections of a catalog to decoded readings, to the index of series and to
// summaries (docs/internals/corrections.md). Resolver uses it below all scans.
//
// All Correctors of one catalog must run on one thread. Errors: those of SQLite, `corrupt`, and
// `invalid_argument` if a correction cannot be compiled. If it fails for one reading, that
// reading stays as it is; only a preview returns the error.
class Corrector {
 public:
  using Step = Catalog::Step;

  // The arguments must outlive the object. `sql` is for corrections that the catalog does not own.
  Corrector(storage::Connection& db, const Catalog& catalog, CorrectionSql* sql = nullptr)
      : db_(db), catalog_(catalog), sql_(sql) {}

  // Adds a warning to `read_set` from now on, whenever a correction fails for a reading.
  void warn_in(ReadSet& read_set) { read_set_ = &read_set; }
  // Counts such failures. Do not cache a result while this grows, or later answers lack the
  // warning.
  std::uint64_t failures() const { return failures_; }
  const Corrections& corrections() const { return catalog_.corrections(); }

  // ---- decoded readings ----

  // Returns whether corrections may change the wanted readings in some entries of a log.
  Result<bool> touches(const Catalog::Log& log, Interval entries, const WantedFields& wanted = {});
  // Corrects readings that were decoded with WantedFields::corrected, or with all columns.
  // Applies all corrections, or `only` one.
  Result<void> apply(const Catalog::Log& log, SegmentRows& rows, const Correction* only = nullptr);
  // Returns whether a correction of a schema was made after an entry.
  Result<bool> covers(const Correction& correction, const Catalog::Log& log,
                      const Catalog::Shape& shape, Seq seq);
  // Returns how many of some entries a correction covers, even if it is undone.
  Result<Reach> reach_in_log(const Correction& correction, const Catalog::Log& log,
                             Interval entries);
  Result<UtcMicros> clock_of(const Catalog::Log& log, Seq seq);  // see micros_of()
  // Returns those of some entries that a repair has moved. The result is valid until the next call.
  Result<std::span<const MovedEntries::Clock>> moved(const Catalog::Log& log, Interval entries);

  // ---- series ----

  // `log` is any log of the series' author, `shape` any schema of its stream, and `tags` are JSON.
  Result<std::shared_ptr<const SeriesCorrections>> series(const Catalog::Log& log,
                                                          const Catalog::Shape& shape,
                                                          std::string_view tags);

  // ---- chunks of which only rollups remain ----

  // Returns whether a correction tests or computes values, so that it applies only to raw readings.
  Result<bool> needs_readings(const Correction& correction);
  // Returns the steps that may select readings of a chunk, without those that it has followed.
  Result<std::vector<const Step*>> steps_for(const Chunk& chunk,
                                             const RollupBody::Followed& followed = {});
  struct CorrectedRollups {
    std::vector<TaggedHours> series = {};  // what corrections make of the record's one
    bool changed = false;
    std::set<UtcMicros> purged = {};  // the hours that the record itself must lose
    // The ids of the corrections that some hours cannot follow, and of those that are not in force
    // but have changed the readings.
    std::set<std::string> ignored = {}, irreversible = {};
    std::set<std::string> doubled = {};  // see doubling_undos(); only correct_rollups() sets it
  };
  Result<CorrectedRollups> rollups(const Chunk& chunk, RollupBody record);

  // ---- previews ----

  // These functions find what a further step would select. They ignore when it was written.
  Result<std::size_t> count(const Step& step, const Catalog::Log& log,
                            const SegmentRows::Part& part);
  // `take` gets each hour as the step leaves it. Reach::some means that it cannot follow the step.
  using TakeHour = std::function<void(Reach, const Tags&, const RolledHours::value_type&)>;
  Result<void> try_on_hours(const Step& step, const Chunk& chunk, const TaggedHours& rollups,
                            const TakeHour& take);
  // Returns `all` if a summary can follow a correction, and `some` if it is selected but cannot.
  // `covered` says whether the summary was written before the correction.
  Result<Reach> reach_in_period(const Correction& correction, const Catalog::Log& log,
                                const Tags& tags, const SummaryHead& head, bool covered);
  // Returns the newest entry of a log that the database has, with its clock; {0, 0} if it has none.
  Result<std::pair<Seq, UtcMicros>> newest_entry(const Catalog::Log& log);

 private:
  using TakeRow = std::function<void(std::size_t row, const std::vector<Value>& values)>;

  Result<CorrectionCache::Clocks> read_clocks(const Catalog::Log& log, Interval entries);
  Result<bool> probe(const Catalog::Log& log, Seq low, Seq high, UtcMicros clock);
  Result<Seq> last_covered(const Correction& correction, const Catalog::Log& log, Interval entries);
  Result<IntervalSet> covered_among(const Correction& correction, const Catalog::Log& log,
                                    Interval entries);
  Result<bool> selects_tags(const Correction& correction, const Catalog::Log& log, const Tags& tags,
                            bool if_failed = false);
  // Reports that a correction has failed for a reading. Returns the error if the caller must stop.
  Result<void> pass_over(const Correction& correction, const Catalog::Log& log, const Error& error);
  Result<Reach> correct_hour(const Step& step, const Chunk& chunk, Reach in_log, Tags& tags,
                             RolledHours::value_type& hour);
  Result<void> select(const Step& step, const Catalog::Log& log, const SegmentRows::Part& part,
                      const IntervalSet* covered, const TakeRow& take);
  Result<void> apply(const Step& step, const Catalog::Log& log, const SegmentRows::Columns& columns,
                     Interval entries, SegmentRows& rows);
  Result<CorrectionSql::Compiled*> compiled(const Correction& correction);
  // These functions correct the summaries of withheld readings. `cell` returns the values of a
  // field of the summary.
  Result<Reach> reach_in_summary(const Step& step, const Catalog::Log& log, const Tags& tags,
                                 const SummaryHead& head, bool covered,
                                 const std::function<Totals(int place)>& cell);
  Result<void> apply_to_summaries(const Step& step, const Catalog::Log& log,
                                  const SegmentRows::Columns& columns, Interval entries,
                                  SegmentRows& rows);
  Result<Reach> correct_hour_of_summaries(const Step& step, const Chunk& chunk, Tags& tags,
                                          RolledHours::value_type& hour);

  storage::Connection& db_;
  const Catalog& catalog_;
  CorrectionSql* sql_;
  ReadSet* read_set_ = nullptr;
  std::uint64_t failures_ = 0;
};

}  // namespace dunlin::series
