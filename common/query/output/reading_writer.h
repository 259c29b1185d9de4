#pragma once

#include "common/query/output/export_format.h"

namespace dunlin::query {

// Returns whether line protocol can hold a name, or the value of a tag. If not, an export has `\n`
// for a line break, and `_` after a final backslash.
inline bool fits_line_protocol(std::string_view name) {
  return !name.ends_with('\\') && !name.contains('\n');
}

// Writes batches of readings in an ExportFormat. The first column of a batch has the times, and
// the others have the values of some fields, or NULL.
class ReadingWriter {
 public:
  // `format` must know the `fields`, and outlive the writer.
  ReadingWriter(const ExportFormat& format, std::span<const std::string_view> fields);

  // What all lines of one series share.
  struct SeriesText {
    std::string text = {};
    // In CSV, the tags whose columns come too late for `text`, by their positions.
    std::vector<std::pair<std::size_t, std::string>> late_tags = {};
    bool is_point = false;
  };
  // Formats the stream, the device and the tags of a reading. CSV must know the tags.
  SeriesText prepare(const Reading& reading) const;

  // Appends the line of a row; see ExportFormat::line().
  void write(TextBuffer& out, const SeriesText& series, const RowBatch& batch, std::size_t row);

 private:
  // A column of the batches, other than the first.
  struct Column {
    std::string key, point_key;  // what precedes the value, in JSON and in line protocol
    FieldType type;
    bool is_nanos;
  };

  SeriesText prepare_csv(const Reading& reading) const;
  SeriesText prepare_line(const Reading& reading) const;
  void write_csv(TextBuffer& out, const SeriesText& series, const RowBatch& batch, std::size_t row);
  void write_json(TextBuffer& out, const SeriesText& series, const RowBatch& batch,
                  std::size_t row) const;
  void write_line(TextBuffer& out, const SeriesText& series, const RowBatch& batch,
                  std::size_t row) const;

  const ExportFormat* format_;
  CellWriter cells_;
  TimeWriter times_;
  std::vector<Column> columns_;
  // For CSV: the batches' column for each position in the format, or 0; and the first with one.
  std::vector<std::size_t> column_at_;
  std::size_t first_value_ = 0;
};

}  // namespace dunlin::query
