#pragma once

#include <map>

#include "common/query/columns/conditions.h"
#include "common/query/columns/totals_cache.h"
#include "common/series/rollups/rollup_codec.h"
#include "common/series/scan/chunk_index.h"

namespace dunlin::query {

using series::ExactHours;

// A chunk of one series before it is read, with rollups that hold for this reader. All its readings
// are visible, have a time, and lie in the order of their hours. No function fails for damaged
// rollups; the readings must tell then.
class ChunkPreview {
 public:
  // `chunk` must be one that suits(). Only constant() needs its `tags`. All arguments must outlive
  // the object.
  ChunkPreview(series::ChunkIndex& index, const series::Chunk& chunk, const RowChoice& choice,
               const Tags* tags = nullptr, TotalsCache* cache = nullptr)
      : index_(index), chunk_(chunk), choice_(choice), tags_(tags), cache_(cache) {}
  static bool suits(const series::Chunk& chunk);

  const series::Chunk& chunk() const { return chunk_; }  // `info` has its readings and times
  // Returns the declaration of one of the table's columns; null if all rows have NULL there.
  const Field* declared(std::size_t column) const;
  // Returns the device, the node, a tag, or NULL for a column that the schema lacks. Returns
  // nothing for the time and for a field. A text lives as long as this object.
  std::optional<ValueView> constant(ScanColumn column) const;

  // Returns the hours in which a field has numbers, in ascending order; their numbers are exactly
  // those of plain rows. Returns null if only the readings can tell: for texts, shown words, huge
  // numbers, and whatever may cause a warning. The result lives as long as this object.
  Result<const ExactHours*> hours(std::size_t column);
  // Returns the hours of some field that has a number in each reading, so that their counts are
  // those of the rows. Returns null if there is none.
  Result<const ExactHours*> row_hours();
  // Returns the sum of a field's hours, which the cache may know without a read. Returns nothing
  // where hours() returns null, and for a huge sum of integers.
  Result<std::optional<ChunkTotals>> totals(std::size_t column);
  bool is_complete(std::int64_t count) const;  // says whether that many numbers fill all rows
  void ask_for_times() { timed_ = true; }      // of the hours; call it before anything reads them

  enum class Match : std::uint8_t { none, some, all };  // `some` also stands for "unknown"
  // Says which rows of the whole chunk fulfil some conditions. It needs only totals().
  Result<Match> match(std::span<const FieldCondition> conditions);
  // Does the same for an hour with readings.
  Result<Match> match(UtcMicros hour, std::span<const FieldCondition> conditions);
  // Does the same for the times and the conditions of the RowChoice.
  Result<Match> match(UtcMicros hour);
  // Returns false if no row can fulfil the RowChoice, or if the rows are taken.
  Result<bool> may_match();

  void take() { taken_ = true; }  // the scan then does not read the chunk

 private:
  Result<ByteView> rollups();
  std::optional<series::WantedHours> wanted_hours(std::size_t column, std::size_t field) const;
  Result<std::optional<ExactHours>> read_hours(std::size_t column);
  Result<Match> match(const FieldCondition& condition);
  Result<Match> match(UtcMicros hour, const FieldCondition& condition);

  series::ChunkIndex& index_;
  const series::Chunk& chunk_;
  const RowChoice& choice_;
  const Tags* tags_;
  TotalsCache* cache_;
  std::optional<const ExactHours*> row_hours_;
  std::optional<Bytes> rollups_;
  std::map<std::size_t, std::optional<ExactHours>> hours_;  // by column
  bool timed_ = false, taken_ = false;
};

}  // namespace dunlin::query
