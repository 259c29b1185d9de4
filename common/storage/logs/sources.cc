#include "common/storage/logs/sources.h"

#include <cinttypes>
#include <cstdio>

#include "common/storage/meta.h"

namespace dunlin::storage {

namespace {

constexpr const char* kPrefix = "source ";

}  // namespace

// Prefixes each stored position with a counter, so that the least recently updated can be evicted.
Result<void> keep_sources(Connection& db, const std::vector<ReadSource>& sources) {
  if (sources.empty()) return {};
  DUNLIN_ASSIGN(std::uint64_t notes, read_meta_number(db, "source_notes"));
  for (const ReadSource& source : sources) {
    char value[80];
    std::snprintf(value, sizeof value, "%020" PRIu64 " %" PRIu64 " %" PRIu64, ++notes,
                  source.position.offset, source.position.check);
    DUNLIN_TRY(write_meta(db, kPrefix + source.name, value));
  }
  DUNLIN_TRY(write_meta(db, "source_notes", std::to_string(notes)));
  constexpr std::uint64_t kBetweenLooks = 256;
  if (notes / kBetweenLooks == (notes - sources.size()) / kBetweenLooks) return {};
  return db.execute(
      "DELETE FROM meta WHERE key IN (SELECT key FROM meta WHERE key GLOB 'source *'"
      " ORDER BY value DESC LIMIT -1 OFFSET 1000)");
}

Result<SourcePosition> read_source(const std::string& path, const std::string& source) {
  DUNLIN_ASSIGN(Connection db, Connection::open(path, SQLITE_OPEN_READONLY));
  DUNLIN_ASSIGN(const std::string value, read_meta(db, kPrefix + source));
  SourcePosition position;
  if (value.empty()) return position;
  std::uint64_t note = 0;
  if (std::sscanf(value.c_str(), "%" SCNu64 " %" SCNu64 " %" SCNu64, &note, &position.offset,
                  &position.check) != 3) {
    return Error{Errc::corrupt, path + ": cannot read the position of source " + source};
  }
  return position;
}

}  // namespace dunlin::storage
