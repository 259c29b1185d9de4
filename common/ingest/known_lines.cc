// The part of SelfDefiningStreams that makes a row of a line without a Reading. It takes only the
// lines for which add() would change no schema, flush nothing and complain of nothing.
#include <algorithm>
#include <array>
#include <span>

#include "common/base/row_parts.h"
#include "common/core/log/limits.h"
#include "common/core/log/points.h"
#include "common/ingest/streams.h"

namespace dunlin::ingest {

using formats::LineCursor;

// Returns null unless the series' stream has all its tags.
const SelfDefiningStreams::Layout* SelfDefiningStreams::layout_of(
    const SeriesCache::Series& series) {
  constexpr std::size_t kLayoutsMax = 1024;
  if (const auto known = layouts_.find(series.names_id); known != layouts_.end())
    return &known->second;
  std::string_view names = series_.names();
  const auto next_name = [&names] {
    const std::string_view name = names.substr(0, names.find('\n'));
    names.remove_prefix(name.size() + 1);
    return name;
  };
  const auto stream = streams_.find(std::string(next_name()));
  if (stream == streams_.end()) return nullptr;
  Layout layout{&stream->second};
  layout.tags.reserve(series.sizes.size());
  while (!names.empty()) {
    const std::string_view name = next_name();
    const std::size_t at = stream->second.find(name, /*is_tag=*/true);
    if (at >= kFieldsMax || std::ranges::count(layout.tags, at) > 0) return nullptr;
    layout.tags.push_back(static_cast<std::uint16_t>(at));
    layout.is_point = layout.is_point || name == kDatabaseTag;
  }
  if (layouts_.size() == kLayoutsMax) layouts_.clear();
  return &layouts_.emplace(series.names_id, std::move(layout)).first->second;
}

// Reads the name of a line's field with the number `n`, from 0. Returns its position, or kNowhere.
std::size_t SelfDefiningStreams::take_field_name(Stream& stream, std::size_t n, LineCursor& line) {
  std::vector<Spelling>& spellings = stream.spellings;
  if (n < spellings.size() && line.take(spellings[n].bytes)) return spellings[n].position;
  const std::size_t begin = line.at();
  const std::string_view name = line.name(LineCursor::Name::field);
  if (name == kNanosField || !line.take('=')) return kNowhere;
  const std::size_t at = stream.find(name, /*is_tag=*/false);
  if (at == kNowhere) return at;
  if (n == spellings.size()) spellings.emplace_back();
  spellings[n].bytes = line.since(begin);
  spellings[n].position = at;
  return at;
}

// Fills the cells of a new row with the fields of a line, and reads its time if it has one.
bool SelfDefiningStreams::take_fields(const Layout& layout, LineCursor& line,
                                      formats::TimeUnit precision, std::span<Cell> cells,
                                      std::optional<std::int64_t>& time_us) {
  Stream& stream = *layout.stream;
  std::string& text = RowParts::text(stream.rows);
  const auto put = [&](std::size_t at, const LineCursor::Value& value) {
    if (at == kNowhere || cells[at].kind != Cell::Kind::missing) return false;
    Cell& cell = cells[at];
    cell.kind = value.cell.kind;
    if (cell.kind == Cell::Kind::integer) {
      cell.integer = value.cell.integer;
      cell.decimals = static_cast<std::int8_t>(value.decimals - stream.schema.fields[at].decimals);
    } else if (cell.kind == Cell::Kind::text) {
      if (value.text.size() > kTextBytesMax) return false;
      cell.text_offset = text.size();
      cell.text_size = static_cast<std::uint32_t>(value.text.size());
      text.append(value.text);
    } else {
      cell = value.cell;
    }
    return true;
  };
  std::size_t n = 0;
  do {
    const std::size_t at = take_field_name(stream, n++, line);
    LineCursor::Value value;
    if (at == kNowhere || line.value(value) != LineCursor::Flaw::none || !put(at, value))
      return false;
  } while (line.take(','));
  const bool has_blank = line.skip_blanks();
  if (line.done()) return true;
  if (!has_blank) return false;
  const Result<LineCursor::Time> time = line.time(precision);
  if (!time.ok()) return false;
  time_us = time->micros;
  if (!layout.is_point || time->nanos == 0) return true;
  LineCursor::Value nanos;
  nanos.cell.kind = Cell::Kind::integer;
  nanos.cell.integer = time->nanos;
  return put(stream.find(kNanosField, /*is_tag=*/false), nanos);
}

bool SelfDefiningStreams::add_known_line(std::string_view line, const formats::LineDialect& dialect,
                                         const Stamp& stamp, const BatchSink& sink,
                                         const std::function<Stamp()>& now) {
  if (keeps_ || sink.cleans()) return false;
  if (line.ends_with('\r')) line.remove_suffix(1);
  const SeriesCache::Series* const series = series_.find(line, dialect.database);
  const Layout* const layout = series != nullptr ? layout_of(*series) : nullptr;
  if (layout == nullptr) return false;
  Stream& stream = *layout->stream;
  const std::size_t width = stream.schema.fields.size();
  if (width > kFieldsMax || width != stream.rows.fields() || is_full(stream)) return false;

  if (stream.rows.size() == stream.rows.times().capacity()) grow(stream);
  std::vector<Cell>& cells = RowParts::cells(stream.rows);
  std::string& text = RowParts::text(stream.rows);
  const std::size_t cells_before = cells.size(), text_before = text.size();
  static constexpr std::array<Cell, kFieldsMax> kMissing{};  // a copy is faster than resize()
  cells.insert(cells.end(), kMissing.data(), kMissing.data() + width);
  const std::span<Cell> row = std::span(cells).subspan(cells_before);
  text.append(series->text);
  for (std::size_t i = 0, offset = text_before; i < layout->tags.size(); ++i) {
    Cell& cell = row[layout->tags[i]];
    cell.kind = Cell::Kind::text;
    cell.text_size = series->sizes[i];
    cell.text_offset = offset;
    offset += series->sizes[i];
  }

  LineCursor cursor(line, dialect.decimals, series->head_size);
  cursor.skip_blanks();
  std::optional<std::int64_t> time_us;
  const bool parsed = take_fields(*layout, cursor, dialect.precision, row, time_us) &&
                      text.size() - text_before <= kTextBytesMax;
  const Stamp arrival = parsed && !time_us && now ? now() : stamp;
  if (!parsed || (time_us && !believes(*time_us, arrival)) ||
      (!time_us && arrival.provisional) != stream.provisional) {
    cells.resize(cells_before);
    text.resize(text_before);
    return false;
  }
  RowParts::times(stream.rows).push_back(time_us.value_or(arrival.time_us));
  note_row(stream, series->key, time_us.has_value(), arrival);
  return true;
}

}  // namespace dunlin::ingest
