#include "reading_batch.h"

namespace dunlin::micro {

namespace {

using Cursor = Batch::Cursor;

bool same_shape(const Reading& a, const Reading& b) {
  return a.stream == b.stream && (a.boot == 0) == (b.boot == 0);
}

void write_varint(Writer& out, uint64_t value) {
  for (; value >= 0x80; value >>= 7) out.byte(static_cast<uint8_t>(value | 0x80));
  out.byte(static_cast<uint8_t>(value));
}

void write_zigzag(Writer& out, uint64_t value) {
  write_varint(out, value << 1 ^ (0 - (value >> 63)));
}

void write_constant(Writer& out, uint64_t value) {
  write_zigzag(out.byte(0), value);
}

// Writes an integer column in one pass. It is constant until a value differs.
class IntegerColumn {
 public:
  enum Mode : uint8_t { kDelta = 2, kDelta2 = 3 };
  // The column holds the values times `scale`. GCC 14 would inline this, which costs flash.
  explicit IntegerColumn(Writer& out, Mode mode = kDelta, uint32_t scale = 1)
      : out_(out), start_(out.size()), scale_(scale), mode_(mode) {}

  void add(uint64_t value) {
    if (count_ == 0) {
      write_constant(out_, value * scale_);
    } else if (varies_ || value != last_) {
      if (!varies_) rewrite_as_differences();
      write_zigzag(out_, value - last_ - step_);
      if (mode_ == kDelta2) step_ = value - last_;
    }
    last_ = value;
    count_ += 1;
  }

 private:
  void rewrite_as_differences() {
    varies_ = true;
    out_.truncate(start_);
    write_varint(out_.byte(mode_), scale_);
    write_zigzag(out_, last_ * scale_);
    for (size_t i = 1; i < count_; ++i) out_.byte(0);
  }

  Writer& out_;
  size_t start_, count_ = 0;
  uint32_t scale_;
  uint64_t last_ = 0, step_ = 0;
  Mode mode_;
  bool varies_ = false;
};

// Writes a column with `value_of` each reading.
template <typename Function>
void write_column(IntegerColumn&& column, Cursor rows, Function value_of) {
  while (rows.next()) column.add(value_of(rows));
}

enum CellTag : uint8_t { kMissingCell, kIntegerCell, kRealCell, kFalseCell, kTrueCell, kTextCell };

CellTag tag_of(const Reader::Item& cell) {
  if (cell.major() == Major::text) return kTextCell;
  if (cell.major() != Major::simple) return kIntegerCell;
  if (cell.first == kReal) return kRealCell;
  return cell.first == kTrue ? kTrueCell : cell.first == kFalse ? kFalseCell : kMissingCell;
}

bool next_cell(Cursor& rows, size_t field, CellTag tag, Reader::Item& cell) {
  while (rows.next()) {
    cell = rows.cell(field);
    if (tag_of(cell) == tag) return true;
  }
  return false;
}

void write_integers(Writer& out, Cursor rows, size_t field) {
  IntegerColumn column(out);
  for (Reader::Item cell; next_cell(rows, field, kIntegerCell, cell);) column.add(cell.value);
}

void write_reals(Writer& out, Cursor rows, size_t field) {
  const size_t start = out.size();
  uint64_t previous = 0;
  for (Reader::Item cell; next_cell(rows, field, kRealCell, cell); previous = cell.value) {
    if (out.size() == start) out.byte(0);  // the mode "xored"
    uint64_t bits = cell.value ^ previous;
    size_t trailing = 0, significant = 0;
    for (; bits != 0 && (bits & 0xff) == 0; bits >>= 8) ++trailing;
    for (uint64_t rest = bits; rest != 0; rest >>= 8) ++significant;
    out.byte(static_cast<uint8_t>((8 - trailing - significant) << 4 | significant));
    out.big_endian(bits, significant);
  }
}

// Numbers up to N distinct values in the order of their first use.
template <typename T, size_t N>
struct Dictionary {
  T values[N];
  size_t size = 0;

  // Returns N if there is no room.
  template <typename Same>
  size_t index_of(const T& value, Same same) {
    size_t index = 0;
    while (index < size && !same(values[index], value)) ++index;
    if (index == size && size < N) values[size++] = value;
    return index;
  }
};

void write_texts(Writer& out, const Cursor& start, size_t field) {
  constexpr size_t kTextsMax = 24;
  Dictionary<Bytes, kTextsMax> texts;
  Reader::Item cell;
  for (Cursor rows = start; next_cell(rows, field, kTextCell, cell);) {
    if (texts.index_of(cell.content, equal) == kTextsMax) return out.fail();
  }
  if (texts.size == 0) return;
  write_varint(out, texts.size);
  IntegerColumn sizes(out);
  for (size_t i = 0; i < texts.size; ++i) sizes.add(texts.values[i].size);
  for (size_t i = 0; i < texts.size; ++i) out.raw(texts.values[i]);
  IntegerColumn indices(out);
  for (Cursor rows = start; next_cell(rows, field, kTextCell, cell);)
    indices.add(texts.index_of(cell.content, equal));
}

void write_shape(Writer& out, const Batch& batch, const Reading& shape) {
  const Cursor rows(batch, &shape);
  if (shape.boot != 0)
    write_column(IntegerColumn(out), rows, [](const Cursor& row) { return row.reading.boot; });
  write_constant(out, 1);  // rows of each operation
  write_column(IntegerColumn(out, IntegerColumn::kDelta2, 1000), rows,
               [](const Cursor& row) { return row.chain.time_ms; });
  write_constant(out, 0);  // the base is the time of the row
  for (size_t field = 0; field < shape.cell_count() && out.ok(); ++field) {
    write_column(IntegerColumn(out), rows,
                 [&](const Cursor& row) { return tag_of(row.cell(field)); });
    write_integers(out, rows, field);
    write_reals(out, rows, field);
    write_texts(out, rows, field);
  }
}

}  // namespace

Reading Reading::parse(const Bytes& record) {
  Reader in(record);
  return {static_cast<uint16_t>(in.big_endian(2)), in.number(), in.number(), in.item().value,
          in.rest()};
}

void Reading::write(Writer& out) const {
  out.big_endian(seq, 2).number(stream).number(boot).integer(step).raw(cells);
}

size_t Reading::cell_count() const {
  size_t count = 0;
  for (Reader in(cells); in.rest().size > 0; in.item()) ++count;
  return count;
}

void Chain::append_without_hash(const Reading& reading) {
  head += 1;
  time_ms += reading.step;
  stamp = next_stamp(stamp, reading.boot == 0 ? time_ms : 0);
}

void Chain::append(const Reading& reading) {
  constexpr uint8_t kSamples = 3;
  append_without_hash(reading);
  uint8_t buffer[56];
  Writer entry(buffer, sizeof buffer);
  entry.array(3).number(head).number(stamp).array(1).array(4).number(kSamples).number(
      reading.stream);
  if (reading.boot != 0) entry.array(2).number(reading.boot);
  entry.integer(time_ms * 1000).array(1).array(1 + reading.cell_count()).number(0);
  hash = hash_of(hash, hash_of(entry.written(), reading.cells));
}

void Batch::restart(const Chain& before) {
  before_ = before;
  count_ = size_ = 0;
}

void Batch::add(const Bytes& record, const Hash& after) {
  while (size_ + 1 + record.size > sizeof records_) drop_oldest();
  size_ += Writer(records_ + size_, 1 + record.size).big_endian(record.size, 1).raw(record).size();
  count_ += 1;
  after_ = after;
}

void Batch::drop_oldest() {
  const size_t size = records_[0];
  before_.append(Reading::parse({records_ + 1, size}));
  size_ -= 1 + size;
  count_ -= 1;
  memmove(records_, records_ + 1 + size, size_);
}

Batch::Cursor::Cursor(const Batch& batch, const Reading* like)
    : chain(batch.before_), records_({batch.records_, batch.size_}), like_(like) {}

bool Batch::Cursor::next() {
  while (records_.rest().size > 0) {
    reading = Reading::parse(records_.raw(records_.big_endian(1)));
    chain.append_without_hash(reading);
    if (like_ == nullptr || same_shape(*like_, reading)) return true;
  }
  return false;
}

Reader::Item Batch::Cursor::cell(size_t field) const {
  Reader in(reading.cells);
  in.skip(field);
  return in.item();
}

void Batch::write_columns(Writer& out) const {
  Dictionary<Reading, DUNLIN_MICRO_STREAMS_MAX> shapes;
  for (Cursor rows(*this); rows.next();) {
    if (shapes.index_of(rows.reading, same_shape) == DUNLIN_MICRO_STREAMS_MAX) return out.fail();
  }
  write_varint(out, shapes.size);
  for (size_t i = 0; i < shapes.size; ++i) {
    write_varint(out, shapes.values[i].stream);
    write_varint(out.byte(shapes.values[i].boot != 0), shapes.values[i].cell_count());
  }
  write_constant(out, 1);  // operations of each entry
  write_column(IntegerColumn(out), Cursor(*this),
               [&](const Cursor& row) { return 1 + shapes.index_of(row.reading, same_shape); });
  for (size_t i = 0; i < shapes.size; ++i) write_shape(out, *this, shapes.values[i]);
  out.byte(1);  // the clocks are relative to the times of the readings
  write_column(IntegerColumn(out), Cursor(*this), [](const Cursor& row) {
    return (row.chain.stamp >> 16) - (row.reading.boot == 0 ? row.chain.time_ms : 0);
  });
  write_column(IntegerColumn(out), Cursor(*this),
               [](const Cursor& row) { return row.chain.stamp & 0xffff; });
}

void write_raw_columns(Writer& out, const Bytes& operation, uint64_t stamp) {
  write_varint(out, 0);    // shapes
  write_constant(out, 1);  // operations
  write_constant(out, 0);  // the kind "raw"
  write_constant(out, operation.size);
  out.raw(operation).byte(0);  // the clock is absolute
  write_constant(out, stamp >> 16);
  write_constant(out, stamp & 0xffff);
}

}  // namespace dunlin::micro
