#include "common/inputs/sampling/mixed_fields.h"

#include <algorithm>

#include "common/base/problems/problem_table.h"
#include "common/base/text/text.h"
#include "common/core/log/points.h"

namespace dunlin::inputs {

void MixedFields::take(const StreamSchema& schema, const Rows& rows) {
  constexpr std::size_t kWatchedMax = 2048, kExampleBytes = 41;
  const bool are_points = std::ranges::count(schema.fields, kDatabaseTag, &Field::name) > 0;
  if (!rows.complete() || rows.fields() != schema.fields.size()) return;
  const std::lock_guard lock(mutex_);
  const std::hash<std::string_view> hash;
  auto& watched = are_points ? point_fields_ : fields_;
  for (std::size_t i = 0; i < rows.fields() && !problem_; ++i) {
    const Field& field = schema.fields[i];
    const std::size_t key = hash(schema.name) * 31 + hash(field.name);
    if (field.type == FieldType::tag || (watched.size() >= kWatchedMax && !watched.contains(key)))
      continue;
    Seen& seen = watched[key];
    for (std::size_t row = 0; row < rows.size(); ++row) {
      const Cell& cell = rows.cell(row, i);
      if (cell.kind == Cell::Kind::integer || cell.kind == Cell::Kind::real) seen.number = true;
      if (cell.kind != Cell::Kind::text || !seen.text.empty()) continue;
      const std::string_view text = rows.text(cell);
      if (!are_points || !(is_missing(text) || number_from<double>(text)))
        seen.text = text.substr(0, kExampleBytes);
    }
    if (!seen.number || seen.text.empty()) continue;
    problem_ = make_notice(
        "readings_refused",
        "The field " + foreign_text(field.name) + " of " + foreign_text(schema.name) +
            " has numbers, and texts such as " + foreign_text(seen.text) +
            ". SQL shows words among numbers as NULL; STREAM('stored') has them.",
        {.advice = are_points
                       ? "A field has one type in all databases. Write the words to another field."
                       : "Give the field a `type`, or list its words in `missing`, in "
                         "[input.clean.FIELD]."});
  }
}

std::optional<Problem> MixedFields::problem() {
  const std::lock_guard lock(mutex_);
  return problem_;
}

}  // namespace dunlin::inputs
