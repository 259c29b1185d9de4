#include "common/series/catalog/stream_tables.h"

#include <map>
#include <set>
#include <string>
#include <string_view>

#include "common/base/text/text.h"
#include "common/core/log/summary_stream.h"
#include "common/series/catalog/sql_names.h"

namespace dunlin::series {

namespace {

void build_columns(ColumnsOf target, std::span<const ShapeOfNode> declared,
                   const EmptyShapes& empty, Catalog::Data& catalog) {
  const bool of_tables = target == ColumnsOf::table;
  std::map<std::string, ColumnLayout> layouts;
  for (const ShapeOfNode& each : declared)
    layouts[(of_tables ? each.shape->table : each.shape->stream)->name].add(each);

  // Empties `layouts` on the way, so that the columns can use their memory.
  std::map<std::string, Catalog::Stream>& out = of_tables ? catalog.tables : catalog.streams;
  for (auto at = layouts.begin(); at != layouts.end(); at = layouts.erase(at)) {
    const auto& [name, layout] = *at;
    layout.build(target, empty, out.at(name), catalog.over_quota);
  }
}

// Returns the purged streams whose names differ only in case from that of a live stream. They
// leave the plain name to that stream, so purging a misspelt stream ends the ambiguity.
std::set<std::string_view> displaced_streams(const EmptyShapes& empty,
                                             const Catalog::Data& catalog) {
  if (empty.purged.empty()) return {};
  std::set<std::string_view> live;
  std::set<std::string> live_in_lower_case;
  for (const Catalog::Shape& shape : catalog.shapes) {
    if (empty.purged.contains(&shape)) continue;
    const std::string_view base = summarised_stream(shape.stream->name);
    if (live.insert(base).second) live_in_lower_case.insert(lower(base));
  }
  std::set<std::string_view> displaced;
  for (const auto& [name, stream] : catalog.streams) {
    const std::string_view base = summarised_stream(name);
    if (!live.contains(base) && live_in_lower_case.contains(lower(base))) displaced.insert(base);
  }
  return displaced;
}

// Gives each stream a table. The summaries of a stream follow its name.
void name_tables(const EmptyShapes& empty, Catalog::Data& catalog) {
  const std::set<std::string_view> displaced = displaced_streams(empty, catalog);
  NameSpellings spellings;
  for (const auto& [name, stream] : catalog.streams) {
    if (displaced.contains(summarised_stream(name))) continue;
    spellings.add(summarised_stream(name));
    if (name.starts_with('@')) spellings.add(lower(name));  // our own names are always taken
  }

  for (Catalog::Shape& shape : catalog.shapes) {
    const std::string& name = shape.stream->name;
    const std::string_view base = summarised_stream(name);
    const std::string prefix = name.substr(0, name.size() - base.size());
    const std::string distinct = displaced.contains(base) ? Catalog::mark_capitals(base) + "^purged"
                                                          : spellings.distinct(base);
    const std::string key = lower(sql_name_of("stream_" + prefix + distinct));
    const Catalog::Stream table{
        .name = key, .columns = {}, .dropped = shape.stream->dropped, .declared = name};
    shape.table = &catalog.tables.try_emplace(key, table).first->second;
    catalog.streams.at(name).table = shape.table;
  }
}

}  // namespace

void make_stream_tables(std::span<const ShapeOfNode> declared, const EmptyShapes& empty,
                        Catalog::Data& catalog) {
  build_columns(ColumnsOf::stream, declared, empty, catalog);
  name_tables(empty, catalog);
  for (auto& [origin, definitions] : catalog.definitions) definitions.index_by_table();
  build_columns(ColumnsOf::table, declared, empty, catalog);
}

}  // namespace dunlin::series
