#include "common/node/group/close_mark.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/data_files.h"
#include "common/base/files.h"
#include "common/security/private_file.h"

namespace dunlin::group {

namespace {

std::string mark_file(const std::string& data_dir) {
  return data_dir + "/" + kPeerFile;
}

// Returns one line, or "" if the boot or the file is unknown.
std::string present_mark(const std::string& data_dir) {
  const Result<std::string> boot = read_small_file("/proc/sys/kernel/random/boot_id");
  struct stat file {};
  if (!boot.ok() || ::stat(log_file_in(data_dir).c_str(), &file) != 0) return "";
  return std::to_string(file.st_ino) + " " + std::to_string(file.st_ctim.tv_sec) + " " +
         std::to_string(file.st_ctim.tv_nsec) + " " + *boot;
}

}  // namespace

bool is_peer_folder(const std::string& data_dir) {
  return ::access(mark_file(data_dir).c_str(), F_OK) == 0;
}

Result<void> check_no_peer_folder(const std::string& data_dir) {
  if (!is_peer_folder(data_dir)) return {};
  return {
      Errc::invalid_argument,
      "the data directory belongs to a group, and a node is never in a fleet too. Use a new "
      "folder, without the group's key. No readings, tables or keys come along, so keep this one "
      "until you have exported them"};
}

Result<bool> take_close_mark(const std::string& data_dir) {
  if (!is_peer_folder(data_dir)) {
    // The line has room for every mark, so that a full disk does not keep one out.
    DUNLIN_TRY(security::write_private_file(mark_file(data_dir), std::string(99, ' ') + "\n"));
    return false;
  }
  const Result<std::string> mark = read_small_file(mark_file(data_dir));
  const std::string present = present_mark(data_dir);
  // Until the next checkpoint, commits change only the WAL. A backup of the mark must not match
  // after them, so change the ctime now.
  return mark.ok() && !present.empty() && mark->starts_with(present) &&
         overwrite_small_file(mark_file(data_dir), "-").ok() &&
         ::utimensat(AT_FDCWD, log_file_in(data_dir).c_str(), nullptr, 0) == 0;
}

void write_close_mark(const std::string& data_dir) {
  (void)overwrite_small_file(mark_file(data_dir), present_mark(data_dir));
}

}  // namespace dunlin::group
