#include "common/node/group/close_mark.h"

#include <fcntl.h>
#include <linux/magic.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "common/base/data_files.h"
#include "common/base/os/file_descriptor.h"
#include "common/base/os/files.h"
#include "common/base/sha256.h"
#include "common/security/private_file.h"

namespace dunlin::group {

namespace {

std::string mark_file(const std::string& data_dir) {
  return data_dir + "/" + kPeerFile;
}

// Returns one line, or "" if the boot or the file is unknown.
std::string present_mark(const std::string& data_dir) {
  const Result<std::string> boot = read_small_file("/proc/sys/kernel/random/boot_id");
  struct stat file{};
  if (!boot.ok() || ::stat(log_file_in(data_dir).c_str(), &file) != 0) return "";
  return std::to_string(file.st_ino) + " " + std::to_string(file.st_ctim.tv_sec) + " " +
         std::to_string(file.st_ctim.tv_nsec) + " " + *boot;
}

constexpr char kTicketFolder[] = "/dev/shm";

std::string ticket_file(std::string_view mark) {
  const Hash hash = sha256(as_bytes(mark.substr(0, mark.find('\n'))));
  return std::string(kTicketFolder) + "/dunlin-peer-" + to_hex(hash).substr(0, 32);
}

// Of several copies of a folder, only one can delete the ticket. Any user can create such a file,
// so that of another user proves nothing.
bool use_up_ticket(std::string_view mark) {
  const std::string path = ticket_file(mark);
  struct stat ticket{};
  return ::lstat(path.c_str(), &ticket) == 0 && ::unlink(path.c_str()) == 0 &&
         ticket.st_uid == ::geteuid();
}

// A ticket on a disk could be rolled back together with the data directory.
void leave_ticket(std::string_view mark) {
  struct statfs folder{};
  if (::statfs(kTicketFolder, &folder) != 0 || folder.f_type != TMPFS_MAGIC) return;
  const FileDescriptor ticket(
      ::open(ticket_file(mark).c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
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

Result<CloseMark> take_close_mark(const std::string& data_dir) {
  if (!is_peer_folder(data_dir)) {
    // The line has room for every mark, so that a full disk does not keep one out.
    DUNLIN_TRY(security::write_private_file(mark_file(data_dir), std::string(99, ' ') + "\n"));
    return CloseMark{};
  }
  const Result<std::string> mark = read_small_file(mark_file(data_dir));
  const std::string present = present_mark(data_dir);
  CloseMark taken;
  taken.has_ticket = mark.ok() && use_up_ticket(*mark);
  // Until the next checkpoint, commits change only the WAL. A backup of the mark must not match
  // after them, so change the ctime now.
  taken.matches = mark.ok() && !present.empty() && mark->starts_with(present) &&
                  overwrite_small_file(mark_file(data_dir), "-").ok() &&
                  ::utimensat(AT_FDCWD, log_file_in(data_dir).c_str(), nullptr, 0) == 0;
  return taken;
}

void write_close_mark(const std::string& data_dir) {
  const std::string mark = present_mark(data_dir);
  if (!mark.empty() && overwrite_small_file(mark_file(data_dir), mark).ok()) leave_ticket(mark);
}

}  // namespace dunlin::group
