#include "common/node/journal_records.h"

#include <unistd.h>

#include "common/core/codec/varint.h"
#include "common/core/log/limits.h"
#include "common/storage/logs/mapped_records.h"

namespace dunlin::node::journal {

namespace {

enum class CellCode : std::uint8_t { missing, integer, decimal, real, no, yes, text };

void put_fixed(Bytes& out, std::uint64_t value) {
  out.resize(out.size() + 8);
  store_le64(&out[out.size() - 8], value);
}

void put_text(Bytes& out, std::string_view text) {
  append_varint(out, text.size());
  out.insert(out.end(), text.begin(), text.end());
}

// Reads a record after its first byte. After an error, all values are zero or empty.
class RecordReader {
 public:
  explicit RecordReader(ByteView record) : in_(record) { byte(); }

  std::uint8_t byte() { return take(in_.byte()); }
  std::uint64_t number() { return take(in_.varint()); }
  std::uint64_t fixed() {
    const ByteView bytes = take(in_.bytes(8));
    return bytes.empty() ? 0 : load_le64(bytes.data());
  }
  std::string_view text() { return as_text(take(in_.bytes(number()))); }
  // Reads a number of items, which take at least a byte each.
  std::uint64_t count() {
    const std::uint64_t items = number();
    return items <= in_.left() ? items : take(Result<std::uint64_t>(in_.truncated()));
  }
  void refuse(std::string_view why) { state_ = in_.error(Errc::malformed, why); }
  const Result<void>& state() const { return state_; }

 private:
  template <typename T>
  T take(const Result<T>& read) {
    if (!read.ok() && state_.ok()) state_ = read.error();
    return state_.ok() ? *read : T{};
  }

  PayloadReader in_;
  Result<void> state_;
};

RowsHead read_rows_head(RecordReader& in) {
  const std::uint64_t source = in.number();
  const Seq first = in.number();
  const std::uint64_t count = in.count();
  if (count == 0 || first == 0 || first > kSeqMax - count) in.refuse("invalid numbers of rows");
  return {source, {first, first + count - 1}};
}

void read_cell(RecordReader& in, Rows& rows) {
  switch (const auto code = static_cast<CellCode>(in.byte())) {
    case CellCode::missing:
      return rows.add_missing();
    case CellCode::integer:
      return rows.add_integer(unzigzag(in.number()));
    case CellCode::decimal: {
      const auto decimals = static_cast<std::int8_t>(in.byte());
      return rows.add_decimal(unzigzag(in.number()), decimals);
    }
    case CellCode::real:
      return rows.add_real(std::bit_cast<double>(in.fixed()));
    case CellCode::no:
    case CellCode::yes:
      return rows.add_boolean(code == CellCode::yes);
    case CellCode::text:
      return rows.add_text(in.text());
  }
  in.refuse("unknown kind of cell");
}

// Writes at most kCellBytesMax bytes beside those of a text, and returns a pointer past them.
constexpr std::size_t kCellBytesMax = 2 + kVarintBytesMax;
std::uint8_t* put_cell(std::uint8_t* to, const Rows& rows, const Cell& cell) {
  const auto put = [&to](CellCode code) { *to++ = static_cast<std::uint8_t>(code); };
  switch (cell.kind) {
    case Cell::Kind::missing:
      put(CellCode::missing);
      break;
    case Cell::Kind::integer:
      put(cell.decimals == 0 ? CellCode::integer : CellCode::decimal);
      if (cell.decimals != 0) *to++ = static_cast<std::uint8_t>(cell.decimals);
      return put_varint(to, zigzag(cell.integer));
    case Cell::Kind::real:
      put(CellCode::real);
      store_le64(to, std::bit_cast<std::uint64_t>(cell.real));
      return to + 8;
    case Cell::Kind::boolean:
      put(cell.boolean ? CellCode::yes : CellCode::no);
      break;
    case Cell::Kind::text:
      put(CellCode::text);
      return std::ranges::copy(as_bytes(rows.text(cell)), put_varint(to, cell.text_size)).out;
  }
  return to;
}

}  // namespace

Bytes encode(const Checkpoint& checkpoint) {
  Bytes out{static_cast<std::uint8_t>(Kind::checkpoint)};
  for (const std::uint64_t each : {checkpoint.logs, checkpoint.file, checkpoint.journal})
    put_fixed(out, each);
  append_varint(out, checkpoint.next_row);
  append_varint(out, checkpoint.missing.intervals().size());
  Seq last = 0;
  for (const Interval& interval : checkpoint.missing.intervals()) {
    append_varint(out, interval.first - last);
    append_varint(out, interval.last - interval.first);
    last = interval.last;
  }
  return out;
}

Result<Checkpoint> decode_checkpoint(ByteView record) {
  RecordReader in(record);
  Checkpoint out{in.fixed(), in.fixed(), in.fixed(), in.number()};
  if (out.next_row == 0 || out.next_row > kSeqMax) in.refuse("invalid number of a row");
  Seq last = 0;
  for (std::uint64_t left = in.count(); left > 0 && in.state().ok(); --left) {
    const Seq first = last + in.number();
    const Seq before = std::exchange(last, first + in.number());
    if (first <= before || last < first || last >= out.next_row) in.refuse("invalid interval");
    if (in.state().ok()) out.missing.insert({first, last});
  }
  DUNLIN_TRY(in.state());
  return out;
}

void put_source_head(Bytes& out, std::uint64_t id) {
  out.push_back(static_cast<std::uint8_t>(Kind::source));
  append_varint(out, id);
}

void put_source_body(Bytes& out, const replication::Append& append, std::uint64_t boot) {
  append_varint(out, append.provisional ? boot + 1 : 0);
  append_varint(out, zigzag(append.import));
  put_text(out, append.token);
  put_text(out, append.schema.name);
  append_varint(out, append.schema.fields.size());
  for (const Field& field : append.schema.fields) {
    put_text(out, field.name);
    out.push_back(static_cast<std::uint8_t>(field.type));
    put_text(out, field.unit);
    out.push_back(field.decimals);
    out.push_back(static_cast<std::uint8_t>(field.kind));
    put_text(out, field.label);
    append_varint(out, field.states.size());
    for (const StateName& state : field.states) {
      put_text(out, state.value);
      put_text(out, state.name);
    }
  }
}

Result<std::uint64_t> decode_source_id(ByteView record) {
  RecordReader in(record);
  const std::uint64_t id = in.number();
  DUNLIN_TRY(in.state());
  return id;
}

Result<replication::Append> decode_source(ByteView record) {
  RecordReader in(record);
  in.number();
  replication::Append out;
  if (const std::uint64_t boot = in.number(); boot > 0) out.boot = boot - 1;
  out.provisional = out.boot.has_value();
  out.import = unzigzag(in.number());
  out.token = in.text();
  out.schema.name = in.text();
  for (std::uint64_t fields = in.count(); fields > 0 && in.state().ok(); --fields) {
    Field& field = out.schema.fields.emplace_back();
    field.name = in.text();
    field.type = static_cast<FieldType>(in.byte());
    field.unit = in.text();
    field.decimals = in.byte();
    field.kind = static_cast<FieldKind>(in.byte());
    field.label = in.text();
    if (field.type > FieldType::tag || field.kind > FieldKind::amount) in.refuse("unknown type");
    for (std::uint64_t states = in.count(); states > 0 && in.state().ok(); --states)
      field.states.push_back({std::string(in.text()), std::string(in.text())});
  }
  DUNLIN_TRY(in.state());
  return out;
}

void put_rows(Bytes& out, const RowsHead& head, const Rows& rows) {
  out.push_back(static_cast<std::uint8_t>(Kind::rows));
  for (const std::uint64_t each : {head.source, head.numbers.first, head.numbers.size()})
    append_varint(out, each);
  std::size_t end = out.size();
  std::uint64_t before = 0;
  for (std::size_t row = 0; row < rows.size(); ++row) {
    std::size_t most = kVarintBytesMax + rows.fields() * kCellBytesMax;
    for (std::size_t field = 0; field < rows.fields(); ++field) {
      const Cell& cell = rows.cell(row, field);
      if (cell.kind == Cell::Kind::text) most += cell.text_size;
    }
    if (end + most > out.size()) out.resize(2 * end + most);
    const auto time = static_cast<std::uint64_t>(rows.time(row));
    const auto step = static_cast<std::int64_t>(time - std::exchange(before, time));
    std::uint8_t* to = put_varint(&out[end], zigzag(step));
    for (std::size_t field = 0; field < rows.fields(); ++field)
      to = put_cell(to, rows, rows.cell(row, field));
    end = static_cast<std::size_t>(to - out.data());
  }
  out.resize(end);
}

Result<RowsHead> decode_rows_head(ByteView record) {
  RecordReader in(record);
  const RowsHead head = read_rows_head(in);
  DUNLIN_TRY(in.state());
  return head;
}

Result<Rows> decode_rows(ByteView record, std::size_t fields) {
  RecordReader in(record);
  Rows rows(fields);
  std::uint64_t time = 0;
  for (Seq left = read_rows_head(in).numbers.size(); left > 0 && in.state().ok(); --left) {
    time += static_cast<std::uint64_t>(unzigzag(in.number()));
    rows.begin_row(static_cast<std::int64_t>(time));
    for (std::size_t field = 0; field < fields; ++field) read_cell(in, rows);
  }
  DUNLIN_TRY(in.state());
  return rows;
}

// Assumes that the last commit has come through.
std::uint64_t count_waiting_rows(const std::string& path) {
  if (::access(path.c_str(), F_OK) != 0) return 0;
  const Result<storage::MappedRecords> file = storage::MappedRecords::open(path, 0);
  IntervalSet waiting;
  for (const ByteView record : file.ok() ? file->records() : std::vector<ByteView>()) {
    const auto kind = static_cast<Kind>(record.front());
    if (kind == Kind::checkpoint) waiting = decode_checkpoint(record).value_or({}).missing;
    if (kind != Kind::rows) continue;
    if (const Result<RowsHead> head = decode_rows_head(record); head.ok())
      waiting.insert(head->numbers);
  }
  return waiting.count();
}

}  // namespace dunlin::node::journal
