#include "common/series/batch.h"

#include <algorithm>
#include <cstring>

#include "common/series/warnings/long_integers.h"

namespace dunlin::series {

void Rollup::keep_texts() {
  const auto text_of = [](const Datum& end) {
    return end.kind == Datum::Kind::text ? end.text() : std::string_view();
  };
  texts = std::make_shared<const std::string>(std::string(text_of(first)).append(text_of(last)));
  if (first.kind == Datum::Kind::text) first.data = texts->data();
  if (last.kind == Datum::Kind::text) last.data = texts->data() + first.size;
}

void ValueColumn::add_to(Totals& totals, std::size_t begin, std::size_t end) const {
  for (std::size_t next = begin + 1; begin < end; begin = next++) {
    const std::uint8_t type = types_[begin];
    if (type > kBoolean) {
      totals.add((*this)[begin]);
      continue;
    }
    const std::uint8_t* const types = types_.data();
    if (std::memcmp(types + begin, types + next, end - next) == 0) next = end;  // all are the same
    while (next < end && types[next] == type) ++next;
    totals.add(std::span(bits_).subspan(begin, next - begin), type < kInteger ? type : 0);
  }
}

void ValueColumn::append(const Datum& value) {
  constexpr Type kTypeOfKind[] = {kMissing, kBoolean, kText, kInteger, kReal};
  const Type type = kTypeOfKind[static_cast<std::size_t>(value.kind)];
  types_.push_back(type);
  bits_.push_back(type == kReal   ? std::bit_cast<std::int64_t>(value.real)
                  : type == kText ? std::int64_t{std::ssize(texts_)} << 32 | value.size
                                  : value.integer);
  if (type == kText) texts_ += value.text();
}

ValueColumn::Appended ValueColumn::append(const FieldColumn& cells, const Field& declared,
                                          bool numeric, std::size_t begin, std::size_t end) {
  const std::uint8_t of_integers =
      declared.type == FieldType::decimal ? declared.decimals : std::uint8_t{kInteger};
  // With more decimals, a long integer is stored as text.
  const bool may_be_long = declared.type == FieldType::decimal && declared.decimals <= 3;
  const auto is_long = [](std::int64_t mantissa) { return is_long_integer(mantissa); };
  const std::int64_t* const integers = cells.cells().integers.data();
  if (cells.cells().only == CellTag::integer && end - begin > 1 &&
      !(may_be_long && std::any_of(integers + begin, integers + end, is_long))) {
    bits_.insert(bits_.end(), integers + begin, integers + end);
    types_.resize(bits_.size(), of_integers);
    return {.values = true};
  }
  Appended found;
  for (std::size_t row = begin; row < end; ++row) {
    if (cells.tag(row) == CellTag::integer &&
        !(may_be_long && is_long(cells.integer(row)) &&
          exact_meaning_of(cells, row, declared, numeric).kind == Datum::Kind::integer)) {
      bits_.push_back(cells.integer(row));
      types_.push_back(of_integers);
    } else {
      append(exact_meaning_of(cells, row, declared, numeric));
    }
    found.values = found.values || types_.back() != kMissing;
    found.words = found.words || (types_.back() == kMissing && cells.tag(row) == CellTag::text);
  }
  return found;
}

void ValueColumn::append(const ValueColumn& other, std::span<const std::uint32_t> rows) {
  if (bits_.empty()) {
    bits_.reserve(rows.size());
    types_.reserve(rows.size());
  }
  for (const std::uint32_t row : rows) {
    if (other.types_[row] == kText) {
      append(other[row]);
      continue;
    }
    bits_.push_back(other.bits_[row]);
    types_.push_back(other.types_[row]);
  }
}

void ValueColumn::append_missing(std::size_t count) {
  if (count == 1) {  // usual among sparse fields, and much faster than resize()
    bits_.push_back(0);
    types_.push_back(kMissing);
    return;
  }
  bits_.resize(bits_.size() + count);
  types_.resize(bits_.size(), kMissing);
}

void ValueColumn::clear() {
  bits_.clear();
  types_.clear();
  texts_.clear();
}

std::size_t Batch::end_of_series(std::size_t row) const {
  if (from.empty()) return size();
  const std::uint32_t same = from[row].series;
  while (row < size() && from[row].series == same) ++row;
  return row;
}

void Batch::append(const Batch& other, std::span<const std::uint32_t> rows) {
  for (const std::uint32_t row : rows) {
    times.push_back(other.times[row]);
    from.push_back(other.from[row]);
  }
  for (std::size_t i = 0; i < fields.size(); ++i) fields[i].append(other.fields[i], rows);
}

void Batch::keep(std::span<const std::uint32_t> rows) {
  Batch kept{.fields = std::vector<ValueColumn>(fields.size()),
             .rollups = std::move(rollups),
             .series = series};
  kept.times.reserve(rows.size());
  kept.from.reserve(rows.size());
  kept.append(*this, rows);
  *this = std::move(kept);
}

void Batch::clear() {
  rollups.clear();
  if (times.empty()) return;
  times.clear();
  from.clear();
  for (ValueColumn& field : fields) field.clear();
}

std::size_t Batch::bytes() const {
  std::size_t total = size() * (sizeof(UtcMicros) + sizeof(Provenance));
  for (const ValueColumn& field : fields) total += field.bytes();
  return total;
}

}  // namespace dunlin::series
