#include "common/query/sql/labels_table.h"

#include "common/query/sql/table_function.h"

namespace dunlin::query {

namespace {

struct DeviceLabelsTable {
  using Line = std::array<std::string, 3>;
  static constexpr const char* kName = "device_labels";
  static std::string declaration() {
    return "CREATE TABLE x(device TEXT COLLATE device_name, node TEXT, label TEXT)";
  }
  static constexpr CallShape kShape{.usage = "device_labels takes no arguments",
                                    .first_argument = 3,
                                    .arguments_needed = 0,
                                    .node = 1,
                                    .name = 3};

  // The only values are those of conditions on `node`, which a join has for each of its rows.
  static Result<std::vector<Line>> lines(Snapshot& context, std::uint64_t, const char* plan,
                                         sqlite3_value** values) {
    const auto& by_node = context.labels->by_node;
    const auto [first, end] = *plan != 0 ? by_node.equal_range(text_of(*values))
                                         : std::pair(by_node.begin(), by_node.end());
    std::vector<Line> all;
    for (auto each = first; each != end; ++each) {
      const Result<NodeId> node = NodeId::from_string(each->first);
      const auto logs = context.catalog->logs_of(node.ok() ? *node : NodeId());
      if (logs.empty()) continue;
      for (const std::string& label : each->second)
        all.push_back({logs[0].name, each->first, label});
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
