#include "common/series/catalog/column_layout.h"

#include <algorithm>
#include <map>
#include <string>
#include <string_view>
#include <utility>

#include "common/base/text/text.h"
#include "common/series/catalog/sql_names.h"

namespace dunlin::series {

namespace {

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

NameSpellings spellings_of(const Shapes& shapes, const EmptyShapes& empty) {
  NameSpellings spellings;
  for (const Catalog::Shape* const shape : shapes) {
    if (empty.purged.contains(shape)) continue;
    for (const Field& field : shape->fields) spellings.add(field.name);
  }
  return spellings;
}

Names names_of(const Catalog::Shape& shape, ColumnsOf target, const NameSpellings& spellings) {
  Names names;
  if (target == ColumnsOf::table) {
    for (const std::string& column : sql_columns_of(shape.fields, spellings))
      names.push_back({column, lower(column)});
  } else {
    for (const Field& field : shape.fields) names.push_back({field.name, field.name});
  }
  return names;
}

std::set<std::string> shown_keys(const NamesByShape& names) {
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
std::set<std::string> fair_share(const std::vector<ShapeOfNode>& declared,
                                 const NamesByShape& names, const EmptyShapes& empty,
                                 std::set<NodeId>& crowded) {
  constexpr std::size_t kUnusedRank = SIZE_MAX;
  struct Claim {
    std::size_t rank;  // 1 for a node's first column
    std::string_view key;
    NodeId node;
    auto operator<=>(const Claim&) const = default;
  };
  std::vector<Claim> claims;
  std::set<std::string_view> keys_of_node;
  for (std::size_t i = 0; i < declared.size(); ++i) {
    const auto& [node, shape] = declared[i];
    if (i > 0 && declared[i - 1].node != node) keys_of_node.clear();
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

UsesByName uses_of_fields(const Shapes& shapes, const EmptyShapes& empty) {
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
void set_traits(const Shapes& shapes, const EmptyShapes& empty) {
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

}  // namespace

void ColumnLayout::build(ColumnsOf target, const EmptyShapes& empty, Catalog::Stream& out,
                         std::set<NodeId>& crowded) const {
  Shapes shapes;
  for (const ShapeOfNode& each : declared_) shapes.insert(each.shape);
  const NameSpellings spellings =
      target == ColumnsOf::table ? spellings_of(shapes, empty) : NameSpellings();
  NamesByShape names;
  for (const Catalog::Shape* const shape : shapes)
    names[shape] = names_of(*shape, target, spellings);

  std::set<std::string> keys = shown_keys(names);
  if (keys.size() > Catalog::kColumnsMax) keys = fair_share(declared_, names, empty, crowded);

  // The columns come in the order of their declarations.
  out.columns.reserve(keys.size());
  ColumnMerger columns(out.columns, spellings);
  for (const auto& [node, shape] : declared_) {
    // Taking the names places each schema only once, even if many nodes share it.
    const Names own = std::exchange(names[shape], {});
    const bool purged = empty.purged.contains(shape);
    Catalog::Placement& placement = target == ColumnsOf::table ? shape->in_table : shape->in_stream;
    for (std::size_t i = 0; i < own.size(); ++i) {
      if (!keys.contains(own[i].key) || !shape->shows(i)) continue;
      const std::size_t column = columns.add(own[i], shape->fields[i], purged);
      placement.add(column, i);
    }
  }
  out.columns.shrink_to_fit();
  if (target == ColumnsOf::stream) set_traits(shapes, empty);
}

}  // namespace dunlin::series
