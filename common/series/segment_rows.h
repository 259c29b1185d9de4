#pragma once

#include <array>
#include <list>
#include <optional>
#include <string>
#include <vector>

#include "common/core/codec/column_reader.h"
#include "common/core/log/tags.h"
#include "common/series/catalog.h"

namespace dunlin::query {

// Which readings and fields of a segment a query needs.
struct WantedFields {
  std::optional<std::string> stream;  // the stream to read; if absent, all streams
  // Has one flag for each of the stream's columns, true to decode it. If empty, all are decoded.
  std::vector<bool> columns;
  bool times = true;
  bool entries = false;  // whether Part::seq_at() must work for chunks, and across batches
  bool tags = false;     // decode all tags, whatever `columns` says
  bool no_tags = false;  // decode no tags, whatever `columns` says
  bool table = false;    // `stream` and `columns` refer to one of Catalog::tables()
  // Also decode what corrections need: times, entries, tags and Catalog::Shape::corrected.
  bool corrected = false;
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

 private:
  friend class SegmentRows;
  void index();
  std::size_t place(std::size_t row) const { return cells_.only ? row : places_[row]; }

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
  // The readings of one version of a stream.
  struct Columns {
    const Catalog::Shape* shape = nullptr;
    std::size_t rows = 0;
    // Timestamps in microseconds, either UTC or since the device booted. Empty if the query needs
    // no times.
    IntColumn times;
    IntColumn entries;                // the entry of each reading; empty unless the query needs it
    std::vector<FieldColumn> fields;  // as in the shape, so with the tags

    // Returns the tags of a reading. Their columns must be decoded.
    Tags tags(std::size_t row) const;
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
  // the decoded columns. In a chunk, a batch spans many entries, and has neither `seq` nor `row`.
  struct Part {
    const Columns* columns = nullptr;
    std::size_t begin = 0, end = 0;
    Seq seq = 0;
    // Add this offset to the batch's timestamps to get UTC. It is empty if their UTC time is
    // unknown.
    std::optional<UtcMicros> started;
    // The position of the batch's first reading among the stream's readings in its log entry. SQL
    // shows this number in the column `row`.
    std::uint64_t row = 0;
    std::uint64_t cells = 0;  // number of values in the segment before this batch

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
  // Decodes a chunk of `log`, without the readings of entries after `cut`. Returns `malformed` or
  // `truncated` for a damaged chunk.
  Result<void> decode_chunk(Bytes chunk, const Catalog::Log& log, std::optional<Seq> cut,
                            const WantedFields& wanted);
  const std::vector<Part>& parts() const { return parts_; }  // returns the parts in log order
  // Returns whether two readings of a chunk have the same time. The times must be decoded.
  bool repeats_times() const;

  struct Value {
    CellTag tag = CellTag::missing;
    std::int64_t number = 0;  // an integer, or the bits of a double
    std::string text = {};
  };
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

 private:
  static void widen(Columns& columns);
  void set_values(FieldColumn& column, std::size_t rows,
                  const std::vector<std::pair<std::size_t, Value*>>& values);
  Result<void> read(ByteView payload, const Catalog::Log& log, Seq first, std::size_t entries,
                    const WantedFields& wanted);
  Result<void> read_fields(ColumnReader& in, const WantedFields& wanted, std::size_t rows,
                           Columns& out);

  Bytes payload_;                 // the fields' text values point into this buffer
  std::list<std::string> texts_;  // or into these, after change()
  std::vector<Columns> columns_;
  std::vector<Part> parts_;
};

}  // namespace dunlin::query
