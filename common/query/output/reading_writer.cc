#include "common/query/output/reading_writer.h"

#include <algorithm>
#include <cmath>

#include "common/core/log/points.h"
#include "common/query/output/digits.h"

namespace dunlin::query {

namespace {

const std::string& device_of(const Reading& reading) {
  return reading.name.empty() ? reading.node : reading.name;
}

bool is_null_at(const BatchColumn& column, std::size_t row) {
  using enum BatchColumn::Form;
  if (!column.present.empty() && column.present[row] == 0) return true;
  return (column.form == constant || column.form == values) && column[row].index() == 0;
}

void write_line_time(TextBuffer& out, const ValueView& time, std::int64_t nanos) {
  const auto* const micros = std::get_if<std::int64_t>(&time);
  if (micros == nullptr) return;
  std::int64_t whole = 0;
  const bool fits = !__builtin_mul_overflow(*micros, 1000, &whole) &&
                    !__builtin_add_overflow(whole, nanos, &whole);
  out.append(' ');
  CellWriter().write(out, fits ? whole : *micros);
  if (!fits) out.append("000");
}

}  // namespace

ReadingWriter::ReadingWriter(const ExportFormat& format, std::span<const std::string_view> fields)
    : format_(&format), cells_{format.syntax(), format.dialect().decimal}, times_(format.zone()) {
  if (cells_.syntax == CellWriter::Syntax::csv) {
    column_at_.resize(format.fields().size());
    first_value_ = column_at_.size();
    for (std::size_t i = 0, position = 0; i < fields.size(); ++i, ++position) {
      position = format.position_of(fields[i], position);
      column_at_.at(position) = i + 1;
      first_value_ = std::min(first_value_, position);
    }
    return;
  }
  columns_.reserve(fields.size());
  for (std::size_t position = 0; const std::string_view name : fields) {
    position = format.position_of(name, position);
    Column column{{}, {}, format.fields().at(position++).type, name == kNanosField};
    if (cells_.syntax == CellWriter::Syntax::line) {
      column.key = escaped_field_key(name) + '=';
      column.point_key = escaped_field_key(written_field_name(name)) + '=';
    } else {
      cells_.append(column.key, name);
      column.key += ':';
    }
    columns_.push_back(std::move(column));
  }
}

ReadingWriter::SeriesText ReadingWriter::prepare(const Reading& reading) const {
  if (cells_.syntax == CellWriter::Syntax::csv) return prepare_csv(reading);
  if (cells_.syntax == CellWriter::Syntax::line) return prepare_line(reading);
  return {json_between_time_and_fields(reading)};
}

void ReadingWriter::write(TextBuffer& out, const SeriesText& series, const RowBatch& batch,
                          std::size_t row) {
  if (cells_.syntax == CellWriter::Syntax::csv) return write_csv(out, series, batch, row);
  if (cells_.syntax == CellWriter::Syntax::line) return write_line(out, series, batch, row);
  write_json(out, series, batch, row);
}

// ---- CSV ----

ReadingWriter::SeriesText ReadingWriter::prepare_csv(const Reading& reading) const {
  const char delimiter = format_->dialect().delimiter;
  SeriesText series{std::string(1, delimiter)};
  cells_.append(series.text, device_of(reading));
  auto& tags = series.late_tags;
  for (std::size_t next = 0; const auto& [key, value] : reading.tags) {
    next = format_->position_of(key, next);
    cells_.append(tags.emplace_back(next++, "").second, value);
  }
  if (!std::ranges::is_sorted(tags)) std::ranges::sort(tags);
  auto tag = tags.begin();
  for (std::size_t position = 0; position < first_value_; ++position) {
    series.text += delimiter;
    if (tag != tags.end() && tag->first == position) series.text += (tag++)->second;
  }
  tags = {tag, tags.end()};
  return series;
}

void ReadingWriter::write_csv(TextBuffer& out, const SeriesText& series, const RowBatch& batch,
                              std::size_t row) {
  const BatchColumn& times = batch.columns[0];
  if (times.form == BatchColumn::Form::integers && times.present.empty()) {
    times_.write(out, times.integers[row]);
  } else if (const ValueView time = times[row]; std::holds_alternative<std::int64_t>(time)) {
    times_.write(out, std::get<std::int64_t>(time));
  }
  out.append(series.text);
  const char delimiter = format_->dialect().delimiter, point = cells_.point;
  const std::span<const std::size_t> column_at = column_at_;
  std::size_t position = first_value_;
  // Most rows have only numbers, which need no further look at the buffer.
  if (series.late_tags.empty()) {
    char* at = out.room((column_at.size() - position) * (digits::kNumberBytesMax + 1));
    for (; position < column_at.size() && column_at[position] > 0; ++position) {
      char* const end = digits::put_cell(at + 1, batch.columns[column_at[position]], row, point);
      if (end == nullptr) break;
      *std::exchange(at, end) = delimiter;
    }
    out.end_at(at);
  }
  for (auto tag = series.late_tags.begin(); position < column_at.size(); ++position) {
    out.append(delimiter);
    const std::size_t column = column_at[position], known = out.size();
    if (column > 0) cells_.write(out, batch.columns[column], row);
    if (tag == series.late_tags.end() || tag->first != position) continue;
    if (out.size() == known) out.append(tag->second);
    ++tag;
  }
  out.append("\r\n");
}

// ---- JSON ----

void ReadingWriter::write_json(TextBuffer& out, const SeriesText& series, const RowBatch& batch,
                               std::size_t row) const {
  out.append("{\"time\":");
  cells_.write(out, batch.columns[0], row);
  out.append(series.text);
  const std::size_t begin = out.size();
  for (std::size_t i = 0; i < columns_.size(); ++i) {
    if (is_null_at(batch.columns[i + 1], row)) continue;
    if (out.size() > begin) out.append(',');
    out.append(columns_[i].key);
    cells_.write(out, batch.columns[i + 1], row);
  }
  out.append("}}\n");
}

// ---- line protocol ----

ReadingWriter::SeriesText ReadingWriter::prepare_line(const Reading& reading) const {
  SeriesText series{escaped_measurement(reading.stream)};
  series.is_point =
      std::ranges::any_of(reading.tags, [](const auto& tag) { return tag.first == kDatabaseTag; });
  const std::string& device = device_of(reading);  // a group has none
  if (!device.empty() && (format_->names_points() || !series.is_point))
    series.text += "," + format_->device_key() + "=" + escaped_line_key(device);
  for (const auto& [key, value] : reading.tags)
    series.text += "," + escaped_line_key(key) + "=" + escaped_line_key(value);
  return series;
}

void ReadingWriter::write_line(TextBuffer& out, const SeriesText& series, const RowBatch& batch,
                               std::size_t row) const {
  const std::size_t begin = out.size();
  out.append(series.text);
  char separator = ' ';
  std::int64_t nanos = 0;
  for (std::size_t i = 0; i < columns_.size(); ++i) {
    const Column& column = columns_[i];
    const ValueView value = batch.columns[i + 1][row];
    const auto* const integer = std::get_if<std::int64_t>(&value);
    const auto* const real = std::get_if<double>(&value);
    if (value.index() == 0 || (real != nullptr && !std::isfinite(*real))) continue;
    if (column.is_nanos && (series.is_point || (integer != nullptr && *integer == 0))) {
      if (integer != nullptr) nanos = std::clamp<std::int64_t>(*integer, 0, 999);
      continue;
    }
    out.append(std::exchange(separator, ','));
    out.append(series.is_point ? column.point_key : column.key);
    if (integer != nullptr && column.type == FieldType::boolean) {
      out.append(*integer == 0 ? "false" : "true");
      continue;
    }
    cells_.write(out, batch.columns[i + 1], row);
    if (integer != nullptr && column.type == FieldType::int64) out.append('i');
  }
  if (separator == ' ') return out.cut_to(begin);
  write_line_time(out, batch.columns[0][row], nanos);
  out.append('\n');
}

}  // namespace dunlin::query
