#include "common/series/scan/newest.h"

#include "common/core/codec/wrapping.h"
#include "common/series/warnings/long_integers.h"
#include "common/storage/row_values.h"

namespace dunlin::series {

namespace {

enum class NewestKind : std::uint8_t { integer, real, text, long_text };
constexpr std::size_t kNewestTextBytesMax = 64;

Result<Newest> read_newest(PayloadReader& in, Point point) {
  std::uint64_t head[6];
  for (std::uint64_t& number : head) {
    DUNLIN_ASSIGN(number, in.varint());
  }
  point.time = wrapping_add(point.time, unzigzag(head[2]));
  point.from.seq += to_unsigned(unzigzag(head[3]));
  point.from.nanos = static_cast<std::uint16_t>(head[5]);
  const auto kind = static_cast<NewestKind>(head[1] % 4);
  if (kind == NewestKind::integer) {
    DUNLIN_ASSIGN(const std::uint64_t value, in.varint());
    point.value = unzigzag(value);
  } else if (kind == NewestKind::real) {
    DUNLIN_ASSIGN(const ByteView bits, in.bytes(8));
    point.value = std::bit_cast<double>(load_le64(bits.data()));
  } else if (kind == NewestKind::text) {
    DUNLIN_ASSIGN(const std::uint64_t size, in.varint());
    DUNLIN_ASSIGN(const ByteView text, in.bytes(size));
    point.value = std::string(as_text(text));
  }
  return Newest{to_signed(head[4]), head[0], static_cast<std::size_t>(head[1] / 4),
                std::move(point)};
}

}  // namespace

Point newest_in(const SegmentRows& chunk, const Catalog::Log& log, std::size_t field) {
  Point newest;
  // Going backwards copies few values, because the rows are sorted by time.
  for (auto part = chunk.parts().rbegin(); part != chunk.parts().rend(); ++part) {
    const SegmentRows::Columns& columns = *part->columns;
    if (columns.fields[field].cells().only == CellTag::missing) break;
    for (std::size_t row = part->end; row-- > part->begin;) {
      const std::optional<UtcMicros> time = part->time(row);
      if (!time || (newest.exists() && *time < newest.time)) continue;
      const Provenance from{&log, part->seq_at(row), 0,
                            static_cast<std::uint16_t>(columns.nanos(row))};
      const Datum value =
          exact_meaning_of(columns.fields[field], row, columns.shape->fields[field], false);
      if (!value.is_null() && (!newest.exists() || from.order(*time) > newest.order()))
        newest = {*time, from, value.value()};
    }
  }
  return newest;
}

Bytes encode_newest(const std::vector<Newest>& values) {
  Bytes out;
  append_varint(out, values.size());
  Point before;
  for (const auto& [log, definition, field, point] : values) {
    const auto* integer = std::get_if<std::int64_t>(&point.value);
    const auto* real = std::get_if<double>(&point.value);
    const auto* text = std::get_if<std::string>(&point.value);
    const bool short_text = text != nullptr && text->size() <= kNewestTextBytesMax;
    const NewestKind kind = integer != nullptr ? NewestKind::integer
                            : real != nullptr  ? NewestKind::real
                            : short_text       ? NewestKind::text
                                               : NewestKind::long_text;
    append_varint(out, definition);
    append_varint(out, field * 4 + static_cast<std::size_t>(kind));
    append_varint(out, zigzag(wrapping_sub(point.time, std::exchange(before.time, point.time))));
    append_varint(
        out, zigzag(to_signed(point.from.seq - std::exchange(before.from.seq, point.from.seq))));
    append_varint(out, to_unsigned(log));
    append_varint(out, point.from.nanos);
    if (integer != nullptr) {
      append_varint(out, zigzag(*integer));
    } else if (real != nullptr) {
      out.resize(out.size() + 8);
      store_le64(out.data() + out.size() - 8, std::bit_cast<std::uint64_t>(*real));
    } else if (short_text) {
      append_varint(out, text->size());
      out.insert(out.end(), text->begin(), text->end());
    }
  }
  return out;
}

Result<std::vector<Newest>> decode_newest(ByteView bytes) {
  PayloadReader in(bytes);
  const Result<std::uint64_t> count = in.varint();
  if (!count.ok()) return storage::as_corrupt(count.error());
  std::vector<Newest> values;
  values.reserve(bytes.size() / 8);
  for (Point before; values.size() < *count;) {
    Result<Newest> newest = read_newest(in, before);
    if (!newest.ok()) return storage::as_corrupt(newest.error());
    before.time = newest->point.time;
    before.from.seq = newest->point.from.seq;
    values.push_back(*std::move(newest));
  }
  return values;
}

}  // namespace dunlin::series
