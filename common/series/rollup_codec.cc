#include "common/series/rollup_codec.h"

#include <bit>
#include <cmath>
#include <map>
#include <set>

#include "common/core/codec/int_column.h"
#include "common/core/codec/wrapping.h"
#include "common/storage/row_values.h"

namespace dunlin::query {

namespace {

enum DayFlags : std::uint8_t {
  // Set if the day's minima, maxima and sums are stored as doubles instead of scaled integers.
  kReals = 1,
  // Set if some of the day's values are not numbers, so that the numbers are counted separately.
  kFewNumbers = 2,
};

struct DayColumns {
  std::vector<std::int64_t> counts, numbers, min, max, sum;
};

// Adds the totals of an hour as scaled integers. Returns false if they have no exact integer form.
bool add_exact(const Totals& hour, std::uint8_t decimals, DayColumns& out) {
  const std::optional<std::int64_t> low = hour.numbers == 0 ? 0 : mantissa_of(hour.min, decimals);
  const std::optional<std::int64_t> high = hour.numbers == 0 ? 0 : mantissa_of(hour.max, decimals);
  const std::optional<std::int64_t> sum = hour.sum.mantissa(decimals);
  if (!low || !high || !sum) return false;
  out.min.push_back(*low);
  out.max.push_back(*high);
  out.sum.push_back(*sum);
  return true;
}

void add_real(const Totals& hour, DayColumns& out) {
  out.min.push_back(std::bit_cast<std::int64_t>(hour.min));
  out.max.push_back(std::bit_cast<std::int64_t>(hour.max));
  out.sum.push_back(std::bit_cast<std::int64_t>(hour.sum.value()));
}

}  // namespace

Bytes encode_day(const DayTotals& day) {
  std::uint64_t hours = 0;
  std::uint8_t flags = 0, decimals = 0;
  DayColumns columns;
  for (std::size_t i = 0; i < day.size(); ++i) {
    if (day[i].count == 0) continue;
    hours |= std::uint64_t{1} << i;
    columns.counts.push_back(to_signed(day[i].count));
    columns.numbers.push_back(to_signed(day[i].numbers));
    if (day[i].numbers != day[i].count) flags |= kFewNumbers;
    decimals = std::max(decimals, day[i].sum.decimals());
  }
  for (const Totals& hour : day) {
    if (hour.count > 0 && !add_exact(hour, decimals, columns)) flags |= kReals;
  }
  if ((flags & kReals) != 0) {
    columns.min.clear();
    columns.max.clear();
    columns.sum.clear();
    for (const Totals& hour : day) {
      if (hour.count > 0) add_real(hour, columns);
    }
  }
  Bytes out;
  append_varint(out, hours);
  out.push_back(flags);
  if ((flags & kReals) == 0) out.push_back(decimals);
  append_ints(columns.counts, out);
  if ((flags & kFewNumbers) != 0) append_ints(columns.numbers, out);
  append_ints(columns.min, out);
  append_ints(columns.max, out);
  append_ints(columns.sum, out);
  return out;
}

namespace {

// Calls `take(hour of the day, totals)` for the hours with values.
template <typename Take>
Result<void> for_each_hour(ByteView bytes, Take take) {
  PayloadReader in(bytes);
  DUNLIN_ASSIGN(const std::uint64_t hours, in.varint());
  DUNLIN_ASSIGN(const std::uint8_t flags, in.byte());
  const bool reals = (flags & kReals) != 0;
  std::uint8_t decimals = 0;
  if (!reals) {
    DUNLIN_ASSIGN(decimals, in.byte());
  }
  if (hours >> 24 != 0 || flags > (kReals | kFewNumbers) || decimals >= kPowersOfTen.size())
    return in.error(Errc::malformed, "a day of another format");
  const auto size = static_cast<std::size_t>(std::popcount(hours));
  std::int64_t counts[24], numbers[24], min[24], max[24], sum[24];
  const bool few_numbers = (flags & kFewNumbers) != 0;
  for (std::int64_t* const column : {counts, numbers, min, max, sum}) {
    if (column != numbers || few_numbers) DUNLIN_TRY(read_ints(in, std::span(column, size)));
  }
  if (!in.at_end()) return in.error(Errc::malformed, "bytes after a day");
  const auto number = [&](std::int64_t value) {
    return reals ? std::bit_cast<double>(value) : decimal_value(value, decimals);
  };
  std::size_t at = 0;
  for (std::uint64_t left = hours; left != 0; left &= left - 1, ++at) {
    Totals hour{to_unsigned(counts[at]), to_unsigned(few_numbers ? numbers[at] : counts[at])};
    if (hour.numbers > 0) {
      hour.min = number(min[at]);
      hour.max = number(max[at]);
      reals ? hour.sum.add(number(sum[at])) : hour.sum.add(sum[at], decimals);
    }
    if (hour.count > 0) take(std::countr_zero(left), hour);
  }
  return {};
}

}  // namespace

Result<DayTotals> decode_day(ByteView bytes) {
  DayTotals day;
  DUNLIN_TRY(for_each_hour(bytes, [&day](int hour, const Totals& totals) {
    day[static_cast<std::size_t>(hour)] = totals;
  }));
  return day;
}

namespace {

// The days that have an hour whose start can be expressed in microseconds.
constexpr std::int64_t kDayMax = std::numeric_limits<UtcMicros>::max() / kDayMicros - 1;

// The sequences of a field follow its days, under the field's number plus this one.
constexpr std::size_t kSequencesNumber = 1 << 16;

void append_sized(Bytes& out, ByteView bytes) {
  append_varint(out, bytes.size());
  out.insert(out.end(), bytes.begin(), bytes.end());
}

Result<ByteView> read_sized(PayloadReader& in) {
  DUNLIN_ASSIGN(const std::uint64_t size, in.varint());
  return in.bytes(size);
}

// Returns the days of one field, or no bytes if the field has no values.
Result<ByteView> days_of_field(ByteView hours, std::size_t field) {
  for (PayloadReader in(hours); !in.at_end();) {
    DUNLIN_ASSIGN(const std::uint64_t number, in.varint());
    DUNLIN_ASSIGN(const ByteView days, read_sized(in));
    if (number == field) return days;
  }
  return ByteView();
}

Result<std::pair<std::int64_t, ByteView>> read_day(PayloadReader& in) {
  DUNLIN_ASSIGN(const std::uint64_t day, in.varint());
  if (day / 2 > kDayMax) return in.error(Errc::malformed, "a day beyond all times");
  DUNLIN_ASSIGN(const ByteView bytes, read_sized(in));
  return std::pair(unzigzag(day), bytes);
}

// Returns the days of a field without the rejected hours, and adds the other hours to `kept`.
Result<Bytes> filter_days(ByteView days, std::size_t field, const KeepHour& keep,
                          std::set<UtcMicros>& kept) {
  Bytes out;
  for (PayloadReader in(days); !in.at_end();) {
    DUNLIN_ASSIGN(const auto day, read_day(in));
    DUNLIN_ASSIGN(DayTotals hours, decode_day(day.second));
    const std::size_t before = kept.size();
    UtcMicros hour = day.first * kDayMicros;
    for (Totals& totals : hours) {
      if (totals.count > 0 && keep(field, hour, totals)) {
        kept.insert(hour);
      } else {
        totals = {};
      }
      hour += kHourMicros;
    }
    if (kept.size() == before) continue;
    append_varint(out, zigzag(day.first));
    append_sized(out, encode_day(hours));
  }
  return out;
}

Result<Bytes> filter_fields(ByteView hours, const KeepHour& keep) {
  Bytes out;
  std::set<UtcMicros> kept;  // of the last field
  for (PayloadReader in(hours); !in.at_end();) {
    DUNLIN_ASSIGN(const std::uint64_t wide, in.varint());
    DUNLIN_ASSIGN(const ByteView part, read_sized(in));
    const auto number = static_cast<std::size_t>(wide);
    const bool has_days = number < kSequencesNumber;
    if (has_days) kept.clear();
    DUNLIN_ASSIGN(const Bytes rest, has_days
                                        ? filter_days(part, number, keep, kept)
                                        : filter_sequences(part, number - kSequencesNumber, kept));
    if (rest.empty()) continue;
    append_varint(out, number);
    append_sized(out, rest);
  }
  return out;
}

}  // namespace

Bytes encode_hours(const SegmentRows& chunk, Sequenced sequenced) {
  struct Piece {
    std::size_t hour, begin, end;
  };
  std::map<std::int64_t, std::vector<Piece>> days;
  for (const SegmentRows::Part& part : chunk.parts()) {
    for (std::size_t begin = part.begin, end = 0; begin < part.end; begin = end) {
      end = begin + 1;
      const std::optional<UtcMicros> time = part.time(begin);
      if (!time || std::abs(day_of(*time)) > kDayMax) continue;
      const std::int64_t day = day_of(*time);
      const std::int64_t hour = (*time - day * kDayMicros) / kHourMicros;
      const UtcMicros start = day * kDayMicros + hour * kHourMicros;
      const auto within = [start](std::optional<UtcMicros> next) {
        return next && *next >= start && *next < start + kHourMicros;
      };
      while (end < part.end && within(part.time(end))) ++end;
      days[day].push_back({static_cast<std::size_t>(hour), begin, end});
    }
  }
  Bytes out;
  if (days.empty()) return out;
  const SegmentRows::Columns& columns = *chunk.parts().front().columns;
  for (std::size_t i = 0; i < std::min(columns.fields.size(), columns.shape->fields.size()); ++i) {
    const Field& declared = columns.shape->fields[i];
    if (declared.type == FieldType::tag || columns.fields[i].cells().only == CellTag::missing)
      continue;
    Bytes of_field;
    for (const auto& [day, pieces] : days) {
      DayTotals totals;
      for (const Piece& piece : pieces)
        totals[piece.hour].add(columns.fields[i], declared, piece.begin, piece.end);
      append_varint(of_field, zigzag(day));
      append_sized(of_field, encode_day(totals));
    }
    append_varint(out, i);
    append_sized(out, of_field);
    const Bytes sequences = encode_sequences(chunk, i, sequenced == Sequenced::counters);
    if (sequences.empty()) continue;
    append_varint(out, kSequencesNumber + i);
    append_sized(out, sequences);
  }
  return out;
}

Result<void> read_hours(ByteView hours, std::size_t field, const TakeHour& take) {
  const Result<ByteView> days = days_of_field(hours, field);
  if (!days.ok()) return storage::as_corrupt(days.error());
  for (PayloadReader in(*days); !in.at_end();) {
    const auto day = read_day(in);
    if (!day.ok()) return storage::as_corrupt(day.error());
    const Result<void> read = for_each_hour(day->second, [&](int hour, const Totals& totals) {
      take(day->first * kDayMicros + hour * kHourMicros, totals);
    });
    if (!read.ok()) return storage::as_corrupt(read.error());
  }
  return {};
}

Result<std::vector<TimeSpan>> read_spans(ByteView hours, std::size_t field) {
  // PLACEHOLDER: whole hours.
  std::vector<TimeSpan> spans;
  DUNLIN_TRY(read_hours(hours, field, [&spans](UtcMicros hour, const Totals&) {
    spans.push_back({hour, hour + kHourMicros - 1});
  }));
  return spans;
}

Result<void> read_sequences(ByteView hours, std::size_t field, const Field& declared,
                            const Rollup& blank, std::vector<Rollup>& out) {
  const Result<ByteView> bytes = days_of_field(hours, kSequencesNumber + field);
  if (!bytes.ok()) return storage::as_corrupt(bytes.error());
  if (bytes->empty()) return {};
  const Result<void> decoded = decode_sequences(*bytes, field, declared, blank, out);
  return decoded.ok() ? decoded : storage::as_corrupt(decoded.error());
}

Result<Bytes> filter_hours(ByteView hours, const KeepHour& keep) {
  if (hours.empty()) return Bytes();
  Result<Bytes> out = filter_fields(hours, keep);
  if (!out.ok()) return storage::as_corrupt(out.error());
  return out;
}

}  // namespace dunlin::query
