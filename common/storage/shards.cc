#include "common/storage/shards.h"

#include <filesystem>

#include "common/base/files.h"
#include "common/storage/meta.h"

namespace dunlin::storage {

namespace {

// The ids of shard n begin at n * 2^36, or at 1 after a salvage. The rows get new ids above ?1 and
// ?2, the highest ids of logs and segments in log.db. So retention takes them for the latest
// arrivals. All logs of a node were in one file, so no other key occurs twice.
constexpr const char* kCopies[] = {
    "INSERT INTO main.logs SELECT ?1 + id % (1 << 36), node, epoch, track, bytes, segments, state"
    " FROM shard.logs",
    "INSERT INTO main.segments SELECT ?2 + id % (1 << 36), ?1 + log % (1 << 36), first, last,"
    " time_min, time_max, readings, streams, body FROM shard.segments",
    "INSERT INTO main.boot_spans SELECT ?2 + segment % (1 << 36), boot, low, high"
    " FROM shard.boot_spans",
    "INSERT INTO main.forks SELECT ?1 + log % (1 << 36), seq, hash, body FROM shard.forks",
    "INSERT INTO main.meta SELECT 'rollbacks ' || (?1 + substr(key, 11) % (1 << 36)), value"
    " FROM shard.meta WHERE key GLOB 'rollbacks *'",
    "INSERT OR REPLACE INTO main.meta SELECT * FROM shard.meta WHERE key GLOB 'restated *'",
    "INSERT OR REPLACE INTO main.nodes SELECT * FROM shard.nodes",
    "INSERT OR REPLACE INTO main.sightings SELECT * FROM shard.sightings",
    "INSERT OR REPLACE INTO main.streams SELECT * FROM shard.streams",
    "INSERT OR REPLACE INTO main.anchors SELECT * FROM shard.anchors",
    "INSERT OR REPLACE INTO main.revocations SELECT * FROM shard.revocations r"
    " WHERE NOT EXISTS (SELECT 1 FROM main.revocations WHERE node = r.node AND hlc >= r.hlc)",
};

Result<void> merge_shard(const std::string& database, const std::string& shard,
                         const std::function<void()>& on_progress) {
  DUNLIN_ASSIGN(Connection db, Connection::open(database, SQLITE_OPEN_READWRITE));
  db.on_progress(on_progress);
  DUNLIN_TRY(db.execute("PRAGMA synchronous = FULL"));
  DUNLIN_TRY(db.run("ATTACH ?1 AS shard", shard));
  DUNLIN_ASSIGN(Transaction transaction, Transaction::begin(db));
  // A crash may have come after the commit and before the shard was deleted.
  const std::string mark = "merged " + std::filesystem::path(shard).filename().string();
  DUNLIN_ASSIGN(const std::string merged, read_meta(db, mark));
  DUNLIN_ASSIGN(const std::string contents,
                db.query_text("SELECT count(*) || ' ' || ifnull(max(id), 0) FROM shard.segments"));
  if (merged == contents) return {};
  DUNLIN_ASSIGN(const Arrivals arrivals, Arrivals::load(db));
  DUNLIN_ASSIGN(const auto logs, db.query_integer("SELECT ifnull(max(id), 0) FROM main.logs"));
  DUNLIN_ASSIGN(const auto segments,
                db.query_integer("SELECT ifnull(max(id), 0) FROM main.segments"));
  const std::int64_t highest[] = {logs, std::max(segments, arrivals.newest())};
  for (const char* sql : kCopies) {
    DUNLIN_ASSIGN(Statement copy, db.prepare(sql));
    for (int i = 0; i < sqlite3_bind_parameter_count(copy.raw()); ++i) copy.bind(i + 1, highest[i]);
    DUNLIN_TRY(copy.run());
  }
  DUNLIN_TRY(write_meta(db, mark, contents));
  return transaction.commit();
}

}  // namespace

std::vector<std::string> shards_beside(const std::string& database) {
  std::vector<std::string> found;
  for (const char* suffix : {"-1", "-2", "-3", "-4", "-5", "-6", "-7"}) {
    std::filesystem::path path(database);
    path.replace_filename(path.stem().string() + suffix + path.extension().string());
    // After an interrupted salvage, only the file with this suffix may exist.
    if (database_exists(path) || database_exists(path.string() + ".salvaged"))
      found.push_back(path);
  }
  return found;
}

Result<LogStore> open_merged(const LogStore::Options& options, const NodeId& node,
                             Verifier& verifier, std::vector<Salvage>& salvages,
                             const std::function<void()>& on_progress) {
  // Opening a file migrates its schema, checks it, and salvages it if it is damaged.
  const auto open = [&](const std::string& path) {
    LogStore::Options file = options;
    file.path = path;
    std::optional<Salvage> salvage;
    Result<LogStore> store = LogStore::open(file, node, verifier, &salvage);
    if (salvage) salvages.push_back(*std::move(salvage));
    on_progress();
    return store;
  };
  for (const std::string& shard : shards_beside(options.path)) {
    DUNLIN_TRY(open(options.path));
    DUNLIN_TRY(open(shard));
    if (const Result<void> merged = merge_shard(options.path, shard, on_progress); !merged.ok()) {
      return {merged.error().code,
              "cannot merge " + shard + " into " + options.path +
                  ", which needs room for two more copies of it: " + merged.error().context};
    }
    DUNLIN_TRY(delete_database(shard));
    DUNLIN_TRY(sync_folder_of(shard));
  }
  return open(options.path);
}

}  // namespace dunlin::storage
