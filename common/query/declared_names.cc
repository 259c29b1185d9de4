#include "common/query/declared_names.h"

#include <algorithm>

#include "common/core/log/field_metadata.h"
#include "common/core/log/limits.h"
#include "common/query/inspect.h"
#include "common/series/snapshot.h"

namespace dunlin::query {

Result<DeclaredNames> read_declared_names(Reader& reader) {
  const auto has_names = [](const Catalog::Column& column) {
    return column.is_field && !column.has_numbers && column.name == "friendly_name";
  };
  bool any = false;
  DUNLIN_TRY(reader.scan(QueryLimits().time_max, [&](Snapshot& context) {
    for (const auto& [name, stream] : context.catalog->streams())
      any = any || std::ranges::any_of(stream.columns, has_names);
    return Result<void>();
  }));
  DeclaredNames names;
  if (!any) return names;
  const Result<Table> latest = reader.query(
      "SELECT stream, device, tags, value FROM latest('*', 'friendly_name')"
      " WHERE typeof(value) = 'text' AND device NOT NULL",
      {}, {.rows_max = Metadata::kRowsMax});
  // One writer of very many series must not cost the others their labels and messages.
  if (!latest.ok()) return names;
  for (const SqlValues& row : latest->rows) {
    const auto text = [&row](std::size_t column) { return std::get<std::string>(row[column]); };
    DUNLIN_ASSIGN(Tags tags, tags_from_json(text(2)));
    if (!text(3).empty() && is_label_text(text(3), kNameBytesMax))
      names[{text(0), "", text(1), std::move(tags)}] = text(3);
  }
  return names;
}

Result<Table> metadata_with_names(Reader& reader) {
  DUNLIN_ASSIGN(DeclaredNames names, read_declared_names(reader));
  DUNLIN_ASSIGN(Table table, inspect_metadata(reader));
  if (names.empty()) return table;
  DUNLIN_TRY(reader.scan(QueryLimits().time_max, [&](Snapshot& context) {
    std::erase_if(names, [&](const auto& each) {
      const Metadata::Key& key = each.first;
      return !context.metadata->sensor(key.stream, key.device, key.tags).label.empty();
    });
    return Result<void>();
  }));
  constexpr std::ptrdiff_t kLabel = 4;  // the columns before it are the key
  std::map<SqlValues, std::size_t> places;
  for (std::size_t i = 0; i < table.rows.size(); ++i)
    places[{table.rows[i].begin(), table.rows[i].begin() + kLabel}] = i;
  for (const auto& [key, name] : names) {
    SqlValues cells = Metadata::cells_of(key, {});
    const auto known = places.find({cells.begin(), cells.begin() + kLabel});
    cells.resize(table.columns.size());
    (known == places.end() ? table.rows.emplace_back(cells) : table.rows[known->second])[kLabel] =
        name;
  }
  return table;
}

}  // namespace dunlin::query
