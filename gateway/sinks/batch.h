#pragma once

#include <map>
#include <memory>
#include <set>
#include <string>
#include <tuple>
#include <vector>

#include "common/core/log/interval_set.h"
#include "common/series/scan/segment_rows.h"
#include "dunlin/sql.h"

namespace dunlin::gateway {

// A set of log entries: for each log, the sequence numbers of the entries.
using Entries = std::map<LogId, IntervalSet>;
// Returns the entries of these logs; all entries if `logs` is empty.
Entries only_logs(Entries entries, const std::vector<LogId>& logs);

// Readings of one log that an output has refused, and the entries that have them.
struct RefusedReadings {
  std::uint64_t readings = 0;
  IntervalSet entries = {};
  bool operator==(const RefusedReadings&) const = default;
};

// Readings of one stream that a device appended together. They are the rows [part.begin, part.end)
// of part.columns. The log's id, part.seq and row() identify a reading on every gateway.
struct Block {
  const series::Catalog::Log* log = nullptr;
  series::SegmentRows::Part part;
  // The logical time of the entry, in 4096ths of a millisecond. It is set only if has_points().
  std::int64_t logged = 0;

  // Returns the tags and fields. A tag has the type FieldType::tag. A field that a correction has
  // joined into another has no name and no values.
  const std::vector<Field>& fields() const { return part.columns->shape->fields; }
  // Returns the values of fields()[field], or null if the block has none. A value may have another
  // type than its field.
  const series::FieldColumn* values(std::size_t field) const {
    return field < part.columns->fields.size() ? &part.columns->fields[field] : nullptr;
  }
  std::uint64_t row(std::size_t at) const { return part.row_at(at); }
  // Returns the tags of a reading. With the device and the stream, they identify its series.
  Tags tags(std::size_t at) const { return part.columns->tags(at); }

  // Returns whether a reading is a point (common/core/log/points.h). Of two points with the same
  // series, time and nanos(), the one with the greater write_order() replaces the other, field by
  // field.
  bool is_point(std::size_t at) const { return part.columns->is_point(at); }
  bool has_points() const { return part.columns->shape->has_points(); }  // the schema allows them
  std::int64_t nanos(std::size_t at) const;
  using WriteOrder = std::tuple<std::int64_t, LogId, Seq, std::uint64_t>;
  WriteOrder write_order(std::size_t at) const { return {logged, log->log, part.seq, row(at)}; }
};

// Whole log entries on their way to an output. Devices chose the names, texts and times in a batch,
// so expect any bytes and any number. A reading may also have no time.
struct Batch {
  // The readings that pass the sink's filter, by stream. Blocks of one log keep the log's order.
  std::map<std::string, std::vector<Block>> streams;
  Entries entries;  // includes entries whose readings the filter removed
  std::size_t readings = 0;
  bool has_undated = false;  // some of them have no time
  // Only on request: the readings of all streams, with those that corrections have deleted.
  std::vector<Block> with_deleted;
  // The next members concern entries that were rebuilt from history.
  dunlin::TimeSpan rebuilt_times;  // also covers their purged readings
  Entries incomplete;              // they may lack readings that pass the filter
  std::set<std::string> lacking;   // the streams of these readings

  // The blocks point into these objects.
  std::shared_ptr<const series::Catalog> catalog;
  std::vector<std::unique_ptr<series::SegmentRows>> segments;
};

// Present rows of a replicated table: all of them, or those that have changed.
struct TableCopy {
  enum class Type { integer, real, text, blob, any };
  struct Column {
    std::string name;
    Type type = Type::any;  // each value has this type or is NULL
    bool key = false;       // the column is part of the primary key
  };
  std::string name;
  std::vector<Column> columns;
  std::vector<SqlValues> rows;
  bool replicated = true;  // false for kLabelsTable, which the sink makes up itself
};
// The table with the labels of devices. The names of all other tables in an output have a prefix.
inline constexpr char kLabelsTable[] = "device_labels";
// Returns the name of a copy in an output.
std::string name_of_copy(const TableCopy& copy);

// Returns the name of a stream, field, table or column in an output. It has at most 48 letters,
// digits, '_' and '-'. A name that had to change gets a hash as its suffix, so names stay distinct.
std::string identifier(std::string_view name);
// Returns whether PostgreSQL reserves this name for a system column.
bool is_system_column(std::string_view name);
// Like identifier(), but never returns the name of a column that every table of readings has.
std::string column_of_field(std::string_view field);
// If a field has both numbers and texts, the texts go to a column with this suffix.
inline constexpr char kTextSuffix[] = "__text";

// In a table of readings, a tag shares its column with a text field of the same name. So queries go
// on working when a field becomes a tag. This column says which names are tags in a row.
inline constexpr char kTagsColumn[] = "dunlin__tags";
// Returns the text of kTagsColumn for a schema, such as "floor room", or "" if it has no tags. The
// words are results of column_of_field().
std::string tag_list(const std::vector<Field>& fields);
// This column has Block::logged for a point, and NULL for any other reading.
inline constexpr char kLoggedColumn[] = "dunlin__logged";

// Returns whether a field holds measured values. Tags and the nanoseconds of a time do not.
bool is_measured(const Field& field);

}  // namespace dunlin::gateway
