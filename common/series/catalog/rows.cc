#include "common/series/catalog/rows.h"

#include <algorithm>

namespace dunlin::series {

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

}  // namespace dunlin::series
