#include "cli/client/stream_reader.h"

#include <algorithm>

#include "common/base/text.h"
#include "common/base/time_parser.h"
#include "common/base/units.h"
#include "common/base/wall_clock.h"
#include "common/codec/entry_codec.h"
#include "common/config/nearest.h"
#include "common/log/internal_stream.h"

namespace dunlin::cli {

namespace {

using query::plain_text;

constexpr std::int64_t kPageValues = 10'000;

// Returns all rows of an ordered query, also beyond the limit of one answer.
Result<std::vector<SqlValues>> all_rows(SharedTables& node, const std::string& sql,
                                        const SqlValues& values) {
  std::vector<SqlValues> rows;
  while (true) {
    DUNLIN_ASSIGN(const SqlResult page,
                  node.query(sql + " LIMIT -1 OFFSET " + std::to_string(rows.size()), values));
    rows.insert(rows.end(), page.rows.begin(), page.rows.end());
    if (!page.truncated || page.rows.empty()) return rows;
  }
}

// Groups query rows, which hold one value each, into readings. The columns are: time, node, name, a
// key that identifies the reading, field and value.
std::vector<query::Reading> join_values(const std::string& stream,
                                        const std::vector<SqlValues>& rows) {
  std::vector<query::Reading> readings;
  std::map<SqlValues, std::size_t> places;
  for (const SqlValues& row : rows) {
    const SqlValue& value = row.at(5);
    const auto [place, added] = places.try_emplace({row[0], row[1], row[3]}, readings.size());
    if (added) readings.push_back({row[0], stream, plain_text(row[1]), plain_text(row[2])});
    if (value != SqlValue()) readings[place->second].fields.emplace_back(plain_text(row[4]), value);
  }
  std::ranges::stable_sort(readings, {}, &query::Reading::time);
  return readings;
}

constexpr const char* kValues =
    "SELECT time, node, name, epoch || seq || ' ' || row, field, value FROM samples WHERE stream = "
    "?1";

std::int64_t round_down(std::int64_t time, std::int64_t step) {
  return time - ((time % step) + step) % step;
}

}  // namespace

Result<std::vector<std::string>> stream_names(SharedTables& node) {
  DUNLIN_ASSIGN(
      const auto rows,
      all_rows(
          node,
          "SELECT DISTINCT name FROM streams WHERE present_definition(node, epoch, id) ORDER BY 1",
          {}));
  std::vector<std::string> names;
  for (const SqlValues& row : rows) names.push_back(plain_text(row.at(0)));
  std::erase_if(names, is_internal_stream);
  return names;
}

Result<UtcMicros> time_from(const std::string& text, const TimeZone& zone) {
  if (text == "now") return utc_now();
  // Only a long number counts as microseconds. A short one more likely means a year or seconds.
  if (text.size() > 13 && text.size() < 19 &&
      text.find_first_not_of("0123456789") == std::string::npos)
    return std::strtoll(text.c_str(), nullptr, 10);
  if (const auto age = parse_duration(text); age.ok()) return utc_now() - age->count();
  if (const std::optional<UtcMicros> time = TimeParser(zone).parse(text)) return *time;
  return {Errc::invalid_argument,
          "cannot read the time " + text +
              "; write it like '2026-11-22 10:30', or like 7d for seven days ago"};
}

Result<StreamReader> StreamReader::open(SharedTables& node, const std::string& stream) {
  DUNLIN_ASSIGN(
      const auto definitions,
      all_rows(node,
               "SELECT lower(hex(definition)) FROM streams WHERE "
               "name = ? AND present_definition(node, epoch, id) GROUP BY 1 ORDER BY version, 1",
               {stream}));
  if (definitions.empty()) {
    DUNLIN_ASSIGN(const std::vector<std::string> names, stream_names(node));
    return {Errc::invalid_argument,
            "`dunlin streams` lists no stream " + stream + config::did_you_mean(stream, names)};
  }
  StreamReader reader(node, stream);
  for (const SqlValues& row : definitions) {
    DUNLIN_ASSIGN(const Bytes bytes, from_hex(plain_text(row.at(0))));
    DUNLIN_ASSIGN(const Op definition, decode_op(bytes));
    for (const Field& field : std::get<Define>(definition).schema.fields) {
      const auto known = std::ranges::find(reader.fields_, field.name, &Field::name);
      if (known == reader.fields_.end()) {
        reader.fields_.push_back(field);
      } else if (known->type != field.type) {
        known->type = FieldType::float64;
      }
    }
  }
  return reader;
}

Result<void> StreamReader::read(const Selection& selection, const Take& take) {
  DUNLIN_ASSIGN(const auto devices,
                all_rows(node_,
                         "SELECT DISTINCT id, present_name(id, n.name) FROM"
                         " (SELECT present_node(lower(hex(node))) AS id FROM streams WHERE name = ?"
                         " AND present_definition(node, epoch, id))"
                         " LEFT JOIN nodes n ON n.node = id ORDER BY 2, 1",
                         {stream_}));
  std::vector<std::string> known;
  for (const SqlValues& device : devices)
    std::ranges::transform(device, std::back_inserter(known), plain_text);
  for (const std::string& wanted : selection.devices) {
    if (std::ranges::count(known, wanted) == 0)
      return {Errc::invalid_argument, "no device " + wanted + " has the stream " + stream_ +
                                          config::did_you_mean(wanted, known)};
  }
  const auto is_wanted = [&](const SqlValue& name) {
    return std::ranges::count(selection.devices, plain_text(name)) > 0;
  };
  for (const SqlValues& device : devices) {
    if (selection.devices.empty() || std::ranges::any_of(device, is_wanted))
      DUNLIN_TRY(read_device(plain_text(device.at(0)), selection, take));
  }
  return {};
}

// Reads the time range in consecutive windows. The window grows while it has few values, and
// shrinks when its values do not fit into one answer.
Result<void> StreamReader::read_device(const std::string& id, const Selection& selection,
                                       const Take& take) {
  const std::int64_t step = std::max<std::int64_t>(selection.every.count(), 1);
  // Round the means to 13 digits, so that a mean prints as 54.075 and not as 54.074999999999996.
  const std::string means =
      "SELECT time, node, name, 0, field, iif(abs(mean) < 1e9, CAST(printf('%.13g', mean) AS "
      "REAL), mean) FROM series(?1, '*', '" +
      std::to_string(step / 1000) + "ms') WHERE true";
  const std::string sql =
      (step > 1 ? means : kValues) + " AND node = ?2 AND time >= ?3 AND time < ?4";
  std::int64_t from = round_down(selection.from, step), width = selection.to - from;
  while (from < selection.to) {
    const std::int64_t to = from + std::min(width, selection.to - from);
    const SqlValues values{stream_, id, from, to};
    Result<SqlResult> page = node_.query(sql, values);
    const bool too_much =
        page.ok() ? page->truncated
                  : page.error().code == Errc::timeout || page.error().code == Errc::too_large;
    if (too_much && width > step) {
      // The answer was truncated. Use the time span that it covered to choose a smaller window.
      const std::int64_t reached =
          page.ok() ? std::get<std::int64_t>(page->rows.at(page->rows.size() / 2).at(0)) - from
                    : width / 16;
      width = std::max(step, round_down(reached < to - from ? reached : (to - from) / 2, step));
      continue;
    }
    if (!page.ok()) return page.error();
    if (page->truncated) {
      DUNLIN_ASSIGN(page->rows, all_rows(node_, sql, values));
    }
    for (const query::Reading& reading : join_values(stream_, page->rows))
      DUNLIN_TRY(take(reading));
    from = to;
    if (std::ssize(page->rows) < kPageValues / 2)
      width = 2 * std::min<std::int64_t>(width, 1LL << 61);
  }
  return {};
}

Result<std::vector<query::Reading>> StreamReader::newest(std::int64_t count) {
  // Find the time of the `count` newest readings. The stream's table cannot tell, because it also
  // has the streams whose names differ in case. `samples` has a row for each field of a reading.
  DUNLIN_ASSIGN(
      const SqlResult times,
      node_.query("SELECT min(time) FROM (SELECT DISTINCT time, node, epoch, seq, row"
                  " FROM (SELECT time, node, epoch, seq, row FROM samples WHERE stream = ?1"
                  " AND time IS NOT NULL ORDER BY time DESC LIMIT ?2) LIMIT ?3)",
                  {stream_, count * std::ssize(fields_), count}));
  const SqlValue oldest = times.rows.at(0).at(0);
  DUNLIN_ASSIGN(const auto rows,
                all_rows(node_, kValues + std::string(" AND time >= ?2"), {stream_, oldest}));
  std::vector<query::Reading> readings = join_values(stream_, rows);
  readings.erase(readings.begin(), readings.end() - std::min(std::ssize(readings),
                                                             static_cast<std::ptrdiff_t>(count)));
  return readings;
}

}  // namespace dunlin::cli
