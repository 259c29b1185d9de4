#pragma once

#include <deque>
#include <span>

#include "common/core/codec/column_reader.h"
#include "common/core/log/entry.h"
#include "common/core/log/interval_set.h"

// A chunk holds readings of one log and one stream definition, usually of one series and in the
// order of time. Each reading has its time, the number of its entry, its rank, and all its cells,
// including the tags. The rank counts the readings of its series in its entry from 0.
// docs/reference/log_format.md, "Chunks", describes the bytes.
namespace dunlin {

inline constexpr std::size_t kChunkRowsMax = 16'000;

// What all readings of a chunk have in common.
struct ChunkShape {
  std::uint64_t stream = 0;           // id of the stream's definition
  std::optional<std::uint64_t> boot;  // if set, times count from this boot
  std::uint64_t fields = 0;
  auto operator<=>(const ChunkShape&) const = default;

  static ChunkShape of(const Samples& op) { return {op.stream, op.boot, op.rows.fields()}; }
};

// Reads the columns of a chunk in their order: times, entries, ranks, and then each field. Memory
// use is bounded for any input. Errors: `malformed` and `truncated`.
class ChunkReader {
 public:
  // `chunk` must outlive the reader and the texts of its columns.
  static Result<ChunkReader> open(ByteView chunk);
  const ChunkShape& shape() const { return shape_; }
  std::size_t rows() const { return rows_; }

  Result<void> integers(IntColumn& out);
  // The texts of `out` may point into `buffer`.
  Result<void> field(CellColumn& out, Bytes& buffer);
  Result<void> ranks(const IntColumn& entries, IntColumn& out);
  Result<void> skip();
  std::size_t offset() const { return in_.offset(); }

 private:
  explicit ChunkReader(ByteView chunk) : in_(chunk) {}

  PayloadReader in_;
  ChunkShape shape_;
  std::size_t rows_ = 0;
};

// Any number of readings of one shape, in about nine bytes for each cell. Chunks are made from it.
struct ChunkRows {
  struct Column {
    std::vector<CellTag> tags;
    IntColumn values;  // an integer, the bits of a real, or an index into `texts`
  };

  explicit ChunkRows(const ChunkShape& of)
      : shape(of), columns(static_cast<std::size_t>(of.fields)) {}

  static Result<ChunkRows> decode(ByteView chunk);
  // Appends the readings of a chunk of this shape.
  Result<void> add_chunk(ChunkReader chunk);
  void add_cells(std::size_t column, const CellColumn& cells, std::size_t rows);
  // Encodes 1 to kChunkRowsMax readings in the given order.
  Bytes encode(std::span<const std::uint32_t> rows) const;
  // Appends a reading to `out`, which has as many fields.
  void copy_row(std::size_t row, Rows& out) const;

  ChunkShape shape;
  IntColumn times, entries, ranks;
  std::vector<Column> columns;
  std::deque<std::string> texts;
  std::size_t text_bytes = 0;
};

// A patch is a chunk in which the columns that equal those of the `written` chunk are empty. The
// `changed` chunk has the same readings, with other cells and perhaps further fields. If both are
// equal, the patch has no bytes.
Result<Bytes> make_patch(ByteView written, ByteView changed);
Result<Bytes> apply_patch(ByteView written, ByteView patch);

}  // namespace dunlin
