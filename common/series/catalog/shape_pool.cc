#include "common/series/catalog/shape_pool.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "common/core/log/points.h"
#include "common/core/log/summary_stream.h"
#include "common/series/catalog/corrected_shape.h"
#include "common/series/metadata.h"

namespace dunlin::series {

namespace {

// Finds the fields `_db` and `_ns`, which make the readings of a schema points.
void place_point_fields(const StreamSchema& schema, Catalog::Shape& shape) {
  // Two summaries of one series and time add up, whereas points would replace each other.
  if (shape.summary) return;
  for (std::size_t i = 0; i < schema.fields.size(); ++i) {
    const Field& field = schema.fields[i];
    const int place = static_cast<int>(i);
    if (field.name == kDatabaseTag && field.type == FieldType::tag) shape.database_tag = place;
    if (field.name == kNanosField && field.type == FieldType::int64) shape.nanos_field = place;
  }
  // Without a database, `_ns` alone marks the points. Read as a tag, it is always empty.
  if (!shape.has_points()) shape.database_tag = shape.nanos_field;
}

bool suggests_kind(const Field& field) {
  return field.kind != FieldKind::unknown || names_a_direction(field.name);
}

// Returns the stream of a new schema, and notes the schema's corrections in it.
const Catalog::Stream& add_to_stream(const Catalog::Shape& shape, const CorrectedStream& corrected,
                                     Catalog::Data& catalog) {
  Catalog::Stream& stream = catalog.streams[corrected.name];
  const bool existed = !stream.name.empty();
  stream.name = corrected.name;
  stream.declared = corrected.name;
  if (corrected.dropped) stream.dropped = true;

  // A second written name means that a rename has joined two streams.
  const bool is_new_name = catalog.by_written_name.emplace(shape.written, &stream).second;
  if (corrected.retagged || (existed && is_new_name)) stream.joins = true;

  // Both lists point into one vector, so the order of addresses is that of the corrections.
  const std::vector<const Correction*> earlier = std::exchange(stream.corrections, {});
  std::ranges::set_union(earlier, corrected.in_force, std::back_inserter(stream.corrections));
  return stream;
}

}  // namespace

std::optional<ShapeIndex> ShapePool::find(const std::string& key) const {
  const auto found = index_of_key_.find(key);
  if (found == index_of_key_.end()) return std::nullopt;
  return found->second;
}

ShapeIndex ShapePool::add(std::string key, const StreamSchema& schema, bool unused) {
  const auto index = static_cast<ShapeIndex>(catalog_.shapes.size());
  index_of_key_.emplace(std::move(key), index);
  Catalog::Shape& shape = catalog_.shapes.emplace_back();
  shape.written = schema.name;
  shape.fields = schema.fields;
  shape.summary = summary_places(schema);

  // Summaries get the corrections of the stream that they summarise, and follow its renames.
  const std::string_view written = shape.summary ? summarised_stream(schema.name) : schema.name;
  CorrectedStream corrected = apply_corrections(*catalog_.corrections, written, shape);
  if (shape.summary) corrected.name = summary_stream_of(corrected.name);
  if (corrected.purged) empty_.purged.insert(&shape);  // until a used definition has it
  if (unused) empty_.unused.insert(&shape);
  filter_.hide_foreign_fields(shape);

  shape.stream = &add_to_stream(shape, corrected, catalog_);
  shape.suggests_kinds =
      !corrected.name.starts_with('@') && std::ranges::any_of(shape.fields, suggests_kind);
  place_point_fields(schema, shape);
  return index;
}

void ShapePool::mark_used(ShapeIndex index) {
  empty_.purged.erase(&catalog_.shapes[index]);
  empty_.unused.erase(&catalog_.shapes[index]);
}

}  // namespace dunlin::series
