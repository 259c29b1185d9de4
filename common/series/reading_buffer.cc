#include "common/series/reading_buffer.h"

#include <algorithm>
#include <cmath>
#include <cstring>
#include <tuple>

#include "common/series/aggregate.h"

namespace dunlin::query {

void ReadingBuffer::clear() {
  readings_.clear();
  values_.clear();
  texts_.clear();
  trimmed_bytes_ = 0;
}

std::size_t ReadingBuffer::bytes() const {
  return readings_.size() * sizeof(Reading) + values_.size() * sizeof(Datum) + texts_.size();
}

inline Datum ReadingBuffer::copy(const FieldColumn& column, const Field& declared,
                                 std::size_t row) {
  switch (column.tag(row)) {
    case CellTag::missing:
      break;
    case CellTag::integer:
      if (declared.type != FieldType::decimal) return Datum::of_integer(column.integer(row));
      return Datum::of_real(decimal_value(column.integer(row), declared.decimals));
    case CellTag::real:
      return std::isnan(column.real(row)) ? Datum() : Datum::of_real(column.real(row));
    case CellTag::no:
    case CellTag::yes:
      return Datum::of_boolean(column.tag(row) == CellTag::yes);
    case CellTag::text: {
      if (declared.type == FieldType::decimal) {
        const Value value = value_of(column, row, declared);
        if (const auto* number = std::get_if<double>(&value)) return Datum::of_real(*number);
      }
      Datum text = Datum::of_text(column.text(row));
      text.integer = std::ssize(texts_);
      texts_ += column.text(row);
      return text;
    }
  }
  return {};
}

void ReadingBuffer::add(const SegmentRows::Part& part, std::size_t begin, std::size_t end,
                        Keys keys, const SeriesRank& rank) {
  const SegmentRows::Columns& columns = *part.columns;
  if (std::exchange(shape_, columns.shape) != columns.shape) {
    fields_.clear();
    for (const std::size_t column : columns_) {
      const auto field = static_cast<std::size_t>(shape_->field_at(column));
      const bool has =
          field < shape_->fields.size() && shape_->fields[field].type != FieldType::tag;
      fields_.push_back(has ? field : ~std::size_t{0});
    }
  }
  for (std::size_t row = begin; row < end; ++row) {
    const std::optional<UtcMicros> time = part.time(row);
    if (!time || flip(*time) < keys.low || flip(*time) > keys.high) continue;
    bool has_value = false;
    for (const std::size_t field : fields_) {
      values_.push_back(field < columns.fields.size()
                            ? copy(columns.fields[field], shape_->fields[field], row)
                            : Datum());
      has_value = has_value || !values_.back().is_null();
    }
    if (!has_value) {
      values_.resize(values_.size() - fields_.size());
      continue;
    }
    readings_.push_back(
        {flip(*time), &rank, static_cast<std::uint32_t>(readings_.size()),
         static_cast<std::uint32_t>(std::clamp<std::int64_t>(columns.nanos(row), 0, 999))});
  }
}

ReadingBuffer::Reading ReadingBuffer::trim() {
  const auto place = [](const Reading& of) { return std::pair(of.rank->group, of.key); };
  // A sample finds the middle well enough. Its step is a prime, so that it meets all series.
  const std::size_t step = readings_.size() < 4096 ? 1 : 37;
  std::vector<Reading> sample;
  for (std::size_t i = 0; i < readings_.size(); i += step) sample.push_back(readings_[i]);
  const auto middle = sample.begin() + (std::ssize(sample) - 1) / 2;
  std::ranges::nth_element(sample, middle, {}, place);
  std::size_t kept = 0, text_end = 0;
  for (const Reading& reading : readings_) {
    if (place(reading) > place(*middle)) continue;
    for (std::size_t i = 0; i < columns_.size(); ++i) {
      Datum& value = values_[kept * columns_.size() + i] = values(reading)[i];
      if (value.kind != Datum::Kind::text) continue;
      std::memmove(texts_.data() + text_end, texts_.data() + value.integer, value.size);
      value.integer = static_cast<std::int64_t>(std::exchange(text_end, text_end + value.size));
    }
    readings_[kept] = reading;
    readings_[kept].number = static_cast<std::uint32_t>(kept);
    kept += 1;
  }
  readings_.resize(kept);
  values_.resize(kept * columns_.size());
  texts_.resize(text_end);
  trimmed_bytes_ = bytes();
  return *middle;
}

void ReadingBuffer::sort(const ReadingBuffer* other, std::span<const Reading> of_other) {
  for (Datum& value : values_) {
    if (value.kind == Datum::Kind::text) value.data = texts_.data() + value.integer;
  }
  for (const Reading& reading : of_other) {
    values_.insert(values_.end(), other->values(reading), other->values(reading) + columns_.size());
    readings_.push_back(reading);
    readings_.back().number = static_cast<std::uint32_t>(readings_.size() - 1);
  }
  // Equal times sort by series, and then in the order in which they were added.
  const auto before = [this](const Reading& a, const Reading& b) {
    if (a.rank->group != b.rank->group) return a.rank->group < b.rank->group;
    if (a.key != b.key) return a.key < b.key;
    if (a.nanos != b.nanos) return (a.nanos < b.nanos) != newest_first_;
    return std::pair(a.rank->series, a.number) < std::pair(b.rank->series, b.number);
  };
  if (std::ranges::is_sorted(readings_, before)) return;
  if (newest_first_) std::ranges::reverse(readings_);
  // A merge sort gains from the sorted runs that chunks are.
  if (!std::ranges::is_sorted(readings_, before)) std::ranges::stable_sort(readings_, before);
}

}  // namespace dunlin::query
