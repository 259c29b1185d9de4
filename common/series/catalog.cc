// Loads the catalog from a log database, and looks things up in it.
//
// Each node declares the schemas of its own streams, and nobody coordinates them. The catalog joins
// these declarations into one set of streams and SQL tables. Catalog::Builder takes these steps:
//
//   1. It reads the logs, with the present names of their devices and their revocations.
//   2. It reads the definitions, node by node, until a node's quota is full. Equal schemas share
//      one Shape. Corrections rename its stream and fields, and may add fields.
//   3. It makes the columns of each stream, names the tables, and makes their columns.
//   4. It reads the anchors, which date the readings of a boot.
//   5. It links the logs with their definitions, and builds the indexes.
//
// Three rules hold throughout:
//
//   - One node cannot crowd out the others. Each has its own quota of definitions and anchors, and
//     a fair share of a stream's columns.
//   - A field keeps its place in its schema, because stored readings and rollups refer to places.
//     A field that must disappear only loses its name.
//   - A loaded catalog never changes, so threads can share it.
#include "common/series/catalog.h"

#include <algorithm>
#include <functional>
#include <mutex>
#include <numeric>
#include <set>
#include <tuple>
#include <unordered_map>
#include <unordered_set>
#include <utility>

#include "common/base/text/text.h"
#include "common/core/codec/checksum.h"
#include "common/core/codec/entry_codec.h"
#include "common/core/codec/segment_codec.h"
#include "common/core/log/import_marks.h"
#include "common/core/log/internal_stream.h"
#include "common/core/log/points.h"
#include "common/core/log/repeat_marks.h"
#include "common/core/log/stream_quota.h"
#include "common/core/log/summary_stream.h"
#include "common/series/corrections/corrector.h"
#include "common/series/metadata.h"
#include "common/storage/history/history.h"
#include "common/storage/history/unused_definitions.h"
#include "common/storage/logs/anchors.h"
#include "common/storage/row_values.h"

namespace dunlin::series {

namespace {

// The fixed columns of stream tables and exports. A field with one of these names is renamed.
constexpr const char* kFixedColumns[] = {"node", "name",   "epoch",   "seq",        "row",
                                         "time", "device", "$bucket", "$aggregate", "$surplus"};

// Returns a name that SQL can take. A zero byte would end the text of a statement.
std::string sql_name_of(std::string name) {
  std::ranges::replace(name, '\0', '_');
  return name.empty() ? "_" : name;
}

// Finds the names that differ from another one only in case.
class NameSpellings {
 public:
  void add(std::string_view name) {
    const auto [known, is_new] = first_spelling_.try_emplace(lower(name), name);
    if (!is_new && known->second != name) ambiguous_.insert(known->first);
  }

  // Returns a name that SQL can tell from all others.
  std::string distinct(std::string_view name) const {
    const bool is_ambiguous = !ambiguous_.empty() && ambiguous_.contains(lower(name));
    return is_ambiguous ? Catalog::mark_capitals(name) : std::string(name);
  }

 private:
  // The keys of both are in lower case.
  std::map<std::string, std::string> first_spelling_;
  std::set<std::string> ambiguous_;
};

// Returns the SQL column of each field. A field whose name is taken, by a fixed column or by an
// earlier field, gets a suffix such as _2.
std::vector<std::string> sql_columns_of(const std::vector<Field>& fields,
                                        const NameSpellings& spellings) {
  // All free names go first, so that no suffix takes the name of a later field.
  std::set<std::string> taken(std::begin(kFixedColumns), std::end(kFixedColumns));
  std::vector<std::string> columns;
  for (const Field& field : fields) {
    std::string name = sql_name_of(spellings.distinct(field.name));
    // A field such as `device_tag` must make way for the tag `device`, so it gets a suffix, too.
    if (field.type == FieldType::tag || lower(name).ends_with("_tag"))
      name = Catalog::tag_column(name);
    const bool is_free = taken.insert(lower(name)).second;
    columns.push_back(is_free ? std::move(name) : "");
  }

  // Each name continues after its last suffix, so many equal names take no quadratic time.
  std::map<std::string, int> last_suffix;
  for (std::size_t i = 0; i < fields.size(); ++i) {
    if (!columns[i].empty()) continue;
    const std::string name = sql_name_of(spellings.distinct(fields[i].name));
    int& suffix = last_suffix.try_emplace(lower(name), 1).first->second;
    do {
      ++suffix;
      columns[i] = name + "_" + std::to_string(suffix);
    } while (!taken.insert(lower(columns[i])).second);
  }
  return columns;
}

bool is_number_type(FieldType type) {
  return type == FieldType::float64 || type == FieldType::int64 || type == FieldType::decimal;
}

const char* sql_type(FieldType type) {
  switch (type) {
    case FieldType::float64:
    case FieldType::decimal:
      return "REAL";
    case FieldType::int64:
    case FieldType::boolean:
      return "INTEGER";
    case FieldType::text:
    case FieldType::tag:
      return "TEXT";
  }
  return "";
}

Result<NodeId> read_node(const storage::Statement& select, int column) {
  NodeId node;
  const ByteView bytes = select.blob(column);
  if (bytes.size() != node.bytes.size()) return {Errc::corrupt, "a node id has the wrong size"};
  std::copy(bytes.begin(), bytes.end(), node.bytes.begin());
  return node;
}

Epoch read_epoch(const storage::Statement& select, int column) {
  return Epoch{static_cast<std::uint64_t>(select.integer(column))};
}

// Calls `take` for the rows of a query whose first two columns are node and epoch, in that order.
// `sql` selects the nodes after ?1. If `take` returns false, the node's other rows are not read.
Result<void> read_by_node(
    storage::Connection& db, const char* sql,
    const std::function<Result<bool>(const storage::Statement&, const NodeId&)>& take) {
  DUNLIN_ASSIGN(storage::Statement select, db.prepare(sql));
  Bytes after{0};  // sorts before every node id
  select.with(after);
  DUNLIN_FOR_EACH_ROW(select) {
    DUNLIN_ASSIGN(const NodeId node, read_node(select, 0));
    DUNLIN_ASSIGN(const bool has_room, take(select, node));
    if (has_room) continue;
    // Starting anew after this node skips its rows at once, however many it has.
    select.reset();
    after.assign(node.bytes.begin(), node.bytes.end());
    select.with(after);
  }
  return {};
}

// A row of the table `streams`, selected as: node, epoch, id, definition, name, version.
// Only stream() and version() need the last two columns.
class DefinitionRow {
 public:
  explicit DefinitionRow(const storage::Statement& row) : row_(row) {}

  Epoch epoch() const { return read_epoch(row_, 1); }
  std::uint64_t id() const { return storage::loaded(row_.integer(2)); }
  std::string_view stream() const { return row_.text(4); }
  std::int64_t version() const { return row_.integer(5); }

  // Returns the encoded schema. Comparing it finds equal schemas without decoding them.
  std::string schema_key() const { return std::string(split_define(row_.blob(3)).schema); }
  // Returns the token that writes with this definition. It is empty for the node itself.
  std::string_view token() const { return split_define(row_.blob(3)).token; }

  Result<StreamSchema> decode_schema(const NodeId& node) const {
    Result<Op> op = decode_op(row_.blob(3));
    auto* const define = op.ok() ? std::get_if<Define>(&*op) : nullptr;
    if (define != nullptr) return std::move(define->schema);
    return {Errc::corrupt, "cannot read the definition of stream " +
                               std::to_string(row_.integer(2)) + " of node " + node.to_string()};
  }

 private:
  const storage::Statement& row_;
};

// ---- columns ----

// The schemas that have no readings. They stay in the catalog, for outputs and gaps.
struct EmptyShapes {
  // A purge has emptied these. They do not affect the names and types of the others.
  std::unordered_set<const Catalog::Shape*> purged;
  // These are empty for whatever reason. They get only the columns that are left.
  std::unordered_set<const Catalog::Shape*> unused;
};

// A stream has its fields' names as they are. A table needs names that SQL can tell apart.
enum class ColumnsOf { stream, table };

// The column that a field asks for.
struct ColumnName {
  std::string shown;
  std::string key;  // fields with the same key share a column
};

// Collects the columns of one stream or table, and merges the fields that share one.
class ColumnMerger {
 public:
  ColumnMerger(std::vector<Catalog::Column>& columns, const NameSpellings& spellings)
      : columns_(columns), spellings_(spellings) {}

  // Returns the index of the field's column. Purged fields describe a column only as long as no
  // other field has it.
  std::size_t add(const ColumnName& name, const Field& field, bool purged) {
    const auto [found, is_new] = index_of_key_.try_emplace(name.key, columns_.size());
    const std::size_t index = found->second;
    if (is_new) {
      columns_.push_back(new_column(name, field));
      if (purged) only_purged_.insert(index);
    } else if (purged) {
      if (!only_purged_.contains(index)) return index;
    } else if (only_purged_.erase(index) > 0) {
      columns_[index] = new_column(name, field);
    }
    merge(field, columns_[index]);
    return index;
  }

 private:
  Catalog::Column new_column(const ColumnName& name, const Field& field) const {
    return {.name = name.shown,
            .type = sql_type(field.type),
            .declared = field.name,
            .marked = spellings_.distinct(field.name) != field.name};
  }

  static void merge(const Field& field, Catalog::Column& column) {
    if (column.declared != field.name) column.same_name = false;
    if (field.type == FieldType::tag) {
      column.is_tag = true;
    } else {
      column.is_field = true;
    }
    if (is_number_type(field.type)) column.has_numbers = true;
    // Two nodes or schema versions give this field different types. Declare the SQL column as
    // NUMERIC, so that its numbers still compare as numbers.
    if (column.type != sql_type(field.type)) column.type = "NUMERIC";
  }

  std::vector<Catalog::Column>& columns_;
  const NameSpellings& spellings_;
  std::map<std::string, std::size_t> index_of_key_;
  std::set<std::size_t> only_purged_;  // the columns that only purged schemas have declared
};

// Says that a node uses a schema.
struct ShapeOfNode {
  NodeId node;
  Catalog::Shape* shape;
};

// Makes the columns of one stream or table from the schemas that nodes have declared for it.
class ColumnLayout {
 public:
  // Call it once for each schema of a node, and for one node after the other.
  void add(const ShapeOfNode& declared) { declared_.push_back(declared); }

  // Fills `out` and the placements of the schemas. Adds the nodes that lose columns to `crowded`.
  void build(ColumnsOf target, const EmptyShapes& empty, Catalog::Stream& out,
             std::set<NodeId>& crowded) const {
    Shapes shapes;
    for (const ShapeOfNode& each : declared_) shapes.insert(each.shape);
    const NameSpellings spellings =
        target == ColumnsOf::table ? spellings_of(shapes, empty) : NameSpellings();
    NamesByShape names;
    for (const Catalog::Shape* const shape : shapes)
      names[shape] = names_of(*shape, target, spellings);

    std::set<std::string> keys = shown_keys(names);
    if (keys.size() > Catalog::kColumnsMax) keys = fair_share(names, empty, crowded);

    // The columns come in the order of their declarations.
    out.columns.reserve(keys.size());
    ColumnMerger columns(out.columns, spellings);
    for (const auto& [node, shape] : declared_) {
      // Taking the names places each schema only once, even if many nodes share it.
      const Names own = std::exchange(names[shape], {});
      const bool purged = empty.purged.contains(shape);
      Catalog::Placement& placement =
          target == ColumnsOf::table ? shape->in_table : shape->in_stream;
      for (std::size_t i = 0; i < own.size(); ++i) {
        if (!keys.contains(own[i].key) || !shape->shows(i)) continue;
        const std::size_t column = columns.add(own[i], shape->fields[i], purged);
        placement.add(column, i);
      }
    }
    out.columns.shrink_to_fit();
    if (target == ColumnsOf::stream) set_traits(shapes, empty);
  }

 private:
  using Shapes = std::set<Catalog::Shape*>;
  using Names = std::vector<ColumnName>;  // one for each field of a schema
  using NamesByShape = std::map<const Catalog::Shape*, Names>;

  // What all schemas together say about the fields of one name.
  struct FieldUses {
    bool as_number = false;
    bool as_tag = false;
    std::set<std::string_view> units;
  };
  using UsesByName = std::map<std::string_view, FieldUses>;

  static NameSpellings spellings_of(const Shapes& shapes, const EmptyShapes& empty) {
    NameSpellings spellings;
    for (const Catalog::Shape* const shape : shapes) {
      if (empty.purged.contains(shape)) continue;
      for (const Field& field : shape->fields) spellings.add(field.name);
    }
    return spellings;
  }

  static Names names_of(const Catalog::Shape& shape, ColumnsOf target,
                        const NameSpellings& spellings) {
    Names names;
    if (target == ColumnsOf::table) {
      for (const std::string& column : sql_columns_of(shape.fields, spellings))
        names.push_back({column, lower(column)});
    } else {
      for (const Field& field : shape.fields) names.push_back({field.name, field.name});
    }
    return names;
  }

  static std::set<std::string> shown_keys(const NamesByShape& names) {
    std::set<std::string> keys;
    for (const auto& [shape, own] : names) {
      for (std::size_t i = 0; i < own.size(); ++i) {
        if (shape->shows(i)) keys.insert(own[i].key);
      }
    }
    return keys;
  }

  // Chooses among too many columns. Takes the first column of every node, then the second of every
  // node, and so on. So only the nodes with the most fields lose columns.
  std::set<std::string> fair_share(const NamesByShape& names, const EmptyShapes& empty,
                                   std::set<NodeId>& crowded) const {
    constexpr std::size_t kUnusedRank = SIZE_MAX;
    struct Claim {
      std::size_t rank;  // 1 for a node's first column
      std::string_view key;
      NodeId node;
      auto operator<=>(const Claim&) const = default;
    };
    std::vector<Claim> claims;
    std::set<std::string_view> keys_of_node;
    for (std::size_t i = 0; i < declared_.size(); ++i) {
      const auto& [node, shape] = declared_[i];
      if (i > 0 && declared_[i - 1].node != node) keys_of_node.clear();
      for (const ColumnName& name : names.at(shape)) {
        if (empty.unused.contains(shape)) {
          claims.push_back({kUnusedRank, name.key, node});
        } else if (keys_of_node.insert(name.key).second) {
          claims.push_back({keys_of_node.size(), name.key, node});
        }
      }
    }
    std::ranges::sort(claims);

    std::set<std::string> keys;
    for (const Claim& claim : claims) {
      if (keys.size() < Catalog::kColumnsMax) keys.emplace(claim.key);
      // An unused schema has no readings, so its lost columns hide nothing.
      if (claim.rank == kUnusedRank) continue;
      if (!keys.contains(std::string(claim.key))) crowded.insert(claim.node);
    }
    return keys;
  }

  static UsesByName uses_of_fields(const Shapes& shapes, const EmptyShapes& empty) {
    UsesByName all;
    for (const Catalog::Shape* const shape : shapes) {
      if (empty.purged.contains(shape)) continue;
      for (const Field& field : shape->fields) {
        FieldUses& uses = all[field.name];
        if (is_number_type(field.type)) uses.as_number = true;
        if (field.type == FieldType::tag) uses.as_tag = true;
        if (!field.unit.empty()) uses.units.insert(field.unit);
      }
      for (const auto& [place, unit] : shape->joined_units) {
        const Field& joined = shape->fields[static_cast<std::size_t>(place)];
        all[joined.name].units.insert(unit);
      }
    }
    return all;
  }

  // Fills Shape::traits, so that a field's cells mean the same in all schemas of the stream.
  static void set_traits(const Shapes& shapes, const EmptyShapes& empty) {
    UsesByName all = uses_of_fields(shapes, empty);
    for (Catalog::Shape* const shape : shapes) {
      // Our own streams have fixed types, which no device may change for the others.
      const bool is_fixed = shape->written.starts_with('@') && !shape->summary;
      const bool keeps_types = is_fixed || empty.purged.contains(shape);
      for (const Field& field : shape->fields) {
        const FieldUses& uses = all[field.name];
        const bool is_number = keeps_types ? is_number_type(field.type) : uses.as_number;
        shape->traits.push_back(
            {.numeric = is_number && !uses.as_tag, .several_units = uses.units.size() > 1});
      }
    }
  }

  std::vector<ShapeOfNode> declared_;
};

// ---- schemas and their corrections ----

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

// Returns nothing unless a schema has both the name and the fixed fields of summaries.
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
  if (!shape.has_points()) shape.nanos_field = -1;
}

bool suggests_kind(const Field& field) {
  return field.kind != FieldKind::unknown || names_a_direction(field.name);
}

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

// What the corrections of one schema mean for its stream.
struct CorrectedStream {
  std::string name;  // after all renames
  std::vector<const Correction*> in_force = {};
  bool purged = false;
  bool dropped = false;
  bool retagged = false;  // a correction sets or renames a tag
};

// Applies the corrections of a stream to one of its schemas, in their order. Each correction names
// streams and fields as the earlier ones have left them.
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

// Hides the fields that a schema has only because of corrections of devices outside the scope.
// They keep their places, because rollups refer to them.
void hide_foreign_fields(const DeviceScope& scope, Catalog::Shape& shape) {
  std::set<int> visible;
  const auto is_in_scope = [&scope](const std::string& node) { return scope.has(node); };
  for (const Catalog::Step& step : shape.steps) {
    const std::vector<std::string>& nodes = step.correction->nodes;  // empty: all devices
    if (nodes.empty() || std::ranges::any_of(nodes, is_in_scope))
      visible.insert(step.fields.begin(), step.fields.end());
  }
  for (std::size_t i = shape.as_written().size(); i < shape.fields.size(); ++i) {
    if (!visible.contains(static_cast<int>(i))) shape.fields[i].name = "";
  }
}

// Returns whether a limited client may read a stream. Reports quote the fleet's rules and settings.
bool is_for_customers(std::string_view stream) {
  if (stream == kRepeatMarks || stream == kImportMarks) return true;
  return !is_internal_stream(summarised_stream(stream));
}

// ---- sharing ----

using CatalogFingerprint = std::vector<std::uint64_t>;

// Returns the counts and hashes of all rows that a catalog is made from.
Result<CatalogFingerprint> catalog_fingerprint(storage::Connection& db) {
  constexpr const char* kSources[] = {
      "SELECT node, epoch, id, definition FROM streams",
      "SELECT node, epoch, boot, seq, utc - monotonic FROM anchors", "SELECT node, name FROM nodes",
      "SELECT operation FROM revocations",
      "SELECT key, value FROM meta WHERE key GLOB 'unused *' OR key GLOB 'purged *'",
      // The first segment of track 0 gives Log::began.
      ("SELECT id, node, epoch, track,"
       " iif(track = 0, (SELECT min(first) FROM segments WHERE log = l.id), 0) FROM logs l")};
  CatalogFingerprint fingerprint;
  for (const char* const sql : kSources) {
    DUNLIN_ASSIGN(storage::Statement select, db.prepare(sql));
    std::uint64_t count = 0;
    std::uint64_t hash = 0;
    DUNLIN_FOR_EACH_ROW(select) {
      count += 1;
      for (int i = 0; i < sqlite3_column_count(select.raw()); ++i)
        hash = xxh64(select.blob(i), hash);
    }
    fingerprint.insert(fingerprint.end(), {count, hash});
  }
  return fingerprint;
}

// The large catalogs in use. Queries, compaction, the status and each sink would otherwise have a
// copy each. Nobody waits for the load of another, whose thread may have idle priority.
// Thread-safe. It is a template because only Catalog may name its type Data.
template <typename Data>
class LiveCatalogs {
 public:
  // Returns a catalog with the same sources as `wanted`, which need not be loaded yet, or null.
  std::shared_ptr<const Data> find(const CatalogFingerprint& fingerprint,
                                   const Replacements& replaced, const Data& wanted) {
    const std::lock_guard lock(mutex_);
    return find_locked(fingerprint, replaced, wanted);
  }

  // Adds and returns a loaded catalog. If another thread has added an equal one meanwhile, returns
  // that one instead.
  std::shared_ptr<const Data> add(const CatalogFingerprint& fingerprint,
                                  const Replacements& replaced,
                                  const std::shared_ptr<const Data>& loaded) {
    const std::lock_guard lock(mutex_);
    if (auto known = find_locked(fingerprint, replaced, *loaded)) return known;
    all_.push_back({fingerprint, replaced, loaded});
    return loaded;
  }

 private:
  struct Live {
    CatalogFingerprint fingerprint;
    Replacements replaced;
    std::weak_ptr<const Data> data;  // the catalog ends with its last user
  };

  std::shared_ptr<const Data> find_locked(const CatalogFingerprint& fingerprint,
                                          const Replacements& replaced, const Data& wanted) {
    std::erase_if(all_, [](const Live& each) { return each.data.expired(); });
    for (const Live& each : all_) {
      if (each.fingerprint != fingerprint || each.replaced != replaced) continue;
      std::shared_ptr<const Data> data = each.data.lock();
      if (data == nullptr || data->has_history != wanted.has_history) continue;
      if (*data->corrections == *wanted.corrections) return data;
    }
    return nullptr;
  }

  std::mutex mutex_;
  std::vector<Live> all_;
};

}  // namespace

// ---- lookups ----

Catalog::Catalog(std::shared_ptr<const Data> data) : data_(std::move(data)) {}
Catalog::~Catalog() = default;

std::unique_ptr<const Catalog> Catalog::share() const {
  return std::unique_ptr<const Catalog>(new Catalog(data_));
}

const std::string& Catalog::Log::name_at(UtcMicros time) const {
  if (names.empty()) return name;
  // The first name holds for all times before the second.
  const auto is_later = [time](const DeviceName& each) { return each.since > time; };
  const auto next = std::find_if(names.begin() + 1, names.end(), is_later);
  return std::prev(next)->name;
}

std::string_view Catalog::present_name(std::string_view name) const {
  const auto found = data_->present_names.find(name);
  return found == data_->present_names.end() ? name : found->second;
}

CorrectionCache& Catalog::correction_cache() const {
  if (!correction_cache_) correction_cache_ = std::make_unique<CorrectionCache>();
  return *correction_cache_;
}

std::string Catalog::tag_column(const std::string& name) {
  constexpr std::string_view kSuffix = "_tag";
  std::string stem = lower(name);
  while (stem.ends_with(kSuffix)) stem.resize(stem.size() - kSuffix.size());
  return stem == "device" || stem == "node" ? name + "_tag" : name;
}

std::string Catalog::mark_capitals(std::string_view name) {
  std::string marked;
  for (const char c : name) {
    if (c >= 'A' && c <= 'Z') marked += '^';
    marked += c;
  }
  return marked;
}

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

const Catalog::Log* Catalog::find(const LogId& log) const {
  // The logs are in SQLite's order, which takes the epoch for a signed number.
  const auto key_of_id = [](const LogId& id) {
    return std::tuple(id.node, storage::stored(id.epoch.value), storage::stored(id.track.value));
  };
  const auto key_of_log = [&](const Log& each) { return key_of_id(each.log); };
  const auto found = std::ranges::lower_bound(data_->logs, key_of_id(log), {}, key_of_log);
  return found != data_->logs.end() && found->log == log ? &*found : nullptr;
}

std::pair<const Catalog::Log*, const Catalog::Shape*> Catalog::find(
    const NodeId& node, std::string_view written) const {
  const auto found = data_->by_written_name.find(written);
  if (found == data_->by_written_name.end()) return {};
  const Stream& stream = *found->second;

  // The logs of a node follow each other. Visit only those among them that define the stream.
  const std::vector<Log>& all = data_->logs;
  const auto node_of = [](const Log& each) { return each.log.node; };
  const auto first_of_node = std::ranges::lower_bound(all, node, {}, node_of);
  const auto first = static_cast<std::size_t>(first_of_node - all.begin());
  const auto end_of = [](const auto& range) { return range.second; };
  auto range = std::ranges::upper_bound(stream.logs, first, {}, end_of);
  for (; range != stream.logs.end(); ++range) {
    for (std::size_t i = std::max(first, range->first); i < range->second; ++i) {
      const Log& log = all[i];
      if (log.log.node != node) return {};
      // After a rename, the stream also has schemas that were written under other names.
      for (const std::uint32_t place : log.definitions->places_in(stream.table)) {
        const Shape* const shape = log.definitions->shape_at(place);
        if (shape->written == written) return {&log, shape};
      }
    }
  }
  return {};
}

std::vector<std::pair<std::size_t, std::uint64_t>> Catalog::definitions_of(
    const Stream& stream) const {
  std::vector<std::pair<std::size_t, std::uint64_t>> found;
  for (const auto& [first, end] : stream.logs) {
    for (std::size_t i = first; i < end; ++i) {
      for (const std::uint64_t id : definitions_of(stream, data_->logs[i]))
        found.emplace_back(i, id);
    }
  }
  return found;
}

std::vector<std::uint64_t> Catalog::definitions_of(const Stream& stream, const Log& log) {
  std::vector<std::uint64_t> found;
  const bool is_table = stream.table == nullptr;
  const Stream* const table = is_table ? &stream : stream.table;
  const Definitions& all = *log.definitions;
  // Definitions are indexed only by table, and several streams may share a table.
  for (const std::uint32_t place : all.places_in(table)) {
    if (is_table || all.shape_at(place)->stream == &stream) found.push_back(all.id_at(place));
  }
  return found;
}

std::vector<const Catalog::Log*> Catalog::logs_of_device(std::string_view id_or_name) const {
  const auto matches = [id_or_name](const std::vector<const Log*>& sorted, std::string Log::*key) {
    return std::span(std::ranges::lower_bound(sorted, id_or_name, {}, key),
                     std::ranges::upper_bound(sorted, id_or_name, {}, key));
  };
  // Both indexes were sorted stably, so each run of matches is in the order of logs().
  std::vector<const Log*> found;
  std::ranges::set_union(matches(data_->by_node, &Log::node), matches(data_->by_name, &Log::name),
                         std::back_inserter(found));
  return found;
}

Catalog::Definitions::Iterator Catalog::Definitions::find(std::uint64_t id) const {
  if (ids_.empty()) {  // the ids are 1, 2, 3 and so on
    if (id < 1 || id > size()) return end();
    return {this, static_cast<std::size_t>(id - 1)};
  }
  const auto found = std::ranges::lower_bound(ids_, id);
  if (found == ids_.end() || *found != id) return end();
  return {this, static_cast<std::size_t>(found - ids_.begin())};
}

std::span<const std::uint32_t> Catalog::Definitions::places_in(const Stream* table) const {
  const auto table_at = [this](std::uint32_t place) { return shape_at(place)->table; };
  return {std::ranges::lower_bound(by_table_, table, {}, table_at),
          std::ranges::upper_bound(by_table_, table, {}, table_at)};
}

std::span<const Catalog::Log> Catalog::logs_of(const NodeId& author) const {
  const auto node_of = [](const Log& each) { return each.log.node; };
  return {std::ranges::lower_bound(data_->logs, author, {}, node_of),
          std::ranges::upper_bound(data_->logs, author, {}, node_of)};
}

void Catalog::Placement::add(std::size_t column, std::size_t field) {
  const Place place(static_cast<std::uint16_t>(column), static_cast<std::uint16_t>(field));
  places_.insert(std::ranges::upper_bound(places_, place), place);
}

const Catalog::Shape* Catalog::definition(const NodeId& node, Epoch epoch, std::uint64_t id) const {
  const auto found = data_->definitions.find({node, epoch});
  if (found == data_->definitions.end() || !found->second.contains(id)) return nullptr;
  return found->second.at(id);
}

// ---- loading ----

class Catalog::Builder {
 public:
  // `catalog` must have its scope and its corrections already.
  explicit Builder(Data& catalog) : catalog_(catalog) {}

  // Makes build() skip the streams that `sql` does not mention, if that saves much time.
  Result<void> narrow(storage::Connection& db, const std::string& sql) {
    constexpr std::int64_t kManyDefinitions = 500;
    // Which definitions exceed a node's quota depends on all of them. So we may skip some only if
    // all surely fit. A field takes at least six bytes, so `cost` is at least definition_cost().
    const char* const may_skip =
        "SELECT max(n) > ?1 AND max(cost) <= ?2 FROM (SELECT count(*) AS n,"
        " sum(256 + 17 * length(definition)) AS cost FROM streams GROUP BY node)";
    const auto quota = static_cast<std::int64_t>(kOriginDefinitionsMax);
    DUNLIN_ASSIGN(storage::Statement select, db.prepare(may_skip, kManyDefinitions, quota));
    DUNLIN_TRY(select.step());
    catalog_.partial = select.integer(0) != 0;

    // Definitions have the names under which they were written. The SQL may instead have a name
    // with marked capitals, or the new name of a renamed stream.
    mentions_ = lower(sql);
    std::string unmarked = mentions_;
    if (std::erase(unmarked, '^') > 0) mentions_ += " " + unmarked;
    for (const Correction& correction : *catalog_.corrections) {
      if (correction.action != Correction::Action::rename_stream) continue;
      for (const std::string& former : correction.streams) mentions_ += " " + lower(former);
    }
    return {};
  }

  // Takes the steps that the top of this file lists.
  Result<void> build(storage::Connection& db, const Replacements& replaced) {
    DUNLIN_ASSIGN(revoked_, storage::read_revocations(db));
    DUNLIN_TRY(read_names(db));
    DUNLIN_TRY(read_logs(db, replaced));

    DUNLIN_TRY(read_definitions(db));

    build_columns(ColumnsOf::stream, stream_layouts_, catalog_.streams);
    name_tables();
    index_definitions_by_table();
    build_columns(ColumnsOf::table, table_layouts_, catalog_.tables);

    DUNLIN_TRY(read_anchors(db));

    link_logs();
    index_logs();
    list_logs_of_streams();
    rank_kind_sources(replaced);
    return order_logs(db);
  }

 private:
  using ShapeIndex = std::uint32_t;  // a place in Data::shapes

  // What some definitions of one node have cost so far.
  struct Usage {
    std::size_t cost = 0;     // of the different schemas
    std::size_t repeats = 0;  // how many definitions have a schema that the node has had before
    bool fits() const {
      return cost <= kOriginDefinitionsMax && repeats <= kRepeatedDefinitionsMax;
    }
  };

  // What we know of the node whose definitions are being read.
  struct Account {
    std::optional<NodeId> node = {};
    // Compaction has given these marks (storage/history/unused_definitions.h).
    storage::DefinitionIds unused = {}, purged = {};
    // `with_unused` begins with all used definitions, so the others get only the room that is left.
    Usage used = {}, with_unused = {};
    std::unordered_set<const Shape*> shapes = {};
    std::map<std::string, std::size_t> writers = {};  // a number for each token
  };

  struct EpochDefinition {
    std::uint64_t id;
    ShapeIndex shape;
    auto operator<=>(const EpochDefinition&) const = default;
  };

  // A schema of a node that may give its fields a kind.
  struct KindSource {
    NodeId node;
    ShapeIndex shape;
    auto operator<=>(const KindSource&) const = default;
  };

  // Says who has declared such a schema. Later values win over earlier ones.
  enum class Standing {
    unused,       // a token, whose definition has no readings
    later_token,  // a token that names a direction which another token has named first
    token,
    node,
  };

  struct KindRank {
    Standing standing = Standing::unused;
    std::int64_t order = 0;  // within one standing, the greatest wins
    auto operator<=>(const KindRank&) const = default;
  };

  struct FieldOfNode {
    NodeId node;
    std::string stream, field;
    auto operator<=>(const FieldOfNode&) const = default;
  };

  bool is_hidden(const NodeId& node) const {
    return catalog_.scope.is_limited() && !catalog_.scope.has(node.to_string());
  }

  // ---- step 1: logs ----

  Result<void> read_names(storage::Connection& db) {
    DUNLIN_ASSIGN(storage::Statement select, db.prepare("SELECT node, name FROM nodes"));
    DUNLIN_FOR_EACH_ROW(select) {
      names_of_nodes_[std::string(select.text(0))] = select.text(1);
    }
    return {};
  }

  Result<void> read_logs(storage::Connection& db, const Replacements& replaced) {
    DUNLIN_ASSIGN(storage::Statement select,
                  db.prepare("SELECT id, node, epoch, track FROM logs"
                             " WHERE track <> 0 ORDER BY node, epoch, track"));
    DUNLIN_FOR_EACH_ROW(select) {
      Log log{.id = select.integer(0), .log = {}, .node = {}, .epoch = {}};
      DUNLIN_ASSIGN(log.log.node, read_node(select, 1));
      if (is_hidden(log.log.node)) continue;
      log.log.epoch = read_epoch(select, 2);
      log.log.track.value = static_cast<std::uint64_t>(select.integer(3));
      name_log(replaced, log);
      log.last = last_that_counts(log.log);
      if (log.last > 0 && !holds_tables(log.log.track))
        counting_epochs_.insert({log.log.node, log.log.epoch});
      catalog_.logs.push_back(std::move(log));
    }
    for (const Log& log : catalog_.logs) {
      for (const std::string& former : replaced.former_names(log.name))
        catalog_.present_names[former] = log.name;
    }
    stamp_logs();
    return {};
  }

  // Sets the texts that queries show. The logs of a replaced board show as those of its successor.
  void name_log(const Replacements& replaced, Log& log) {
    const std::string author = log.log.node.to_string();
    log.node = replaced.present(author);
    log.name = replaced.name_of(log.node, names_of_nodes_[log.node]);
    log.epoch = epoch_text(log.log.epoch);
    const auto renamed = replaced.renamed.find(log.node);
    if (renamed != replaced.renamed.end()) {
      log.names = renamed->second;
      log.names.insert(log.names.begin(), DeviceName{names_of_nodes_[author]});
    }
  }

  Seq last_that_counts(const LogId& log) const {
    const auto revoked = revoked_.find(log.node);
    if (revoked == revoked_.end()) return kSeqMax;
    const Revoke::End* end = revoked->second.end_of(log);
    return end != nullptr ? end->last : 0;
  }

  // Sets Log::stamp. The points of a device replace each other across its logs. So all these logs
  // get one stamp, which changes if any of them is revoked or joins the device.
  void stamp_logs() {
    std::map<std::string, std::uint64_t> stamp_of_device;
    for (const Log& log : catalog_.logs) {
      const bool is_revoked = log.last < kSeqMax;
      const bool is_replaced = log.node != log.log.node.to_string();
      if (is_revoked || is_replaced)
        stamp_of_device[log.node] += xxh64(as_bytes(log.log.to_string()), log.last);
    }
    for (Log& log : catalog_.logs) {
      const auto found = stamp_of_device.find(log.node);
      if (found != stamp_of_device.end()) log.stamp = found->second;
    }
  }

  // ---- step 2: definitions ----

  Result<void> read_definitions(storage::Connection& db) {
    const char* const sql =
        "SELECT node, epoch, id, definition, name, version FROM streams"
        " WHERE node > ?1 ORDER BY node, epoch, id";
    const auto take = [&](const storage::Statement& select, const NodeId& node) {
      return read_definition(db, DefinitionRow(select), node);
    };
    DUNLIN_TRY(read_by_node(db, sql, take));
    finish_epoch();
    // The next steps can use this memory.
    shape_of_key_.clear();
    account_ = {};
    return {};
  }

  // Adds a row of the table `streams`. Returns false if the node's further rows do not count.
  Result<bool> read_definition(storage::Connection& db, const DefinitionRow& row,
                               const NodeId& node) {
    if (is_hidden(node)) return false;
    if (!is_wanted(row)) return true;
    const Origin origin{node, row.epoch()};
    if (revoked_.contains(node) && !counting_epochs_.contains(origin)) return true;

    if (account_.node != node) DUNLIN_TRY(open_account(db, node));
    const bool unused = is_unused(row);
    if (unused && storage::has_definition(account_.purged, origin.epoch, row.id())) {
      epochs_with_purged_.insert(origin);
      return true;
    }

    DUNLIN_ASSIGN(const std::optional<ShapeIndex> index, admit_schema(row, unused));
    if (!index) {
      nodes_cut_off_.insert(node);
      // An unused definition hides no readings, and the used ones after it may still fit.
      if (unused) return true;
      catalog_.over_quota.insert(node);
      return false;
    }

    declare(row, *index, unused);
    if (origin != epoch_) finish_epoch();
    epoch_ = origin;
    of_epoch_.push_back({row.id(), *index});
    return true;
  }

  // Returns whether a limited or partial catalog needs the stream of a definition.
  bool is_wanted(const DefinitionRow& row) const {
    if (catalog_.scope.is_limited() && !is_for_customers(row.stream())) return false;
    // Any query may need the marks of repeated readings for its warnings.
    if (!catalog_.partial || row.stream() == kRepeatMarks) return true;
    return mentions_.find(lower(summarised_stream(row.stream()))) != std::string::npos;
  }

  bool is_unused(const DefinitionRow& row) const {
    return storage::has_definition(account_.unused, row.epoch(), row.id());
  }

  // Begins with the definitions of another node.
  Result<void> open_account(storage::Connection& db, const NodeId& node) {
    account_ = {node};
    DUNLIN_ASSIGN(account_.unused, storage::unused_definitions(db, node));
    if (account_.unused.empty()) return {};
    DUNLIN_ASSIGN(account_.purged, storage::purged_definitions(db, node));
    if (catalog_.partial) return {};  // all definitions fit
    return reserve_for_used(db, node);
  }

  // Charges all used definitions to `with_unused` in advance. Otherwise an unused definition could
  // take the room of a used one that comes later.
  Result<void> reserve_for_used(storage::Connection& db, const NodeId& node) {
    const char* const sql = "SELECT node, epoch, id, definition FROM streams WHERE node = ?1";
    DUNLIN_ASSIGN(storage::Statement select, db.prepare(sql, node.bytes));
    Usage& usage = account_.with_unused;
    std::unordered_set<std::string> seen;
    DUNLIN_FOR_EACH_ROW(select) {
      if (!usage.fits()) return {};
      const DefinitionRow row(select);
      if (is_unused(row)) continue;
      if (seen.insert(row.schema_key()).second) {
        DUNLIN_ASSIGN(const StreamSchema schema, row.decode_schema(node));
        usage.cost += definition_cost(schema);
      } else {
        usage.repeats += 1;
      }
    }
    return {};
  }

  // Charges a definition to its node's quota. Returns its Shape, or nothing if the quota is full.
  Result<std::optional<ShapeIndex>> admit_schema(const DefinitionRow& row, bool unused) {
    std::string key = row.schema_key();
    std::optional<ShapeIndex> index;
    if (const auto known = shape_of_key_.find(key); known != shape_of_key_.end())
      index = known->second;

    // A node also pays for a schema that it shares, so its quota does not depend on other nodes.
    Usage& usage = unused ? account_.with_unused : account_.used;
    const bool is_repeat = index && account_.shapes.contains(&catalog_.shapes[*index]);
    StreamSchema schema;
    if (is_repeat) {
      usage.repeats += 1;
    } else if (usage.fits()) {
      DUNLIN_ASSIGN(schema, row.decode_schema(*account_.node));
      usage.cost += definition_cost(schema);
    }
    if (!usage.fits()) return std::optional<ShapeIndex>();

    if (!index) {
      index = static_cast<ShapeIndex>(catalog_.shapes.size());
      shape_of_key_.emplace(std::move(key), *index);
      const Shape& shape = add_shape(schema);
      if (unused) empty_.unused.insert(&shape);
    }
    // One used definition of any node shows that the schema has readings.
    if (!unused) {
      empty_.purged.erase(&catalog_.shapes[*index]);
      empty_.unused.erase(&catalog_.shapes[*index]);
    }
    return index;
  }

  // Adds a new schema under the names that the corrections give it.
  const Shape& add_shape(const StreamSchema& schema) {
    Shape& shape = catalog_.shapes.emplace_back();
    shape.written = schema.name;
    shape.fields = schema.fields;
    shape.summary = summary_places(schema);

    // Summaries get the corrections of the stream that they summarise, and follow its renames.
    const std::string_view written = shape.summary ? summarised_stream(schema.name) : schema.name;
    CorrectedStream corrected = apply_corrections(*catalog_.corrections, written, shape);
    if (shape.summary) corrected.name = summary_stream_of(corrected.name);
    if (corrected.purged) empty_.purged.insert(&shape);  // until a used definition has it
    if (catalog_.scope.is_limited()) hide_foreign_fields(catalog_.scope, shape);

    shape.stream = &add_to_stream(shape, corrected);
    shape.suggests_kinds =
        !corrected.name.starts_with('@') && std::ranges::any_of(shape.fields, suggests_kind);
    place_point_fields(schema, shape);
    return shape;
  }

  // Returns the stream of a new schema, and notes the schema's corrections in it.
  const Stream& add_to_stream(const Shape& shape, const CorrectedStream& corrected) {
    Stream& stream = catalog_.streams[corrected.name];
    const bool existed = !stream.name.empty();
    stream.name = corrected.name;
    stream.declared = corrected.name;
    if (corrected.dropped) stream.dropped = true;

    // A second written name means that a rename has joined two streams.
    const bool is_new_name = catalog_.by_written_name.emplace(shape.written, &stream).second;
    if (corrected.retagged || (existed && is_new_name)) stream.joins = true;

    // Both lists point into one vector, so the order of addresses is that of the corrections.
    const std::vector<const Correction*> earlier = std::exchange(stream.corrections, {});
    std::ranges::set_union(earlier, corrected.in_force, std::back_inserter(stream.corrections));
    return stream;
  }

  // Notes that the current node uses a schema.
  void declare(const DefinitionRow& row, ShapeIndex index, bool unused) {
    Shape& shape = catalog_.shapes[index];
    std::size_t& writer = account_.writers[std::string(row.token())];
    if (writer == 0) writer = ++writer_count_;

    if (account_.shapes.insert(&shape).second) {
      const ShapeOfNode declared{*account_.node, &shape};
      stream_layouts_[shape.stream->name].add(declared);
      declarations_.push_back(declared);  // for the tables, which have no names yet
    }
    if (shape.suggests_kinds) {
      // A node may declare one schema several times. Its best rank counts.
      const KindRank rank = kind_rank_of(row, shape, writer, unused);
      KindRank& best = kind_ranks_[{*account_.node, index}];
      best = std::max(best, rank);
    }
  }

  // Returns how much a definition counts for the kinds of its fields. Newer versions win.
  KindRank kind_rank_of(const DefinitionRow& row, const Shape& shape, std::size_t writer,
                        bool unused) {
    if (row.token().empty()) return {Standing::node, row.version()};
    if (unused) return {Standing::unused, row.version()};
    if (claim_directions(shape, writer)) return {Standing::token, row.version()};
    // `kind_ranks_` only grows, so the earlier one of two such definitions wins.
    return {Standing::later_token, -std::ssize(kind_ranks_)};
  }

  // Among tokens, the first one that has a field decides whether it is a direction. Gives a writer
  // the unclaimed fields of a schema that name a direction. Returns whether it has them all.
  bool claim_directions(const Shape& shape, std::size_t writer) {
    bool has_all = true;
    for (const Field& field : shape.fields) {
      if (!names_a_direction(field.name)) continue;
      FieldOfNode key{*account_.node, shape.stream->name, field.name};
      const std::size_t first = first_writers_.try_emplace(std::move(key), writer).first->second;
      if (first != writer) has_all = false;
    }
    return has_all;
  }

  // Moves the definitions of the epoch that was being read into the catalog.
  void finish_epoch() {
    if (of_epoch_.empty()) return;
    std::ranges::sort(of_epoch_);  // SQLite takes ids for signed numbers
    // Ids are unique, so these two show whether they are 1, 2, 3 and so on. Those take no memory.
    const bool dense = of_epoch_.front().id == 1 && of_epoch_.back().id == of_epoch_.size();
    Definitions& out = catalog_.definitions[epoch_];
    out.all_ = &catalog_.shapes;
    out.shapes_.reserve(of_epoch_.size());
    for (const EpochDefinition& each : of_epoch_) {
      if (!dense) out.ids_.push_back(each.id);
      out.shapes_.push_back(each.shape);
    }
    of_epoch_.clear();
  }

  // ---- step 3: columns and tables ----

  // Empties `layouts` on the way, so that the columns can use their memory.
  void build_columns(ColumnsOf target, std::map<std::string, ColumnLayout>& layouts,
                     std::map<std::string, Stream>& out) {
    for (auto at = layouts.begin(); at != layouts.end(); at = layouts.erase(at)) {
      const auto& [name, layout] = *at;
      layout.build(target, empty_, out.at(name), catalog_.over_quota);
    }
  }

  // Gives each stream a table. The summaries of a stream follow its name.
  void name_tables() {
    const std::set<std::string_view> displaced = displaced_streams();
    NameSpellings spellings;
    for (const auto& [name, stream] : catalog_.streams) {
      if (displaced.contains(summarised_stream(name))) continue;
      spellings.add(summarised_stream(name));
      if (name.starts_with('@')) spellings.add(lower(name));  // our own names are always taken
    }

    for (Shape& shape : catalog_.shapes) {
      const std::string& name = shape.stream->name;
      const std::string_view base = summarised_stream(name);
      const std::string prefix = name.substr(0, name.size() - base.size());
      const std::string distinct =
          displaced.contains(base) ? mark_capitals(base) + "^purged" : spellings.distinct(base);
      const std::string key = lower(sql_name_of("stream_" + prefix + distinct));
      const Stream table{
          .name = key, .columns = {}, .dropped = shape.stream->dropped, .declared = name};
      shape.table = &catalog_.tables.try_emplace(key, table).first->second;
      catalog_.streams.at(name).table = shape.table;
    }
    for (const ShapeOfNode& each : declarations_) table_layouts_[each.shape->table->name].add(each);
  }

  // Returns the purged streams whose names differ only in case from that of a live stream. They
  // leave the plain name to that stream, so purging a misspelt stream ends the ambiguity.
  std::set<std::string_view> displaced_streams() const {
    if (empty_.purged.empty()) return {};
    std::set<std::string_view> live;
    std::set<std::string> live_in_lower_case;
    for (const Shape& shape : catalog_.shapes) {
      if (empty_.purged.contains(&shape)) continue;
      const std::string_view base = summarised_stream(shape.stream->name);
      if (live.insert(base).second) live_in_lower_case.insert(lower(base));
    }
    std::set<std::string_view> displaced;
    for (const auto& [name, stream] : catalog_.streams) {
      const std::string_view base = summarised_stream(name);
      if (!live.contains(base) && live_in_lower_case.contains(lower(base))) displaced.insert(base);
    }
    return displaced;
  }

  // Builds the index of Definitions::places_in(). The sort is stable, so the ids of each table stay
  // in ascending order.
  void index_definitions_by_table() {
    for (auto& each : catalog_.definitions) {
      Definitions& all = each.second;
      all.by_table_.resize(all.size());
      std::iota(all.by_table_.begin(), all.by_table_.end(), 0U);
      const auto table_at = [&all](std::uint32_t place) { return all.shape_at(place)->table; };
      std::ranges::stable_sort(all.by_table_, {}, table_at);
    }
  }

  // ---- step 4: anchors ----

  Result<void> read_anchors(storage::Connection& db) {
    const char* const sql =
        "SELECT node, epoch, boot, utc - monotonic, seq, utc, uncertainty"
        " FROM anchors WHERE node > ?1 ORDER BY node, epoch, boot, seq";
    std::map<NodeId, std::size_t> counts;
    const auto take = [&](const storage::Statement& select, const NodeId& node) -> Result<bool> {
      if (is_hidden(node)) return false;
      if (++counts[node] > kBootsMax) {
        catalog_.over_quota.insert(node);
        return false;
      }
      add_anchor(select, catalog_.boots[{node, read_epoch(select, 1)}]);
      return true;
    };
    return read_by_node(db, sql, take);
  }

  // Takes a row of the query in read_anchors().
  static void add_anchor(const storage::Statement& row, Boots& boots) {
    const auto boot = static_cast<std::uint64_t>(row.integer(2));
    const std::int64_t offset = row.integer(3);
    const bool anchored = row.integer(4) != storage::kProvisionalSeq;
    const UtcMicros utc = row.integer(5);
    const auto uncertainty = static_cast<std::int64_t>(
        std::min<std::uint64_t>(storage::loaded(row.integer(6)), kLatestUtc));

    // The first row of a boot dates it. A provisional row sorts last, so any real anchor wins.
    boots.by_number.try_emplace(boot, Boots::Boot{offset, anchored});
    if (std::cmp_greater_equal(uncertainty, TimeAnchor::kEstimateUs))
      boots.estimated.push_back({utc - uncertainty, saturating_add(utc, uncertainty)});
  }

  // ---- step 5: links and indexes ----

  // Gives the logs their definitions and boots, and removes the logs that have no definitions yet.
  void link_logs() {
    static const Boots kNoBoots;
    const auto has_steps = [](const auto& definition) { return !definition.second->steps.empty(); };
    for (Log& log : catalog_.logs) {
      const Origin origin{log.log.node, log.log.epoch};
      log.over_quota = nodes_cut_off_.contains(origin.node);
      log.purged = epochs_with_purged_.contains(origin);
      // If we have left out definitions on purpose, the log stays even without any.
      const bool left_out = log.over_quota || log.purged || revoked_.contains(origin.node);
      if (!left_out && !catalog_.definitions.contains(origin)) continue;

      log.definitions = &catalog_.definitions[origin];
      const auto boots = catalog_.boots.find(origin);
      log.boots = boots != catalog_.boots.end() ? &boots->second : &kNoBoots;
      log.corrected = std::ranges::any_of(*log.definitions, has_steps);
    }
    std::erase_if(catalog_.logs, [](const Log& log) { return log.definitions == nullptr; });
  }

  // The indexes point into `logs`, so no log may move from here on.
  void index_logs() {
    for (std::size_t i = 0; i < catalog_.logs.size(); ++i) {
      const Log& log = catalog_.logs[i];
      if (!log.boots->estimated.empty()) catalog_.with_estimates.push_back(i);
      catalog_.by_node.push_back(&log);
    }
    catalog_.by_name = catalog_.by_node;
    std::ranges::stable_sort(catalog_.by_node, {}, &Log::node);
    std::ranges::stable_sort(catalog_.by_name, {}, &Log::name);
  }

  // Fills Stream::shapes and Stream::logs of all streams and tables.
  void list_logs_of_streams() {
    // A Shape has only const pointers to its stream and its table.
    std::unordered_map<const Stream*, Stream*> writable;
    for (auto& [name, stream] : catalog_.streams) writable[&stream] = &stream;
    for (auto& [name, table] : catalog_.tables) writable[&table] = &table;

    std::unordered_set<const Shape*> listed;
    for (std::size_t i = 0; i < catalog_.logs.size(); ++i) {
      for (const auto& [id, shape] : *catalog_.logs[i].definitions) {
        const bool is_new = listed.insert(shape).second;
        for (Stream* const stream : {writable[shape->stream], writable[shape->table]}) {
          if (is_new) stream->shapes.push_back(shape);
          add_log(i, *stream);
        }
      }
    }
  }

  // The indexes come in ascending order, so each extends the last range or begins a new one.
  static void add_log(std::size_t index, Stream& stream) {
    const bool extends = !stream.logs.empty() && stream.logs.back().second >= index;
    if (extends) {
      stream.logs.back().second = index + 1;
    } else {
      stream.logs.emplace_back(index, index + 1);
    }
  }

  // Fills Stream::kind_sources. A board inherits the kinds of the boards that it has replaced.
  void rank_kind_sources(const Replacements& replaced) {
    // The members are in the order of their weight, and greater values win.
    struct Candidate {
      Standing standing;
      bool in_service;  // no other board has replaced the node
      std::int64_t order;
      ShapeIndex shape;
      std::string device;
      auto operator<=>(const Candidate&) const = default;
    };
    std::vector<Candidate> candidates;
    for (const auto& [source, rank] : kind_ranks_) {
      const std::string node = source.node.to_string();
      const std::string device = replaced.present(node);
      candidates.push_back({rank.standing, node == device, rank.order, source.shape, device});
    }
    std::ranges::sort(candidates, std::greater());
    for (const Candidate& each : candidates) {
      const Shape& shape = catalog_.shapes[each.shape];
      if (empty_.purged.contains(&shape)) continue;
      Stream& stream = catalog_.streams.at(shape.stream->name);
      stream.kind_sources[each.device].push_back(&shape);
    }
  }

  // Sets Log::began, which decides between points of the same time in different logs. That takes a
  // segment for each log, so we do it only for the devices that have points in several logs.
  Result<void> order_logs(storage::Connection& db) {
    const auto has_points = [](const auto& definition) { return definition.second->has_points(); };
    std::map<std::string_view, std::vector<Log*>> by_device;
    for (Log& log : catalog_.logs) {
      if (holds_tables(log.log.track)) continue;
      if (std::ranges::any_of(*log.definitions, has_points)) by_device[log.node].push_back(&log);
    }
    for (const auto& [device, logs] : by_device) {
      if (logs.size() < 2) continue;
      for (Log* const log : logs) {
        DUNLIN_ASSIGN(log->began, first_clock_of_epoch(db, log->log));
      }
    }
    return {};
  }

  // Returns the clock of the first stored entry in track 0 of a log's epoch, or 0 if it is unknown.
  static Result<std::uint64_t> first_clock_of_epoch(storage::Connection& db, const LogId& log) {
    constexpr std::uint64_t kUnknown = 0;
    const char* const sql =
        "SELECT body FROM logs l JOIN segments s ON s.log = l.id WHERE"
        " node = ?1 AND epoch = ?2 AND track = 0 ORDER BY first LIMIT 1";
    DUNLIN_ASSIGN(storage::Statement select, db.prepare(sql, log.node.bytes, log.epoch.value));
    DUNLIN_ASSIGN(const bool found, select.step());
    if (!found) return kUnknown;
    const Result<SegmentHeader> header = parse_segment(select.blob(0));
    if (!header.ok()) return kUnknown;
    const auto entries = decode_entries(*header);
    if (!entries.ok()) return kUnknown;
    return entries->front().hlc.value;
  }

  Data& catalog_;
  std::string mentions_;  // the SQL of a partial catalog, in lower case

  // Step 1 fills these members.
  std::map<NodeId, Revoke> revoked_;
  std::map<std::string, std::string> names_of_nodes_;
  std::set<Origin> counting_epochs_;  // the epochs in which readings count

  // Only step 2 uses these members.
  Account account_;
  Origin epoch_{};                         // the one that is being read
  std::vector<EpochDefinition> of_epoch_;  // its definitions so far
  // Lets nodes that declare identical streams share one Shape, by DefinitionRow::schema_key().
  std::unordered_map<std::string, ShapeIndex> shape_of_key_;
  std::size_t writer_count_ = 0;
  std::map<FieldOfNode, std::size_t> first_writers_;  // the first token that has declared a field

  // Step 2 leaves these members to the later steps.
  EmptyShapes empty_;
  std::set<NodeId> nodes_cut_off_;  // some of their definitions have found no room
  std::set<Origin> epochs_with_purged_;
  std::vector<ShapeOfNode> declarations_;
  std::map<std::string, ColumnLayout> stream_layouts_, table_layouts_;
  std::map<KindSource, KindRank> kind_ranks_;
};

Result<std::unique_ptr<const Catalog>> Catalog::load(storage::Connection& db,
                                                     const Replacements& replaced,
                                                     std::shared_ptr<const Corrections> corrections,
                                                     const std::string* only_for,
                                                     const DeviceScope& scope) {
  static LiveCatalogs<Data> live;
  const auto catalog_of = [](std::shared_ptr<const Data> loaded) {
    return std::unique_ptr<const Catalog>(new Catalog(std::move(loaded)));
  };
  const auto data = std::make_shared<Data>();
  data->scope = scope;
  data->corrections = corrections ? std::move(corrections) : std::make_shared<Corrections>();

  // This statement stays open until we return. Meanwhile all reads see one state of the database.
  DUNLIN_ASSIGN(storage::Statement is_large, db.prepare("SELECT count(*) > 500 FROM streams"));
  DUNLIN_TRY(is_large.step());
  DUNLIN_ASSIGN(data->has_history, storage::has_history(db));
  Builder builder(*data);
  if (only_for != nullptr) DUNLIN_TRY(builder.narrow(db, *only_for));

  // A small catalog is not worth sharing. A partial or limited one would not serve other readers.
  const bool shares = is_large.integer(0) != 0 && !data->partial && !scope.is_limited();
  if (!shares) {
    DUNLIN_TRY(builder.build(db, replaced));
    return catalog_of(data);
  }
  DUNLIN_ASSIGN(const CatalogFingerprint fingerprint, catalog_fingerprint(db));
  if (auto known = live.find(fingerprint, replaced, *data)) return catalog_of(std::move(known));
  DUNLIN_TRY(builder.build(db, replaced));
  return catalog_of(live.add(fingerprint, replaced, data));
}

}  // namespace dunlin::series
