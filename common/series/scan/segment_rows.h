#pragma once

#include <array>
#include <list>
#include <optional>
#include <string>
#include <vector>

#include "common/core/codec/column_reader.h"
#include "common/core/log/tags.h"
#include "common/series/catalog.h"

namespace dunlin {
struct ChunkRows;
}

namespace dunlin::series {

struct FollowedSegment;
struct SegmentColumns;
struct StoredBatch;

// Which readings and fields of a segment a query needs.
struct WantedFields {
  std::optional<std::string> stream = {};  // the stream to read; if absent, all streams
  // Has one flag for each of the stream's columns, true to decode it. If empty, all are decoded.
  std::vector<bool> columns = {};
  bool times = true;
  bool entries = false;  // whether Part::seq_at() must work for chunks, and across batches
  bool tags = false;     // decode all tags, whatever `columns` says
  bool no_tags = false;  // decode no tags, whatever `columns` says
  bool table = false;    // `stream` and `columns` refer to one of Catalog::tables()
  // Also decode what corrections need: times, entries, tags and Catalog::Shape::corrected.
  bool corrected = false;
  bool rows = false;  // whether Part::row_at() must work; this decodes the tags, too
  bool operator==(const WantedFields&) const = default;

  bool includes(const Catalog::Shape& shape) const {
    return !stream || (table ? shape.table : shape.stream)->name == *stream;
  }
};

inline constexpr std::array<double, 19> kPowersOfTen = {1e0,  1e1,  1e2,  1e3,  1e4,  1e5,  1e6,
                                                        1e7,  1e8,  1e9,  1e10, 1e11, 1e12, 1e13,
                                                        1e14, 1e15, 1e16, 1e17, 1e18};
double long_decimal_value(std::int64_t mantissa, std::uint8_t decimals);

// Returns mantissa / 10^decimals, correctly rounded. Mantissas of 2^53 or more may not be exact as
// doubles, so they are converted via a decimal string.
inline double decimal_value(std::int64_t mantissa, std::uint8_t decimals) {
  constexpr std::int64_t kExact = std::int64_t{1} << 53;
  if (decimals >= kPowersOfTen.size()) return 0;
  if (mantissa > -kExact && mantissa < kExact)
    return static_cast<double>(mantissa) / kPowersOfTen[decimals];
  return long_decimal_value(mantissa, decimals);
}

// Returns a hash of a series that does not depend on the order of its tags, and 0 for ("", {}).
std::uint64_t series_hash(std::string_view stream, const Tags& tags);

// The decoded values of one field in a segment, with access by row.
class FieldColumn {
 public:
  bool decoded() const { return decoded_; }
  CellTag tag(std::size_t row) const { return cells_.tag(row); }
  std::int64_t integer(std::size_t row) const { return cells_.integers[place(row)]; }
  double real(std::size_t row) const { return std::bit_cast<double>(cells_.reals[place(row)]); }
  std::string_view text(std::size_t row) const {
    return cells_.dictionary[static_cast<std::size_t>(cells_.texts[place(row)])];
  }
  // Returns the value of a tag, or "" if the reading has no such tag.
  std::string_view tag_value(std::size_t row) const {
    return tag(row) == CellTag::text ? text(row) : std::string_view();
  }
  // Returns the raw cells, for fast loops over a column whose rows all have the same kind.
  const CellColumn& cells() const { return cells_; }
  // Returns the index of a row among the cells of its kind.
  std::size_t place(std::size_t row) const { return cells_.only ? row : places_[row]; }

 private:
  friend class SegmentRows;
  void index();

  bool decoded_ = false;
  CellColumn cells_;
  Bytes inflated_;  // the texts of a chunk's column may point into this buffer
  // The values are stored separately by type. This maps a row to its index within its type.
  std::vector<std::uint32_t> places_;
};

// Decodes the readings of a stored segment or chunk into columns, skipping fields that the query
// does not need. Do not move it after decode(), because it holds pointers to its own members.
class SegmentRows {
 public:
  struct Value {
    CellTag tag = CellTag::missing;
    std::int64_t number = 0;  // an integer, or the bits of a double
    std::string text = {};
  };
  // The readings of one version of a stream.
  struct Columns {
    const Catalog::Shape* shape = nullptr;
    std::size_t rows = 0;
    // Timestamps in microseconds, either UTC or since the device booted. Empty if the query needs
    // no times.
    IntColumn times;
    IntColumn entries;                // the entry of each reading; empty unless the query needs it
    IntColumn numbers;                // the same for Part::row_at()
    std::vector<FieldColumn> fields;  // as in the shape, so with the tags

    // These functions need the decoded tags. `written` gives the tags the names from before
    // renames.
    Tags tags(std::size_t row, bool written = false) const;
    std::vector<std::uint64_t> series_hashes(std::string_view stream, bool written) const;
    bool is_point(std::size_t row) const {
      const auto tag = static_cast<std::size_t>(shape->database_tag);
      if (tag < fields.size() && !fields[tag].tag_value(row).empty()) return true;
      const auto mark = static_cast<std::size_t>(shape->nanos_field);
      return mark < fields.size() && fields[mark].tag(row) == CellTag::integer &&
             fields[mark].integer(row) == 0;
    }
    Value value(std::size_t field, std::size_t row) const;
    // Returns the nanoseconds of a point (log/points.h); 0 if their field is not decoded.
    std::int64_t nanos(std::size_t row) const {
      const auto field = static_cast<std::size_t>(shape->nanos_field);
      return field < fields.size() && fields[field].decoded() &&
                     fields[field].tag(row) == CellTag::integer
                 ? fields[field].integer(row)
                 : 0;
    }
  };
  // Describes one batch of readings that were appended together. They are the rows [begin, end) of
  // the decoded columns. In a chunk, a batch spans many entries, and has no `seq`.
  struct Part {
    const Columns* columns = nullptr;
    std::size_t begin = 0, end = 0;
    Seq seq = 0;
    // Add this offset to the batch's timestamps to get UTC. It is empty if their UTC time is
    // unknown.
    std::optional<UtcMicros> started;
    std::uint64_t cells = 0;   // number of values in the segment before this batch
    bool provisional = false;  // an anchor may still change `started`; not set for chunks

    // Returns SQL's column `row`, which tells apart the readings of a stream in one entry. It
    // counts those of one series, from 52 bits of a hash of its written tags, or from 0 without
    // tags. So it stays the same when retention takes other readings of the entry. A renamed
    // stream adds a hash of its written name, because it may have joined another one.
    std::uint64_t row_at(std::size_t at) const {
      const Catalog::Shape& shape = *columns->shape;
      const bool renamed = shape.written != shape.stream->name;
      return static_cast<std::uint64_t>(columns->numbers[at]) +
             (renamed ? series_hash(shape.written, {}) >> 13 : 0);
    }
    Seq seq_at(std::size_t at) const {
      return columns->entries.empty() ? seq : static_cast<Seq>(columns->entries[at]);
    }
    // Returns the UTC of a reading in microseconds; nothing if it is unknown.
    std::optional<UtcMicros> time(std::size_t at) const {
      UtcMicros time = 0;
      if (!started || __builtin_add_overflow(columns->times[at], *started, &time)) return {};
      return time;
    }
  };

  // Decodes the segment that holds entries [first, last] of `log`, or returns `corrupt`. `log` and
  // its Catalog must outlive this object.
  Result<void> decode(ByteView body, const Catalog::Log& log, Seq first, Seq last,
                      const WantedFields& wanted);
  // Does the same for the result of a Follower. Rebuilt entries get all streams and columns.
  Result<void> decode(const FollowedSegment& segment, const Catalog::Log& log,
                      const WantedFields& wanted);
  // Gives the result of decode() for some entries, by copying from decoded columns. If these are
  // joined, a part spans adjacent entries, unless `wanted` has `corrected` or `rows`.
  void select(std::shared_ptr<const SegmentColumns> whole, const Catalog::Log& log,
              Interval entries, const WantedFields& wanted);
  std::size_t bytes() const;  // estimates the memory of a segment
  // A reading among decoded chunks.
  struct Picked {
    const ChunkRows* rows;
    std::size_t row;
  };
  // Decodes a chunk of `log` without its revoked entries, or returns `corrupt`. A `patched` chunk
  // may have the fields that corrections add.
  Result<void> decode_chunk(Bytes chunk, const Catalog::Log& log, const WantedFields& wanted,
                            bool patched = false);
  const Columns& chunk() const { return columns_.front(); }  // also has the rows outside of parts()
  // Copies some rows, which come with their UTC. All columns must be decoded.
  void assign(const Columns& from, std::span<const std::pair<std::size_t, UtcMicros>> rows);
  void clear();
  const std::vector<Part>& parts() const { return parts_; }  // returns the parts in log order
  // Returns whether two readings of a chunk have the same time. The times must be decoded.
  bool repeats_times() const;

  struct Change {
    std::size_t columns, row;  // `columns` is from index_of()
    bool drop;
    std::vector<std::pair<std::size_t, Value>> values;  // by field
  };
  std::size_t index_of(const Columns& columns) const {
    return static_cast<std::size_t>(&columns - columns_.data());
  }
  // Takes readings out of the parts, or gives them other values. Each may change only once.
  void change(std::vector<Change> changes);
  std::size_t changes() const { return changes_; }  // counts the changed readings since decoding

 private:
  static void widen(Columns& columns, bool patched = false);
  void number_rows();
  void copy_rows(const ChunkRows& from, std::span<const std::size_t> rows, Columns& to);
  Result<void> read_chunk(const Catalog::Log& log, const WantedFields& wanted, bool patched);
  void set_values(FieldColumn& column, std::size_t rows,
                  const std::vector<std::pair<std::size_t, Value*>>& values);
  Result<void> read(ByteView payload, const Catalog::Log& log, Seq first, std::size_t entries,
                    const WantedFields& wanted);
  Result<void> read_fields(ColumnReader& in, const WantedFields& wanted, bool is_last,
                           Columns& out);
  void add_parts(std::span<const StoredBatch> batches, std::span<const ColumnShape> shapes,
                 const Catalog::Log& log, Interval entries, const WantedFields& wanted);

  Bytes payload_;                                // the fields' text values point into this buffer
  std::list<std::string> texts_;                 // or into these, after change()
  std::shared_ptr<const SegmentColumns> whole_;  // or into this, after select()
  std::vector<Columns> columns_;
  std::vector<Part> parts_;
  std::size_t changes_ = 0;
};

}  // namespace dunlin::series
