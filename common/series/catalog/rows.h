#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>

#include "common/core/codec/entry_codec.h"
#include "common/core/log/entry.h"
#include "common/storage/row_values.h"
#include "common/storage/sqlite.h"

namespace dunlin::series {

// Returns `corrupt` if the column does not have the size of a node id.
Result<NodeId> read_node(const storage::Statement& select, int column);
Epoch read_epoch(const storage::Statement& select, int column);

// Calls `take` for the rows of a query whose first two columns are node and epoch, in that order.
// `sql` selects the nodes after ?1. If `take` returns false, the node's other rows are not read.
Result<void> read_by_node(
    storage::Connection& db, const char* sql,
    const std::function<Result<bool>(const storage::Statement&, const NodeId&)>& take);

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

}  // namespace dunlin::series
