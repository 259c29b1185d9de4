#include "common/query/history.h"

#include <algorithm>
#include <cmath>
#include <limits>
#include <map>
#include <numeric>
#include <set>

#include "common/core/log/points.h"
#include "common/query/sql/samples_table.h"
#include "common/series/summary.h"

namespace dunlin::query {

namespace {

// The positions of the columns of Reader::series().
struct AnswerColumn {
  enum : std::size_t { time, node, name, field, count, mean, min, max, sum, first, last, tags };
};

// The totals of a row or a line. `count` includes texts, and `numbers` does not.
struct BucketTotals {
  std::int64_t count = 0;
  double numbers = 0, sum = 0;
  double min = std::numeric_limits<double>::infinity();
  double max = -std::numeric_limits<double>::infinity();
  std::string name = {};  // of the device

  void add(const BucketTotals& other) {
    count += other.count;
    numbers += other.numbers;
    sum += other.sum;
    min = std::min(min, other.min);
    max = std::max(max, other.max);
    name = other.name;
  }
};

// What one source has of one device, field and bucket. Sources compete with whole shares, because
// retention deletes all series of a device together. A reading then counts once even if an older
// gateway gave it to the output without tags.
struct DeviceShare {
  std::int64_t count = 0;
  std::map<std::string, BucketTotals> by_tags;  // the keys are JSON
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
  DUNLIN_TRY(reader.scan(QueryLimits().time_max, [&](SamplesContext& context) -> Result<void> {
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

BucketTotals totals_of_row(const SqlValues& row) {
  BucketTotals totals{.count = std::get<std::int64_t>(row[AnswerColumn::count])};
  const double* const mean = std::get_if<double>(&row[AnswerColumn::mean]);
  const double* const min = std::get_if<double>(&row[AnswerColumn::min]);
  const double* const max = std::get_if<double>(&row[AnswerColumn::max]);
  const double* const sum = std::get_if<double>(&row[AnswerColumn::sum]);
  if (mean == nullptr || min == nullptr || max == nullptr || sum == nullptr) return totals;
  totals.numbers = std::round(*sum / *mean);
  if (!std::isnormal(totals.numbers)) totals.numbers = static_cast<double>(totals.count);
  totals.sum = *sum;
  totals.min = *min;
  totals.max = *max;
  return totals;
}

ShareKey share_key(const SqlValues& row) {
  return {std::get<std::int64_t>(row[AnswerColumn::time]),
          std::get<std::string>(row[AnswerColumn::node]),
          std::get<std::string>(row[AnswerColumn::field])};
}

// Returns the shares of which an output has more readings than `own` and the other outputs. `own`
// has the rows of each device apart.
DeviceShares fuller_shares(const Table& own, const HistoryAnswer& answer,
                           const Replacements& replaced) {
  DeviceShares fullest;
  for (const std::vector<HistoryLine>& lines : answer.outputs) {
    DeviceShares shares;
    for (const HistoryLine& line : lines) {
      const std::string& node = replaced.present(line.node);
      DeviceShare& share = shares[{line.time, node, line.field}];
      const auto count = static_cast<std::int64_t>(line.count);
      share.count += count;
      share.by_tags[tags_json(line.tags)].add({count, static_cast<double>(count), line.sum,
                                               line.min, line.max,
                                               replaced.name_of(node, line.name)});
    }
    while (!shares.empty()) {
      auto share = shares.extract(shares.begin());
      DeviceShare& known = fullest[share.key()];
      if (share.mapped().count > known.count) known = std::move(share.mapped());
    }
  }
  for (const SqlValues& row : own.rows) {
    const auto found = fullest.find(share_key(row));
    if (found == fullest.end()) continue;
    found->second.count -= std::get<std::int64_t>(row[AnswerColumn::count]);
    if (found->second.count <= 0) fullest.erase(found);
  }
  return fullest;
}

// Appends the row of a series or group. An empty node stands for a group that spans devices.
void append_totals(Table& table, const ShareKey& key, const std::string& tags,
                   const BucketTotals& totals) {
  const auto& [time, node, field] = key;
  SqlValues& row = table.rows.emplace_back(AnswerColumn::tags + 1);
  row[AnswerColumn::time] = time;
  row[AnswerColumn::field] = field;
  row[AnswerColumn::count] = totals.count;
  row[AnswerColumn::tags] = tags;
  if (!node.empty()) {
    row[AnswerColumn::node] = node;
    row[AnswerColumn::name] = totals.name;
  }
  if (totals.numbers == 0) return;
  row[AnswerColumn::mean] = totals.sum / totals.numbers;
  row[AnswerColumn::min] = totals.min;
  row[AnswerColumn::max] = totals.max;
  row[AnswerColumn::sum] = totals.sum;
}

void replace_devices(Table& table, const DeviceShares& older) {
  std::erase_if(table.rows, [&](const SqlValues& row) { return older.contains(share_key(row)); });
  for (const auto& [key, share] : older) {
    for (const auto& [tags, totals] : share.by_tags) append_totals(table, key, tags, totals);
  }
}

// Computes the groups anew in each bucket and field for which `older` has a device. `own` has the
// gateway's rows of each device apart.
void replace_groups(Table& table, const Table& own, const DeviceShares& older) {
  const auto group_key = [](const SqlValues& row) {
    return ShareKey{std::get<std::int64_t>(row[AnswerColumn::time]), "",
                    std::get<std::string>(row[AnswerColumn::field])};
  };
  DeviceShares groups;
  for (const auto& [key, share] : older) {
    DeviceShare& group = groups[{std::get<0>(key), "", std::get<2>(key)}];
    for (const auto& [tags, totals] : share.by_tags) group.by_tags[tags].add(totals);
  }
  for (const SqlValues& row : own.rows) {
    const auto group = groups.find(group_key(row));
    if (group == groups.end() || older.contains(share_key(row))) continue;
    group->second.by_tags[std::get<std::string>(row[AnswerColumn::tags])].add(totals_of_row(row));
  }
  std::erase_if(table.rows, [&](const SqlValues& row) { return groups.contains(group_key(row)); });
  for (const auto& [key, group] : groups) {
    for (const auto& [tags, totals] : group.by_tags) append_totals(table, key, tags, totals);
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
  return !request.ends && request.aggregates.empty() && request.fill == SeriesRequest::Fill::none;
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
  past.time_max = std::min(past.time_max, request.bucket_at(complete).last);
  DUNLIN_ASSIGN(const auto question, request_for_outputs(past, reader, replaced));
  if (!question) return {};
  HistoryAnswer answer = history(with_plain_buckets(*question));
  for (std::vector<HistoryLine>& lines : answer.outputs) {
    for (HistoryLine& line : lines) line.time = request.start_of(line.time);
  }
  const auto is_cut = [](const auto& lines) { return lines.size() >= kHistoryLinesMax; };
  if (std::ranges::any_of(answer.outputs, is_cut)) {
    table.truncated = true;
    return {};
  }
  if (!request.group_by || request.by_device) {
    replace_devices(table, fuller_shares(table, answer, replaced));
  } else if (std::ranges::any_of(answer.outputs,
                                 [](const auto& lines) { return !lines.empty(); })) {
    past.by_device = true;
    DUNLIN_ASSIGN(const Table own, reader.series(past));
    replace_groups(table, own, fuller_shares(own, answer, replaced));
  }
  std::ranges::stable_sort(table.rows, {}, [](const SqlValues& row) {
    return std::tie(row[AnswerColumn::time], row[AnswerColumn::node], row[AnswerColumn::tags]);
  });
  if (!answer.outputs.empty()) reader.touched().expired = false;
  return answer.failure.empty() ? Result<void>() : Error{Errc::not_connected, answer.failure};
}

}  // namespace dunlin::query
