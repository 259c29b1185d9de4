#include "common/series/sequence_codec.h"

#include <bit>

#include "common/core/codec/int_column.h"
#include "common/core/codec/wrapping.h"
#include "common/series/counter.h"

namespace dunlin::query {

namespace {

// The sequences of a field as they are stored: one column after the other.
struct SequenceColumns {
  enum : std::size_t { hour, first_offset, last_offset, first, change, resets, pause, area, width };

  std::size_t size = 0;
  std::uint8_t decimals = kNoDecimals;
  std::vector<std::int64_t> cells = {};

  std::int64_t at(std::size_t column, std::size_t row) const { return cells[column * size + row]; }
  std::span<std::int64_t> all(std::size_t column) {
    return std::span(cells).subspan(column * size, size);
  }
};
using SequenceRow = std::array<std::int64_t, SequenceColumns::width>;
// These values of the column `resets` are no sums.
constexpr std::int64_t kSingleReading = -1, kUnknownResets = -2;

struct TimedNumber {
  UtcMicros time;
  std::int64_t nanos;
  double value;
  std::optional<std::int64_t> mantissa;
  bool alone = false;      // it needs a sequence of its own
  bool irregular = false;  // it would need one, but the field has too many such values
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
      const Datum value = meaning_of(column, row, part.columns->shape->fields[field], true);
      if (!time || is_open_end(*time) || value.is_null()) continue;
      numbers.push_back({*time, part.columns->nanos(row), value.number(), std::nullopt});
      if (value.decimals == decimals)
        numbers.back().mantissa =
            value.kind == Datum::Kind::real ? column.integer(row) : value.integer;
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

// Marks the values that a query must judge itself: outliers and rebounds of a counter, which it
// reports, and both ends of the chunk, whose neighbours only the query knows.
void mark_irregular(std::vector<TimedNumber>& numbers) {
  std::vector<std::size_t> found;
  ReboundDetector rebounds;
  for (std::size_t i = 1, before = 0; i < numbers.size(); ++i) {
    const double from = numbers[before].value, to = numbers[i].value;
    if (i + 1 < numbers.size() && is_outlier(from, to, numbers[i + 1].value)) {
      found.push_back(i);
      continue;
    }
    for (std::size_t off = rebounds.step(from, to); off > 0; --off) found.push_back(i - off);
    before = i;
  }
  // A noisy field is no counter, and its rollups must stay small.
  const bool few = found.size() <= 8 + numbers.size() / 16;
  for (const std::size_t i : found) (few ? numbers[i].alone : numbers[i].irregular) = true;
  numbers.front().alone = numbers.back().alone = true;
}

// Returns the row for some numbers of one hour. With `exact`, returns nothing if integers cannot
// express it.
std::optional<SequenceRow> row_of(std::span<const TimedNumber> numbers, bool exact) {
  using Of = SequenceColumns;
  const TimedNumber &first = numbers.front(), &last = numbers.back();
  const std::int64_t hour = hour_number(first.time);
  SequenceRow row{hour, first.time - hour * kHourMicros, last.time - hour * kHourMicros};
  if (exact && !first.mantissa) return std::nullopt;
  double resets = 0, area = 0;
  for (std::size_t i = 1; i < numbers.size(); ++i) {
    const TimedNumber& before = numbers[i - 1];
    const std::int64_t pause = numbers[i].time - before.time;
    const bool reset = is_reset(before.value, numbers[i].value);
    row[Of::pause] = std::max(row[Of::pause], pause);
    resets += reset ? before.value : 0;
    area += before.value * static_cast<double>(pause);
    if (!exact) continue;
    std::int64_t above = 0;
    if (!numbers[i].mantissa || __builtin_sub_overflow(*before.mantissa, *first.mantissa, &above) ||
        __builtin_mul_overflow(above, pause, &above) ||
        __builtin_add_overflow(row[Of::area], above, &row[Of::area]) ||
        __builtin_add_overflow(row[Of::resets], reset ? *before.mantissa : 0, &row[Of::resets]))
      return std::nullopt;
  }
  const auto stored = [exact](const TimedNumber& number) {
    return exact ? *number.mantissa : std::bit_cast<std::int64_t>(number.value);
  };
  row[Of::first] = stored(first);
  row[Of::change] = wrapping_sub(stored(last), stored(first));
  if (!exact) row[Of::resets] = std::bit_cast<std::int64_t>(resets);
  if (!exact) row[Of::area] = std::bit_cast<std::int64_t>(area);
  if (std::ranges::any_of(numbers, &TimedNumber::irregular)) row[Of::resets] = kUnknownResets;
  if (numbers.size() == 1) row[Of::resets] = kSingleReading;
  return row;
}

// Returns the rows of all sequences, or none if one of them fails.
std::vector<SequenceRow> rows_of(std::span<const TimedNumber> numbers, bool exact) {
  std::vector<SequenceRow> rows;
  for (std::size_t begin = 0, end = 1; begin < numbers.size(); begin = end++) {
    const UtcMicros next_hour = (hour_number(numbers[begin].time) + 1) * kHourMicros;
    while (!numbers[begin].alone && !numbers[end].alone && numbers[end].time < next_hour) ++end;
    const std::optional<SequenceRow> row = row_of(numbers.subspan(begin, end - begin), exact);
    if (!row) return {};
    rows.push_back(*row);
  }
  return rows;
}

Bytes encode_rows(const std::vector<SequenceRow>& rows, std::size_t field, std::uint8_t decimals) {
  Bytes out;
  if (rows.empty()) return out;
  append_varint(out, field);
  append_varint(out, rows.size());
  out.push_back(decimals);
  std::vector<std::int64_t> cells(rows.size());
  for (std::size_t column = 0; column < SequenceColumns::width; ++column) {
    for (std::size_t i = 0; i < rows.size(); ++i) cells[i] = rows[i][column];
    append_ints(cells, out);
  }
  return out;
}

Result<void> read_columns(ByteView bytes, std::size_t field, SequenceColumns& out) {
  constexpr std::uint64_t kSequencesMax = 1 << 16;
  constexpr std::int64_t kHourMax = kTimeLimit / kHourMicros + 1;
  PayloadReader in(bytes);
  DUNLIN_ASSIGN(const std::uint64_t named, in.varint());
  DUNLIN_ASSIGN(const std::uint64_t size, in.varint());
  DUNLIN_ASSIGN(out.decimals, in.byte());
  if (named != field || size > kSequencesMax ||
      (out.decimals >= kPowersOfTen.size() && out.decimals != kNoDecimals))
    return in.error(Errc::malformed, "sequences of another format");
  out.size = static_cast<std::size_t>(size);
  out.cells.resize(out.size * SequenceColumns::width);
  for (std::size_t column = 0; column < SequenceColumns::width; ++column)
    DUNLIN_TRY(read_ints(in, out.all(column)));
  for (std::size_t i = 0; i < out.size; ++i) {
    const std::int64_t hour = out.at(SequenceColumns::hour, i);
    const std::int64_t first = out.at(SequenceColumns::first_offset, i);
    const std::int64_t last = out.at(SequenceColumns::last_offset, i);
    if (hour < -kHourMax || hour > kHourMax || first < 0 || first > last || last >= kHourMicros)
      return in.error(Errc::malformed, "a sequence beyond its hour");
  }
  return {};
}

}  // namespace

Bytes encode_sequences(const SegmentRows& chunk, std::size_t field, bool only_counter) {
  const Catalog::Shape& shape = *chunk.parts().front().columns->shape;
  const Field& declared = shape.fields[field];
  if (declared.type == FieldType::text || static_cast<int>(field) == shape.nanos_field) return {};
  const std::uint8_t decimals = declared.type == FieldType::decimal ? declared.decimals : 0;
  std::vector<TimedNumber> numbers = numbers_of(chunk, field, decimals);
  if (numbers.empty() || (only_counter && !mostly_rises(numbers))) return {};
  mark_irregular(numbers);
  const std::vector<SequenceRow> exact = rows_of(numbers, true);
  if (!exact.empty()) return encode_rows(exact, field, decimals);
  return encode_rows(rows_of(numbers, false), field, kNoDecimals);
}

Result<void> decode_sequences(ByteView bytes, std::size_t field, const Field& declared,
                              const Rollup& blank, std::vector<Rollup>& out) {
  using Of = SequenceColumns;
  thread_local SequenceColumns kept;  // a query decodes a hundred thousand of them
  SequenceColumns& in = kept;
  DUNLIN_TRY(read_columns(bytes, field, in));
  const auto value_in = [&](std::int64_t cell) {
    if (in.decimals == kNoDecimals) return Datum::of_real(std::bit_cast<double>(cell));
    if (in.decimals == 0 && declared.type != FieldType::decimal) return Datum::of_integer(cell);
    return Datum::of_decimal(cell, in.decimals);
  };
  for (std::size_t i = 0; i < in.size; ++i) {
    Rollup& rollup = out.emplace_back(blank);
    const UtcMicros hour = in.at(Of::hour, i) * kHourMicros;
    const std::int64_t resets = in.at(Of::resets, i);
    rollup.times = {hour + in.at(Of::first_offset, i), hour + in.at(Of::last_offset, i)};
    rollup.first = rollup.last = value_in(in.at(Of::first, i));
    rollup.single = resets == kSingleReading;
    if (rollup.single) continue;
    rollup.last = value_in(wrapping_add(in.at(Of::first, i), in.at(Of::change, i)));
    if (resets != 0) rollup.resets = resets == kUnknownResets ? -1 : value_in(resets).number();
    rollup.pause = in.at(Of::pause, i);
    rollup.area = value_in(in.at(Of::area, i)).number();
    if (in.decimals != kNoDecimals)
      rollup.area +=
          rollup.first.number() * static_cast<double>(rollup.times.last - rollup.times.first);
  }
  return {};
}

Result<Bytes> filter_sequences(ByteView bytes, std::size_t field,
                               const std::set<UtcMicros>& hours) {
  SequenceColumns columns;
  DUNLIN_TRY(read_columns(bytes, field, columns));
  std::vector<SequenceRow> rows;
  for (std::size_t i = 0; i < columns.size; ++i) {
    if (!hours.contains(columns.at(SequenceColumns::hour, i) * kHourMicros)) continue;
    SequenceRow& row = rows.emplace_back();
    for (std::size_t column = 0; column < row.size(); ++column) row[column] = columns.at(column, i);
  }
  return encode_rows(rows, field, columns.decimals);
}

}  // namespace dunlin::query
