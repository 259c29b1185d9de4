#include "common/storage/logs/presence.h"

namespace dunlin::storage {

Result<void> store_presence(Connection& db, const Changes& changes) {
  if (changes.presence.empty()) return {};
  DUNLIN_ASSIGN(Statement upsert, db.cached("INSERT OR REPLACE INTO log_presence VALUES(?1, ?2)"));
  for (const auto& [node, state] : changes.presence)
    DUNLIN_TRY(upsert.run(node.bytes, ByteView(state)));
  return {};
}

}  // namespace dunlin::storage
