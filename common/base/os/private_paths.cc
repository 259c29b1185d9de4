#include "common/base/os/private_paths.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <optional>
#include <string_view>
#include <tuple>

#include "common/base/os/files.h"
#include "common/base/os/local_user.h"

namespace dunlin {

namespace {

// Each database has companions whose names go on with '-' or '.', such as log.db-wal.
constexpr std::string_view kOwnDatabases[] = {"log.db", "tables.db", "timeline.db"};
// Releases up to 0.5.0 have left the modes of these names to the umask.
constexpr std::string_view kFormerlyOpen[] = {"clock",    "last-run", "recent-log",
                                              "releases", "sinks",    "update"};

bool was_left_open(std::string_view name) {
  const auto is_part = [&](std::string_view database) {
    return name.starts_with(database) &&
           (name == database || name[database.size()] == '-' || name[database.size()] == '.');
  };
  return std::ranges::any_of(kOwnDatabases, is_part) || std::ranges::count(kFormerlyOpen, name) > 0;
}

Result<void> make_folders(const std::string& path, std::optional<gid_t> passing) {
  std::filesystem::path folder;
  std::error_code unknown;
  for (const std::filesystem::path& part : std::filesystem::path(path)) {
    folder /= part;
    if (std::filesystem::is_directory(folder, unknown)) continue;
    if (::mkdir(folder.c_str(), 0700) != 0) {
      const std::string why = last_os_error();
      if (std::filesystem::is_directory(folder, unknown)) continue;  // another process was faster
      return {Errc::io, "cannot create " + path + ": " + why};
    }
    if (passing && ::lchown(folder.c_str(), static_cast<uid_t>(-1), *passing) == 0)
      std::ignore = ::fchmodat(AT_FDCWD, folder.c_str(), 0710, AT_SYMLINK_NOFOLLOW);
  }
  if (path.empty()) return {Errc::io, "cannot create a folder without a name"};
  return {};
}

}  // namespace

Result<void> make_private_folder(const std::string& path) {
  return make_folders(path, std::nullopt);
}

Result<void> make_socket_folder(const std::string& path) {
  return make_folders(path, dunlin_group());
}

void reserve_private_file(const std::string& path) {
  (void)::mknod(path.c_str(), S_IFREG | 0600, 0);
}

void close_to_others(const std::string& path, mode_t kept) {
  struct stat info{};
  if (::lstat(path.c_str(), &info) != 0 || !(S_ISREG(info.st_mode) || S_ISDIR(info.st_mode)))
    return;
  const mode_t taken = info.st_mode & 077 & ~kept;
  if (taken != 0)
    std::ignore =
        ::fchmodat(AT_FDCWD, path.c_str(), info.st_mode & 07777 & ~taken, AT_SYMLINK_NOFOLLOW);
}

void close_data_files(const std::string& data_dir) {
  std::error_code failed;
  for (std::filesystem::directory_iterator entry(data_dir, failed), end; entry != end;
       entry.increment(failed)) {
    if (was_left_open(entry->path().filename().native())) close_to_others(entry->path());
  }
}

}  // namespace dunlin
