#include "common/query/history.h"

#include <algorithm>
#include <limits>
#include <map>

#include "common/query/inspect.h"

namespace dunlin::query {

namespace {

using BucketKey = std::tuple<UtcMicros, std::string, std::string>;  // time, node, field

bool is_listed(const std::vector<std::string>& list, const std::string& text) {
  return list.empty() || std::ranges::find(list, text) != list.end();
}

// Returns the nodes that wrote the readings of the selected devices. An output knows only these,
// and not which board has replaced which.
Result<std::vector<std::string>> authors_of(Reader& reader, const Replacements& replaced,
                                            const std::vector<std::string>& nodes,
                                            const std::vector<std::string>& names) {
  DUNLIN_ASSIGN(const Table known, reader.query("SELECT node, name FROM nodes", {},
                                                {.rows_max = 1'000'000, .bytes_max = 128 << 20}));
  std::vector<std::string> authors = names.empty() ? nodes : std::vector<std::string>();
  for (const SqlValues& row : known.rows) {
    const auto *id = std::get_if<std::string>(&row[0]), *name = std::get_if<std::string>(&row[1]);
    if (id == nullptr || name == nullptr) continue;
    const std::string& present = replaced.present(*id);
    if (is_listed(nodes, present) && is_listed(names, replaced.name_of(present, *name)))
      authors.push_back(*id);
  }
  return authors;
}

Result<std::vector<std::string>> fields_of_stream(Reader& reader, const std::string& stream) {
  DUNLIN_ASSIGN(const Table all, inspect_streams(reader, ""));
  std::vector<std::string> fields;
  for (const SqlValues& row : all.rows) {
    const auto& field = std::get<std::string>(row[1]);
    if (std::get<std::string>(row[0]) == stream && std::ranges::count(fields, field) == 0)
      fields.push_back(field);
  }
  return fields;
}

void merge_lines(Table& table, const std::vector<HistoryLine>& lines,
                 const Replacements& replaced) {
  std::map<BucketKey, HistoryLine> older;
  for (HistoryLine line : lines) {
    line.node = std::string(replaced.present(line.node));
    line.name = replaced.name_of(line.node, line.name);
    const auto [found, added] = older.try_emplace({line.time, line.node, line.field}, line);
    if (added) continue;
    HistoryLine& all = found->second;
    all.count += line.count;
    all.sum += line.sum;
    all.min = std::min(all.min, line.min);
    all.max = std::max(all.max, line.max);
  }
  std::erase_if(table.rows, [&](const SqlValues& row) {
    const auto found = older.find({std::get<std::int64_t>(row[0]), std::get<std::string>(row[1]),
                                   std::get<std::string>(row[3])});
    if (found == older.end()) return false;
    if (found->second.count > static_cast<std::uint64_t>(std::get<std::int64_t>(row[4])))
      return true;
    older.erase(found);
    return false;
  });
  for (const auto& [key, line] : older) {
    table.rows.push_back(
        {line.time, line.node, line.name, line.field, static_cast<std::int64_t>(line.count),
         line.sum / static_cast<double>(line.count), line.min, line.max, line.sum});
  }
  std::ranges::stable_sort(table.rows, {},
                           [](const SqlValues& row) { return std::tie(row[0], row[2], row[1]); });
}

}  // namespace

Result<UtcMicros> complete_since(Reader& reader) {
  // Looks at the first stored segment of each log. Retention has cut logs that begin after 1. A log
  // that retention has emptied ended before the oldest stored segment arrived.
  DUNLIN_ASSIGN(const Table found, reader.query(R"sql(
SELECT min(time), max(iif(first > 1, time, NULL)),
  (SELECT ifnull((SELECT time_max FROM segments WHERE time_max >= time_min ORDER BY id LIMIT 1),
                 now()) FROM logs WHERE segments = 0 AND track NOT IN (0, 2) LIMIT 1)
FROM (SELECT first, iif(time_max < time_min, now(), time_min) AS time FROM segments
      WHERE id IN (SELECT (SELECT id FROM segments WHERE log = l.id ORDER BY first LIMIT 1)
                   FROM logs l WHERE track NOT IN (0, 2))))sql"));
  const SqlValues& times = found.rows[0];
  if (!std::holds_alternative<std::int64_t>(times[0])) return std::numeric_limits<UtcMicros>::max();
  return std::get<std::int64_t>(std::ranges::max(times));  // NULL sorts before all numbers
}

Result<void> add_history(Table& table, Reader& reader, const History& history,
                         const Replacements& replaced, HistoryQuestion question,
                         const std::vector<std::string>& names) {
  DUNLIN_ASSIGN(const UtcMicros complete, complete_since(reader));
  const auto start_of = [&](UtcMicros time) {
    return time - (time % question.bucket + question.bucket) % question.bucket;
  };
  question.from = start_of(question.from);
  if (question.from >= complete) return {};
  question.to = start_of(std::min(question.to - 1, complete)) + question.bucket;
  if (question.fields.empty()) {
    DUNLIN_ASSIGN(question.fields, fields_of_stream(reader, question.stream));
  }
  if (!question.nodes.empty() || !names.empty()) {
    DUNLIN_ASSIGN(question.nodes, authors_of(reader, replaced, question.nodes, names));
    if (question.nodes.empty()) return {};
  }
  const std::size_t rows_max = question.lines_max++;
  const auto [lines, failure] = history(question);
  merge_lines(table, lines, replaced);
  table.truncated = table.truncated || table.rows.size() > rows_max || lines.size() > rows_max;
  table.rows.resize(std::min(table.rows.size(), rows_max));
  return failure.empty() ? Result<void>() : Error{Errc::not_connected, failure};
}

}  // namespace dunlin::query
