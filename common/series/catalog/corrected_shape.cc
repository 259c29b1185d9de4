#include "common/series/catalog/corrected_shape.h"

#include <algorithm>

#include "common/core/log/summary_stream.h"

namespace dunlin::series {

namespace {

// Returns the place of a field, or -1. Fields that have lost their names cannot be found.
int place_of(const std::vector<Field>& fields, const std::string& name) {
  if (name.empty()) return -1;
  const auto found = std::ranges::find(fields, name, &Field::name);
  return found == fields.end() ? -1 : static_cast<int>(found - fields.begin());
}

// Returns whether a place from place_of() has a field of some type.
bool has_type_at(const std::vector<Field>& fields, int place, FieldType type) {
  return place >= 0 && fields[static_cast<std::size_t>(place)].type == type;
}

// These follow the order of Catalog::TotalsPlaces.
constexpr const char* kTotalsSuffixes[] = {kCountSuffix, kMinSuffix, kMaxSuffix, kSumSuffix};

// Gives the newest step of a schema of summaries its totals, and follows the rename of a field.
// Such a schema has up to four fields for each summarised one: its count, min, max and sum.
void place_totals(Catalog::Shape& shape) {
  Catalog::Step& step = shape.steps.back();
  const Correction& correction = *step.correction;
  shape.corrected.assign(shape.fields.size(), true);
  for (const Correction::Column& column : correction.columns)
    step.totals.push_back(Catalog::totals_places(shape.fields, column.declared));
  if (correction.action != Correction::Action::rename_field) return;

  // The count tells whether the schema summarises a field.
  const Catalog::TotalsPlaces from = Catalog::totals_places(shape.fields, correction.old_name);
  const Catalog::TotalsPlaces to = Catalog::totals_places(shape.fields, correction.new_name);
  if (from[0] < 0 || correction.old_name == correction.new_name) return;
  const bool joins = to[0] >= 0;
  for (std::size_t i = 0; i < from.size(); ++i) {
    if (from[i] < 0) continue;
    Field& total = shape.fields[static_cast<std::size_t>(from[i])];
    total.name = joins ? "" : correction.new_name + kTotalsSuffixes[i];
  }
  if (joins) step.totals = {from};
}

FieldType assigned_type(const Correction& correction, const Correction::Column& column) {
  if (correction.sets_tags()) return FieldType::tag;
  if (column.type == "TEXT") return FieldType::text;
  if (column.type == "INTEGER") return FieldType::int64;
  return FieldType::float64;
}

// Adds the fields or tags that a correction sets, and that a schema lacks.
void add_assigned_fields(const Correction& correction, Catalog::Shape& shape) {
  // Summaries have the tags of their stream, but only totals of its fields.
  if (shape.summary && !correction.sets_tags()) return;
  for (const Correction::Assignment& assignment : correction.set) {
    const Correction::Column& column = *correction.column(assignment.column);
    if (place_of(shape.fields, column.declared) >= 0) continue;
    shape.fields.push_back({column.declared, assigned_type(correction, column)});
  }
}

// Renames a field. If the schema has the new name already, joins the field into that one.
void apply_field_rename(const Correction& correction, Catalog::Step& step, Catalog::Shape& shape) {
  const int from = place_of(shape.fields, correction.old_name);
  const int to = place_of(shape.fields, correction.new_name);
  if (from < 0 || from == to) return;
  Field& field = shape.fields[static_cast<std::size_t>(from)];
  if (to < 0) {
    field.name = correction.new_name;
    return;
  }

  // The step moves the values. The target also inherits the kind, and all units that these values
  // may have, so that queries can tell if the units differ.
  field.name = "";
  step.fields = {from, to};
  Field& target = shape.fields[static_cast<std::size_t>(to)];
  if (target.kind == FieldKind::unknown) target.kind = field.kind;
  for (auto& [place, unit] : shape.joined_units) {
    if (place == from) place = to;
  }
  if (!field.unit.empty()) shape.joined_units.emplace_back(to, field.unit);
}

// Adds a correction of its stream to a schema, and gives it the fields that the correction leaves.
void add_step(const Correction& correction, Catalog::Shape& shape) {
  std::vector<Field>& fields = shape.fields;
  if (shape.written_fields.empty()) shape.written_fields = fields;
  const std::size_t first_added = fields.size();
  add_assigned_fields(correction, shape);

  // The added fields keep their places after an undo, because summaries may refer to them.
  if (correction.undone) {
    if (!correction.sets_tags()) return;
    for (std::size_t i = first_added; i < fields.size(); ++i) fields[i].name = "";
    return;
  }

  // The step finds its fields by the names that they have before its own rename.
  Catalog::Step& step = shape.steps.emplace_back(Catalog::Step::of(correction, fields));
  if (correction.action == Correction::Action::rename_field)
    apply_field_rename(correction, step, shape);
  shape.corrected.resize(fields.size());
  for (const int place : step.fields) {
    if (place >= 0) shape.corrected[static_cast<std::size_t>(place)] = true;
  }
  if (shape.summary) place_totals(shape);
}

}  // namespace

Catalog::TotalsPlaces Catalog::totals_places(const std::vector<Field>& summary,
                                             const std::string& field) {
  TotalsPlaces places;
  for (std::size_t i = 0; i < places.size(); ++i)
    places[i] = place_of(summary, field + kTotalsSuffixes[i]);
  return places;
}

Catalog::Step Catalog::Step::of(const Correction& correction, const std::vector<Field>& fields) {
  Step step{&correction};
  for (const Correction::Column& column : correction.columns)
    step.fields.push_back(place_of(fields, column.declared));
  for (const TagCondition& tag : correction.tags) {
    const int place = place_of(fields, tag.key);
    step.tags.push_back(has_type_at(fields, place, FieldType::tag) ? place : -1);
  }
  return step;
}

std::optional<Catalog::SummaryPlaces> summary_places(const StreamSchema& schema) {
  if (!schema.name.starts_with(kSummaryPrefix)) return std::nullopt;
  bool has_all = true;
  const auto find_integer = [&](const char* name) {
    const int place = place_of(schema.fields, name);
    if (!has_type_at(schema.fields, place, FieldType::int64)) has_all = false;
    return static_cast<std::size_t>(place);
  };
  const Catalog::SummaryPlaces places{.seconds = find_integer(kSummarySeconds),
                                      .readings = find_integer(kSummaryReadings),
                                      .epoch = find_integer(kSummaryEpoch),
                                      .first = find_integer(kSummaryFirst),
                                      .last = find_integer(kSummaryLast),
                                      .bytes = find_integer(kSummaryBytes)};
  if (!has_all) return std::nullopt;
  return places;
}

CorrectedStream apply_corrections(const Corrections& corrections, std::string_view written,
                                  Catalog::Shape& shape) {
  CorrectedStream stream{.name = std::string(written)};
  for (const Correction& correction : corrections) {
    // An undone correction matters only if it may have added fields.
    if (correction.undone && correction.set.empty()) continue;
    if (!std::ranges::binary_search(correction.streams, stream.name)) continue;

    if (correction.purged) stream.purged = true;
    if (correction.drops_streams()) stream.dropped = true;
    if (!correction.undone) {
      stream.in_force.push_back(&correction);
      const int renamed = place_of(shape.fields, correction.old_name);
      const bool renames_tag = has_type_at(shape.fields, renamed, FieldType::tag);
      if (correction.sets_tags() || renames_tag) stream.retagged = true;
    }
    if (correction.action == Correction::Action::rename_stream) {
      stream.name = correction.new_name;
    } else {
      add_step(correction, shape);
    }
  }
  return stream;
}

}  // namespace dunlin::series
