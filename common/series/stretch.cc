#include "common/series/stretch.h"

#include <bit>
#include <cmath>

#include "common/core/codec/int_column.h"
#include "common/core/codec/wrapping.h"
#include "common/series/stored_text.h"
#include "common/series/summary.h"
#include "common/storage/blocks.h"

namespace dunlin::query {

namespace {

// The stretches of a field as they are stored: one column after the other.
struct StretchColumns {
  enum : std::size_t { hour, first_offset, last_offset, first, change, resets, pause, area, width };

  std::size_t size = 0;
  std::uint8_t decimals = kNoDecimals;
  std::vector<std::int64_t> cells = {};

  std::int64_t at(std::size_t column, std::size_t row) const { return cells[column * size + row]; }
  std::int64_t last(std::size_t row) const { return wrapping_add(at(first, row), at(change, row)); }
  UtcMicros time(std::size_t offsets, std::size_t row) const {
    return at(hour, row) * kHourMicros + at(offsets, row);
  }
  std::span<std::int64_t> all(std::size_t column) {
    return std::span(cells).subspan(column * size, size);
  }
};
using StretchRow = std::array<std::int64_t, StretchColumns::width>;

struct TimedNumber {
  UtcMicros time;
  std::int64_t nanos;
  double value;
  std::optional<std::int64_t> mantissa;
};

std::int64_t hour_number(UtcMicros time) {
  return time / kHourMicros - (time % kHourMicros < 0 ? 1 : 0);
}

std::vector<TimedNumber> numbers_of(const SegmentRows& chunk, std::size_t field,
                                    std::uint8_t decimals) {
  std::vector<TimedNumber> numbers;
  for (const SegmentRows::Part& part : chunk.parts()) {
    const FieldColumn& column = part.columns->fields[field];
    for (std::size_t row = part.begin; row < part.end; ++row) {
      const std::optional<UtcMicros> time = part.time(row);
      if (!time || is_open_end(*time)) continue;
      const std::int64_t nanos = part.columns->nanos(row);
      if (column.tag(row) == CellTag::integer) {
        const std::int64_t mantissa = column.integer(row);
        numbers.push_back({*time, nanos, decimal_value(mantissa, decimals), mantissa});
        continue;
      }
      if (column.tag(row) == CellTag::text) {
        if (const std::optional<double> spelled = number_in_text(column.text(row)))
          numbers.push_back({*time, nanos, *spelled, std::nullopt});
        continue;
      }
      const Value value = value_of(column, row, part.columns->shape->fields[field]);
      if (const auto* flag = std::get_if<std::int64_t>(&value)) {
        numbers.push_back({*time, nanos, static_cast<double>(*flag),
                           decimals == 0 ? std::optional(*flag) : std::nullopt});
      } else if (const auto* real = std::get_if<double>(&value); real && std::isfinite(*real)) {
        numbers.push_back({*time, nanos, *real, std::nullopt});
      }
    }
  }
  const auto order = [](const TimedNumber& number) { return std::pair(number.time, number.nanos); };
  if (!std::ranges::is_sorted(numbers, {}, order)) std::ranges::stable_sort(numbers, {}, order);
  return numbers;
}

bool mostly_rises(const std::vector<TimedNumber>& numbers) {
  std::size_t rises = 0, falls = 0;
  for (std::size_t i = 1; i < numbers.size(); ++i) {
    rises += numbers[i].value > numbers[i - 1].value ? 1U : 0U;
    falls += numbers[i].value < numbers[i - 1].value ? 1U : 0U;
  }
  return rises >= 8 * (falls + 1);
}

// Returns the row for the numbers of one hour. With `exact`, returns nothing if integers cannot
// express it.
std::optional<StretchRow> row_of(std::span<const TimedNumber> numbers, bool exact) {
  const TimedNumber &first = numbers.front(), &last = numbers.back();
  const std::int64_t hour = hour_number(first.time);
  StretchRow row{hour, first.time - hour * kHourMicros, last.time - hour * kHourMicros};
  if (exact && !first.mantissa) return std::nullopt;
  double resets = 0, area = 0;
  for (std::size_t i = 1; i < numbers.size(); ++i) {
    const TimedNumber& before = numbers[i - 1];
    const std::int64_t pause = numbers[i].time - before.time;
    const bool reset = is_reset(before.value, numbers[i].value);
    row[StretchColumns::pause] = std::max(row[StretchColumns::pause], pause);
    resets += reset ? before.value : 0;
    area += before.value * static_cast<double>(pause);
    if (!exact) continue;
    std::int64_t &exact_area = row[StretchColumns::area],
                 &exact_resets = row[StretchColumns::resets];
    std::int64_t above = 0;
    if (!numbers[i].mantissa || __builtin_sub_overflow(*before.mantissa, *first.mantissa, &above) ||
        __builtin_mul_overflow(above, pause, &above) ||
        __builtin_add_overflow(exact_area, above, &exact_area) ||
        __builtin_add_overflow(exact_resets, reset ? *before.mantissa : 0, &exact_resets))
      return std::nullopt;
  }
  if (exact) {
    row[StretchColumns::first] = *first.mantissa;
    row[StretchColumns::change] = wrapping_sub(*last.mantissa, *first.mantissa);
    return row;
  }
  row[StretchColumns::first] = std::bit_cast<std::int64_t>(first.value);
  row[StretchColumns::change] =
      wrapping_sub(std::bit_cast<std::int64_t>(last.value), row[StretchColumns::first]);
  row[StretchColumns::resets] = std::bit_cast<std::int64_t>(resets);
  row[StretchColumns::area] = std::bit_cast<std::int64_t>(area);
  return row;
}

// Returns a row for each hour, or none if one of them fails.
std::vector<StretchRow> rows_of(std::span<const TimedNumber> numbers, bool exact) {
  std::vector<StretchRow> rows;
  for (std::size_t begin = 0, end = 0; begin < numbers.size(); begin = end) {
    const UtcMicros next_hour = (hour_number(numbers[begin].time) + 1) * kHourMicros;
    while (end < numbers.size() && numbers[end].time < next_hour) ++end;
    const std::optional<StretchRow> row = row_of(numbers.subspan(begin, end - begin), exact);
    if (!row) return {};
    rows.push_back(*row);
  }
  return rows;
}

double stored_number(std::int64_t cell, std::uint8_t decimals) {
  if (cell == 0) return 0;
  return decimals == kNoDecimals ? std::bit_cast<double>(cell) : decimal_value(cell, decimals);
}

// Joins the rows [begin, end) to a stretch without `area` and `pause`.
Stretch joined_rows(const StretchColumns& in, std::size_t begin, std::size_t end) {
  Stretch stretch{.first_time = in.time(StretchColumns::first_offset, begin),
                  .last_time = in.time(StretchColumns::last_offset, end - 1),
                  .first = stored_number(in.at(StretchColumns::first, begin), in.decimals),
                  .last = stored_number(in.last(end - 1), in.decimals),
                  .decimals = in.decimals};
  for (std::size_t i = begin; i < end; ++i) {
    stretch.resets += stored_number(in.at(StretchColumns::resets, i), in.decimals);
    const std::int64_t next = in.at(StretchColumns::first, i);
    if (i == begin || (in.decimals != kNoDecimals && next >= in.last(i - 1))) continue;
    const double before = stored_number(in.last(i - 1), in.decimals);
    if (is_reset(before, stored_number(next, in.decimals))) stretch.resets += before;
  }
  return stretch;
}

Bytes encode_rows(const std::vector<StretchRow>& rows, std::size_t field, std::uint8_t decimals) {
  Bytes out;
  if (rows.empty()) return out;
  StretchColumns columns{rows.size(), decimals};
  for (std::size_t column = 0; column < StretchColumns::width; ++column) {
    for (const StretchRow& row : rows) columns.cells.push_back(row[column]);
  }
  const Stretch whole = joined_rows(columns, 0, rows.size());
  const std::int64_t first = columns.at(StretchColumns::first, 0);
  append_varint(out, field);
  append_varint(out, rows.size());
  out.push_back(decimals);
  for (const std::int64_t number : {whole.first_time, whole.last_time - whole.first_time, first,
                                    wrapping_sub(columns.last(rows.size() - 1), first),
                                    std::bit_cast<std::int64_t>(whole.resets)})
    append_varint(out, zigzag(number));
  for (std::size_t column = 0; column < StretchColumns::width; ++column)
    append_ints(columns.all(column), out);
  storage::append_short_checksum(out);
  return out;
}

// Reads what comes before the columns into `out`, and returns the stretch of the whole chunk.
Result<Stretch> read_stretch_head(PayloadReader& in, std::size_t field, StretchColumns& out) {
  constexpr std::uint64_t kStretchesMax = 1 << 16;
  DUNLIN_ASSIGN(const std::uint64_t named, in.varint());
  DUNLIN_ASSIGN(const std::uint64_t size, in.varint());
  DUNLIN_ASSIGN(out.decimals, in.byte());
  std::int64_t whole[5];
  for (std::int64_t& number : whole) {
    DUNLIN_ASSIGN(const std::uint64_t folded, in.varint());
    number = unzigzag(folded);
  }
  const auto [time, micros, first, change, resets] = whole;
  if (named != field || size > kStretchesMax || is_open_end(time) || micros < 0 ||
      is_open_end(micros / 2) ||
      (out.decimals >= kPowersOfTen.size() && out.decimals != kNoDecimals))
    return in.error(Errc::malformed, "stretches of another format");
  out.size = static_cast<std::size_t>(size);
  return Stretch{.first_time = time,
                 .last_time = time + micros,
                 .first = stored_number(first, out.decimals),
                 .last = stored_number(wrapping_add(first, change), out.decimals),
                 .resets = std::bit_cast<double>(resets),
                 .decimals = out.decimals};
}

// Decodes the first `columns` columns.
Result<void> read_columns(PayloadReader& in, std::size_t columns, StretchColumns& out) {
  constexpr std::int64_t kHourMax = (std::int64_t{1} << 59) / kHourMicros + 1;
  out.cells.resize(out.size * columns);
  for (std::size_t column = 0; column < columns; ++column)
    DUNLIN_TRY(read_ints(in, out.all(column)));
  for (std::size_t i = 0; i < out.size; ++i) {
    const std::int64_t hour = out.at(StretchColumns::hour, i);
    const std::int64_t first = out.at(StretchColumns::first_offset, i);
    const std::int64_t last = out.at(StretchColumns::last_offset, i);
    if (hour < -kHourMax || hour > kHourMax || first < 0 || first > last || last >= kHourMicros)
      return in.error(Errc::malformed, "a stretch beyond its hour");
  }
  return {};
}

}  // namespace

Bytes encode_stretches(const SegmentRows& chunk, std::size_t field, bool only_counter) {
  const Catalog::Shape& shape = *chunk.parts().front().columns->shape;
  const Field& declared = shape.fields[field];
  if (declared.type == FieldType::text || static_cast<int>(field) == shape.nanos_field) return {};
  const std::uint8_t decimals = declared.type == FieldType::decimal ? declared.decimals : 0;
  const std::vector<TimedNumber> numbers = numbers_of(chunk, field, decimals);
  if (only_counter && !mostly_rises(numbers)) return {};
  const std::vector<StretchRow> exact = rows_of(numbers, true);
  if (!exact.empty()) return encode_rows(exact, field, decimals);
  return encode_rows(rows_of(numbers, false), field, kNoDecimals);
}

Result<void> decode_stretches(ByteView bytes, std::size_t field, const JoinUntil& join,
                              std::vector<Stretch>& out) {
  thread_local StretchColumns columns;  // a query decodes a hundred thousand of them
  DUNLIN_ASSIGN(const ByteView contents, storage::short_checked(bytes));
  PayloadReader in(contents);
  DUNLIN_ASSIGN(const Stretch whole, read_stretch_head(in, field, columns));
  if (join && whole.last_time <= join(whole.first_time)) {
    out.push_back(whole);
    return {};
  }
  DUNLIN_TRY(read_columns(in, join ? StretchColumns::pause : StretchColumns::width, columns));
  for (std::size_t begin = 0, end = 1; begin < columns.size; begin = end++) {
    if (join) {
      const UtcMicros until = join(columns.time(StretchColumns::first_offset, begin));
      while (end < columns.size && columns.time(StretchColumns::last_offset, end) <= until) ++end;
    }
    Stretch& stretch = out.emplace_back(joined_rows(columns, begin, end));
    if (join) continue;
    stretch.pause = columns.at(StretchColumns::pause, begin);
    stretch.area = stored_number(columns.at(StretchColumns::area, begin), columns.decimals);
    if (columns.decimals != kNoDecimals)
      stretch.area += stretch.first * static_cast<double>(stretch.last_time - stretch.first_time);
  }
  return {};
}

Result<Bytes> filter_stretches(ByteView bytes, std::size_t field,
                               const std::set<UtcMicros>& hours) {
  StretchColumns columns;
  DUNLIN_ASSIGN(const ByteView contents, storage::short_checked(bytes));
  PayloadReader in(contents);
  DUNLIN_TRY(read_stretch_head(in, field, columns));
  DUNLIN_TRY(read_columns(in, StretchColumns::width, columns));
  std::vector<StretchRow> rows;
  for (std::size_t i = 0; i < columns.size; ++i) {
    if (!hours.contains(columns.at(StretchColumns::hour, i) * kHourMicros)) continue;
    StretchRow& row = rows.emplace_back();
    for (std::size_t column = 0; column < row.size(); ++column) row[column] = columns.at(column, i);
  }
  return encode_rows(rows, field, columns.decimals);
}

}  // namespace dunlin::query
