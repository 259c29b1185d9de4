#include "common/ingest/inputs/mixed_fields.h"

#include <algorithm>

#include "common/core/log/points.h"

namespace dunlin::inputs {

void MixedFields::take(const StreamSchema& schema, const Rows& rows) {
  constexpr std::size_t kWatchedMax = 2048, kExampleBytes = 41;
  const auto tag = std::ranges::find(schema.fields, kDatabaseTag, &Field::name);
  const bool are_points = tag != schema.fields.end();
  if (!rows.complete() || rows.fields() != schema.fields.size()) return;
  const std::lock_guard lock(mutex_);
  const std::hash<std::string_view> hash;
  const auto database_of = [&](std::size_t row) -> std::size_t {
    if (!are_points) return 0;
    const Cell& cell = rows.cell(row, static_cast<std::size_t>(tag - schema.fields.begin()));
    return cell.kind == Cell::Kind::text ? hash(rows.text(cell)) : 0;
  };
  auto& watched = are_points ? point_fields_ : fields_;
  for (std::size_t i = 0; i < rows.fields() && !problem_; ++i) {
    const Field& field = schema.fields[i];
    const std::size_t key = hash(schema.name) * 31 + hash(field.name);
    if (field.type == FieldType::tag || (watched.size() >= kWatchedMax && !watched.contains(key)))
      continue;
    Seen& seen = watched[key];
    for (std::size_t row = 0; row < rows.size(); ++row) {
      const Cell& cell = rows.cell(row, i);
      if ((cell.kind == Cell::Kind::integer || cell.kind == Cell::Kind::real) && !seen.number) {
        seen.number = true;
        seen.number_in = database_of(row);
      }
      if (cell.kind == Cell::Kind::text && seen.text.empty()) {
        seen.text = rows.text(cell).substr(0, kExampleBytes);
        seen.text_in = database_of(row);
      }
    }
    if (!seen.number || seen.text.empty() || (are_points && seen.number_in == seen.text_in))
      continue;
    problem_ = {
        Problem::Severity::notice, "texts_among_numbers",
        "The field " + foreign_text(field.name) + " of " + foreign_text(schema.name) +
            " has numbers, and texts such as " + foreign_text(seen.text) +
            ". SQL shows words among numbers as NULL; STREAM('stored') has them.",
        are_points
            ? "Databases share the type of a field. Give the field another name in one."
            : "Give the field a `type`, or list its words in `missing`, in [input.clean.FIELD]."};
  }
}

std::optional<Problem> MixedFields::problem() {
  const std::lock_guard lock(mutex_);
  return problem_;
}

}  // namespace dunlin::inputs
