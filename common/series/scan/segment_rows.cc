#include "common/series/scan/segment_rows.h"

#include <algorithm>
#include <charconv>
#include <map>
#include <unordered_map>

#include "common/core/codec/checksum.h"
#include "common/core/codec/chunk.h"
#include "common/core/codec/wrapping.h"
#include "common/series/follow/rebuilt_entries.h"
#include "common/series/scan/segment_columns.h"

namespace dunlin::series {

namespace {

// Returns a flag for each stored field, which is true if the query needs it.
std::vector<bool> needed_fields(const WantedFields& wanted, const SegmentRows::Columns& of) {
  std::vector<bool> needed(of.fields.size(), of.shape != nullptr && wanted.columns.empty());
  if (of.shape == nullptr) return needed;
  const Catalog::Placement& places = wanted.table ? of.shape->in_table : of.shape->in_stream;
  for (std::size_t column = 0; column < wanted.columns.size(); ++column) {
    const auto field =
        static_cast<std::size_t>(wanted.columns[column] ? places.field_at(column) : -1);
    if (field < needed.size()) needed[field] = true;
  }
  for (std::size_t i = 0; i < std::min(needed.size(), of.shape->fields.size()); ++i) {
    const bool with_tags = wanted.tags || wanted.corrected || wanted.rows;
    if (of.shape->fields[i].type == FieldType::tag)
      needed[i] = !wanted.no_tags && (needed[i] || with_tags);
    if (with_tags && static_cast<int>(i) == of.shape->nanos_field) needed[i] = true;  // is_point()
    if (wanted.corrected && i < of.shape->corrected.size() && of.shape->corrected[i])
      needed[i] = true;
  }
  return needed;
}

// Returns the schema of some stored readings, or null if the query does not want them.
const Catalog::Shape* wanted_shape(const Catalog::Log& log, const ColumnShape& stored,
                                   const WantedFields& wanted) {
  const auto defined = log.definitions->find(stored.stream);
  return defined != log.definitions->end() && wanted.includes(*defined->second) ? defined->second
                                                                                : nullptr;
}

constexpr int kRowNumberShift = 12;  // JSON has exact numbers up to 2^53

std::uint64_t tag_hash(std::string_view key, std::string_view value) {
  return value.empty() ? 0 : xxh64(as_bytes(value), xxh64(as_bytes(key)));
}

}  // namespace

std::uint64_t series_hash(std::string_view stream, const Tags& tags) {
  std::uint64_t hash = tag_hash({}, stream);
  for (const auto& [key, value] : tags) hash += tag_hash(key, value);
  return hash;
}

double long_decimal_value(std::int64_t mantissa, std::uint8_t decimals) {
  const std::string digits = std::to_string(mantissa) + "e-" + std::to_string(decimals);
  double value = 0;
  std::from_chars(digits.data(), digits.data() + digits.size(), value);
  return value;
}

void FieldColumn::index() {
  places_.clear();
  if (cells_.only) return;
  places_.reserve(cells_.tags.size());
  std::uint32_t next[static_cast<std::size_t>(CellTag::text) + 1] = {};
  for (const CellTag tag : cells_.tags) places_.push_back(next[static_cast<std::size_t>(tag)]++);
}

// Adds the fields that only corrections set.
void SegmentRows::widen(Columns& columns, bool patched) {
  if (columns.shape == nullptr || columns.shape->written_fields.empty()) return;
  const std::size_t stored =
      patched ? columns.fields.size()
              : std::min(columns.fields.size(), columns.shape->written_fields.size());
  columns.fields.resize(columns.shape->fields.size());
  for (std::size_t i = stored; i < columns.fields.size(); ++i) {
    columns.fields[i] = {};
    columns.fields[i].cells_.only = CellTag::missing;
    columns.fields[i].decoded_ = true;
  }
}

Tags SegmentRows::Columns::tags(std::size_t row, bool written) const {
  Tags out;
  const std::vector<Field>& declared = written ? shape->as_written() : shape->fields;
  for (std::size_t i = 0; i < std::min(fields.size(), declared.size()); ++i) {
    if (declared[i].type != FieldType::tag) continue;
    const std::string_view value = fields[i].tag_value(row);
    if (!value.empty()) out.emplace_back(declared[i].name, value);
  }
  std::ranges::sort(out);
  return out;
}

std::vector<std::uint64_t> SegmentRows::Columns::series_hashes(std::string_view stream,
                                                               bool written) const {
  std::vector<std::uint64_t> series(rows, tag_hash({}, stream)), hashes;
  const std::vector<Field>& declared = written ? shape->as_written() : shape->fields;
  for (std::size_t i = 0; i < std::min(fields.size(), declared.size()); ++i) {
    if (declared[i].type != FieldType::tag) continue;
    const CellColumn& cells = fields[i].cells();
    const std::string key = written ? declared[i].name : shape->key_of(i);
    hashes.clear();
    for (const std::string_view text : cells.dictionary) hashes.push_back(tag_hash(key, text));
    for (std::size_t row = 0, text = 0; row < rows; ++row) {
      if (cells.tag(row) == CellTag::text)
        series[row] += hashes[static_cast<std::size_t>(cells.texts[text++])];
    }
  }
  return series;
}

SegmentRows::Value SegmentRows::Columns::value(std::size_t field, std::size_t row) const {
  const FieldColumn& column = fields[field];
  const CellTag tag = column.tag(row);
  if (tag == CellTag::text) return {tag, 0, std::string(column.text(row))};
  if (tag == CellTag::real) return {tag, std::bit_cast<std::int64_t>(column.real(row))};
  return {tag, tag == CellTag::integer ? column.integer(row) : 0};
}

void SegmentRows::clear() {
  parts_.clear();
  texts_.clear();
  whole_.reset();
  changes_ = 0;
}

void SegmentRows::assign(const Columns& from,
                         std::span<const std::pair<std::size_t, UtcMicros>> rows) {
  clear();
  columns_.assign(1, {});
  Columns& to = columns_.front();
  to.shape = from.shape;
  to.rows = rows.size();
  std::vector<Value> values(rows.size());
  std::vector<std::pair<std::size_t, Value*>> all;
  for (const auto& [row, time] : rows) {
    const std::size_t at = all.size();
    all.emplace_back(at, &values[at]);
    to.times.push_back(from.times[row]);
    to.entries.push_back(from.entries[row]);
    to.numbers.push_back(from.numbers[row]);
    const UtcMicros started = wrapping_sub(time, from.times[row]);
    if (parts_.empty() || parts_.back().started != started)
      parts_.push_back({&to, at, at, 0, started});
    parts_.back().end += 1;
  }
  to.fields.resize(from.fields.size());
  for (std::size_t field = 0; field < from.fields.size(); ++field) {
    for (std::size_t i = 0; i < rows.size(); ++i) values[i] = from.value(field, rows[i].first);
    set_values(to.fields[field], rows.size(), all);
    to.fields[field].decoded_ = true;
  }
}

void SegmentRows::number_rows() {
  for (Columns& columns : columns_) {
    if (columns.shape == nullptr) continue;
    for (const std::uint64_t hash : columns.series_hashes({}, true))
      columns.numbers.push_back(to_signed(hash >> kRowNumberShift));
  }
  // The last entry of each series, and its readings there so far.
  std::map<std::string_view, std::unordered_map<std::int64_t, std::pair<Seq, std::int64_t>>> counts;
  for (const Part& part : parts_) {
    auto& of_stream = counts[part.columns->shape->written];
    IntColumn& numbers = columns_[index_of(*part.columns)].numbers;
    for (std::size_t row = part.begin; row < part.end; ++row) {
      auto& [seq, count] = of_stream[numbers[row]];
      if (std::exchange(seq, part.seq) != part.seq) count = 0;
      numbers[row] += count++;
    }
  }
}

Result<void> SegmentRows::decode(ByteView body, const Catalog::Log& log, Seq first, Seq last,
                                 const WantedFields& wanted) {
  clear();
  const auto damaged = [&](const std::string& what) {
    return Error{Errc::corrupt, "segment " + std::to_string(first) + ".." + std::to_string(last) +
                                    " of log " + log.log.to_string() + ": " + what};
  };
  Result<Bytes> payload = stored_payload(body, log.log, {first, last});
  if (!payload.ok()) return damaged(payload.error().message());
  payload_ = *std::move(payload);
  const Result<void> read_back =
      read(payload_, log, first, static_cast<std::size_t>(last - first + 1), wanted);
  if (read_back.ok()) return {};
  parts_.clear();
  return damaged(read_back.error().message());
}

void SegmentRows::select(std::shared_ptr<const SegmentColumns> whole, const Catalog::Log& log,
                         Interval entries, const WantedFields& wanted) {
  clear();
  payload_.clear();
  whole_ = std::move(whole);
  columns_.resize(whole_->shapes.size());
  for (std::size_t i = 0; i < columns_.size(); ++i) {
    const SegmentColumns::Readings& from = whole_->readings[i];
    Columns& to = columns_[i];
    const Catalog::Shape* const shape = wanted_shape(log, whole_->shapes[i], wanted);
    // The next segment usually has the same schema, and so can use the same buffers.
    if (std::exchange(to.shape, shape) != shape) to.fields.clear();
    to.rows = from.times.size();
    to.times.clear();
    to.entries.clear();
    to.numbers.clear();
    to.fields.resize(shape == nullptr ? 0 : from.fields.size());
    if (shape == nullptr || to.rows == 0) continue;
    if (wanted.times || wanted.corrected) to.times = from.times;
    const std::vector<bool> needed = needed_fields(wanted, to);
    for (std::size_t field = 0; field < needed.size(); ++field) {
      FieldColumn& column = to.fields[field];
      if (!needed[field] && column.decoded_) column = {};
      if (!needed[field]) continue;
      column.cells_ = from.fields[field];
      column.index();
      column.decoded_ = true;
    }
    widen(to);
  }
  add_parts(whole_->batches, whole_->shapes, log, entries, wanted);
}

std::size_t SegmentRows::bytes() const {
  std::size_t all = payload_.size() + parts_.size() * sizeof(Part);
  for (const Columns& each : columns_)
    all += (each.fields.size() + 2) * (each.rows * sizeof(std::int64_t) + sizeof(FieldColumn));
  return all;
}

void SegmentRows::copy_rows(const ChunkRows& from, std::span<const std::size_t> rows, Columns& to) {
  to.fields.resize(from.columns.size());
  for (std::size_t i = 0; i < from.columns.size(); ++i) {
    CellColumn& cells = to.fields[i].cells_;
    std::unordered_map<std::int64_t, std::int64_t> texts;
    for (const std::size_t row : rows) {
      const CellTag tag = cells.tags.emplace_back(from.columns[i].tags[row]);
      const std::int64_t value = from.columns[i].values[row];
      if (tag == CellTag::integer) cells.integers.push_back(value);
      if (tag == CellTag::real) cells.reals.push_back(value);
      if (tag != CellTag::text) continue;
      const auto [text, fresh] = texts.try_emplace(value, std::ssize(cells.dictionary));
      const std::string& written = from.texts[static_cast<std::size_t>(value)];
      if (fresh) cells.dictionary.emplace_back(texts_.emplace_back(written));
      cells.texts.push_back(text->second);
    }
    if (std::ranges::count(cells.tags, cells.tags.front()) == std::ssize(rows))
      cells.only = std::exchange(cells.tags, {}).front();
    to.fields[i].index();
    to.fields[i].decoded_ = true;
  }
  widen(to);
  for (std::size_t i = 0; const std::uint64_t hash : to.series_hashes({}, true)) {
    to.times.push_back(from.times[rows[i]]);
    to.numbers.push_back(wrapping_add(from.ranks[rows[i++]], to_signed(hash >> kRowNumberShift)));
  }
}

Result<void> SegmentRows::decode(const FollowedSegment& segment, const Catalog::Log& log,
                                 const WantedFields& wanted) {
  if (segment.rebuilt == nullptr)
    return decode(segment.body, log, segment.interval.first, segment.interval.last, wanted);
  clear();
  const std::span<const Picked> readings = segment.rebuilt->readings(segment.interval);
  std::map<const ChunkRows*, std::vector<std::size_t>> rows;
  for (const Picked& each : readings) rows[each.rows].push_back(each.row);
  columns_.assign(rows.size(), {});
  std::map<const ChunkRows*, Part> next;  // the next part of each shape that is defined
  for (const auto& [from, some] : rows) {
    const auto defined = log.definitions->find(from->shape.stream);
    if (defined == log.definitions->end()) continue;
    Columns& to = columns_[next.size()];
    to.shape = defined->second;
    to.rows = some.size();
    copy_rows(*from, some, to);
    next[from].columns = &to;
    next[from].started = log.boots->offset(from->shape.boot);
    next[from].provisional = log.boots->is_provisional(from->shape.boot);
  }
  for (const Picked& each : readings) {
    const auto found = next.find(each.rows);
    if (found == next.end()) continue;
    Part& part = found->second;
    if (const Seq seq = to_unsigned(each.rows->entries[each.row]);
        std::exchange(part.seq, seq) != seq)
      parts_.push_back(part);
    parts_.back().end = ++part.begin;
  }
  return {};
}

Result<void> SegmentRows::read(ByteView payload, const Catalog::Log& log, Seq first,
                               std::size_t entries, const WantedFields& wanted) {
  ColumnReader in(payload, entries);
  DUNLIN_ASSIGN(const std::vector<ColumnReader::Operation> operations, in.operations());
  // The first shape takes the buffers of the previous segment. Fresh memory costs page faults.
  Columns spare = columns_.empty() ? Columns() : std::move(columns_.front());
  columns_.assign(in.shapes().size(), {});
  std::vector<ColumnReader::SamplesColumns> common(in.shapes().size());
  if (!common.empty()) common.front().times = std::move(spare.times);
  for (std::size_t i = 0; i < columns_.size(); ++i) {
    const ColumnShape& shape = in.shapes()[i];
    DUNLIN_TRY(in.samples(i, common[i], wanted.times || wanted.corrected));
    columns_[i].times = std::move(common[i].times);
    columns_[i].rows = common[i].rows;
    columns_[i].shape = wanted_shape(log, shape, wanted);
    if (common[i].rows == 0) continue;
    if (i == 0 && spare.shape == columns_[i].shape) columns_[i].fields.swap(spare.fields);
    columns_[i].fields.resize(static_cast<std::size_t>(shape.fields));
    DUNLIN_TRY(read_fields(in, wanted, i + 1 == columns_.size(), columns_[i]));
    widen(columns_[i]);
  }
  add_parts(list_batches(operations, common, first), in.shapes(), log, {first, kSeqMax}, wanted);
  return {};
}

void SegmentRows::add_parts(std::span<const StoredBatch> batches,
                            std::span<const ColumnShape> shapes, const Catalog::Log& log,
                            Interval entries, const WantedFields& wanted) {
  const bool joins = whole_ != nullptr && whole_->joined && !wanted.corrected && !wanted.rows;
  std::vector<std::size_t> next_row(columns_.size());
  std::uint64_t cells = 0;
  for (const StoredBatch& batch : batches) {
    const ColumnShape& stored = shapes[batch.shape];
    Columns& columns = columns_[batch.shape];
    const std::size_t begin = next_row[batch.shape], end = begin + batch.rows;
    next_row[batch.shape] = end;
    const std::uint64_t fields = columns.shape != nullptr ? columns.fields.size() : stored.fields;
    const std::uint64_t before = std::exchange(cells, cells + batch.rows * (fields + 1));
    if (batch.rows == 0 || columns.shape == nullptr) continue;
    if (wanted.entries) {
      while (columns.entries.size() < end) columns.entries.push_back(to_signed(batch.seq));
    }
    if (batch.seq < entries.first || batch.seq > entries.last) continue;
    if (joins && !parts_.empty() && parts_.back().columns == &columns) {
      parts_.back().end = end;
      continue;
    }
    Part& part = parts_.emplace_back(Part{&columns, begin, end, batch.seq, 0, before});
    if (!stored.has_boot) continue;
    part.started = log.boots->offset(batch.boot);
    part.provisional = log.boots->is_provisional(batch.boot);
  }
  if (wanted.rows) number_rows();
}

Result<void> SegmentRows::read_fields(ColumnReader& in, const WantedFields& wanted, bool is_last,
                                      Columns& out) {
  const std::size_t rows = out.rows;
  std::vector<bool> needed = needed_fields(wanted, out);
  for (std::size_t i = 0; i < needed.size(); ++i) {
    if (!needed[i] && out.fields[i].decoded_) out.fields[i] = {};
  }
  while (is_last && !needed.empty() && !needed.back()) needed.pop_back();
  for (std::size_t i = 0; i < needed.size(); ++i) {
    if (!needed[i]) {
      DUNLIN_TRY(in.skip_field(rows));
      continue;
    }
    DUNLIN_TRY(in.field(rows, out.fields[i].cells_));
    out.fields[i].index();
    out.fields[i].decoded_ = true;
  }
  return {};
}

Result<void> SegmentRows::decode_chunk(Bytes chunk, const Catalog::Log& log,
                                       const WantedFields& wanted, bool patched) {
  clear();
  payload_ = std::move(chunk);
  const Result<void> read_back = read_chunk(log, wanted, patched);
  if (read_back.ok()) return {};
  return {Errc::corrupt,
          "a chunk of log " + log.log.to_string() + ": " + read_back.error().message()};
}

Result<void> SegmentRows::read_chunk(const Catalog::Log& log, const WantedFields& wanted,
                                     bool patched) {
  const bool cut = log.last < kSeqMax;
  DUNLIN_ASSIGN(ChunkReader in, ChunkReader::open(payload_));
  const auto defined = log.definitions->find(in.shape().stream);
  if (defined == log.definitions->end()) return {Errc::malformed, "its stream is unknown"};
  columns_.resize(1);
  Columns& columns = columns_.front();
  columns.shape = defined->second;
  columns.rows = in.rows();
  columns.times.clear();
  columns.entries.clear();
  DUNLIN_TRY(wanted.times || wanted.corrected ? in.integers(columns.times) : in.skip());
  DUNLIN_TRY(wanted.entries || wanted.corrected || wanted.rows || cut ? in.integers(columns.entries)
                                                                      : in.skip());
  DUNLIN_TRY(wanted.rows ? in.ranks(columns.entries, columns.numbers) : in.skip());
  columns.fields.resize(static_cast<std::size_t>(in.shape().fields));
  const std::vector<bool> needed = needed_fields(wanted, columns);
  for (std::size_t i = 0; i < needed.size(); ++i) {
    FieldColumn& field = columns.fields[i];
    field.decoded_ = needed[i];
    DUNLIN_TRY(needed[i] ? in.field(field.cells_, field.inflated_) : in.skip());
    if (needed[i]) field.index();
  }
  widen(columns, patched);
  if (wanted.rows) {
    for (std::size_t row = 0; const std::uint64_t hash : columns.series_hashes({}, true)) {
      std::int64_t& number = columns.numbers[row++];
      number = wrapping_add(number, to_signed(hash >> kRowNumberShift));
    }
  }
  const std::optional<UtcMicros> started = log.boots->offset(in.shape().boot);
  for (std::size_t begin = 0, end = 0; begin < in.rows(); begin = end + 1) {
    end = cut ? begin : in.rows();
    while (end < in.rows() && to_unsigned(columns.entries[end]) <= log.last) ++end;
    if (end > begin)
      parts_.push_back({&columns, begin, end, 0, started, begin * (columns.fields.size() + 1)});
  }
  return {};
}

bool SegmentRows::repeats_times() const {
  if (parts_.empty()) return false;
  const IntColumn& times = columns_.front().times;
  return std::ranges::adjacent_find(times) != times.end();
}

void SegmentRows::change(std::vector<Change> changes) {
  std::erase_if(changes, [](const Change& each) { return !each.drop && each.values.empty(); });
  if (changes.empty()) return;
  changes_ += changes.size();
  const auto place_of = [](const Change& change) { return std::pair(change.columns, change.row); };
  std::ranges::sort(changes, {}, place_of);
  // Maps the columns and a field to its new values, by row.
  std::map<std::pair<std::size_t, std::size_t>, std::vector<std::pair<std::size_t, Value*>>> values;
  for (Change& change : changes) {
    if (change.drop) continue;
    for (auto& [field, value] : change.values)
      values[{change.columns, field}].emplace_back(change.row, &value);
  }
  for (const auto& [place, of_field] : values) {
    FieldColumn& column = columns_[place.first].fields[place.second];
    if (column.decoded_) set_values(column, columns_[place.first].rows, of_field);
  }
  for (Part part : std::exchange(parts_, {})) {
    const std::size_t columns = index_of(*part.columns), end = part.end;
    auto change = std::ranges::lower_bound(changes, std::pair(columns, part.begin), {}, place_of);
    for (; change != changes.end() && place_of(*change) < std::pair(columns, end); ++change) {
      if (!change->drop) continue;
      part.end = change->row;
      if (part.end > part.begin) parts_.push_back(part);
      const std::size_t passed = change->row + 1 - part.begin;
      part.cells += passed * (part.columns->fields.size() + 1);
      part.begin += passed;
    }
    part.end = end;
    if (part.end > part.begin) parts_.push_back(part);
  }
}

void SegmentRows::set_values(FieldColumn& column, std::size_t rows,
                             const std::vector<std::pair<std::size_t, Value*>>& values) {
  CellColumn cells;
  cells.dictionary = column.cells_.dictionary;
  auto value = values.begin();
  for (std::size_t row = 0; row < rows; ++row) {
    Value* const fresh = value != values.end() && value->first == row ? value++->second : nullptr;
    const CellTag tag = fresh != nullptr ? fresh->tag : column.tag(row);
    cells.tags.push_back(tag);
    if (tag == CellTag::integer) {
      cells.integers.push_back(fresh != nullptr ? fresh->number : column.integer(row));
    } else if (tag == CellTag::real) {
      cells.reals.push_back(fresh != nullptr ? fresh->number
                                             : column.cells_.reals[column.place(row)]);
    } else if (tag == CellTag::text && fresh == nullptr) {
      cells.texts.push_back(column.cells_.texts[column.place(row)]);
    } else if (tag == CellTag::text) {
      if (cells.dictionary.empty() || cells.dictionary.back() != fresh->text)
        cells.dictionary.emplace_back(texts_.emplace_back(std::move(fresh->text)));
      cells.texts.push_back(std::ssize(cells.dictionary) - 1);
    }
  }
  column.cells_ = std::move(cells);
  column.index();
}

}  // namespace dunlin::series
