#include <algorithm>
#include <bit>
#include <span>
#include <string>

#include "common/base/check.h"
#include "dunlin/stream.h"

namespace dunlin {

namespace {
constexpr std::string_view kTypeNames[] = {"double", "int64", "decimal", "bool", "text", "tag"};
constexpr std::string_view kFieldKindNames[] = {"",          "measurement", "counter",
                                                "direction", "state",       "amount"};
}  // namespace

std::string_view to_string(FieldType type) {
  return kTypeNames[static_cast<std::size_t>(type)];
}

Result<FieldType> field_type_from(std::string_view name) {
  for (std::size_t i = 0; i < std::size(kTypeNames); ++i) {
    if (kTypeNames[i] == name) return static_cast<FieldType>(i);
  }
  return {Errc::invalid_argument, "unknown field type \"" + std::string(name) +
                                      "\" (double, int64, decimal, bool, text, tag)"};
}

std::string_view to_string(FieldKind kind) {
  return kFieldKindNames[static_cast<std::size_t>(kind)];
}

Result<FieldKind> field_kind_from(std::string_view name) {
  for (std::size_t i = 0; i < std::size(kFieldKindNames); ++i) {
    if (kFieldKindNames[i] == name) return static_cast<FieldKind>(i);
  }
  return {Errc::invalid_argument, "unknown kind \"" + std::string(name) +
                                      "\" (measurement, counter, direction, state, amount)"};
}

void Rows::add_text(std::string_view value) {
  Cell& cell = cells_.emplace_back();
  cell.kind = Cell::Kind::text;
  cell.text_offset = text_.size();
  cell.text_size = static_cast<std::uint32_t>(value.size());
  text_.append(value);
}

void Rows::set_text(std::size_t row, std::size_t field, std::string_view value) {
  series_.clear();
  Cell& cell = cells_[row * fields_ + field];
  cell.kind = Cell::Kind::text;
  cell.text_offset = text_.size();
  cell.text_size = static_cast<std::uint32_t>(value.size());
  text_.append(value);
}

void Rows::add_cell(const Rows& other, const Cell& cell) {
  if (cell.kind == Cell::Kind::text) {
    add_text(other.text(cell));
  } else {
    cells_.push_back(cell);
  }
}

void Rows::reached(const std::string& source, SourcePosition position) {
  source_ = source;
  reached_.resize(size());
  reached_.back() = position;
}

SourcePosition Rows::reached(std::size_t row) const {
  return row < reached_.size() ? reached_[row] : SourcePosition();
}

void Rows::add_row(const Rows& other, std::size_t row) {
  DUNLIN_CHECK(other.fields_ == fields_);
  if (series_.size() == size() && other.series_.size() == other.size())
    series_.push_back(other.series_[row]);
  begin_row(other.time(row));
  cells_.resize(cells_.size() + fields_);  // first, because `other` may be this batch
  const std::span<Cell> added = std::span(cells_).last(fields_);
  std::ranges::copy(std::span(other.cells_).subspan(row * fields_, fields_), added.begin());
  // Copy adjacent texts with one call. In most rows, all texts are adjacent.
  std::size_t begin = 0, end = 0;
  for (Cell& cell : added) {
    if (cell.kind != Cell::Kind::text) continue;
    if (cell.text_offset != end) {
      text_.append(other.text_, begin, end - begin);
      begin = end = static_cast<std::size_t>(cell.text_offset);
    }
    cell.text_offset = text_.size() + (end - begin);
    end += cell.text_size;
  }
  text_.append(other.text_, begin, end - begin);
}

bool Rows::operator==(const Rows& other) const {
  // Do not compare the numbers of fields: two empty batches are equal even if these differ.
  if (times_ != other.times_ || cells_.size() != other.cells_.size()) return false;
  for (std::size_t i = 0; i < cells_.size(); ++i) {
    const Cell& a = cells_[i];
    const Cell& b = other.cells_[i];
    if (a.kind != b.kind) return false;
    switch (a.kind) {
      case Cell::Kind::missing:
        break;
      case Cell::Kind::integer:
        if (a.integer != b.integer || a.decimals != b.decimals) return false;
        break;
      case Cell::Kind::real:
        if (std::bit_cast<std::uint64_t>(a.real) != std::bit_cast<std::uint64_t>(b.real))
          return false;
        break;
      case Cell::Kind::boolean:
        if (a.boolean != b.boolean) return false;
        break;
      case Cell::Kind::text:
        if (text(a) != other.text(b)) return false;
        break;
    }
  }
  return true;
}

}  // namespace dunlin
