#pragma once

#include "common/query/columns/chunk_preview.h"
#include "common/query/columns/measure.h"

namespace dunlin::query {

// The partial aggregates of a TotalsPlan, for as many groups as fit into its memory.
class TotalsTable {
 public:
  TotalsTable(const series::Snapshot& context, TotalsPlan plan);

  // Returns what the batches of add_rows() must have.
  RowsPlan rows_plan() const { return {plan_.choice, columns_}; }
  // Adds at least one row from `begin` on, and returns the next one.
  std::size_t add_rows(const RowBatch& batch, std::size_t begin);
  // Takes a chunk if its index and its hours give the exact answer.
  Result<void> take_from(ChunkPreview& chunk);
  bool is_full() const;

  // These functions fill `out` with some rows of scan_totals(), and return false if none are left.
  // Take all extras before the batch of add_rows() ends. Texts and blobs are valid until clear().
  bool show_extras(RowBatch& out);
  bool show_groups(RowBatch& out);
  void clear();

 private:
  // What the partials of one column and one filter have in common.
  struct Source {
    std::optional<ScanColumn> column;  // count(*) has none
    std::vector<FieldCondition> filter;
    Measure measure = {};
    // In the current chunk, these are the field's hours, and the first of them that is still ahead.
    const ExactHours* hours = nullptr;
    std::size_t next_hour = 0;
    ChunkTotals totals = {};  // of the field in the current piece
    bool chosen = true;       // the filter takes the current piece

    bool is_field() const { return column && column->kind != ScanColumn::Kind::time; }
  };
  // The rows of a chunk, or of one of its hours, which lie in one slice.
  struct Piece {
    TimeSpan times;  // of the first and the last row, if a source needs them
    std::int64_t rows;
  };

  std::size_t source_for(const Partial& partial);
  std::size_t place_of(ScanColumn column) const;
  std::size_t bytes(std::size_t further_groups) const;
  void resize_measures();
  BatchColumn chosen_values(const RowBatch& batch, const Source& source, GroupRun rows);
  std::span<ValueView> begin_row();
  bool finish_rows(RowBatch& out);

  std::optional<Groups::Keys> keys_of(const ChunkPreview& chunk);
  Result<bool> read_totals(ChunkPreview& chunk);
  Result<bool> read_hours(ChunkPreview& chunk);
  bool cuts_hours(TimeSpan times) const;
  Result<ChunkPreview::Match> match(ChunkPreview& chunk, UtcMicros hour);
  Result<bool> decides_hours(ChunkPreview& chunk);
  Result<void> take_hours(ChunkPreview& chunk, Groups::Keys keys);
  void read_hour(UtcMicros start);
  void add_piece(std::uint32_t group, const Piece& piece);

  TotalsPlan plan_;
  std::vector<ScanColumn> columns_;
  std::vector<Source> sources_;
  std::vector<std::size_t> source_of_partial_;
  Groups groups_;
  std::size_t bytes_max_;
  std::size_t rows_at_once_ = Measure::kRunRowsMax;
  bool needs_readings_ = false, has_filters_ = false, needs_times_ = false;
  bool lacks_room_ = false;  // for the hours of a chunk

  RowList chosen_rows_;
  std::vector<std::uint8_t> chosen_;

  std::size_t rows_shown_max_;
  std::size_t groups_shown_ = 0;
  std::vector<ValueView> by_row_, by_column_;  // the cells to show
};

}  // namespace dunlin::query
