#pragma once

#include <deque>
#include <map>

#include "common/core/codec/chunk.h"
#include "common/series/catalog.h"
#include "gateway/history/numbering.h"

namespace dunlin::gateway::history {

// Sorts readings of one log into their series. It packs a typical value into two or three bytes,
// so that one step of compaction can make long chunks of many series.
class Sorter {
 public:
  struct Group;
  // The readings of one ChunkShape.
  struct Layout {
    ChunkShape shape;
    const series::Catalog::Shape* schema = nullptr;
    std::optional<UtcMicros> started = {};  // add it to the times; nothing while UTC is unknown
    std::vector<std::size_t> tags = {}, fields = {};  // places among the columns
    std::vector<Group*> groups = {};                  // in the order of their first readings
    std::uint32_t number = 0;

    // Returns about how much memory some readings take in ChunkRows.
    std::size_t unpacked_bytes(std::size_t rows) const {
      return rows * (28 + 9 * (tags.size() + fields.size()));
    }
  };
  // The readings of one series in one layout.
  struct Group {
    const Layout* layout = nullptr;
    Group* next = nullptr;  // the next group of the same series
    std::uint32_t series = 0, rows = 0;
    TimeSpan times = {};  // as they were written
    Bytes packed = {};
    std::size_t used = 0;  // the rest of `packed` is spare
    std::int64_t last_time = 0, last_step = 0, last_entry = 0;

    TimeSpan utc() const;  // requires Layout::started
  };
  // Decoded readings of one definition. Their cells are in the sorter, until clear_columns().
  struct Columns {
    IntColumn times = {};
    std::size_t cells = 0;  // the place of their first cell
  };
  // The readings [begin, end) of some columns, which are of one entry.
  struct Batch {
    ChunkShape shape;
    std::size_t begin = 0, end = 0;
    Seq seq = 0;
    std::optional<std::int64_t> rank = {};  // of a single reading, if it has one already
  };

  // The log must outlive the sorter.
  explicit Sorter(const series::Catalog::Log& log);

  void clear_columns();
  // Begins new columns. Call add_column() for each of their fields next, with a cell for each time.
  Columns begin_columns(IntColumn times) const { return {std::move(times), cells_.size()}; }
  void add_column(const CellColumn& cells, std::size_t rows);
  // The log must define the batch's stream. Returns the UTC of the readings, if that is known.
  TimeSpan add(const Columns& columns, const Batch& batch);
  // Returns whether the sorter should get no further segment. It then has between 8 and 64 MiB,
  // depending on the number of series. That includes the `other_bytes` of the caller.
  bool is_full(std::size_t other_bytes) const;

  const std::map<ChunkShape, Layout>& layouts() const { return layouts_; }
  std::uint32_t series_count() const { return names_.size(); }
  Group* first_group(std::uint32_t series) const { return series_[series].first; }
  std::string_view tags_json(const Group& group) const;
  // Returns the values of the layout's tags as numbers, which are 0 for none.
  std::vector<std::uint32_t> tag_numbers(const Group& group) const;
  // Appends the readings of a group to `out`, in the order in which they came.
  void unpack(const Group& group, ChunkRows& out);

  // A group takes about this much in ChunkRows at most.
  static constexpr std::size_t kUnpackedBytesMax = 12 << 20;

 private:
  struct Series {
    Group* first = nullptr;
    Seq seq = 0;            // the last entry with its readings
    std::int64_t rank = 0;  // their number there
  };

  Layout& layout_for(const ChunkShape& shape);
  std::uint64_t wide(std::int64_t bits, std::uint64_t kind);
  std::uint64_t of_real(std::int64_t bits, std::size_t& decimals);
  Group& add_group(Layout& layout, const std::uint64_t* row, std::size_t stride);
  std::uint8_t* pack_cells(std::span<const std::size_t> places, const std::uint64_t* row,
                           std::size_t stride, std::uint8_t* out) const;
  std::uint8_t* room_in(Group& group, std::size_t numbers);

  const series::Catalog::Log& log_;
  std::map<ChunkShape, Layout> layouts_;
  Numbering texts_;
  Numbering keys_;   // of `groups_`: the numbers of a layout and of its tags' texts
  Numbering names_;  // of `series_`: the stream and the tags as JSON
  std::deque<Group> groups_;
  std::vector<Series> series_;
  std::size_t bytes_ = 0, unpacked_max_ = 0;

  std::vector<std::uint64_t> cells_;  // of the present columns, one column after the other
  IntColumn wide_;                    // the values that do not fit into their cells
  std::vector<std::uint32_t> key_, numbers_;
  // For each text, 1 plus its place in the rows that unpack() is filling; else 0.
  std::vector<std::uint32_t> places_;
};

}  // namespace dunlin::gateway::history
