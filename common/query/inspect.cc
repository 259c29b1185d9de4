#include "common/query/inspect.h"

#include <algorithm>
#include <set>

#include "common/core/codec/entry_codec.h"
#include "common/core/codec/log_state_codec.h"
#include "common/core/log/internal_stream.h"
#include "common/core/log/points.h"
#include "common/query/computed.h"
#include "common/query/sql/samples_table.h"
#include "common/series/corrections/corrector.h"
#include "common/series/cursor.h"
#include "common/series/metadata.h"
#include "common/series/scan/segment_scan.h"
#include "common/storage/row_values.h"

namespace dunlin::query {

namespace {

constexpr const char* kLogs = R"sql(
SELECT lower(hex(l.node)), ifnull(n.name, ''), printf('%016x', l.epoch), l.track, l.state,
       (SELECT ifnull(sum(readings), 0) FROM log_spans s WHERE s.log = l.id) AS readings, l.bytes,
       (SELECT strftime('%Y-%m-%dT%H:%M:%SZ', min(t) / 1000000, 'unixepoch') FROM
         (SELECT min(time_min) AS t FROM log_spans s WHERE s.log = l.id AND time_max >= time_min
          UNION ALL SELECT min(a.time_min) FROM segments s JOIN anchored_spans a
            ON a.segment = s.id WHERE s.log = l.id)) AS oldest,
       (SELECT strftime('%Y-%m-%dT%H:%M:%SZ', max(t) / 1000000, 'unixepoch') FROM
         (SELECT max(time_max) AS t FROM log_spans s WHERE s.log = l.id AND time_max >= time_min
          UNION ALL SELECT max(a.time_max) FROM segments s JOIN anchored_spans a
            ON a.segment = s.id WHERE s.log = l.id)) AS newest
FROM logs l LEFT JOIN main.nodes n USING (node) ORDER BY l.node, l.epoch, l.track)sql";

Value count(std::uint64_t value) {
  return static_cast<std::int64_t>(value);
}

using DevicesAndTags = std::set<std::pair<std::string, Tags>>;

// Returns the device's name and the tags of each series of a stream.
Result<DevicesAndTags> series_of(Snapshot& context, const Catalog::Stream& stream) {
  DevicesAndTags found;
  const auto note = [&found](const SeriesName& series) -> Result<std::optional<std::string>> {
    DUNLIN_ASSIGN(Tags tags, tags_from_json(series.tags));
    found.emplace(series.device, std::move(tags));
    return {std::nullopt};
  };
  SeriesCursor cursor(context, {.label = note}, {&stream, {}},
                      {.order = SeriesCursor::Order::any,
                       .accepts = [](const Rollup&) { return true; },
                       .expired = true});
  DUNLIN_TRY(cursor.read_all());
  return found;
}

// Returns whether a row of the metadata is about a series or field of the catalog. `known` keeps
// the series of each stream.
Result<bool> describes_a_series(Snapshot& context, const Metadata::Key& key,
                                std::map<std::string, DevicesAndTags>& known) {
  const auto stream = context.catalog->streams().find(key.stream);
  if (stream == context.catalog->streams().end()) {
    const ComputedValue* const computed =
        ComputedValues::find(context, key.stream).value_or(nullptr);
    return computed != nullptr && key.device.empty() && key.tags.empty() &&
           computed->traits(context).value_or(ComputedValue::Traits()).series > 0;
  }
  if (!key.field.empty() &&
      std::ranges::count(stream->second.columns, key.field, &Catalog::Column::name) == 0)
    return false;
  if (!known.contains(key.stream)) {
    DUNLIN_ASSIGN(known[key.stream], series_of(context, stream->second));
  }
  return std::ranges::any_of(known[key.stream], [&key](const auto& series) {
    return (key.device.empty() || key.device == series.first) &&
           std::ranges::all_of(key.tags, [&series](const auto& tag) {
             return tag_value(series.second, tag.first) == tag.second;
           });
  });
}

}  // namespace

Result<Table> inspect(const std::string& path) {
  DUNLIN_ASSIGN(Reader reader, Reader::open(path));
  DUNLIN_ASSIGN(Table logs, reader.query(kLogs));
  Table out{{"node", "name", "epoch", "track", "first", "last", "missing", "lost", "acked",
             "readings", "bytes", "oldest", "newest"},
            {}};
  out.truncated = logs.truncated;
  for (std::vector<Value>& row : logs.rows) {
    const Result<LogState> state = decode_log_state({}, std::get<Bytes>(row[4]));
    if (!state.ok()) return Error{Errc::corrupt, state.error().message()};
    const Seq first = state->runs().empty() ? 0 : state->runs().front().first;
    out.rows.push_back({row[0], row[1], row[2], row[3], count(first), count(state->head()),
                        count(state->missing_count()), count(state->lost().count()),
                        count(state->acked().count()), row[5], row[6], row[7], row[8]});
  }
  return out;
}

bool has_deletions(const Catalog::Shape& shape) {
  return std::ranges::any_of(
      shape.steps, [](const Catalog::Step& step) { return deletes_values(*step.correction); });
}

Result<bool> StreamsLeft::has(const Catalog::Stream& stream) {
  const auto [known, first] = known_.try_emplace(&stream, true);
  if (!first || context_.expired()) return known->second;
  DUNLIN_ASSIGN(const bool indexed, has_indexed(stream));
  DUNLIN_ASSIGN(known->second, indexed ? true : has_unindexed(stream));
  return known->second;
}

// Each search reads the same segments. So after a few, one search serves all further streams.
Result<bool> StreamsLeft::has_unindexed(const Catalog::Stream& stream) {
  constexpr std::size_t kSingleSearchesMax = 8;
  if (unindexed_) return unindexed_->contains(&stream);
  const bool single = empty_ < kSingleSearchesMax;
  ScanFilter filter{.wanted = {.stream = {}, .columns = {false}}, .only_unindexed = true};
  if (single) filter.wanted.stream = stream.name;
  SegmentScan scan(context_);
  DUNLIN_TRY(scan.start(filter));
  std::set<const Catalog::Stream*> found;
  for (bool more = true; more;) {
    DUNLIN_ASSIGN(more, scan.next());
    if (more && scan.part().end > scan.part().begin)
      found.insert(scan.part().columns->shape->stream);
    if (context_.expired() || (single && !found.empty())) return true;
  }
  empty_ += 1;
  if (!single) unindexed_ = found;
  return found.contains(&stream);
}

Result<bool> StreamsLeft::has_indexed(const Catalog::Stream& stream) {
  ChunkIndex index(context_);
  DUNLIN_TRY(index.start({.wanted = {.stream = stream.name, .columns = {false}}, .rollups = true}));
  ChunkQueue queue(index, {.newest_first = true});
  DUNLIN_ASSIGN(const std::vector<StoredSeries> all, index.series());
  for (const StoredSeries& each : all) queue.add(each);
  SegmentRows rows;
  for (std::vector<Chunk> chunks; !queue.empty();) {
    DUNLIN_TRY(queue.pop(chunks));
    for (const Chunk& chunk : chunks) {
      if ((chunk.resolved && chunk.has_readings()) || context_.expired()) return true;
      if (chunk.has_readings()) DUNLIN_TRY(index.decode(chunk, index.filter().wanted, rows));
      DUNLIN_ASSIGN(const Bytes hours, index.hours(chunk));
      if (!rows.parts().empty() || !hours.empty()) return true;
    }
  }
  return false;
}

Result<Table> inspect_metadata(Reader& reader) {
  Table out{{"stream", "device", "tags", "field", "label", "unit", "kind", "states", "position",
             "room", "retired"},
            {}};
  DUNLIN_TRY(reader.scan(QueryLimits().time_max, [&](Snapshot& context) -> Result<void> {
    std::map<std::string, DevicesAndTags> known;
    for (const auto& [key, row] : context.metadata->rows()) {
      DUNLIN_ASSIGN(const bool shown, context.catalog->scope().is_limited()
                                          ? describes_a_series(context, key, known)
                                          : true);
      if (!shown || row.empty()) continue;
      Metadata::Row of_field = row;
      SqlValues of_sensor(2);
      if (key.field.empty()) {
        if (row.unit) of_sensor[0] = *row.unit;
        if (row.states) of_sensor[1] = std::int64_t{Metadata::is_retired(*row.states) ? 1 : 0};
        of_field = {.label = row.label, .position = row.position};
      }
      SqlValues& cells = out.rows.emplace_back(Metadata::cells_of(key, of_field));
      cells.insert(cells.end(), of_sensor.begin(), of_sensor.end());
    }
    return {};
  }));
  return out;
}

Result<Table> inspect_streams(const std::string& path) {
  DUNLIN_ASSIGN(Reader reader, Reader::open(path));
  return inspect_streams(reader, "");
}

Result<Table> inspect_streams(Reader& reader, const std::string& node) {
  // With max(), SQLite takes the other columns from the row of the maximum. The definitions of
  // tokens, which have six items, all come, because each token has its own versions.
  constexpr const char* kLatest =
      "SELECT node, epoch, id, min(node), name, of_token FROM (SELECT *, max(version),"
      " iif(substr(definition, 1, 1) > x'85', definition, NULL) AS of_token FROM streams"
      " WHERE ?1 IN ('', present_node(lower(hex(node))))"
      " AND present_definition(node, epoch, id)"
      " GROUP BY name, node, of_token)"
      " GROUP BY definition ORDER BY name, min(node), version DESC";
  std::set<std::vector<Value>> listed;
  std::set<std::tuple<NodeId, std::string, std::string>> of_tokens;
  Table out{{"stream", "field", "type", "unit", "kind", "label", "states"}, {}};
  std::map<const Catalog::Stream*, std::set<std::string>> of_wide;  // the listed names
  const auto add_fields = [&](const Catalog::Shape& shape, const Metadata& metadata,
                              const std::string& author, bool only_new) {
    for (std::size_t i = 0; i < shape.fields.size(); ++i) {
      if (shape.stream->columns.size() > kNarrowFieldsMax &&
          !of_wide[shape.stream].insert(shape.fields[i].name).second && only_new)
        continue;
      Field field = metadata.describe(shape.stream->name, "", {}, shape.fields[i]);
      // As in queries, one writer of a node decides whether a field is a direction.
      if (const auto sources = shape.stream->kind_sources.find(author);
          sources != shape.stream->kind_sources.end() &&
          shape.fields[i].kind == FieldKind::unknown && names_a_direction(field.name)) {
        for (const Catalog::Shape* const source : sources->second) {
          const auto same = std::ranges::find(source->fields, field.name, &Field::name);
          if (same == source->fields.end()) continue;
          field.kind = metadata.describe(shape.stream->name, "", {}, *same).kind;
          break;
        }
      }
      if (field.name == kNanosField || !shape.shows(i)) continue;
      std::string type(to_string(field.type));
      if (field.type == FieldType::decimal) type += "(" + std::to_string(field.decimals) + ")";
      std::vector<Value> line{shape.stream->name,
                              field.name,
                              std::move(type),
                              field.unit,
                              std::string(to_string(field.kind)),
                              field.label,
                              field.states.empty() ? std::string() : states_json(field.states)};
      if (listed.insert(line).second) out.rows.push_back(std::move(line));
    }
  };
  DUNLIN_TRY(reader.scan(QueryLimits().time_max, [&](Snapshot& context) -> Result<void> {
    StreamsLeft left(context);
    DUNLIN_ASSIGN(storage::Statement latest, context.db->prepare(kLatest, node));
    DUNLIN_FOR_EACH_ROW(latest) {
      NodeId author;
      const ByteView id = latest.blob(0), define = latest.blob(5);
      std::copy_n(id.begin(), std::min(id.size(), author.bytes.size()), author.bytes.begin());
      if (!define.empty() &&
          !of_tokens.emplace(author, latest.text(4), split_define(define).token).second)
        continue;
      const auto number = [&latest](int i) { return storage::loaded(latest.integer(i)); };
      const Catalog::Shape* const shape =
          context.catalog->definition(author, Epoch{number(1)}, number(2));
      if (shape == nullptr || is_internal_stream(shape->stream->name)) continue;
      DUNLIN_ASSIGN(const bool is_left, has_deletions(*shape) ? left.has(*shape->stream) : true);
      if (is_left) add_fields(*shape, *context.metadata, author.to_string(), false);
    }
    // The latest version of a sparse stream has only some of its fields.
    for (const auto& each : of_wide) {
      const auto all = context.catalog->definitions_of(*each.first);
      for (auto at = all.rbegin(); at != all.rend(); ++at) {
        const Catalog::Log& log = context.catalog->logs()[at->first];
        const Catalog::Shape& shape = *log.definitions->at(at->second);
        if (shape.has_points() && (node.empty() || node == log.node))
          add_fields(shape, *context.metadata, log.node, true);
      }
    }
    return {};
  }));
  std::ranges::stable_sort(out.rows, {}, [](const auto& row) { return row[0]; });
  return out;
}

}  // namespace dunlin::query
