#include "gateway/server/setup/backup_files.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <functional>

#include "common/base/os/files.h"
#include "common/security/private_file.h"
#include "common/storage/page_checksums.h"
#include "common/storage/repair/backup.h"
#include "gateway/server/authority/fleet_folder.h"

namespace dunlin::server {

namespace fs = std::filesystem;

bool is_present(const fs::path& path) {
  return ::access(path.c_str(), F_OK) == 0;
}

bool is_within(const fs::path& path, const fs::path& folder) {
  const auto text = [](const fs::path& each) { return (each / "").lexically_normal().string(); };
  return !folder.empty() && text(path).starts_with(text(folder));
}

Result<void> copy_tree(const fs::path& from, const fs::path& to, const Omitted& omitted) {
  const std::string name = from.filename();
  if (name.find(".db-") != std::string::npos || name.ends_with(".pid")) return {};
  if (std::ranges::any_of(omitted.paths, std::bind_front(is_within, from))) return {};
  struct stat info{};
  if (::lstat(from.c_str(), &info) != 0) return os_error(from);
  const bool of_broker = from.parent_path().filename() == "broker";
  if (of_broker && !S_ISREG(info.st_mode)) return {};
  std::error_code error;
  if (S_ISREG(info.st_mode) && (of_broker || !name.ends_with(".db"))) {
    // The broker's user can put a link in the place of a file at any time.
    const FileDescriptor file(::open(from.c_str(), O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC));
    if (file.get() < 0) return os_error(from);
    ::unlink(to.c_str());
    fs::copy_file("/proc/self/fd/" + std::to_string(file.get()), to, error);
  } else if (S_ISDIR(info.st_mode)) {
    if (is_present(from / ".dunlin") || info.st_uid == omitted.folders_of) {
      std::fprintf(stderr, "Warning: this leaves out %s; copy it yourself.\n", from.c_str());
      return {};
    }
    if (::mkdir(to.c_str(), 0700) != 0 && errno != EEXIST) return os_error(to);
    for (const auto& each : fs::directory_iterator(from, error))
      DUNLIN_TRY(copy_tree(each.path(), to / each.path().filename(), omitted));
  } else if (S_ISREG(info.st_mode)) {
    DUNLIN_ASSIGN(auto db, storage::Connection::open(from, SQLITE_OPEN_READONLY));
    ::unlink(to.c_str());
    DUNLIN_TRY(storage::vacuum_into(db, to));
  } else if (S_ISLNK(info.st_mode)) {
    ::unlink(to.c_str());
    fs::copy_symlink(from, to, error);
  } else {
    return {};
  }
  if (error) return {Errc::io, "cannot copy " + from.string() + ": " + error.message()};
  const bool kept = (S_ISLNK(info.st_mode) || ::chmod(to.c_str(), info.st_mode & 0777) == 0) &&
                    ::lchown(to.c_str(), info.st_uid, info.st_gid) == 0;
  if (!kept && errno != EPERM) return os_error(to);
  return {};
}

bool is_first_server(const fs::path& authority) {
  return is_present(authority / "authority.key") || is_present(authority / "members.db");
}

Result<void> copy_authority(const fs::path& from, const fs::path& to) {
  const std::string unfinished = to.string() + ".unfinished";
  std::error_code ignored;
  fs::remove_all(unfinished, ignored);
  DUNLIN_TRY(copy_tree(from / "", unfinished));
  if (is_first_server(unfinished)) {
    DUNLIN_ASSIGN(Fleet copy, Fleet::open(unfinished));
    if (is_present(from / "server")) DUNLIN_TRY(copy.unlock());  // others may have a passphrase
    DUNLIN_TRY(copy.members().all());
    DUNLIN_TRY(copy.revocations());
    // A token may be revoked or used up by the time of a restore.
    DUNLIN_ASSIGN(auto members,
                  storage::Connection::open(unfinished + "/members.db", SQLITE_OPEN_READWRITE));
    DUNLIN_TRY(members.execute("PRAGMA secure_delete = ON; DELETE FROM uses; DELETE FROM tokens"));
  }
  return storage::put_in_place(unfinished, to);
}

Result<void> write_gateway_file(const fs::path& gateway, const char* name, std::string_view text) {
  const std::string path = gateway / name;
  DUNLIN_TRY(security::write_private_file(path, text));
  struct stat owner{};
  if (::stat(gateway.c_str(), &owner) != 0 ||
      (::lchown(path.c_str(), owner.st_uid, owner.st_gid) != 0 && errno != EPERM))
    return os_error(path);
  return {};
}

}  // namespace dunlin::server
