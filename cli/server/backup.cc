#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cstdio>
#include <nlohmann/json.hpp>

#include "cli/authority/fleet_folder.h"
#include "cli/server/server.h"
#include "common/base/child_program.h"
#include "common/base/data_files.h"
#include "common/base/files.h"
#include "common/base/wall_clock.h"
#include "common/daemon/node_config.h"
#include "common/fleet/restore_times.h"
#include "common/security/private_file.h"
#include "common/series/snapshot_note.h"
#include "common/storage/backup.h"
#include "common/storage/history.h"
#include "common/storage/page_checksums.h"

namespace dunlin::cli {

namespace {

namespace fs = std::filesystem;

// Copies files and folders with their modes, and links as links. Root also keeps their owners.
Result<void> copy_tree(const fs::path& from, const fs::path& to) {
  const std::string name = from.filename();
  if (name.find(".db-") != std::string::npos || name.ends_with(".pid")) return {};
  if (name == kBackupCurrent || name == kBackupOutdated) return {};
  struct stat info {};
  if (::lstat(from.c_str(), &info) != 0) return os_error(from);
  std::error_code error;
  if (from.parent_path().filename() == "broker") {
    // The broker's user can put a link in the place of a file at any time.
    if (!S_ISREG(info.st_mode)) return {};
    const FileDescriptor file(::open(from.c_str(), O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC));
    if (file.get() < 0) return os_error(from);
    fs::copy_file("/proc/self/fd/" + std::to_string(file.get()), to,
                  fs::copy_options::overwrite_existing, error);
  } else if (S_ISDIR(info.st_mode)) {
    // The folder of a file sink has newer files than its backup.
    if (::access((to / ".dunlin").c_str(), F_OK) == 0) return {};
    if (::mkdir(to.c_str(), 0700) != 0 && errno != EEXIST) return os_error(to);
    for (const auto& each : fs::directory_iterator(from, error))
      DUNLIN_TRY(copy_tree(each.path(), to / each.path().filename()));
  } else if (S_ISREG(info.st_mode) && name.ends_with(".db")) {
    DUNLIN_ASSIGN(auto db, storage::Connection::open(from, SQLITE_OPEN_READONLY));
    DUNLIN_TRY(storage::vacuum_into(db, to));
  } else if (S_ISREG(info.st_mode) || S_ISLNK(info.st_mode)) {
    ::unlink(to.c_str());
    fs::copy(from, to, fs::copy_options::copy_symlinks, error);
  } else {
    return {};
  }
  if (error) return {Errc::io, "cannot copy " + from.string() + ": " + error.message()};
  const bool kept = (S_ISLNK(info.st_mode) || ::chmod(to.c_str(), info.st_mode & 0777) == 0) &&
                    ::lchown(to.c_str(), info.st_uid, info.st_gid) == 0;
  if (!kept && errno != EPERM) return os_error(to);
  return {};
}

Result<void> copy_settings(const fs::path& from, const fs::path& to) {
  const std::set<std::string> data{
      "authority", "authority.unfinished", "authority.backup", "gateway", "agent", "run", "offer",
      "lost+found"};
  std::error_code error;
  for (const auto& each : fs::directory_iterator(from, error)) {
    const std::string name = each.path().filename();
    if (!data.contains(name)) DUNLIN_TRY(copy_tree(each.path(), to / name));
  }
  if (error) return {Errc::io, "cannot read " + from.string() + ": " + error.message()};
  return {};
}

// Call this last. Then the authority knows all that the gateway has heard from it, and a copy
// without an authority is known to be incomplete.
Result<void> copy_authority(const fs::path& from, const fs::path& to) {
  const std::string unfinished = to.string() + ".unfinished";
  std::error_code ignored;
  fs::remove_all(unfinished, ignored);
  DUNLIN_TRY(copy_tree(from / "", unfinished));
  {
    DUNLIN_ASSIGN(Fleet copy, Fleet::open(unfinished));
    DUNLIN_TRY(copy.unlock());
    DUNLIN_TRY(copy.members().all());
    DUNLIN_TRY(copy.revocations());
    // A token may be revoked or used up by the time of a restore.
    DUNLIN_ASSIGN(auto members,
                  storage::Connection::open(unfinished + "/members.db", SQLITE_OPEN_READWRITE));
    DUNLIN_TRY(members.execute("PRAGMA secure_delete = ON; DELETE FROM uses; DELETE FROM tokens"));
  }
  return storage::put_in_place(unfinished, to);
}

Result<void> need_empty(const fs::path& folder) {
  std::error_code absent;
  for (const auto& each : fs::directory_iterator(folder, absent)) {
    if (each.path().filename() != "lost+found")
      return {Errc::exists, folder.string() + " is not empty; move its contents away"};
  }
  return {};
}

Result<void> drop_sessions(const std::string& path) {
  if (::access(path.c_str(), F_OK) != 0) return {};
  DUNLIN_ASSIGN(const std::string text, read_small_file(path));
  const auto drop = [](int, nlohmann::json::parse_event_t, nlohmann::json& value) {
    if (value.contains("sessions") && value.contains("role")) value["sessions"].clear();
    return true;
  };
  const auto accounts = nlohmann::json::parse(text, drop, false);
  if (accounts.is_discarded()) return {};  // a damaged file admits nobody
  return security::write_private_file(path, accounts.dump() + "\n");
}

// If this fails, the backup is still good, and the status goes on asking for one.
void note_backup(const fs::path& authority) {
  (void)security::write_private_file(authority / kBackupCurrent, "");
}

// Lets the gateway find the changes that devices have got since the backup.
Result<void> note_restore(const fs::path& gateway) {
  const std::string path = gateway / fleet::kRestoreTimesFile;
  const Result<std::string> saved = read_small_file(path);
  DUNLIN_TRY(security::write_private_file(
      path, (saved.ok() ? *saved : "0") + "\n" + std::to_string(utc_now())));
  struct stat owner {};
  if (::stat(gateway.c_str(), &owner) != 0 ||
      (::lchown(path.c_str(), owner.st_uid, owner.st_gid) != 0 && errno != EPERM))
    return os_error(path);
  return {};
}

Result<void> copy_back(const ServerPaths& paths, const std::string& folder) {
  DUNLIN_ASSIGN(const bool sound, storage::restore_snapshot(folder + "/gateway", paths.gateway));
  if (!sound)
    std::puts("The backup is damaged. The gateway will repair it; then see `dunlin fleet gaps`.");
  DUNLIN_TRY(note_restore(paths.gateway));
  DUNLIN_TRY(copy_settings(folder, paths.config));
  DUNLIN_TRY(copy_authority(folder + "/authority", paths.authority));
  note_backup(paths.authority);
  return {};
}

Result<void> save_server(const ServerPaths& paths, const fs::path& folder) {
  DUNLIN_TRY(need_empty(folder));
  DUNLIN_TRY(check_room_for_backup(paths.config / "gateway.toml", paths.gateway, folder));
  std::error_code ignored;
  fs::create_directories(folder, ignored);
  if (::chmod(folder.c_str(), 0700) != 0 && errno != EPERM) return os_error(folder);
  const std::string began = std::to_string(utc_now());
  DUNLIN_ASSIGN(const auto lost, storage::save_snapshot(paths.gateway, folder / "gateway",
                                                        series::snapshot_note(paths.gateway)));
  std::fputs(series::omitted_files_note(paths.gateway).c_str(), stderr);
  if (lost.places > 0)
    std::fputs("Damage has cost readings; see `dunlin fleet gaps`. Keep your older backups.\n",
               stderr);
  DUNLIN_TRY(security::write_private_file(folder / "gateway" / fleet::kRestoreTimesFile, began));
  DUNLIN_TRY(drop_sessions(folder / "gateway" / kUsersFile));
  DUNLIN_TRY(copy_settings(paths.config, folder));
  DUNLIN_ASSIGN(const Fleet locked, Fleet::open(paths.authority));
  DUNLIN_TRY(copy_authority(locked.folder(), folder / "authority"));
  note_backup(paths.authority);
  return {};
}

Result<void> print_archive(const ServerPaths& paths, const std::string& stage) {
  DUNLIN_TRY(save_server(paths, stage));
  DUNLIN_ASSIGN(const pid_t tar, spawn({.command = {"tar", "-cf", "-", "-C", stage, "."},
                                        .environment = {},
                                        .out = STDOUT_FILENO,
                                        .err = STDERR_FILENO}));
  int status = 0;
  if (::waitpid(tar, &status, 0) == tar && status == 0) return {};
  return {Errc::io, "tar has failed, so the backup is incomplete"};
}

}  // namespace

Result<void> check_room_for_backup(const std::string& config, const std::string& data_dir,
                                   const std::string& folder) {
  auto db = storage::Connection::open(fs::path(data_dir) / kLogFile, SQLITE_OPEN_READONLY);
  const Result<bool> of_gateway = db.ok() ? storage::has_history(*db) : db.error();
  if (!of_gateway.ok()) return {};  // saving the snapshot explains that
  auto document = config::Document::load({config, config::process_environment()});
  if (!document.ok()) document = config::Document::parse("", "defaults", {});
  const daemon::NodeConfig node =
      daemon::read_node_config(document->root(), *of_gateway ? Role::gateway : Role::agent);
  const std::uint64_t lacking =
      storage::room_lacking(data_dir, folder, node.database.disk_free_min / 8 * 9);
  if (lacking == 0) return {};
  return {Errc::storage_full, folder + " needs " + std::to_string((lacking >> 20) + 1) +
                                  " MiB more for a backup; make room, or choose another disk"};
}

Result<void> back_up_server(const ServerPaths& paths, const std::string& folder) {
  DUNLIN_TRY(Fleet::open(paths.authority));
  std::error_code ignored;
  if (folder == "-") {
    const std::string stage = paths.authority.string() + ".backup";
    // The lock keeps a second backup out of the stage.
    const FileDescriptor lock(::open(paths.gateway.c_str(), O_RDONLY | O_CLOEXEC));
    if (::flock(lock.get(), LOCK_EX | LOCK_NB) != 0) return {Errc::exists, "another backup runs"};
    fs::remove_all(stage, ignored);
    const bool was_current = fs::exists(paths.authority / kBackupCurrent, ignored);
    const Result<void> printed = print_archive(paths, stage);
    if (!printed.ok() && !was_current) fs::remove(paths.authority / kBackupCurrent, ignored);
    fs::remove_all(stage, ignored);
    return printed;
  }
  const std::string to = fs::weakly_canonical(fs::absolute(folder), ignored);
  for (const fs::path& each : {paths.config, paths.authority, paths.gateway}) {
    if (to.starts_with(fs::weakly_canonical(each, ignored).string() + "/"))
      return {Errc::invalid_argument, "name a folder outside of " + each.string()};
  }
  DUNLIN_TRY(save_server(paths, folder));
  std::printf("Saved the server in %s, and verified it. It contains the fleet's secret keys.\n",
              folder.c_str());
  return {};
}

Result<void> restore_server(const ServerPaths& paths, const std::string& folder) {
  if (::access((folder + "/authority/authority.key").c_str(), R_OK) != 0)
    return {Errc::not_found, folder + " is no complete backup of a server: " + last_os_error()};
  DUNLIN_TRY(need_empty(paths.authority));
  DUNLIN_TRY(need_empty(paths.gateway));
  std::error_code ignored;
  fs::create_directories(paths.config, ignored);
  if (Result<void> copied = copy_back(paths, folder); !copied.ok()) {
    fs::remove_all(paths.authority.string() + ".unfinished", ignored);
    for (const auto& each : fs::directory_iterator(paths.gateway, ignored)) {
      if (each.path().filename() != "lost+found") fs::remove_all(each.path(), ignored);
    }
    return copied;
  }
  std::puts(
      "Restored the server. Start it with `dunlin server`.\n"
      "Members, users, passwords and access tokens are those of the backup.\n"
      "Repeat every later revocation, removal and change of a password.\n"
      "All join tokens and sessions have ended.\n"
      "The configuration is the backup's, with its channels, sinks, `max_age` and `max_bytes`.\n"
      "`dunlin status` will list what each device loses, including budgets and storage limits.");
  std::fputs(storage::restore_warning(folder + "/gateway").c_str(), stdout);
  return {};
}

}  // namespace dunlin::cli
