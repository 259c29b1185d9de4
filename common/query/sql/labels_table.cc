#include "common/query/sql/labels_table.h"

#include "common/query/sql/table_function.h"

namespace dunlin::query {

namespace {

struct DeviceLabelsTable {
  using Line = std::array<std::string, 3>;
  static constexpr const char* kName = "device_labels";
  static std::string declaration() { return "CREATE TABLE x(device TEXT COLLATE device_name, node TEXT, label TEXT)"; }
  // SQLite applies all conditions itself, because the table is small.
  static constexpr CallShape kShape{.usage = "device_labels takes no arguments",
                                    .first_argument = 3,
                                    .arguments_needed = 0,
                                    .node = 3,
                                    .name = 3};

  static Result<std::vector<Line>> lines(Snapshot& context, std::uint64_t, const char*,
                                         sqlite3_value**) {
    std::map<std::string_view, std::string_view> names;
    for (const Catalog::Log& log : context.catalog->logs()) names[log.node] = log.name;
    std::vector<Line> all;
    for (const auto& [node, labels] : context.labels->by_node) {
      const auto name = names.find(node);
      if (name == names.end()) continue;
      for (const std::string& label : labels)
        all.push_back({std::string(name->second), node, label});
    }
    return all;
  }

  static void show(const Line& line, int column, const ShowValue& out) {
    out(line[static_cast<std::size_t>(column)]);
  }
};

}  // namespace

Result<void> register_device_labels(Snapshot& context) {
  return register_function<DeviceLabelsTable>(context);
}

}  // namespace dunlin::query
