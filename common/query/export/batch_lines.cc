#include "common/query/export/batch_lines.h"

#include <algorithm>
#include <charconv>
#include <cmath>

#include "common/base/text/text.h"

namespace dunlin::query {

namespace {

constexpr const char* kLosesType = "Only the format `line` keeps the type of";

std::vector<std::string_view> names_of(const ChosenFields& fields) {
  std::vector<std::string_view> names(fields.columns.size());
  for (std::size_t i = 0; i < names.size(); ++i) names[i] = fields.column(i).name;
  return names;
}

ValueView view_of_datum(const Datum& value) {
  if (value.is_null()) return {};
  if (value.kind == Datum::Kind::text) return value.text();
  return value.kind == Datum::Kind::real ? ValueView(value.real) : ValueView(value.integer);
}

bool fit_decimals(std::span<const std::int64_t> mantissas) {
  constexpr std::int64_t kLimit = 1'000'000'000'000'000;
  return std::ranges::all_of(mantissas,
                             [](std::int64_t each) { return each > -kLimit && each < kLimit; });
}

bool looks_like_no_text(std::string_view text) {
  double number = 0;
  const char* const end = text.data() + text.size();
  return text == "true" || text == "false" || is_missing(text) ||
         // NOLINTNEXTLINE(bugprone-suspicious-stringview-data-usage): `end` bounds it
         (!text.empty() && std::from_chars(text.data(), end, number).ptr == end);
}

}  // namespace

void warn_of_changed_names(const ExportFormat& format, const Reading& reading, ReadSet& read_set) {
  if (format.syntax() != CellWriter::Syntax::line) return;
  const auto check = [&read_set](std::string_view name, const std::string& owner) {
    if (fits_line_protocol(name)) return;
    read_set.warn(
        Warning::Code::approximate,
        "Line protocol has no line break in a name or a tag, and no backslash at its end. "
        "The formats `csv` and `jsonl` keep them. The export has \\n and \\_ for those of",
        owner);
  };
  check(reading.stream, reading.stream);
  check(reading.name, format.device_key());
  for (const auto& [key, value] : reading.tags) {
    check(key, key);
    check(value, key);
  }
  for (const auto& [name, value] : reading.fields) check(name, name);
}

BatchLines::BatchLines(SeriesCursor& cursor, const ChosenFields& fields, const ExportFormat& format,
                       ReadSet& read_set)
    : cursor_(&cursor),
      fields_(&fields),
      format_(&format),
      writer_(format, names_of(fields)),
      columns_{.columns = std::vector<BatchColumn>(1 + fields.columns.size())},
      storage_(fields.columns.size()),
      read_set_(&read_set) {
  Reading names;
  for (const std::string_view name : names_of(fields)) {
    if (!fits_line_protocol(name)) names.fields.emplace_back(name, SqlValue());
  }
  warn_of_changed_names(format, names, read_set);
}

BatchColumn BatchLines::column_of(const series::ValueColumn& field, Storage& storage) {
  using enum BatchColumn::Form;
  const std::size_t rows = field.size();
  const std::optional<series::ValueColumn::Mantissas> numbers = field.mantissas();
  if (!numbers || (numbers->places && !fit_decimals(numbers->integers))) {
    storage.values.resize(rows);
    for (std::size_t row = 0; row < rows; ++row) storage.values[row] = view_of_datum(field[row]);
    return {.form = values, .values = storage.values};
  }
  storage.present.resize(numbers->has_missing ? rows : 0);
  for (std::size_t row = 0; row < storage.present.size(); ++row)
    storage.present[row] = field.has(row) ? 1 : 0;
  return {.form = numbers->places ? decimals : integers,
          .places = numbers->places.value_or(0),
          .integers = numbers->integers,
          .present = storage.present};
}

Result<void> BatchLines::prepare(std::uint32_t id) {
  const Series& series = cursor_->series(id);
  Reading reading{{}, fields_->stream->name, series.log->node, series.log->name};
  DUNLIN_ASSIGN(reading.tags, tags_from_json(series.tags));
  if (!format_->has_all_of(reading)) return {Errc::corrupt, "a series has an undeclared tag"};
  warn_of_changed_names(*format_, reading, *read_set_);
  warn_of_tags(reading.tags);
  if (id >= series_.size()) series_.resize(id + 1);
  series_[id] = writer_.prepare(reading);
  return {};
}

Result<std::optional<UtcMicros>> BatchLines::write(TextBuffer& out, std::int64_t& rows,
                                                   Limits limits) {
  for (std::optional<UtcMicros> last;;) {
    DUNLIN_ASSIGN(const Batch* const batch, cursor_->next());
    if (batch == nullptr) return {std::nullopt};
    columns_.rows = batch->size();
    columns_.columns[0] = {.form = BatchColumn::Form::integers, .integers = batch->times};
    for (std::size_t i = 0; i < storage_.size(); ++i)
      columns_.columns[i + 1] = column_of(batch->fields[i], storage_[i]);
    std::size_t row = 0;
    for (; row < columns_.rows; ++row, ++rows) {
      if ((out.size() >= limits.bytes || rows >= limits.rows) && last && last != batch->times[row])
        break;
      const std::uint32_t id = batch->series_at(row);
      if (id >= series_.size() || series_[id].text.empty()) DUNLIN_TRY(prepare(id));
      writer_.write(out, series_[id], columns_, row);
      last = batch->times[row];
    }
    warn_of_values(*batch, row);
    if (row < columns_.rows) return last;
  }
}

// ---- warnings ----

void BatchLines::warn_of_lost_values(const FragileFields& fields) {
  warns_of_values_ = true;
  for (std::size_t i = 0; i < fields_->columns.size(); ++i) {
    const std::string& name = fields_->column(i).name;
    risks_.push_back({fields.booleans.contains(name), fields.doubles.contains(name)});
  }
}

void BatchLines::warn_of_tags(const Tags& tags) const {
  if (!warns_of_values_ || format_->syntax() != CellWriter::Syntax::csv) return;
  for (const auto& [key, value] : tags) {
    const bool padded = value.size() > 1 && value[0] == '0' && looks_like_no_text(value);
    if (!value.empty() && (padded || is_missing(value)))
      read_set_->warn(Warning::Code::approximate, kLosesType, key);
  }
}

void BatchLines::warn_of_values(const Batch& batch, std::size_t end) {
  using enum BatchColumn::Form;
  for (std::size_t i = 0; i < risks_.size(); ++i) {
    const BatchColumn& column = columns_.columns[i + 1];
    const bool is_line = format_->syntax() == CellWriter::Syntax::line;
    const bool integers_are_safe = is_line ? !risks_[i].is_double : !risks_[i].is_boolean;
    if (column.form == decimals || (column.form == integers && integers_are_safe)) continue;
    for (std::size_t row = 0; row < end; ++row)
      warn_of_value(i, column[row], series_[batch.series_at(row)].is_point);
  }
}

void BatchLines::warn_of_value(std::size_t field, const ValueView& value, bool is_point) {
  using enum Warning::Code;
  const bool csv = format_->syntax() == CellWriter::Syntax::csv;
  const bool line = format_->syntax() == CellWriter::Syntax::line;
  Risks& risks = risks_[field];
  const auto warn = [&](bool& risk, Warning::Code code, const char* text) {
    if (std::exchange(risk, false)) read_set_->warn(code, text, fields_->column(field).name);
  };
  if (const auto* const word = std::get_if<std::string_view>(&value)) {
    if (csv && looks_like_no_text(*word)) warn(risks.of_type, approximate, kLosesType);
  } else if (const auto* const whole = std::get_if<std::int64_t>(&value)) {
    const bool is_boolean = risks.is_boolean && (*whole == 0 || *whole == 1);
    if (!line && is_boolean) warn(risks.of_type, approximate, kLosesType);
    // Inputs mix 1 and 1.5 freely, so their integers matter only if a double cannot hold them.
    if (line && risks.is_double && (is_point || is_boolean || *whole / (1LL << 53) != 0))
      warn(risks.of_integers, approximate,
           "A field with several types is exported as floats. This changes the integers or "
           "booleans of");
  } else if (const auto* const real = std::get_if<double>(&value)) {
    if (!csv && !std::isfinite(*real))
      warn(risks.of_infinity, incomplete, "Only the format `csv` keeps the infinite values of");
  }
}

}  // namespace dunlin::query
