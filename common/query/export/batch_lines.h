#pragma once

#include <set>

#include "common/query/output/reading_writer.h"
#include "common/series/cursor.h"

namespace dunlin::query {

// The names of a stream's fields whose type a format may lose.
struct FragileFields {
  std::set<std::string> booleans;  // some schema has booleans in them
  std::set<std::string> doubles;   // they are exported as floats
};

// Warns if line protocol cannot hold the stream, the device, a tag or the name of a field.
void warn_of_changed_names(const ExportFormat& format, const Reading& reading,
                           series::ReadSet& read_set);

// Writes the batches of one SeriesCursor as the lines of an export.
class BatchLines {
 public:
  // `fields` are those of the cursor. All arguments must outlive this object.
  BatchLines(series::SeriesCursor& cursor, const series::ChosenFields& fields,
             const ExportFormat& format, series::ReadSet& read_set);
  // Makes write() warn of the values that an import of the lines would change.
  void warn_of_lost_values(const FragileFields& fields);

  struct Limits {
    std::size_t bytes = SIZE_MAX;  // of all that `out` has
    std::int64_t rows = INT64_MAX;
  };
  // Appends the cursor's current group, and counts its readings in `rows`. At a limit, it stops
  // between two microseconds, and returns the time of the last line.
  //
  // Errors: those of the cursor, and `corrupt`.
  Result<std::optional<UtcMicros>> write(TextBuffer& out, std::int64_t& rows, Limits limits);

 private:
  // Holds what the BatchColumn of a field points to, besides the cursor's batch.
  struct Storage {
    std::vector<std::uint8_t> present;
    std::vector<ValueView> values;
  };
  // The warnings that a field may still get.
  struct Risks {
    bool is_boolean = false, is_double = false;
    bool of_type = true, of_integers = true, of_infinity = true;
  };

  static BatchColumn column_of(const series::ValueColumn& field, Storage& storage);
  Result<void> prepare(std::uint32_t id);
  void warn_of_tags(const Tags& tags) const;
  void warn_of_values(const series::Batch& batch, std::size_t end);
  void warn_of_value(std::size_t field, const ValueView& value, bool is_point);

  series::SeriesCursor* cursor_;
  const series::ChosenFields* fields_;
  const ExportFormat* format_;
  ReadingWriter writer_;
  std::vector<ReadingWriter::SeriesText> series_;  // by id; without a text until it is needed
  RowBatch columns_;
  std::vector<Storage> storage_;
  series::ReadSet* read_set_;
  bool warns_of_values_ = false;
  std::vector<Risks> risks_;  // empty without `warns_of_values_`
};

}  // namespace dunlin::query
