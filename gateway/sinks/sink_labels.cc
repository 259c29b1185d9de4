#include "gateway/sinks/sink_labels.h"

namespace dunlin::gateway {

SinkLabels SinkLabels::of(const FleetLabels& fleet, const std::vector<series::Catalog::Log>& logs,
                          const Patterns& devices) {
  SinkLabels out;
  if (fleet.by_node.empty()) return out;
  for (const series::Catalog::Log& log : logs) {
    const std::string board = log.log.node.to_string();
    if (out.boards.contains(board)) continue;
    const auto successor = fleet.successors.find(board);
    const bool replaced = successor != fleet.successors.end();
    const auto own = fleet.by_node.find(replaced ? successor->second : board);
    if (own != fleet.by_node.end() && devices.matches(log.name, log.names))
      out.boards[board] = {log.name, replaced, own->second};
  }
  return out;
}

TableCopy SinkLabels::table() const {
  constexpr TableCopy::Type kText = TableCopy::Type::text;
  TableCopy copy{.name = kLabelsTable,
                 .columns = {{"node", kText, true}, {"name", kText}, {"label", kText, true}},
                 .replicated = false};
  for (const auto& [node, board] : boards) {
    for (const HeldLabel& label : board.labels) copy.rows.push_back({node, board.name, label.name});
  }
  return copy;
}

}  // namespace dunlin::gateway
