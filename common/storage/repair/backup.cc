#include "common/storage/repair/backup.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <functional>

#include "common/base/data_files.h"
#include "common/base/os/file_descriptor.h"
#include "common/base/os/files.h"
#include "common/base/os/private_paths.h"
#include "common/storage/file_version.h"
#include "common/storage/history/history.h"
#include "common/storage/logs/log_store.h"
#include "common/storage/meta.h"
#include "common/storage/repair/repair.h"

namespace dunlin::storage {

namespace {

namespace fs = std::filesystem;

constexpr char kSnapshotNoteKey[] = "snapshot_note";

Error cannot_make(const std::string& path) {
  return {Errc::io, "cannot make " + path + ": " + last_os_error()};
}

// Reads the copy of a log.db back from its disk.
Result<KnownLosses> verify_copy(const std::string& path) {
  {
    const FileDescriptor file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
    if (::fsync(file.get()) != 0) return os_error(path);
    ::posix_fadvise(file.get(), 0, 0, POSIX_FADV_DONTNEED);
  }
  DUNLIN_ASSIGN(auto db, Connection::open(path, SQLITE_OPEN_READONLY));
  DUNLIN_ASSIGN(const std::string verdict, db.query_text("PRAGMA quick_check(1)"));
  if (verdict != "ok") return Error{Errc::corrupt, "it is damaged: " + verdict};
  KnownLosses lost;
  DUNLIN_ASSIGN(const bool of_gateway, has_history(db));
  if (!of_gateway) return lost;
  DUNLIN_TRY(verify_history_metadata(db));
  const History history(db);
  const auto check_chunk = [&](const ChunkInfo& chunk) -> Result<void> {
    const Result<ChunkRecord> record = history.record(chunk);
    if (!record.ok() && record.error().code != Errc::corrupt) return record.error();
    if (!record.ok()) lost = {lost.places + 1, lost.readings + chunk.readings};
    return {};
  };
  DUNLIN_TRY(history.for_each<ChunkInfo>(check_chunk, "SELECT record FROM history_index"));
  const auto count_gap = [&lost](const Gap& gap) -> Result<void> {
    lost = {lost.places + 1, lost.readings + gap.readings};
    return {};
  };
  DUNLIN_TRY(history.for_each<Gap>(
      count_gap, "SELECT record, id FROM history_gaps WHERE reason = ?1", Gap::Reason::damaged));
  return lost;
}

// The links of another user may lead to secrets, which a restore would then give to that user.
bool may_follow_links_in(const fs::path& folder) {
  struct stat info{};
  return ::stat(folder.c_str(), &info) == 0 && info.st_uid == ::geteuid();
}

Error refused_link(const fs::path& path) {
  return {Errc::untrusted, "a backup follows no link of another user; remove " + path.string()};
}

// Returns false if a running node has deleted the file since we listed it.
Result<bool> copy_plain_file(const fs::path& from, const fs::path& to, bool follows) {
  const FileDescriptor file(::open(from.c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC));
  if (file.get() < 0 && errno == ENOENT) return false;
  if (file.get() < 0) return os_error(from);
  // Check the open file, because its name can become a link at any time.
  const fs::path opened = "/proc/self/fd/" + std::to_string(file.get());
  std::error_code error;
  if (!follows && fs::read_symlink(opened, error).parent_path() != from.parent_path())
    return refused_link(from);
  if (fs::copy_file(opened, to, error)) return true;
  return {Errc::io, "cannot copy " + from.string() + ": " + error.message()};
}

// Copies a consistent snapshot of a database, even while a node writes to it.
Result<void> copy_database(const std::string& from, const std::string& to, bool follows) {
  auto opened = Connection::open(from, SQLITE_OPEN_READONLY | (follows ? 0 : SQLITE_OPEN_NOFOLLOW));
  if (std::error_code gone; !opened.ok())
    return !follows && fs::is_symlink(from, gone) ? refused_link(from) : opened.error();
  Connection& db = *opened;
  if (const auto read = db.query_integer("SELECT count(*) FROM sqlite_schema"); !read.ok())
    return {read.error().code, "cannot read " + from + ": " + sqlite3_errmsg(db.raw())};
  reserve_private_file(to);
  const Result<void> done = vacuum_into(db, to);
  if (done.ok()) return {};
  return {done.error().code, "cannot copy " + from + ": " + done.error().context};
}

// Makes a node that opens this copy of its log begin a new epoch.
Result<void> end_epoch(const std::string& path) {
  DUNLIN_ASSIGN(auto db, Connection::open(path, SQLITE_OPEN_READWRITE));
  return db.execute("REPLACE INTO meta SELECT 'restored', value FROM meta WHERE key = 'epoch'");
}

// Returns the files in which a gateway's sinks keep their progress, relative to `data_dir`.
Result<std::vector<fs::path>> files_of_sinks(const fs::path& data_dir) {
  std::vector<fs::path> names;
  std::error_code error, absent;
  if (!fs::exists(data_dir / "sinks", absent)) return names;
  for (const fs::directory_entry& sink : fs::directory_iterator(data_dir / "sinks", error)) {
    for (const char* const name : {kSinkProgressFile, "beat"}) {
      if (fs::is_regular_file(sink.path() / name, absent))
        names.push_back("sinks" / sink.path().filename() / name);
    }
  }
  if (error) return {Errc::io, "cannot read " + data_dir.string() + "/sinks: " + error.message()};
  return names;
}

Result<void> copy_node(
    fs::path from, fs::path to,
    const std::function<Result<void>(const fs::path&, const fs::path&, bool)>& copy_log) {
  if (!database_exists(from / kLogFile))
    return {Errc::not_found,
            from.string() + " is neither a data directory nor a complete snapshot"};
  DUNLIN_TRY(check_data_format(from));
  struct stat owner{};
  if ((::mkdir(to.c_str(), 0700) != 0 && errno != EEXIST) || ::stat(to.c_str(), &owner) != 0)
    return cannot_make(to);
  std::error_code error;
  const bool follows = may_follow_links_in(from);
  if (!follows) {
    from = fs::canonical(from, error);
    // SQLite refuses links in the copy's path too, and systemd makes a data directory a link.
    if (const fs::path real = fs::canonical(to, error); !error) to = real;
  }
  for (const fs::directory_entry& entry : fs::directory_iterator(to, error)) {
    if (entry.path().filename() != "lost+found")
      return {Errc::exists,
              to.string() + " is not empty; a snapshot and a restore need an empty folder"};
  }
  std::vector<fs::path> names;
  for (const fs::directory_entry& entry : fs::directory_iterator(from, error)) {
    const std::string name = entry.path().filename();
    // Do not copy tables.db, because the node rebuilds it from its log. Also skip files with a
    // suffix after ".db", such as SQLite's write-ahead logs and damaged databases, and those
    // that the node is still writing.
    const bool wanted = name.ends_with(".db")
                            ? name != kTablesFile
                            : name.find(".db") == std::string::npos && !name.ends_with(".new");
    if (std::error_code gone; wanted && entry.is_regular_file(gone)) names.emplace_back(name);
  }
  if (error) return {Errc::io, "cannot read " + from.string() + ": " + error.message()};
  // Copy log.db after timeline.db, which notes how far it has read the logs.
  std::ranges::sort(names, std::greater<>());
  // Copy the progress of sinks first, so that it never covers entries that the copied logs lack.
  // Without it, a sink would skip all stored readings.
  DUNLIN_ASSIGN(const std::vector<fs::path> of_sinks, files_of_sinks(from));
  names.insert(names.begin(), of_sinks.begin(), of_sinks.end());
  for (const fs::path& name : names) {
    fs::path folder = to;
    for (const fs::path& part : name.parent_path()) {
      folder /= part;
      if ((::mkdir(folder.c_str(), 0700) != 0 && errno != EEXIST) ||
          (::chown(folder.c_str(), owner.st_uid, owner.st_gid) != 0 && errno != EPERM))
        return cannot_make(folder);
    }
    const fs::path copy = to / (name == kLogFile ? "log.db.unfinished" : name);
    if (name.extension() == ".db") {
      DUNLIN_TRY(name == kLogFile ? copy_log(from / name, copy, follows)
                                  : copy_database(from / name, copy, follows));
    } else {
      DUNLIN_ASSIGN(const bool copied, copy_plain_file(from / name, copy, follows));
      if (!copied) continue;
    }
    // Some file systems, such as FAT, have no owners and modes.
    if ((::chmod(copy.c_str(), 0600) != 0 ||
         ::chown(copy.c_str(), owner.st_uid, owner.st_gid) != 0) &&
        errno != EPERM)
      return cannot_make(copy);
  }
  return put_in_place(to / "log.db.unfinished", to / kLogFile);
}

}  // namespace

Result<void> put_in_place(const std::string& unfinished, const std::string& path) {
  const FileDescriptor file(::open(unfinished.c_str(), O_RDONLY | O_CLOEXEC));
  if (::syncfs(file.get()) != 0 || ::rename(unfinished.c_str(), path.c_str()) != 0 ||
      ::syncfs(file.get()) != 0)
    return cannot_make(path);
  return {};
}

Result<KnownLosses> save_snapshot(const fs::path& data_dir, const fs::path& folder,
                                  const std::string& note) {
  KnownLosses lost;
  const auto copy_log = [&](const fs::path& from, const fs::path& to,
                            bool follows) -> Result<void> {
    if (Result<void> copied = copy_database(from, to, follows); !copied.ok()) {
      if (copied.error().code != Errc::corrupt) return copied;
      return {Errc::corrupt, from.string() +
                                 " is damaged, so no snapshot was saved. Keep your older backups, "
                                 "follow `dunlin status`, and try again"};
    }
    DUNLIN_TRY(end_epoch(to));
    {
      DUNLIN_ASSIGN(auto db, Connection::open(to, SQLITE_OPEN_READWRITE));
      DUNLIN_TRY(write_meta(db, kSnapshotNoteKey, note));
    }
    const Result<KnownLosses> verified = verify_copy(to);
    if (!verified.ok())
      return {verified.error().code,
              "cannot verify " + to.string() + ": " + verified.error().context};
    lost = *verified;
    return {};
  };
  DUNLIN_TRY(copy_node(data_dir, folder, copy_log));
  return lost;
}

std::uint64_t room_lacking(const fs::path& data_dir, fs::path folder, std::uint64_t reserve,
                           unsigned count) {
  std::error_code error;
  struct stat source{}, target{};
  for (folder = fs::absolute(folder, error);
       ::stat(folder.c_str(), &target) != 0 && folder.has_relative_path();)
    folder = folder.parent_path();
  std::uint64_t size = 0;
  for (fs::directory_iterator each(data_dir, error), end; each != end; each.increment(error)) {
    if (each->path().extension() == ".db" && ::stat(each->path().c_str(), &source) == 0)
      size += static_cast<std::uint64_t>(source.st_size);
  }
  const bool shared = ::stat(data_dir.c_str(), &source) == 0 && source.st_dev == target.st_dev;
  // A gateway refuses its busiest writer when only a fifteenth of its size is left.
  const std::uint64_t needed = count * (size + size / 4) + (shared ? reserve + size / 12 : 0);
  return needed - std::min<std::uint64_t>(needed, fs::space(folder, error).available);
}

Result<bool> restore_snapshot(const fs::path& folder, const fs::path& data_dir) {
  bool sound = true;
  const auto copy_log = [&](const fs::path& from, const fs::path& to,
                            bool follows) -> Result<void> {
    Result<void> copied = copy_database(from, to, follows);
    if (copied.ok()) return end_epoch(to);
    if (copied.error().code != Errc::corrupt || database_exists(from.string() + "-wal"))
      return copied;
    sound = false;
    DUNLIN_TRY(delete_database(to));
    LogStore::suspect(data_dir / kLogFile);
    DUNLIN_TRY(copy_plain_file(from, to, follows));
    // If this fails, the node will salvage the file, which begins a new epoch, too.
    return repair_header(to).ok() && repair_pages(to).ok() ? end_epoch(to) : Result<void>();
  };
  DUNLIN_TRY(copy_node(folder, data_dir, copy_log));
  return sound;
}

std::string restore_warning(const fs::path& folder) {
  auto db = Connection::open(folder / kLogFile, SQLITE_OPEN_READONLY);
  const Result<bool> of_gateway = db.ok() ? has_history(*db) : db.error();
  if (of_gateway.ok() && !*of_gateway) return "";
  const Result<std::string> note = db.ok() ? read_meta(*db, kSnapshotNoteKey) : db.error();
  return "Warning: corrections, retention, dashboards, settings and rules return to the backup's,\n"
         "unless another gateway has the later ones. Readings that you deleted since come back.\n"
         "Repeat your later changes as soon as the gateway runs, and begin with retention.\n" +
         (note.ok() && !note->empty() ? *note : "Check it with `dunlin retention list`.\n");
}

}  // namespace dunlin::storage
