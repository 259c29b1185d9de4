// Opens a log database: migrates the schema, checks the file, salvages a damaged one.
#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <tuple>

#include "common/base/os/files.h"
#include "common/base/os/private_paths.h"
#include "common/base/os/stop_event.h"
#include "common/base/time/wall_clock.h"
#include "common/storage/history/history.h"
#include "common/storage/logs/log_store.h"
#include "common/storage/logs/schema.h"
#include "common/storage/page_checksums.h"
#include "common/storage/repair/repair.h"
#include "common/storage/repair/salvage.h"
#include "common/storage/repair/set_aside.h"

namespace dunlin::storage {

namespace {

// The reason if SQLite cannot open the file. Only this error of open_file() names the file.
constexpr char kNotOpened[] = "not_opened";
// Files above this size skip the full integrity check, which would delay start-up too much. Log
// states and the newest segments are still read at every start.
constexpr std::int64_t kFullCheckBytesMax = 256 * 1024 * 1024;
constexpr std::int64_t kScrubbedCheckBytesMax = 2 * 1024 * 1024;  // a gateway scrubs while it runs
constexpr int kChecksMax = 3;
constexpr const char* kSuspect = ".suspect";
constexpr const char* kRoom = ".room";
constexpr std::uint64_t kWalIndexBytes = 64 * 1024;  // disk space for SQLite's -shm file
constexpr std::uint64_t kFrameHeader = 24;           // bytes that a WAL adds to each page
constexpr std::uint64_t kCommitBytes = 20 * 1024;    // a WAL may exceed its bound by one commit
// The database file grows in steps of a quarter of the WAL's size limit, or less.
constexpr std::uint64_t kGrowShare = 4, kGrowBytesMax = 128 * 1024;

bool has_room_for_copy(const std::string& path) {
  std::error_code error;
  const std::filesystem::space_info space = std::filesystem::space(path, error);
  const std::uintmax_t size = error ? 0 : std::filesystem::file_size(path, error);
  return !error && space.available > size + size / 8;
}

// Sets every option that the store relies on, because distributions build SQLite with different
// defaults.
Result<void> configure(Connection& db, const LogStore::Options& options) {
  DUNLIN_TRY(
      db.execute("PRAGMA locking_mode = NORMAL;"
                 // secure_delete writes zeros over deleted data, which could fail on a full disk.
                 "PRAGMA secure_delete = OFF; PRAGMA mmap_size = 0"));
  // Setting the page size has no effect on an existing file.
  const std::string of_new_file = "PRAGMA page_size = " + std::to_string(options.page_bytes);
  DUNLIN_TRY(db.execute(of_new_file.c_str()));
  // A gateway's compaction frees most of its pages, and other files outgrow their limit in outages.
  DUNLIN_ASSIGN(const std::int64_t pages, db.query_integer("PRAGMA page_count"));
  if (pages == 0) {
    enable_page_checksums(db);
    DUNLIN_TRY(db.execute("PRAGMA auto_vacuum = INCREMENTAL"));
  }
  DUNLIN_ASSIGN(const std::string mode, db.query_text("PRAGMA journal_mode = WAL"));
  if (mode != "wal") return {Errc::io, "the file system does not support SQLite's WAL mode"};
  DUNLIN_ASSIGN(const std::int64_t page, db.query_integer("PRAGMA page_size"));
  const auto frame = static_cast<std::uint64_t>(page) + kFrameHeader;
  const std::uint64_t wal_pages =
      (std::max(options.wal_bytes_max, 2 * kCommitBytes) - kCommitBytes) / frame;
  int grow_by = static_cast<int>(std::min(options.wal_bytes_max / kGrowShare, kGrowBytesMax));
  sqlite3_file_control(db.raw(), "main", SQLITE_FCNTL_CHUNK_SIZE, &grow_by);
  const std::string settings =
      "PRAGMA synchronous = FULL; PRAGMA foreign_keys = OFF; PRAGMA temp_store = MEMORY;"
      "PRAGMA cache_size = -" +
      std::to_string(std::max<std::uint64_t>(options.cache_bytes / 1024, 64)) +
      "; PRAGMA wal_autocheckpoint = " + std::to_string(wal_pages) +
      "; PRAGMA journal_size_limit = " + std::to_string(options.wal_bytes_max);
  return db.execute(settings.c_str());
}

// Runs the steps of the schema that the file lacks. Returns an error if the file is incompatible.
Result<void> migrate(Connection& db, const LogStore::Options& options) {
  DUNLIN_ASSIGN(const std::int64_t version, read_version(db, "the file", kLogFormat));
  const auto steps = schema_steps(options.history);
  const std::size_t done = version == 0 ? 0 : schema_steps(version == kLogFormat.newest).size();
  if (done >= steps.size()) return {};
  DUNLIN_ASSIGN(Transaction transaction, Transaction::begin(db));
  for (const char* step : steps.subspan(done)) DUNLIN_TRY(create_tables(db, step));
  DUNLIN_TRY(
      write_version(db, kLogFormat, options.history ? kLogFormat.newest : kLogFormat.oldest));
  return transaction.commit();
}

// Preallocates a WAL file by padding it to `bytes` with zeros, which SQLite ignores. Commits then
// need not grow the file, which saves writes to the file system's journal. If the disk fills up,
// removes the padding again, unless `in_part` is set.
void write_ahead(const std::string& path, std::uint64_t bytes, bool in_part = false) {
  const FileDescriptor file(::open(path.c_str(), O_WRONLY | O_CREAT | O_CLOEXEC, 0600));
  const off_t end = file.get() < 0 ? -1 : ::lseek(file.get(), 0, SEEK_END);
  if (end < 0) return;
  // Linux caches a larger write as one unit (folio), and each commit would then dirty all of it.
  const std::string zeros(4096, '\0');
  for (auto at = static_cast<std::uint64_t>(end); at < bytes;) {
    const auto size = static_cast<std::size_t>(std::min<std::uint64_t>(zeros.size(), bytes - at));
    const ssize_t written = ::pwrite(file.get(), zeros.data(), size, static_cast<off_t>(at));
    if (written <= 0) {  // the disk is full
      if (!in_part) std::ignore = ::ftruncate(file.get(), end);
      return;
    }
    at += static_cast<std::uint64_t>(written);
  }
  ::fdatasync(file.get());
}

// Checks the database's integrity. Retries before reporting corruption, because a transient read
// error looks the same.
Result<void> check(Connection& db, bool whole, std::int64_t bytes_max) {
  DUNLIN_ASSIGN(const std::int64_t pages, db.query_integer("PRAGMA page_count"));
  DUNLIN_ASSIGN(const std::int64_t page_size, db.query_integer("PRAGMA page_size"));
  if (!whole && pages > bytes_max / page_size) return {};
  std::string verdict;
  for (int n = 0; n < kChecksMax; ++n) {
    DUNLIN_ASSIGN(verdict, db.query_text("PRAGMA quick_check(1)"));
    if (verdict == "ok") return {};
  }
  return {Errc::corrupt, verdict};
}

Result<void> rename_file(const std::string& from, const std::string& to) {
  if (::rename(from.c_str(), to.c_str()) == 0) return {};
  return {Errc::io, "cannot rename " + from + ": " + std::strerror(errno)};
}

void remove_database(const std::string& path) {
  std::error_code ignored;
  for (const char* suffix : {"", "-wal", "-shm"}) std::filesystem::remove(path + suffix, ignored);
}

// Replaces the damaged file with its recovered copy, "<path>.salvaged". Renames the copy last, so
// that the next start can finish the swap after a crash.
Result<std::string> swap_in_salvaged(const std::string& path) {
  DUNLIN_ASSIGN(const std::string target, set_aside(path));
  DUNLIN_TRY(sync_folder_of(path));
  DUNLIN_TRY(rename_file(path + ".salvaged", path));
  DUNLIN_TRY(sync_folder_of(path));
  return target;
}

}  // namespace

// Continues this node's stored logs if they have entries, and otherwise starts logs with a new id
// (epoch). Logs may look empty only because a crash lost the WAL. Continuing them would then reuse
// sequence numbers that a gateway already holds.
Result<void> LogStore::take_epoch(Epoch fresh_epoch) {
  DUNLIN_ASSIGN(Statement select, db_.prepare("SELECT value FROM meta WHERE key = 'epoch'"));
  DUNLIN_ASSIGN(const bool known, select.step());
  if (known) epoch_.value = static_cast<std::uint64_t>(select.integer(0));
  select.reset();
  const bool used = known && std::any_of(rows_.begin(), rows_.end(), [&](const auto& row) {
                      return is_own(row.first) && row.second.state.head() > 0;
                    });
  if (!used) return begin_epoch(fresh_epoch);
  // The original of a restored snapshot may have continued these logs. A second branch could then
  // displace entries that gateways have acknowledged.
  DUNLIN_ASSIGN(const std::int64_t restored,
                db_.query_integer("SELECT count(*) FROM meta r, meta e WHERE r.key = 'restored'"
                                  " AND e.key = 'epoch' AND r.value = e.value"));
  if (restored == 0) return {};
  DUNLIN_TRY(load());  // finds the logical clock, which the new epoch continues
  return begin_epoch(fresh_epoch);
}

// Runs at every start, because appending to an old WAL is unsafe. After a failed fsync, parts of it
// may exist only in the page cache, and a power failure would lose all later commits, too. A
// checkpoint rewrites and syncs those pages. A full disk is ignored, so that the node still starts.
Result<void> LogStore::checkpoint(std::chrono::milliseconds timeout) {
  sqlite3_busy_timeout(db_.raw(), static_cast<int>(timeout.count()));
  const Result<std::int64_t> busy = db_.query_integer("PRAGMA wal_checkpoint(TRUNCATE)");
  if (!busy.ok() && busy.error().code != Errc::storage_full) return busy.error();
  if (busy.ok() && *busy != 0)
    return {Errc::backpressure, "another program reads the database, so its WAL cannot be emptied"};
  return {};
}

Result<void> LogStore::rewrite_if_oversized(std::uint64_t limit) {
  DUNLIN_ASSIGN(const std::int64_t can_shrink, db_.query_integer("PRAGMA auto_vacuum"));
  DUNLIN_ASSIGN(const std::uint64_t used, used_bytes());
  DUNLIN_ASSIGN(const std::uint64_t spare, spare_bytes());
  std::error_code unknown;
  // The contents go into a temporary file, and from there into the WAL.
  if (can_shrink != 0 || limit == 0 || used + spare <= limit || spare <= used / 8 ||
      std::filesystem::space(options_.path, unknown).available < 3 * used)
    return {};
  const Result<void> done =
      db_.execute("PRAGMA temp_store = FILE; PRAGMA auto_vacuum = INCREMENTAL; VACUUM");
  DUNLIN_TRY(db_.execute("PRAGMA temp_store = MEMORY"));
  DUNLIN_TRY(checkpoint(std::chrono::seconds(5)));
  if (options_.wal_in_place) write_ahead(options_.path + "-wal", options_.wal_bytes_max);
  return done;
}

void LogStore::hold_room(const Options& options) {
  if (options.wal_in_place)
    write_ahead(options.path + kRoom, options.wal_bytes_max + kWalIndexBytes, true);
}

void LogStore::free_room(const std::string& path) {
  std::error_code ignored;
  std::filesystem::remove(path + kRoom, ignored);
}

Result<LogStore> LogStore::open_file(const Options& options, const NodeId& node) {
  Result<Connection> opened =
      Connection::open(options.path, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE);
  if (!opened.ok()) return Error{opened.error().code, opened.error().context, kNotOpened};
  Connection& db = *opened;
  // Disable the checkpoint on close, which would modify a file that may be damaged.
  sqlite3_db_config(db.raw(), SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1, nullptr);
  DUNLIN_TRY(configure(db, options));
  DUNLIN_TRY(migrate(db, options));
  std::error_code ignored;
  const bool suspected = std::filesystem::exists(options.path + kSuspect, ignored);
  // A gateway without room for a salvage had better run with its damage than not start.
  DUNLIN_TRY(check(db, suspected && (!options.history || has_room_for_copy(options.path)),
                   options.history ? kScrubbedCheckBytesMax : kFullCheckBytesMax));
  LogStore store(std::move(db), options);
  DUNLIN_ASSIGN(store.has_history_, has_history(store.db_));
  DUNLIN_TRY(store.prepare());
  store.node_ = node;
  DUNLIN_TRY(store.load_rows());
  // Check all segments of a suspect file. Any damage makes open() copy the intact segments to a new
  // file, so skip the check if the disk has no room for that copy.
  if (suspected && has_room_for_copy(options.path)) {
    DUNLIN_TRY(store.scrub(~std::uint64_t{0}));
    if (store.has_history_) DUNLIN_TRY(verify_history_metadata(store.db_));
  }
  DUNLIN_TRY(store.take_epoch(options.fresh_epoch));
  DUNLIN_TRY(store.load());
  DUNLIN_TRY(store.checkpoint(std::chrono::seconds(5)));
  if (options.wal_in_place) write_ahead(options.path + "-wal", options.wal_bytes_max);
  sqlite3_db_config(store.db_.raw(), SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 0, nullptr);
  return store;
}

void LogStore::suspect(const std::string& path) {
  reserve_private_file(path + kSuspect);
  std::ofstream(path + kSuspect) << "a read or write found damage\n";
}

// Salvages into a second file, which replaces the damaged one when it is complete. After a crash in
// between, the next start tries again and no reading is lost.
Result<LogStore> LogStore::open(const Options& options, const NodeId& node, Verifier& verifier,
                                std::optional<Salvage>* salvage) {
  if (database_exists(options.path)) std::ignore = repair_header(options.path);
  DUNLIN_TRY(check_file_format(options.path, kLogFormat));
  const std::string salvaged = options.path + ".salvaged";
  Salvage report;
  std::error_code ignored;
  free_room(options.path);
  if (std::filesystem::exists(salvaged, ignored)) {
    DUNLIN_ASSIGN(report.set_aside, swap_in_salvaged(options.path));
    report.reason = "an earlier start was interrupted after it had salvaged the database";
  }
  Result<LogStore> store = open_file(options, node);
  if (!store.ok() && store.error().code == Errc::corrupt) {
    const Result<std::size_t> repaired = repair_pages(options.path);
    if (repaired.ok() && *repaired > 0) store = open_file(options, node);
  }
  if (!store.ok() && store.error().code == Errc::corrupt && salvage != nullptr) {
    report.reason = store.error().context;
    Options beside = options;
    beside.path = options.path + ".salvaging";
    remove_database(beside.path);
    {
      DUNLIN_ASSIGN(LogStore fresh, open_file(beside, node));
      const Result<void> copied = storage::salvage(options.path, node, fresh, verifier, report);
      if (!copied.ok()) remove_database(beside.path);  // it may have filled the disk
      DUNLIN_TRY(copied);
      DUNLIN_TRY(fresh.db_.query_integer("PRAGMA wal_checkpoint(TRUNCATE)"));
    }
    if (std::filesystem::exists(beside.path + "-wal", ignored)) {
      return Error{Errc::io, "cannot finish " + beside.path};
    }
    DUNLIN_TRY(rename_file(beside.path, salvaged));
    DUNLIN_ASSIGN(report.set_aside, swap_in_salvaged(options.path));
    store = open_file(options, node);
  }
  if (!store.ok() && store.error().reason != kNotOpened)
    return {store.error().code, options.path + ": " + store.error().context};
  if (store.ok()) std::filesystem::remove(options.path + kSuspect, ignored);
  if (salvage != nullptr && !report.set_aside.empty()) *salvage = report;
  return store;
}

}  // namespace dunlin::storage
