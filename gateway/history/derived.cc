#include "gateway/history/derived.h"

#include "gateway/retention/cached_hours.h"

namespace dunlin::gateway::history {

Bytes describe(const series::SegmentRows& rows, ChunkInfo& info) {
  constexpr std::uint64_t kReadingsPerHour = 16;
  info.fields = 0;
  const series::SegmentRows::Columns& columns = rows.chunk();
  for (std::size_t i = 0; i < columns.fields.size(); ++i) {
    // The resolver decodes the tags only at times, and that must not change the result.
    if (i < columns.shape->fields.size() && columns.shape->fields[i].type == FieldType::tag)
      continue;
    const series::FieldColumn& field = columns.fields[i];
    const bool has = field.decoded() && field.cells().only != CellTag::missing;
    info.fields |= std::uint64_t{has} << i % 64;
  }
  const auto hours =
      static_cast<std::uint64_t>((info.times.last - info.times.first) / series::kHourMicros);
  if ((hours + 8) * kReadingsPerHour > info.readings) return {};
  return cached_hours(rows);
}

std::optional<NewestValues> stored_newest(const Job& job, const SeriesInfo& series,
                                          storage::Stamp stamp) {
  Result<std::vector<series::Newest>> stored = series::decode_newest(series.newest);
  if (!stored.ok() || series.stamp != stamp) return std::nullopt;
  const auto of_node = job.catalog.logs_of(series.key.node);
  NewestValues values;
  for (series::Newest& value : *stored) {
    const auto log = std::ranges::find(of_node, value.log, &Catalog::Log::id);
    if (log == of_node.end() || !log->definitions->contains(value.definition)) return std::nullopt;
    const std::vector<Field>& fields = log->definitions->at(value.definition)->fields;
    if (value.field >= fields.size()) return std::nullopt;
    value.point.from.log = &*log;
    const std::string_view name = fields[value.field].name;
    values[name] = std::move(value);
  }
  return values;
}

bool may_be_newer(const series::Chunk& chunk, std::size_t field, const NewestValues& values) {
  const Field& declared = chunk.shape->fields[field];
  if (declared.type == FieldType::tag || (chunk.info.fields >> field % 64 & 1) == 0) return false;
  const auto known = values.find(declared.name);
  return known == values.end() || known->second.point.time <= chunk.info.times.last;
}

void add_newest(const series::Chunk& chunk, const series::SegmentRows& rows, NewestValues& values) {
  const std::vector<Field>& fields = chunk.shape->fields;
  for (std::size_t i = 0; i < std::min(fields.size(), rows.chunk().fields.size()); ++i) {
    if (!may_be_newer(chunk, i, values)) continue;
    series::Point point = series::newest_in(rows, *chunk.log, i);
    const auto known = values.find(fields[i].name);
    if (point.exists() && (known == values.end() || known->second.point.order() < point.order()))
      values[fields[i].name] = {chunk.log->id, chunk.info.definition, i, std::move(point)};
  }
}

Bytes encode_newest(NewestValues values) {
  std::vector<series::Newest> all;
  all.reserve(values.size());
  for (auto& [name, value] : values) all.push_back(std::move(value));
  return series::encode_newest(all);
}

}  // namespace dunlin::gateway::history
