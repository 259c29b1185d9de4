#include "common/storage/logs/rollbacks.h"

#include <algorithm>
#include <cstdlib>

#include "common/storage/meta.h"

namespace dunlin::storage {

namespace {

// Returns the key under which the table `meta` records how often and how far a log was rolled back.
std::string rollbacks_key(std::int64_t log) {
  return "rollbacks " + std::to_string(log);
}

Rollbacks parse_rollbacks(const std::string& text) {
  Rollbacks out;
  char* end = nullptr;
  out.times = std::strtoull(text.c_str(), &end, 10);
  if (*end == ' ') out.kept = std::strtoull(end, nullptr, 10);
  return out;
}

}  // namespace

Result<void> note_rollback(Connection& db, std::int64_t log, Seq last) {
  DUNLIN_ASSIGN(const std::string known, read_meta(db, rollbacks_key(log)));
  const Rollbacks before = parse_rollbacks(known);
  return write_meta(
      db, rollbacks_key(log),
      std::to_string(before.times + 1) + ' ' + std::to_string(std::min(before.kept, last)));
}

Result<std::map<std::int64_t, Rollbacks>> read_rollbacks(Connection& db) {
  DUNLIN_ASSIGN(Statement select, db.cached("SELECT substr(key, 11), value FROM meta"
                                            " WHERE key > 'rollbacks ' AND key < 'rollbacks!'"));
  std::map<std::int64_t, Rollbacks> rollbacks;
  DUNLIN_FOR_EACH_ROW(select) {
    rollbacks[select.integer(0)] = parse_rollbacks(std::string(select.text(1)));
  }
  return rollbacks;
}

}  // namespace dunlin::storage
