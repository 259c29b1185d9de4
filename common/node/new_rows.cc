#include "common/node/new_rows.h"

#include <algorithm>
#include <cmath>
#include <cstdio>
#include <map>
#include <set>
#include <utility>

#include "common/base/text/text.h"
#include "common/core/codec/entry_codec.h"
#include "common/core/log/import_marks.h"
#include "common/core/log/points.h"
#include "common/core/log/tags.h"
#include "common/query/query.h"
#include "common/series/rollups/rollup_codec.h"
#include "common/series/scan/chunk_index.h"
#include "common/storage/logs/log_file.h"

namespace dunlin::node {

namespace {

constexpr std::chrono::minutes kExportTimeout(10);

// The fields of one reading as normalised text, so that 21, 21.0 and fixed-point 21.00 are equal.
using Values = std::map<std::string, std::string>;
// Counts the readings that have the same time and values.
using Readings = std::map<std::pair<std::int64_t, Values>, int>;

std::string text_of(double number) {
  char digits[32];
  std::snprintf(digits, sizeof digits, "n%.15g", number);
  return digits;
}

std::string text_of(const Rows& rows, const Cell& cell, const Field& field) {
  switch (cell.kind) {
    case Cell::Kind::missing:
      break;
    case Cell::Kind::integer:
      return text_of(static_cast<double>(cell.integer) /
                     std::pow(10, field.decimals + cell.decimals));
    case Cell::Kind::real:
      return text_of(cell.real);
    case Cell::Kind::boolean:
      return text_of(cell.boolean ? 1 : 0);
    case Cell::Kind::text:
      if (field.type == FieldType::tag && cell.text_size == 0) break;
      // SQL returns the digits that are too many for a decimal field as a number.
      if (const auto number = number_from<double>(rows.text(cell));
          field.type == FieldType::decimal && number && std::isfinite(*number))
        return text_of(*number);
      return 't' + std::string(rows.text(cell));
  }
  return "";
}

std::string text_of(const series::Value& value) {
  if (const auto* integer = std::get_if<std::int64_t>(&value))
    return text_of(static_cast<double>(*integer));
  if (const auto* real = std::get_if<double>(&value)) return text_of(*real);
  if (const auto* text = std::get_if<std::string>(&value)) return 't' + *text;
  return "";
}

// A tag equals a text field of the same name, because an input may turn a field into a tag.
Result<void> add_tags(const series::Value& json, Values& values) {
  const auto* text = std::get_if<std::string>(&json);
  if (text == nullptr) return {};
  DUNLIN_ASSIGN(const Tags tags, tags_from_json(*text));
  for (const auto& [key, value] : tags) values[key] = 't' + value;
  return {};
}

// The readings at each epoch, entry and time.
using ReadingsByPlace = std::map<std::vector<series::Value>, Readings>;

// Returns the readings that a reader shows at `times`, which must be sorted.
Result<ReadingsByPlace> shown_readings(query::Reader& reader, const NodeId& node,
                                       const std::string& stream,
                                       const std::vector<std::int64_t>& times,
                                       const std::stop_token& stop) {
  ReadingsByPlace found;
  std::vector<series::Value> place;  // identifies the reading whose fields are being collected
  std::pair<std::int64_t, Values> reading;
  const auto end_reading = [&] {
    if (!place.empty()) ++found[{place[0], place[1], place[3]}][std::exchange(reading, {})];
  };
  const std::string sql =
      "SELECT epoch, seq, tags, time, field, value, _ns FROM samples('stored') WHERE stream = ?"
      " AND node = '" +
      node.to_string() + "' AND time BETWEEN " + std::to_string(times.front()) + " AND " +
      std::to_string(times.back());
  const auto take = [&](const query::Table& part) -> Result<void> {
    if (stop.stop_requested()) return {Errc::closed, "the program is stopping"};
    for (const std::vector<series::Value>& row : part.rows) {
      if (!std::ranges::binary_search(times, std::get<std::int64_t>(row[3]))) continue;
      // Each reading lists all its fields, so the next one begins when the first field returns.
      if (place.empty() || !std::equal(row.begin(), row.begin() + 4, place.begin()) ||
          row[4] == place[4]) {
        end_reading();
        place.assign(row.begin(), row.begin() + 5);
        reading.first = std::get<std::int64_t>(row[3]);
        DUNLIN_TRY(add_tags(row[2], reading.second));
        if (row[6].index() != 0 && text_of(row[6]) != text_of(0.0))
          reading.second[std::string(kNanosField)] = text_of(row[6]);
      }
      std::string value = text_of(row[5]);
      if (!value.empty()) reading.second[std::get<std::string>(row[4])] = std::move(value);
    }
    return {};
  };
  const series::Value name[] = {stream};
  DUNLIN_TRY(reader.export_rows(sql, kExportTimeout, take, name));
  end_reading();
  return found;
}

// The times among which only rollups are left, by the tags of the series and by field. Both the
// written and the present names count.
using RolledUp = std::map<std::pair<Tags, std::string>, std::vector<TimeSpan>>;

Result<void> find_rollups(const NodeId& node, const std::string& stream, TimeSpan times,
                          RolledUp& out, series::Snapshot& snapshot) {
  series::ChunkIndex index(snapshot);
  DUNLIN_TRY(
      index.start({.wanted = {stream},
                   .logs = [id = node.to_string()](const auto& log) { return log.node == id; },
                   .tags = {},
                   .timed = true,
                   .time_min = times.first,
                   .time_max = times.last,
                   .rollups = true}));
  return index.for_each_rollup([&](const series::Chunk& chunk, const auto& found) -> Result<void> {
    const Tags& written = chunk.series.corrections ? chunk.series.corrections->tags : found.tags;
    for (std::size_t i = 0; i < chunk.shape->as_written().size(); ++i) {
      DUNLIN_ASSIGN(const std::vector<TimeSpan> spans, series::read_spans(found.hours, i));
      for (const auto& key : std::set{std::pair(found.tags, chunk.shape->fields[i].name),
                                      std::pair(written, chunk.shape->as_written()[i].name)})
        out[key].insert(out[key].end(), spans.begin(), spans.end());
    }
    return {};
  });
}

bool may_be_counted(const RolledUp& rolled_up, const StreamSchema& schema, const Rows& rows,
                    std::size_t row) {
  for (std::size_t i = 0; i < rows.fields() && !rolled_up.empty(); ++i) {
    const auto spans = rolled_up.find({tags_of(schema.fields, rows, row), schema.fields[i].name});
    if (spans != rolled_up.end() && rows.cell(row, i).kind != Cell::Kind::missing &&
        std::ranges::any_of(spans->second,
                            [&](TimeSpan each) { return each.contains(rows.time(row)); }))
      return true;
  }
  return false;
}

// Returns the stored readings at `times`. A reading that corrections have renamed or changed also
// counts as it was written. A deleted one does not count.
Result<Readings> stored_readings(const std::string& path, const NodeId& node,
                                 const std::string& stream, const std::vector<std::int64_t>& times,
                                 const std::stop_token& stop, RolledUp& rolled_up) {
  DUNLIN_ASSIGN(query::Reader reader, query::Reader::open(path));
  std::string name = stream;
  bool changed = false;
  // Unknown corrections must not stop an input. Deleted readings then count as stored.
  const auto corrections = series::CorrectionWatch(path).get();
  DUNLIN_TRY(reader.show_originals(!corrections.ok()));
  for (const series::Correction& each : corrections.ok() ? **corrections : series::Corrections()) {
    if (each.undone || each.action == series::Correction::Action::remove ||
        !std::ranges::binary_search(each.streams, name))
      continue;
    changed = true;
    if (each.action == series::Correction::Action::rename_stream) name = each.new_name;
  }
  DUNLIN_ASSIGN(ReadingsByPlace shown, shown_readings(reader, node, name, times, stop));
  if (reader.read_set().expired) {
    DUNLIN_TRY(reader.scan(kExportTimeout, std::bind_front(find_rollups, node, name,
                                                           TimeSpan{times.front(), times.back()},
                                                           std::ref(rolled_up))));
  }
  DUNLIN_TRY(reader.show_originals(true));
  DUNLIN_ASSIGN(const ReadingsByPlace written,
                changed ? shown_readings(reader, node, stream, times, stop) : ReadingsByPlace());
  const auto count = [](const Readings& readings) {
    int sum = 0;
    for (const auto& [reading, copies] : readings) sum += copies;
    return sum;
  };
  for (const auto& [place, readings] : written) {
    Readings& known = shown[place];
    if (count(known) < count(readings)) continue;
    for (const auto& [reading, copies] : readings)
      known[reading] = std::max(known[reading], copies);
  }
  Readings found;
  for (auto& [place, readings] : shown) {
    found.merge(readings);
    for (const auto& [reading, copies] : readings) found[reading] += copies;
  }
  return found;
}

Values values_of_row(const StreamSchema& schema, const Rows& rows, std::size_t row) {
  Values values;
  for (std::size_t i = 0; i < rows.fields(); ++i) {
    std::string value = text_of(rows, rows.cell(row, i), schema.fields[i]);
    if (schema.fields[i].name == kNanosField && value == text_of(0.0)) continue;
    if (!value.empty()) values[schema.fields[i].name] = std::move(value);
  }
  return values;
}

}  // namespace

std::size_t hash_of_values(const StreamSchema& schema, const Rows& rows, std::size_t row) {
  std::string text;
  for (const auto& [field, value] : values_of_row(schema, rows, row))
    text += field + '\0' + value + '\0';
  return std::hash<std::string>()(text);
}

Result<std::set<std::string>> imported_streams(const std::string& path, const NodeId& node) {
  std::set<std::string> streams;
  {
    const std::string marks = kImportMarks;
    DUNLIN_ASSIGN(storage::Connection db, storage::open_log_file(path));
    DUNLIN_ASSIGN(
        storage::Statement select,
        db.prepare("SELECT 1 FROM streams WHERE node = ?1 AND name = ?2", node.bytes, marks));
    DUNLIN_ASSIGN(const bool has_imports, select.step());
    if (!has_imports) return streams;
  }
  DUNLIN_ASSIGN(query::Reader reader, query::Reader::open(path));
  DUNLIN_TRY(reader.show_originals(true));
  const series::Value id[] = {node.to_string()};
  const std::string sql =
      "SELECT stream FROM (SELECT stream, last, 0 AS time FROM \"stream_@imports\" WHERE node = ?1"
      " UNION ALL SELECT stream, NULL, time FROM latest('*', '*', 'stored') WHERE node = ?1)"
      " GROUP BY stream HAVING max(last) >= max(time)";
  const auto take = [&](const query::Table& part) -> Result<void> {
    for (const std::vector<series::Value>& row : part.rows) {
      if (const auto* const name = std::get_if<std::string>(&row[0])) streams.insert(*name);
    }
    return {};
  };
  DUNLIN_TRY(reader.export_rows(sql, std::chrono::seconds(3), take, id));
  return streams;
}

Result<void> check_tags(const std::string& path, const NodeId& node, const StreamSchema& schema,
                        const std::string& token) {
  DUNLIN_ASSIGN(storage::Connection db, storage::open_log_file(path));
  DUNLIN_ASSIGN(storage::Statement select,
                db.prepare("SELECT definition FROM streams WHERE node = ?1 AND name = ?2"
                           " ORDER BY version DESC",
                           node.bytes, schema.name));
  // Another token must not be able to have a client's fields refused.
  for (bool counts = false; !counts;) {
    DUNLIN_ASSIGN(const bool found, select.step());
    if (!found) return {};
    const std::string_view owner = split_define(select.blob(0)).token;
    counts = owner.empty() || owner == token;
  }
  DUNLIN_ASSIGN(const Op op, decode_op(select.blob(0)));
  const auto* const known = std::get_if<Define>(&op);
  for (std::size_t i = 0; known != nullptr && i < known->schema.fields.size(); ++i) {
    const Field& tag = known->schema.fields[i];
    const auto field = std::ranges::find(schema.fields, tag.name, &Field::name);
    if (tag.type != FieldType::tag || field == schema.fields.end() || field->type == FieldType::tag)
      continue;
    return {Errc::invalid_argument, tag.name + " is a tag of the stream " + schema.name +
                                        R"(; name it with --tag, or in "tags")"};
  }
  return {};
}

Result<Rows> new_rows(const std::string& path, const NodeId& node, const StreamSchema& schema,
                      const Rows& rows, const std::vector<std::uint32_t>& copies,
                      const std::stop_token& stop, std::uint64_t* uncertain) {
  if (rows.empty() || schema.name.find('\'') != std::string::npos)
    return rows;  // do not put such a stream name into SQL; append() will refuse it anyway
  std::vector<std::int64_t> times = rows.times();
  std::ranges::sort(times);
  RolledUp rolled_up;
  DUNLIN_ASSIGN(Readings known, stored_readings(path, node, schema.name, times, stop, rolled_up));
  if (known.empty() && rolled_up.empty()) return rows;
  Rows fresh(rows.fields());
  for (std::size_t row = 0; row < rows.size(); ++row) {
    const auto same = known.find({rows.time(row), values_of_row(schema, rows, row)});
    const std::int64_t matched_earlier = row < copies.size() ? copies[row] : 0;
    if (same != known.end() && same->second-- > matched_earlier) continue;
    if (may_be_counted(rolled_up, schema, rows, row)) {
      if (uncertain != nullptr) *uncertain += 1;
      continue;
    }
    fresh.add_row(rows, row);
    if (!rows.source().empty()) fresh.reached(rows.source(), rows.reached(row));
  }
  return fresh;
}

}  // namespace dunlin::node
