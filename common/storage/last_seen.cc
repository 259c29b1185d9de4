#include "common/storage/last_seen.h"

namespace dunlin::storage {

Result<void> store_last_seen(Connection& db, const std::vector<LastSeen>& last_seen) {
  if (last_seen.empty()) return {};
  DUNLIN_ASSIGN(Statement upsert, db.prepare("INSERT INTO last_seen(node, at) VALUES(?1, ?2)"
                                             " ON CONFLICT(node) DO UPDATE SET at = excluded.at"));
  for (const LastSeen& seen : last_seen) DUNLIN_TRY(upsert.run(seen.node.bytes, seen.at));
  return {};
}

}  // namespace dunlin::storage
