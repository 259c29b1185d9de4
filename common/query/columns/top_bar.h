#pragma once

#include <cmath>

#include "common/query/columns/chunk_preview.h"

namespace dunlin::query {

// The value that a row must reach to be among the first ones of a RowsPlan::Top. It only rises.
class TopBar {
 public:
  // Returns whether a bar for that many rows is worth its memory.
  static bool suits(const RowsPlan::Top& top) { return top.count > 0 && top.count <= 50'000; }
  explicit TopBar(RowsPlan::Top top) : top_(top) {}
  std::size_t column() const { return top_.column; }

  // Raises the bar by the extremes of the hours, before any row is read. Removes the series that
  // have no row that reaches it. `index` must be started, and `cache` may be null.
  Result<void> raise_by_rollups(series::ChunkIndex& index, const RowChoice& choice,
                                TotalsCache* cache, std::vector<series::StoredSeries>& all);
  // Returns false if no row of the chunk reaches the bar.
  bool may_reach(const series::Chunk& chunk) const;
  // Removes the rows below the bar, and raises it by the others. Each row may come only once.
  void keep_reaching(const BatchColumn& values, RowList& rows);

 private:
  Result<double> raise_by(const series::StoredSeries& series, series::ChunkIndex& index,
                          const RowChoice& choice, TotalsCache* cache);
  Result<double> raise_by(ChunkPreview& chunk);
  Result<double> raise_by_hours(ChunkPreview& chunk);
  // A greater score comes earlier in the order. Values that differ may have the same score.
  double score(const ValueView& value) const;
  double best_score(const auto& numbers) const {
    return top_.descending ? numbers.max : -numbers.min;
  }
  void raise_by(double score);

  struct ChunkScore {
    std::int64_t id;
    double best;  // no chosen row that reaches the bar has a greater score
  };

  RowsPlan::Top top_;
  std::vector<ChunkScore> chunks_;  // by id
  double bar_ = -HUGE_VAL;
  std::vector<double> best_;  // a heap of scores, with the least one in front
};

}  // namespace dunlin::query
