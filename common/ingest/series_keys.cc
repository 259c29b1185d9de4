#include "common/ingest/series_keys.h"

#include <algorithm>
#include <utility>

#include "common/base/row_parts.h"
#include "common/core/codec/checksum.h"

namespace dunlin::ingest {

namespace {

bool has_keys(const Rows& rows) {
  return RowParts::series(rows).size() == rows.size();
}

std::vector<std::uint64_t> computed_keys(const StreamSchema& schema, const Rows& rows) {
  std::vector<std::uint64_t> keys(rows.size());
  for (std::size_t i = 0; i < schema.fields.size(); ++i) {
    if (schema.fields[i].type != FieldType::tag) continue;
    const std::uint64_t name = name_hash(schema.fields[i].name);
    for (std::size_t row = 0; row < rows.size(); ++row) {
      const Cell& cell = rows.cell(row, i);
      if (cell.kind == Cell::Kind::text) keys[row] += tag_key(name, rows.text(cell));
    }
  }
  return keys;
}

}  // namespace

std::uint64_t name_hash(std::string_view name) {
  return xxh64(as_bytes(name));
}

std::uint64_t tag_key(std::uint64_t name, std::string_view value) {
  return value.empty() ? 0 : xxh64(as_bytes(value), name);
}

void add_series_keys(const StreamSchema& schema, Rows& rows) {
  if (!has_keys(rows) && rows.complete() && rows.fields() == schema.fields.size())
    RowParts::series(rows) = computed_keys(schema, rows);
}

SeriesKeys::SeriesKeys(const StreamSchema& schema, const Rows& rows)
    : stream_(name_hash(schema.name)), keys_(RowParts::series(rows)) {
  if (has_keys(rows)) return;
  computed_ = computed_keys(schema, rows);
  keys_ = computed_;
}

void widen(Rows& rows, std::size_t fields) {
  if (rows.fields() == fields) return;
  Rows wide(fields);
  wide.reserve(rows.size());
  std::vector<Cell>& cells = RowParts::cells(wide);
  const std::span<const Cell> narrow = RowParts::cells(rows);
  for (std::size_t row = 0; row < rows.size(); ++row) {
    wide.begin_row(rows.time(row));
    const auto own = narrow.subspan(row * rows.fields(), rows.fields());
    cells.insert(cells.end(), own.begin(), own.end());
    cells.resize((row + 1) * fields);
    if (!rows.source().empty()) wide.reached(rows.source(), rows.reached(row));
  }
  RowParts::text(wide) = std::move(RowParts::text(rows));
  RowParts::series(wide) = std::move(RowParts::series(rows));
  rows = std::move(wide);
}

// NOLINTNEXTLINE(bugprone-easily-swappable-parameters)
void add_tag(Rows& rows, std::size_t row, std::size_t field, std::uint64_t name,
             std::string_view value) {
  std::vector<std::uint64_t> keys = std::exchange(RowParts::series(rows), {});
  rows.set_text(row, field, value);
  if (keys.size() != rows.size()) return;
  keys[row] += tag_key(name, value);
  RowParts::series(rows) = std::move(keys);
}

}  // namespace dunlin::ingest
