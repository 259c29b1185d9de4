#include "common/series/catalog/sql_names.h"

#include <algorithm>
#include <utility>

namespace dunlin::series {

namespace {

// The fixed columns of stream tables and exports. A field with one of these names is renamed.
constexpr const char* kFixedColumns[] = {"node", "name",   "epoch",   "seq",        "row",
                                         "time", "device", "$bucket", "$aggregate", "$surplus"};

}  // namespace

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

std::string sql_name_of(std::string name) {
  std::ranges::replace(name, '\0', '_');
  return name.empty() ? "_" : name;
}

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

}  // namespace dunlin::series
