#include "common/query/history.h"

#include <algorithm>
#include <cmath>
#include <limits>
#include <map>
#include <numeric>
#include <set>

#include "common/core/log/points.h"
#include "common/query/aggregate_scan.h"
#include "common/query/query.h"

namespace dunlin::query {

namespace {

// What one source has of one device, field and bucket. Sources compete with whole shares, because
// retention deletes all series of a device together. A reading then counts once even if an older
// gateway gave it to the output without tags.
struct DeviceShare {
  std::uint64_t count = 0;
  std::string name;                       // of the device
  std::map<std::string, Totals> by_tags;  // the keys are JSON
};
using ShareKey = std::tuple<UtcMicros, std::string, std::string>;  // time, node, field
using DeviceShares = std::map<ShareKey, DeviceShare>;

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

struct DeclaredNames {
  std::set<std::string> fields, tags;
};

// Returns the names in all versions of a stream, because old readings have old versions.
Result<DeclaredNames> declared_names(Reader& reader, const std::string& stream) {
  DeclaredNames names;
  DUNLIN_TRY(reader.scan(QueryLimits().time_max, [&](Snapshot& context) -> Result<void> {
    std::set<const Catalog::Shape*> seen;
    for (const Catalog::Log& log : context.catalog->logs()) {
      for (const auto& [id, shape] : *log.definitions) {
        if (shape->stream->name != stream || !seen.insert(shape).second) continue;
        for (std::size_t i = 0; i < shape->fields.size(); ++i) {
          const Field& field = shape->fields[i];
          if (shape->shows(i))
            (field.type == FieldType::tag ? names.tags : names.fields).insert(field.name);
        }
      }
    }
    return {};
  }));
  return names;
}

// Returns what the database itself has.
Result<DeviceShares> own_shares(Reader& reader, SeriesRequest request) {
  DeviceShares shares;
  DUNLIN_TRY(reader.scan(QueryLimits().time_max, [&](Snapshot& context) -> Result<void> {
    DUNLIN_ASSIGN(const ChosenFields fields,
                  choose_fields(*context.catalog, request.stream, request.fields));
    request.by_device = true;
    AggregateScan scan(context, request, fields);
    while (shares.size() < kHistoryLinesMax) {
      DUNLIN_ASSIGN(const GroupBuckets* const group, scan.next());
      if (group == nullptr) return {};
      for (const auto& [start, cell] : group->buckets) {
        for (std::size_t i = 0; i < fields.columns.size(); ++i) {
          if (!group->cells[cell + i].has_row) continue;
          DeviceShare& share = shares[{start, group->log->node, fields.column(i).name}];
          share.count += group->totals[cell + i].count;
          share.name = group->log->name;
          share.by_tags[group->tags] = group->totals[cell + i];
        }
      }
    }
    return {Errc::too_large, "the result has too many lines"};
  }));
  return shares;
}

// Replaces the shares of which an output has more readings.
void take_fuller(const std::vector<HistoryLine>& lines, const SeriesRequest& request,
                 const Replacements& replaced, DeviceShares& fullest) {
  DeviceShares shares;
  for (const HistoryLine& line : lines) {
    const std::string& node = replaced.present(line.node);
    DeviceShare& share = shares[{request.start_of(line.time), node, line.field}];
    Totals totals{line.count, line.count, line.min, line.max};
    totals.sum.add(line.sum);
    share.count += line.count;
    share.name = replaced.name_of(node, line.name);
    share.by_tags[tags_json(line.tags)].add(totals);
  }
  for (auto& [key, share] : shares) {
    if (share.count > fullest[key].count) fullest[key] = std::move(share);
  }
}

// Appends the rows of the shares, with the devices joined unless they stay `apart`.
void append_shares(DeviceShares shares, const SeriesRequest& request, bool apart, Table& table) {
  for (const auto& [key, share] : apart ? DeviceShares() : std::exchange(shares, {})) {
    DeviceShare& group = shares[{std::get<0>(key), "", std::get<2>(key)}];
    for (const auto& [tags, totals] : share.by_tags) group.by_tags[tags].add(totals);
  }
  for (const auto& [key, share] : shares) {
    const auto& [time, node, field] = key;
    for (const auto& [tags, totals] : share.by_tags) {
      table.rows.push_back(
          {time, apart ? node : Value(), apart ? share.name : Value(), field, tags});
      for (const Aggregate& aggregate : request.aggregates)
        table.rows.back().push_back(aggregate.type->of_totals(totals));
    }
  }
}

// Turns a request into the form that History takes. Returns nothing if it selects no readings.
Result<std::optional<SeriesRequest>> request_for_outputs(SeriesRequest request, Reader& reader,
                                                         const Replacements& replaced) {
  DUNLIN_ASSIGN(DeclaredNames declared, declared_names(reader, request.stream));
  if (!request.fields.empty())
    declared.fields = std::set<std::string>(request.fields.begin(), request.fields.end());
  declared.fields.erase(std::string(kNanosField));
  if (request.group_by)
    declared.tags = std::set<std::string>(request.group_by->begin(), request.group_by->end());
  request.fields.assign(declared.fields.begin(), declared.fields.end());
  request.group_by.emplace(declared.tags.begin(), declared.tags.end());
  request.by_device = true;
  if (!request.nodes.empty() || !request.names.empty()) {
    DUNLIN_ASSIGN(request.nodes, authors_of(reader, replaced, request.nodes, request.names));
    request.names.clear();
    if (request.nodes.empty()) return {std::nullopt};
  }
  const auto selects_none = [](const TagCondition& condition) { return condition.values.empty(); };
  if (std::ranges::any_of(request.where, selects_none)) return {std::nullopt};
  return std::optional(std::move(request));
}

// Outputs count buckets from 1970 in UTC. So ask them for shorter ones that make up ours.
SeriesRequest with_plain_buckets(SeriesRequest request) {
  if (!request.has_calendar()) return request;
  const bool whole_hours =
      request.has_whole_hours(request.time_min) && request.has_whole_hours(request.time_max);
  const std::int64_t unit = !request.zone ? kDayMicros
                            : whole_hours ? kHourMicros
                                          : kHourMicros / 4;
  request.bucket = std::gcd(std::gcd(request.bucket, request.offset), unit);
  request.months = 0;
  request.from_monday = false;
  request.zone.reset();
  request.offset = 0;
  return request;
}

}  // namespace

bool outputs_can_answer(const SeriesRequest& request) {
  return request.fill == SeriesRequest::Fill::none &&
         std::ranges::all_of(request.aggregates, [](const Aggregate& aggregate) {
           return aggregate.type->input == Input::totals;
         });
}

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
                         const Replacements& replaced, const SeriesRequest& request) {
  DUNLIN_ASSIGN(const UtcMicros complete, complete_since(reader));
  if (request.time_min >= complete) return {};
  if (request.bucket <= 0 || !outputs_can_answer(request))
    return {Errc::unsupported,
            "outputs answer only with buckets of count, mean, min, max and sum, without fill"};
  SeriesRequest past = request;
  DUNLIN_TRY(reader.scan(QueryLimits().time_max, [&past](Snapshot& context) -> Result<void> {
    DUNLIN_ASSIGN(const ChosenFields all, choose_fields(*context.catalog, past.stream, {}));
    return resolve_tags(past, *all.stream);
  }));
  past.time_max = std::min(past.time_max, request.bucket_at(complete).last);
  DUNLIN_ASSIGN(const auto question, request_for_outputs(past, reader, replaced));
  if (!question) return {};
  HistoryAnswer answer = history(with_plain_buckets(*question));
  const auto is_cut = [](const auto& lines) { return lines.size() >= kHistoryLinesMax; };
  if (std::ranges::any_of(answer.outputs, is_cut)) {
    table.truncated = true;
    return {};
  }
  if (!std::ranges::all_of(answer.outputs, &std::vector<HistoryLine>::empty)) {
    Result<DeviceShares> shares = own_shares(reader, past);
    table.truncated = !shares.ok() && shares.error().code == Errc::too_large;
    if (!shares.ok()) return table.truncated ? Result<void>() : shares.error();
    for (const auto& lines : answer.outputs) take_fuller(lines, request, replaced, *shares);
    std::erase_if(table.rows, [&past](const SqlValues& row) {
      return std::get<std::int64_t>(row[SeriesColumn::time]) <= past.time_max;
    });
    append_shares(*std::move(shares), request, !past.group_by || past.by_device, table);
    std::ranges::stable_sort(table.rows, {}, [](const SqlValues& row) {
      return std::tie(row[SeriesColumn::time], row[SeriesColumn::node], row[SeriesColumn::tags]);
    });
  }
  if (!answer.outputs.empty()) reader.read_set().expired = false;
  return answer.failure.empty() ? Result<void>() : Error{Errc::not_connected, answer.failure};
}

}  // namespace dunlin::query
