#pragma once

#include "common/series/corrections/corrector.h"

// Points replace each other, and rollups can neither undo nor repeat that. This file finds the
// cases in which they would have to (docs/internals/corrections.md, "After retention").
namespace dunlin::series {

class Resolver;

// What a record of rollups remembers of how its points have replaced each other.
struct RolledPoints {
  std::string stream = {};  // the name that their stream had then; empty for the written one
  TimeSpan merged = {};     // covers the points that had several writes
  std::map<LogId, Interval> writes = {};  // covers the entries of these writes

  void add(TimeSpan times, const LogId& log, Interval entries);
  // Returns how many of the entries of a chunk and of the `writes` are revoked.
  Reach revoked(const Catalog& catalog, const Chunk& chunk) const;
  // Returns whether a correction withdraws some writes of points that a followed one has deleted by
  // their values. The other writes might have stayed.
  bool revives(const Correction& correction, const Corrections& all,
               const RollupBody::Followed& followed) const;
  // Returns Corrector::steps_for(), and the steps that may select any of the `writes`.
  Result<std::vector<const Catalog::Step*>> steps(Corrector& corrector, const Catalog& catalog,
                                                  const Chunk& chunk,
                                                  const RollupBody::Followed& followed) const;

  // The bytes follow those of the record's RollupBody.
  void append_to(storage::ChunkRecord& record) const;
  static Result<RolledPoints> of_record(const storage::ChunkRecord& record);
  static Result<RolledPoints> of_chunk(storage::Connection& db, const Chunk& chunk);
};

// Returns one of the logs of a chunk's `writes`, or a stand-in if the catalog lacks it.
Catalog::Log log_of_writes(const Catalog& catalog, const Chunk& chunk, const LogId& log);

// Returns the ids of the undone corrections that had made room for points which another record has
// rolled up at the same times as this one. Both records may now count these points.
Result<std::set<std::string>> doubling_undos(Resolver& resolver, storage::Connection& db,
                                             const Chunk& chunk);

// Returns Corrector::rollups(). A correction also counts as ignored if it has moved the chunk's
// points among those of another record, so that some may count twice.
Result<Corrector::CorrectedRollups> correct_rollups(Resolver& resolver, storage::Connection& db,
                                                    const Chunk& chunk);

}  // namespace dunlin::series
