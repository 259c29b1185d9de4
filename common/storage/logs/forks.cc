#include "common/storage/logs/forks.h"

#include "common/storage/row_values.h"

namespace dunlin::storage {

namespace {

constexpr std::int64_t kBytesMax = 64 * 1024 * 1024;
constexpr std::int64_t kForkRow = 2048;  // storage overhead of a row in `forks`

}  // namespace

Result<std::int64_t> Forks::room(const NodeId& node) {
  DUNLIN_ASSIGN(Statement sum, db_.prepare("SELECT total(length(body) + ?2) FROM forks"
                                           " JOIN logs ON logs.id = log WHERE node = ?1"));
  DUNLIN_TRY(sum.with(node.bytes, kForkRow).step());
  return kBytesMax - sum.integer(0);
}

Result<bool> Forks::keep(std::int64_t log, const Branch& branch, std::int64_t& room) {
  DUNLIN_TRY(
      db_.run("INSERT OR IGNORE INTO forks(log, seq, hash, body)"
              " SELECT ?1, ?2, ?3, ?4 WHERE ?5"
              " OR NOT EXISTS(SELECT 1 FROM forks WHERE log = ?1)",
              log, branch.seq, branch.after, branch.body, room > 0));
  const bool kept = sqlite3_changes(db_.raw()) != 0;
  if (kept) room -= kForkRow + static_cast<std::int64_t>(branch.body.size());
  return kept;
}

Result<std::uint64_t> Forks::count() {
  DUNLIN_ASSIGN(const std::int64_t count, db_.query_integer("SELECT count(*) FROM forks"));
  return loaded(count);
}

Result<std::uint64_t> Forks::count_of(std::int64_t log) {
  DUNLIN_ASSIGN(Statement select, db_.prepare("SELECT count(*) FROM forks WHERE log = ?1"));
  DUNLIN_TRY(select.with(log).step());
  return loaded(select.integer(0));
}

}  // namespace dunlin::storage
