#include "common/storage/meta.h"

#include <charconv>

namespace dunlin::storage {

Result<std::string> read_meta(Connection& db, std::string_view key) {
  DUNLIN_ASSIGN(Statement select, db.cached("SELECT value FROM meta WHERE key = ?1"));
  DUNLIN_ASSIGN(const bool known, select.with(key).step());
  return known ? std::string(select.text(0)) : "";
}

Result<std::uint64_t> read_meta_number(Connection& db, std::string_view key) {
  DUNLIN_ASSIGN(const std::string text, read_meta(db, key));
  std::uint64_t number = 0;  // stays 0 if the text is not a number
  (void)std::from_chars(text.data(), text.data() + text.size(), number);
  return number;
}

Result<void> write_meta(Connection& db, std::string_view key, std::string_view value) {
  DUNLIN_ASSIGN(Statement upsert,
                db.cached("INSERT INTO meta(key, value) VALUES(?1, ?2)"
                          " ON CONFLICT(key) DO UPDATE SET value = excluded.value"));
  return upsert.run(key, value);
}

Result<void> note_redefined(Connection& db) {
  DUNLIN_ASSIGN(const std::uint64_t times, read_meta_number(db, "redefined"));
  return write_meta(db, "redefined", std::to_string(times + 1));
}

Result<void> count_catalog_changes(Connection& db) {
  for (const std::string event : {"INSERT ON streams", "INSERT ON logs", "INSERT ON anchors",
                                  "INSERT ON nodes", "UPDATE OF name ON nodes"}) {
    DUNLIN_TRY(db.run("CREATE TEMP TRIGGER \"" + event + "\" AFTER " + event +
                      " BEGIN INSERT INTO meta VALUES('catalog', '1') ON CONFLICT(key)"
                      " DO UPDATE SET value = CAST(value + 1 AS TEXT); END"));
  }
  return {};
}

}  // namespace dunlin::storage
